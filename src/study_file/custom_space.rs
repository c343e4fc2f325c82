//! Normalises the search space of user code: nested groups become dotted names, and a user's
//! `family` parameter is renamed to avoid the built-in setting.

use super::overrides::{SPACE, table_at, table_at_mut};
use super::sink::DiagnosticSink;
use super::tree::{NodeValue, Table, TreeNode};
use wallaby_core::models::FAMILY;
use wallaby_programs::{NESTED, stored_name};
use wallaby_train::Declared;

/// A table with only these keys is one hyperparameter's domain, perhaps in another library's
/// syntax.
const DOMAIN_KEYS: [&str; 18] = [
    "scale",
    "step",
    "points",
    "when",
    "log",
    "ordered",
    "value",
    "choices",
    "options",
    "range",
    "bounds",
    "min",
    "max",
    "lower",
    "upper",
    "type",
    "distribution",
    "grid_search",
];

pub(super) fn normalize(root: &mut Table, families: &[Declared], report: &mut DiagnosticSink) {
    let is_named = |key| table_at(root, &["model"]).is_some_and(|model| model.contains_key(key));
    let Some(family) = families.iter().find(|family| family.program.is_some_and(is_named)) else {
        return;
    };
    let Some(space) = table_at_mut(root, SPACE) else { return };
    let is_custom = |node: &TreeNode| node.content.to_string() != format!("[{:?}]", family.name);
    if space.get(FAMILY).is_some_and(is_custom) {
        rename_family(space);
        space
            .values_mut()
            .filter_map(|node| table_at_mut(table_of(node)?, &["when"]))
            .for_each(rename_family);
    }
    let groups: Vec<(String, TreeNode)> = space.extract_if(.., |_, node| is_group(node)).collect();
    let mut members = Vec::new();
    for (name, node) in groups.iter() {
        flatten(name, node, &mut members, report);
    }
    for (name, node) in groups.iter().filter(|(name, _)| name.contains('.')) {
        reject_dot(name, node, report);
    }
    let (searched, fixed): (Vec<_>, Vec<_>) =
        members.into_iter().partition(|member| is_searched(&member.1));
    space.extend(searched);
    let (Some(model), Some((_, first))) = (table_at_mut(root, &["model"]), groups.first()) else {
        return;
    };
    let name = |(name, node): &(String, TreeNode)| TreeNode {
        origin: node.origin,
        content: NodeValue::Text(name.clone()),
    };
    let names = TreeNode {
        origin: first.origin,
        content: NodeValue::List(groups.iter().map(name).collect()),
    };
    model.extend(fixed.into_iter().chain([(NESTED.to_owned(), names)]));
}

fn table_of(node: &mut TreeNode) -> Option<&mut Table> {
    if let NodeValue::Table(table) = &mut node.content { Some(table) } else { None }
}

fn rename_family(table: &mut Table) {
    if let Some(node) = table.remove(FAMILY) {
        table.insert(stored_name(FAMILY), node);
    }
}

fn is_domain(table: &Table) -> bool {
    ["low", "high", "values"].iter().any(|key| table.contains_key(*key))
        || table.keys().all(|key| DOMAIN_KEYS.contains(&key.as_str()))
}

fn is_searched(node: &TreeNode) -> bool {
    match &node.content {
        NodeValue::Table(table) => is_domain(table) || table.values().any(is_searched),
        content => matches!(content, NodeValue::List(_)),
    }
}

fn is_group(node: &TreeNode) -> bool {
    matches!(&node.content, NodeValue::Table(table) if !is_domain(table) && is_searched(node))
}

fn flatten(
    name: &str,
    node: &TreeNode,
    members: &mut Vec<(String, TreeNode)>,
    report: &mut DiagnosticSink,
) {
    match &node.content {
        NodeValue::Table(table) if !is_domain(table) && !table.contains_key("none") => {
            for (key, member) in table {
                let path = format!("{name}.{key}");
                if key.contains('.') {
                    reject_dot(&path, member, report);
                }
                flatten(&path, member, members, report);
            }
        }
        _ => members.push((name.to_owned(), node.clone())),
    }
}

fn reject_dot(path: &str, node: &TreeNode, report: &mut DiagnosticSink) {
    let problem = "has a dot in a nested name, expected a name without one";
    report.add(node.origin, &format!("search.space.{path}"), None, problem, None);
}

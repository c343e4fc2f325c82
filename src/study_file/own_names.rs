//! Normalises the search space of user code: nested groups become dotted names, and a user's
//! `family` parameter is renamed to avoid the built-in setting.

use super::node::{Content, Node, Table};
use super::overrides::{SPACE, inner, inner_mut};
use super::report::Report;
use wallaby_core::models::FAMILY;
use wallaby_programs::{NESTED, stored_name};
use wallaby_train::Declared;

/// A table with only these keys is one hyperparameter's domain, perhaps in another library's
/// syntax.
const OF_DOMAINS: [&str; 18] = [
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

pub(super) fn settle(root: &mut Table, families: &[Declared], report: &mut Report) {
    let is_named = |key| inner(root, &["model"]).is_some_and(|model| model.contains_key(key));
    let Some(family) = families.iter().find(|it| it.program.is_some_and(is_named)) else { return };
    let Some(space) = inner_mut(root, SPACE) else { return };
    let is_own = |node: &Node| node.content.to_string() != format!("[{:?}]", family.name);
    if space.get(FAMILY).is_some_and(is_own) {
        rename_family(space);
        space
            .values_mut()
            .filter_map(|node| inner_mut(table_of(node)?, &["when"]))
            .for_each(rename_family);
    }
    let groups: Vec<(String, Node)> = space.extract_if(.., |_, node| is_group(node)).collect();
    let mut members = Vec::new();
    for (name, node) in groups.iter() {
        flatten(name, node, &mut members, report);
    }
    for (name, node) in groups.iter().filter(|(name, _)| name.contains('.')) {
        refuse_dot(name, node, report);
    }
    let (searched, fixed): (Vec<_>, Vec<_>) =
        members.into_iter().partition(|it| is_searched(&it.1));
    space.extend(searched);
    let (Some(model), Some((_, first))) = (inner_mut(root, &["model"]), groups.first()) else {
        return;
    };
    let name = |(name, node): &(String, Node)| Node {
        origin: node.origin,
        content: Content::Text(name.clone()),
    };
    let names =
        Node { origin: first.origin, content: Content::List(groups.iter().map(name).collect()) };
    model.extend(fixed.into_iter().chain([(NESTED.to_owned(), names)]));
}

fn table_of(node: &mut Node) -> Option<&mut Table> {
    if let Content::Table(table) = &mut node.content { Some(table) } else { None }
}

fn rename_family(table: &mut Table) {
    if let Some(node) = table.remove(FAMILY) {
        table.insert(stored_name(FAMILY), node);
    }
}

fn is_domain(table: &Table) -> bool {
    ["low", "high", "values"].iter().any(|key| table.contains_key(*key))
        || table.keys().all(|key| OF_DOMAINS.contains(&key.as_str()))
}

fn is_searched(node: &Node) -> bool {
    match &node.content {
        Content::Table(table) => is_domain(table) || table.values().any(is_searched),
        content => matches!(content, Content::List(_)),
    }
}

fn is_group(node: &Node) -> bool {
    matches!(&node.content, Content::Table(table) if !is_domain(table) && is_searched(node))
}

fn flatten(name: &str, node: &Node, members: &mut Vec<(String, Node)>, report: &mut Report) {
    match &node.content {
        Content::Table(table) if !is_domain(table) && !table.contains_key("none") => {
            for (key, member) in table {
                let path = format!("{name}.{key}");
                if key.contains('.') {
                    refuse_dot(&path, member, report);
                }
                flatten(&path, member, members, report);
            }
        }
        _ => members.push((name.to_owned(), node.clone())),
    }
}

fn refuse_dot(path: &str, node: &Node, report: &mut Report) {
    let problem = "has a dot in a nested name, expected a name without one";
    report.add(node.origin, &format!("search.space.{path}"), None, problem, None);
}

//! Applies `KEY=VALUE` command-line overrides to the tree, which is validated afterwards.

use super::sink::DiagnosticSink;
use super::toml_tree;
use super::tree::{NodeValue, Origin, Table, TreeNode};
use std::collections::BTreeMap;

/// The paths of the fixed and the searched parameters.
const MODEL: &[&str] = &["model"];
pub(super) const SPACE: &[&str] = &["search", "space"];

/// Deeper than any key of a study file.
const DEPTH_MAX: usize = 8;

/// Applies `overrides` in order, so the last one for a key wins. A parameter is either fixed or
/// searched, so an override of one kind removes the file's entry of the other.
pub(super) fn apply(root: &mut Table, overrides: &[String], report: &mut DiagnosticSink) {
    for text in overrides {
        let (key, value) = text.split_once('=').unwrap_or((text, ""));
        let path: Vec<&str> = key.split('.').map(str::trim).collect();
        let usable = path.len() <= DEPTH_MAX && path.iter().all(|part| !part.is_empty());
        if !text.contains('=') || !usable {
            let problem = "expected KEY=VALUE, for example budget.epochs=3";
            report.add(Origin::Override, text, None, problem, None);
            continue;
        }
        set(root, &path, toml_tree::parse_override(value.trim()));
    }
    resolve_conflicts(root);
}

/// Resolves parameters that are both fixed and searched in favour of the override. If both entries
/// have the same source, validation reports them.
fn resolve_conflicts(root: &mut Table) {
    let overridden_in = |path: &[&str]| -> BTreeMap<String, bool> {
        let entries = table_at(root, path).into_iter().flatten();
        entries.map(|(name, node)| (name.clone(), is_overridden(node))).collect()
    };
    let fixed = overridden_in(MODEL);
    let searched = overridden_in(SPACE);
    for (name, fixed) in fixed {
        match (fixed, searched.get(&name)) {
            (true, Some(false)) => remove(root, SPACE, &name),
            (false, Some(true)) => remove(root, MODEL, &name),
            _ => {}
        }
    }
}

/// Whether any part of the value is from the command line.
fn is_overridden(node: &TreeNode) -> bool {
    let inside = match &node.content {
        NodeValue::Table(table) => table.values().any(is_overridden),
        _ => false,
    };
    inside || node.origin == Origin::Override
}

/// The table at `path`, if there is one.
pub(super) fn table_at<'a>(table: &'a Table, path: &[&str]) -> Option<&'a Table> {
    path.iter().try_fold(table, |table, key| match &table.get(*key)?.content {
        NodeValue::Table(inner) => Some(inner),
        _ => None,
    })
}

pub(super) fn table_at_mut<'a>(table: &'a mut Table, path: &[&str]) -> Option<&'a mut Table> {
    path.iter().try_fold(table, |table, key| match &mut table.get_mut(*key)?.content {
        NodeValue::Table(inner) => Some(inner),
        _ => None,
    })
}

/// Sets a dotted key to a value in TOML syntax.
pub(super) fn replace(root: &mut Table, key: &str, value: &str) {
    let node = TreeNode { origin: Origin::File, ..toml_tree::parse_override(value) };
    set(root, &key.split('.').collect::<Vec<_>>(), node);
}

/// Like [`replace`], unless the key is already set or one of its parents is not a table.
pub(super) fn set_default(root: &mut Table, key: &str, value: &str) {
    let path: Vec<&str> = key.split('.').collect();
    let is_missing = |depth: usize| {
        table_at(root, &path[..depth]).is_some_and(|table| !table.contains_key(path[depth]))
    };
    if (0..path.len()).any(is_missing) {
        replace(root, key, value);
    }
}

fn remove(table: &mut Table, path: &[&str], name: &str) {
    let [key, rest @ ..] = path else {
        table.remove(name);
        return;
    };
    if let Some(TreeNode { content: NodeValue::Table(inner), .. }) = table.get_mut(*key) {
        remove(inner, rest, name);
    }
}

/// Any non-table along the path is replaced by a table.
fn set(table: &mut Table, path: &[&str], value: TreeNode) {
    let [key, rest @ ..] = path else { return };
    if rest.is_empty() {
        table.insert((*key).to_owned(), value);
        return;
    }
    let empty = || TreeNode { origin: Origin::Override, content: NodeValue::Table(Table::new()) };
    let node = table.entry((*key).to_owned()).or_insert_with(empty);
    if !matches!(node.content, NodeValue::Table(_)) {
        *node = empty();
    }
    if let NodeValue::Table(inner) = &mut node.content {
        set(inner, rest, value);
    }
}

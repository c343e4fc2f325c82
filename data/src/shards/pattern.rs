//! Patterns for shards: `*`, `?`, `[…]`, `**`, and braces such as `{a,b}` and `{000..099}`.

use std::cmp::Ordering;
use std::collections::BTreeSet;

/// The most files that a pattern may match.
pub(crate) const SHARDS_MAX: usize = 65_536;

pub(super) fn too_many() -> String {
    format!("matches more than {SHARDS_MAX} files, expected fewer and larger shards")
}

pub(super) fn has_wildcard(part: &str) -> bool {
    part.contains(['*', '?', '['])
}

/// The folder before the first special character, with its slash, and the rest.
pub(super) fn split(pattern: &str) -> (&str, &str) {
    let fixed = pattern.find(['*', '?', '[', '{']).unwrap_or(pattern.len());
    pattern.split_at(pattern[..fixed].rfind('/').map_or(0, |slash| slash + 1))
}

/// Expands one pair of braces; `None` if they are literal characters.
fn choices(inside: &str) -> Option<Vec<String>> {
    if inside.contains(',') {
        return Some(inside.split(',').map(str::to_owned).collect());
    }
    let (first, last) = inside.split_once("..")?;
    let from: u64 = first.parse().ok()?;
    let to: u64 = last.parse().ok()?;
    let width = if first.starts_with('0') { first.len() } else { 0 };
    let numbers = (from.min(to)..=from.max(to)).take(SHARDS_MAX + 1);
    Some(numbers.map(|number| format!("{number:0width$}")).collect())
}

/// Brace expansion: the patterns without braces that `pattern` stands for.
pub(super) fn alternatives(pattern: &str) -> Result<Vec<String>, String> {
    let mut all = vec![String::new()];
    let mut rest = pattern;
    while let Some((before, (inside, after))) =
        rest.split_once('{').and_then(|(before, rest)| Some((before, rest.split_once('}')?)))
    {
        let choices = choices(inside).unwrap_or_else(|| vec![format!("{{{inside}}}")]);
        if all.len() * choices.len() > SHARDS_MAX {
            return Err(too_many());
        }
        let longer = |start: &String| -> Vec<String> {
            choices.iter().map(|choice| format!("{start}{before}{choice}")).collect()
        };
        (all, rest) = (all.iter().flat_map(longer).collect(), after);
    }
    Ok(all.into_iter().map(|start| start + rest).collect())
}

/// The alternatives of a pattern that are not among the `matched` ones of its [listings](super::Listing).
pub fn unmatched(pattern: &str, matched: &BTreeSet<u32>) -> Vec<String> {
    let (folder, rest) = split(pattern);
    let all = (0..).zip(alternatives(rest).unwrap_or_default());
    all.filter(|(at, _)| !matched.contains(at))
        .map(|(_, alternative)| format!("{folder}{alternative}"))
        .collect()
}

/// Orders `part-2` before `part-10`.
pub fn natural_order(a: &str, b: &str) -> Ordering {
    fn runs(name: &str) -> impl Iterator<Item = (usize, &[u8])> {
        name.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit()).map(|run| {
            let number = &run[run.iter().take_while(|digit| **digit == b'0').count()..];
            if run[0].is_ascii_digit() { (number.len(), number) } else { (usize::MAX, run) }
        })
    }
    runs(a).cmp(runs(b)).then(a.cmp(b))
}

/// The path or address of a pattern's match.
pub fn full_name(pattern: &str, name: &str) -> String {
    let (folder, rest) = split(pattern);
    match rest == name || rest.is_empty() || rest.contains(['*', '?', '[', '{']) {
        true => format!("{folder}{name}"),
        false => format!("{pattern}/{name}"),
    }
}

//! `[study]`: the name and the seed.

use super::field::Field;
use super::section::Section;
use super::sink::DiagnosticSink;
use super::tree::Table;
use wallaby_core::spec::{NAME_MAX, is_name};

/// The name and the seed. The name defaults to that of `data`: the data's path, or the study
/// file's.
pub(super) fn check(root: &Table, data: &str, report: &mut DiagnosticSink) -> (String, u64) {
    let section = Section::of(root, "study", report);
    section.reject_unknown_keys(report);
    let expected =
        format!("a name of at most {NAME_MAX} characters from a to z, A to Z, 0 to 9, - and _");
    let name = match section.get("name") {
        Some(field) => parse_name(&field, &expected, report).unwrap_or_default(),
        None => name_from_path(data),
    };
    let seed = section.get("seed").and_then(|field| field.integer(0..=u64::MAX, report));
    (name, seed.unwrap_or(0))
}

/// `sales-2024` for `data/sales 2024.csv.gz`.
fn name_from_path(data: &str) -> String {
    let last = data.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
    let start = last.split('.').find(|part| !part.is_empty()).unwrap_or_default();
    let is_allowed =
        |character: char| character.is_ascii_alphanumeric() || matches!(character, '-' | '_');
    let name: String = start
        .chars()
        .map(|character| if is_allowed(character) { character } else { '-' })
        .collect();
    let name = name.trim_matches('-').chars().take(NAME_MAX).collect::<String>();
    if is_name(&name) { name } else { "study".to_owned() }
}

fn parse_name(field: &Field<'_>, expected: &str, report: &mut DiagnosticSink) -> Option<String> {
    let name = field.text(expected, report)?;
    if !is_name(name) {
        field.reject(format!("expected {expected}"), report);
        return None;
    }
    Some(name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unnamed_study_is_named_after_its_data() {
        for (data, name) in [
            ("data/sales 2024.csv.gz", "sales-2024"),
            ("photos/", "photos"),
            ("data/*.parquet", "study"),
            ("https://example.org/t.csv?raw=1", "t"),
            ("", "study"),
        ] {
            assert_eq!(name_from_path(data), name, "{data}");
        }
    }
}

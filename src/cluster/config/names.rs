//! Node names: validation, and the hostname as their default.

use crate::study_file::field::Field;
use crate::study_file::sink::DiagnosticSink;

const LENGTH_MAX: usize = 64;

/// Describes a valid name in error messages.
pub(super) const EXPECTED: &str = "a name of at most 64 letters, digits, -, _ and .";

/// The placeholder for the number of a node's folder.
pub(super) const NUMBER: &str = "{n}";

/// Whether the name is valid. It appears in addresses, certificates and paths.
pub(super) fn is_valid(name: &str) -> bool {
    let usable = |character: char| character.is_ascii_alphanumeric() || "-_.".contains(character);
    let starts_alphanumeric = name.starts_with(|character: char| character.is_ascii_alphanumeric());
    starts_alphanumeric && name.len() <= LENGTH_MAX && name.chars().all(usable)
}

/// Parses a node's name. If `numbered`, it may contain `{n}`.
pub(super) fn parse(
    field: &Field<'_>,
    numbered: bool,
    report: &mut DiagnosticSink,
) -> Option<String> {
    let name = field.text(EXPECTED, report)?;
    let example = if numbered { name.replace(NUMBER, "1") } else { name.to_owned() };
    if !is_valid(&example) {
        field.reject(format!("expected {EXPECTED}, a letter or a digit first"), report);
        return None;
    }
    Some(name.to_owned())
}

/// The hostname, if it is available.
pub(crate) fn host() -> Option<String> {
    let name = rustix::system::uname().nodename().to_str().ok()?.to_owned();
    (!name.is_empty()).then_some(name)
}

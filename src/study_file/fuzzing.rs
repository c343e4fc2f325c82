//! Entry points for the fuzz targets in `fuzz/`; not part of the public API. Each function takes
//! arbitrary text, and asserts invariants for the input that it accepts.

use crate::study_file::StudyFile;
use wallaby_train::Registry;

/// Asserts that an accepted study file round-trips through its canonical form.
pub fn study_file(text: &str, name: &str) {
    let registry = Registry::built_in();
    let families = registry.declared();
    let Ok(study) = StudyFile::parse(text, name, &[], &families) else { return };
    let canonical = study.canonical();
    let reparsed = StudyFile::parse(&canonical, "study.json", &[], &families)
        .unwrap_or_else(|diagnostics| panic!("{diagnostics:?} in the canonical form {canonical}"));
    assert_eq!(reparsed.canonical(), canonical);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invariants_hold_for_prefixes_of_an_example() {
        let examples = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("examples");
        let digits = std::fs::read_to_string(examples.join("digits.toml")).unwrap();
        for end in (0..digits.len()).filter(|end| digits.is_char_boundary(*end)).step_by(7) {
            study_file(&digits[..end], "study.toml");
        }
        study_file(&digits, "study.toml");
    }
}

//! Diffs a study file against the one that a run started with.

use crate::study_file::StudyFile;
use serde_json::Value as Json;
use std::collections::BTreeMap;
use wallaby_core::spec::EPOCHS;
use wallaby_core::study::Study;

/// Keys that do not affect results, and so may change at any time.
const IGNORED_KEYS: [&str; 9] = [
    "run.preemptible",
    "run.slots",
    "run.device",
    "run.memory",
    "run.tensorboard",
    "run.webhook",
    "budget.stall",
    "data.path",
    "model.folder",
];
/// Budget keys, with the flag of `wallaby extend` that changes each.
const BUDGET_FLAGS: [(&str, &str); 8] = [
    ("budget.trainings", "--trainings"),
    ("budget.trials", "--trials"),
    ("budget.repeats", "--repeats"),
    ("budget.epochs", "--epochs"),
    ("budget.wall_clock", "--wall-clock"),
    ("budget.compute", "--compute"),
    ("budget.trial_timeout", "--trial-timeout"),
    ("budget.target", "--target"),
];

/// A key with its old and new values; `None` where it is unset.
pub(crate) type Change = (String, Option<Json>, Option<Json>);

/// The keys that differ between two studies in canonical JSON.
pub(crate) fn changes(old: &str, new: &str) -> Vec<Change> {
    let old = flatten(old);
    let new = flatten(new);
    let keys: std::collections::BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let change = |key: &String| (key.clone(), old.get(key).cloned(), new.get(key).cloned());
    let changes = keys.into_iter().map(change);
    changes.filter(|(key, old, new)| old != new && !IGNORED_KEYS.contains(&key.as_str())).collect()
}

fn flatten(document: &str) -> BTreeMap<String, Json> {
    fn collect(key: String, value: Json, leaves: &mut BTreeMap<String, Json>) {
        // A searched parameter is compared as a whole, even if it is a table.
        let is_parameter = key.starts_with("search.space.");
        match value {
            Json::Object(fields) if !is_parameter => {
                let dot = if key.is_empty() { "" } else { "." };
                for (name, value) in fields {
                    collect(format!("{key}{dot}{name}"), value, leaves);
                }
            }
            value => drop(leaves.insert(key, value)),
        }
    }
    let mut all = BTreeMap::new();
    collect(String::new(), serde_json::from_str(document).unwrap_or(Json::Null), &mut all);
    all
}

/// A run's study in canonical JSON, with its current budget. `file` can be any study file.
pub(crate) fn with_current_budget(study: &Study, file: &StudyFile) -> String {
    let mut file = file.clone();
    file.budget = study.creation.spec.budget;
    if let Some(program) = &mut file.program {
        program.spec.progress = study.creation.spec.progress().cloned();
    }
    let read = |text: &str| serde_json::from_str(text).unwrap_or(Json::Null);
    let mut old: Json = read(&study.creation.document);
    let new: Json = read(&file.canonical());
    if let Some(budget) = old.get_mut("budget") {
        *budget = new["budget"].clone();
    }
    old.to_string()
}

/// A change in words.
pub(crate) fn describe((key, old, new): &Change) -> String {
    let text = |value: &Option<Json>| {
        value.as_ref().map_or("not given".to_owned(), |value| value_text(key, value))
    };
    format!("{key} was {}, now {}", text(old), text(new))
}

/// A value of the canonical document, as a study file would have it.
pub(crate) fn value_text(key: &str, value: &Json) -> String {
    match key == "budget.epochs" && *value == *EPOCHS.end() {
        true => r#""any""#.to_owned(),
        false => value.to_string(),
    }
}

/// The `wallaby extend` flags for the new budget. `None` if anything else has changed.
pub(crate) fn budget_flags(changes: &[Change]) -> Option<String> {
    let flag = |(key, _, new): &Change| {
        let (_, flag) = BUDGET_FLAGS.iter().find(|(name, _)| name == key)?;
        let value = match new {
            None => "none".to_owned(),
            Some(Json::String(text)) => text.clone(),
            Some(value) => value.to_string(),
        };
        Some(format!(" {flag} {value}"))
    };
    let flags = changes.iter().map(flag).collect::<Option<String>>();
    flags.filter(|flags| !flags.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORIGINAL: &str = r#"{"budget": {"trials": 16, "epochs": 3}, "run": {"slots": 2}}"#;

    #[test]
    fn a_budget_change_becomes_flags_of_extend() {
        let new = r#"{"budget": {"trials": 32, "epochs": 3, "wall_clock": "3600s"}, "run": {}}"#;
        let changes = changes(ORIGINAL, new);
        assert_eq!(describe(&changes[0]), "budget.trials was 16, now 32");
        assert_eq!(budget_flags(&changes).unwrap(), " --trials 32 --wall-clock 3600s");
    }

    #[test]
    fn a_search_change_is_no_extension() {
        let new = r#"{"budget": {"trials": 32, "epochs": 3}, "search": {"sampler": "tpe"}}"#;
        let changes = changes(ORIGINAL, new);
        assert_eq!(describe(&changes[1]), "search.sampler was not given, now \"tpe\"");
        assert_eq!(budget_flags(&changes), None);
    }
}

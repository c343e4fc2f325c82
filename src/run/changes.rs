//! Diffs a study file against the one that a run started with, and explains the user's options.

use crate::run::folder::resume_command;
use crate::study_file::StudyFile;
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::path::Path;
use wallaby_core::study::Study;

/// Keys that do not affect results, and so may change at any time.
const FREE: [&str; 8] = [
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
const BUDGET: [(&str, &str); 6] = [
    ("budget.trials", "--trials"),
    ("budget.epochs", "--epochs"),
    ("budget.wall_clock", "--wall-clock"),
    ("budget.compute", "--compute"),
    ("budget.trial_timeout", "--trial-timeout"),
    ("budget.target", "--target"),
];

/// A key with its old and new values; `None` where it is unset.
pub(crate) type Change = (String, Option<Json>, Option<Json>);

/// The keys that differ between two studies in canonical JSON.
pub(crate) fn changes(then: &str, now: &str) -> Vec<Change> {
    let then = leaves(then);
    let now = leaves(now);
    let keys: std::collections::BTreeSet<&String> = then.keys().chain(now.keys()).collect();
    let change = |key: &String| (key.clone(), then.get(key).cloned(), now.get(key).cloned());
    let changes = keys.into_iter().map(change);
    changes.filter(|(key, then, now)| then != now && !FREE.contains(&key.as_str())).collect()
}

fn leaves(document: &str) -> BTreeMap<String, Json> {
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
pub(crate) fn with_its_budget(study: &Study, file: &StudyFile) -> String {
    let mut file = file.clone();
    file.budget = study.creation.spec.budget;
    let read = |text: &str| serde_json::from_str(text).unwrap_or(Json::Null);
    let mut then: Json = read(&study.creation.document);
    let now: Json = read(&file.canonical());
    if let Some(budget) = then.get_mut("budget") {
        *budget = now["budget"].clone();
    }
    then.to_string()
}

/// Explains how the study differs from the unfinished run in `run`, and lists the user's options.
pub(crate) fn choices(run: &Path, then: &str, now: &str) -> String {
    let path = run.display();
    let changes = changes(then, now);
    let mut text = format!("{path} is not finished, and its study has changed since:\n");
    let word =
        |value: &Option<Json>| value.as_ref().map_or("not given".to_owned(), Json::to_string);
    for (key, then, now) in &changes {
        text += &format!("  {key} was {}, now {}\n", word(then), word(now));
    }
    if changes.is_empty() {
        text += "  the data has changed\n";
    }
    if let Some(flags) = budget_flags(&changes) {
        text += &format!("`wallaby extend {path}{flags}` continues it with the new budget\n");
    }
    let resume = resume_command(run);
    text + &format!(
        "`{resume}` resumes it unchanged\n`--new` starts another run, and leaves this one"
    )
}

/// The `wallaby extend` flags for the new budget. `None` if anything else has changed.
fn budget_flags(changes: &[Change]) -> Option<String> {
    let flag = |(key, _, now): &Change| {
        let (_, flag) = BUDGET.iter().find(|(name, _)| name == key)?;
        let value = match now {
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

    const THEN: &str = r#"{"budget": {"trials": 16, "epochs": 3}, "run": {"slots": 2}}"#;

    #[test]
    fn another_budget_can_be_given_to_the_run() {
        let now = r#"{"budget": {"trials": 32, "epochs": 3, "wall_clock": "3600s"}, "run": {}}"#;
        let text = choices(Path::new("runs/a-1"), THEN, now);
        assert!(text.contains("budget.trials was 16, now 32"), "{text}");
        assert!(
            text.contains("`wallaby extend runs/a-1 --trials 32 --wall-clock 3600s`"),
            "{text}"
        );
        assert!(!text.contains("slots"), "{text}");
    }

    #[test]
    fn another_search_is_another_run() {
        let now = r#"{"budget": {"trials": 32, "epochs": 3}, "search": {"sampler": "tpe"}}"#;
        let text = choices(Path::new("runs/a-1"), THEN, now);
        assert!(text.contains("search.sampler was not given, now \"tpe\""), "{text}");
        assert!(!text.contains("wallaby extend") && text.contains("--new"), "{text}");
        assert!(choices(Path::new("runs/a-1"), THEN, THEN).contains("the data has changed"));
    }
}

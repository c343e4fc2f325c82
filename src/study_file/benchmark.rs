//! A study file's search and budget, applied to a table of learning curves.

use super::defaults::is_process_per_trial;
use super::overrides::{replace, table_at, table_at_mut};
use super::tree::NodeValue;
use super::{Diagnostics, StudyFile, read_with_overrides};
use wallaby_core::program::RESUMES;
use wallaby_core::replay::Curves;
use wallaby_core::spec::Spec;
use wallaby_data::{Problem, Task};
use wallaby_train::Registry;

impl StudyFile {
    /// The study that `text` would be, if its code trained the configurations of `curves`. The file gives
    /// the search without its space, the budget, and whether a trial is a process. With
    /// `restarts`, it is one that cannot resume.
    ///
    /// # Errors
    /// Those of [`StudyFile::parse`] in these parts.
    pub(crate) fn spec_for_curves(
        (text, name): (&str, &str),
        overrides: &[String],
        curves: &Curves,
        restarts: bool,
    ) -> Result<Spec, Diagnostics> {
        let (mut root, report) = read_with_overrides(text, name, overrides)?;
        let is_process = restarts || is_process_per_trial(&root);
        let node =
            |section, key| table_at(&root, &[section])?.get(key).map(|it| it.content.clone());
        let is_open = match node("budget", "epochs") {
            None => is_process && node("budget", "progress").is_none(),
            Some(epochs) => matches!(epochs, NodeValue::Text(_)),
        };
        root.retain(|key, _| ["search", "budget", "model"].contains(&key.as_str()));
        for (section, kept) in
            [("model", &[RESUMES][..]), ("search", SEARCH_KEYS), ("budget", BUDGET_KEYS)]
        {
            if let Some(table) = table_at_mut(&mut root, &[section]) {
                table.retain(|key, _| kept.contains(&key.as_str()));
            }
        }
        replace(&mut root, "model.command", "'table'");
        replace(&mut root, "objective.metric", "'loss'");
        replace(
            &mut root,
            "budget.epochs",
            &if is_open { "'any'".to_owned() } else { curves.epochs().to_string() },
        );
        if restarts {
            replace(&mut root, "model.resumes", "false");
        }
        for index in 0..curves.settings_len() {
            replace(&mut root, &format!("search.space.x{index}"), "{ low = 0.0, high = 1.0 }");
        }
        let mut spec = Self::from_user_tree(root, name, &Registry::built_in().declared(), report)?
            .spec(&Problem::new(Vec::new(), Task::Own))?;
        if !is_process && !is_open {
            (spec.program, spec.models) = Default::default();
            spec.derive_settings();
        }
        Ok(spec)
    }
}

/// The keys that do not refer to the study's own space, code or metric.
const SEARCH_KEYS: &[&str] =
    &["sampler", "policy", "patience", "concurrency", "order", "lag", "lag_rule"];
const BUDGET_KEYS: &[&str] = &["trials", "trainings", "wall_clock", "compute"];

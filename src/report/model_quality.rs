//! Says what the best model of a table is worth: beside its baseline, as an ensemble, and by column.

use crate::format::text::{number, truncated_list};
use crate::run::baseline::comparison;
use crate::run::best_model::Validation;
use crate::run::folder::RunFolder;
use wallaby_core::study::Study;

const COLUMNS_SHOWN: usize = 12;

/// The baseline's score, and the ways in which the best model is no better.
pub(crate) fn baseline(study: &Study, folder: Option<&RunFolder>) -> Vec<String> {
    let Some(baseline) = comparison(study, folder) else { return Vec::new() };
    let metric = &study.creation.spec.objective.metric;
    let test =
        baseline.test.map_or(String::new(), |test| format!(", {} on the test rows", number(test)));
    let mut lines =
        vec![format!("{} has {metric} {}{test}", baseline.predicts, number(baseline.objective))];
    if !baseline.beaten {
        lines.push("the best trial does not beat this baseline by more than the noise".to_owned());
    } else if baseline.beaten_on_test == Some(false) {
        lines.push("the best model does not beat this baseline on the test rows".to_owned());
    }
    let config = study.best().and_then(|(id, _)| study.trial(id)).map(|trial| &trial.config);
    if config.and_then(|config| config.get("solver")?.as_text()) == Some("autoregression") {
        lines
            .push("the best model uses the target's history alone, and no other column".to_owned());
    }
    let missed = folder.and_then(|it| Validation::saved(it, study)).map(|it| it.never_predicted);
    if let Some(labels) = missed.filter(|labels| !labels.is_empty()) {
        let labels = truncated_list(labels.iter().map(|label| format!("{label:?}")));
        lines.push(format!("on the validation rows, the best model never predicts {labels}"));
    }
    lines
}

/// The members of an ensemble of several, and their score together.
pub(crate) fn ensemble(study: &Study, folder: Option<&RunFolder>) -> Option<String> {
    let Validation { members, metrics, .. } = Validation::saved(folder?, study)?;
    let metric = &study.creation.spec.objective.metric;
    let members: Vec<String> = members.iter().map(u32::to_string).collect();
    let score = number(*metrics?.get(metric)?);
    Some(format!("trials {}, with {metric} {score} on the validation rows", members.join(", ")))
}

/// The most important columns, with the growth of the loss when each is shuffled.
pub(crate) fn column_importances(study: &Study, folder: Option<&RunFolder>) -> Option<String> {
    let mut columns = Vec::from_iter(Validation::saved(folder?, study)?.importances);
    columns.sort_by(|a, b| b.1.total_cmp(&a.1));
    let text = |(name, growth): &(String, f64)| match *growth < 10.0 {
        true => format!("{name} {:+.0} %", (100.0 * growth).round() + 0.0),
        false => format!("{name} × {}", number(growth.round() + 1.0)),
    };
    let shown: Vec<String> = columns.iter().take(COLUMNS_SHOWN).map(text).collect();
    let more = if columns.len() > shown.len() { ", …" } else { "" };
    (!shown.is_empty())
        .then(|| format!("validation loss with one column shuffled: {}{more}", shown.join(", ")))
}

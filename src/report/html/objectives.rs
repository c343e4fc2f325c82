//! The study ranked by each objective after the first, so that the plots can show any of them.
//! A trial counts with the values of its best epoch, as it does in the Pareto front.

use super::facts::Best;
use super::importance::Importance;
use schemars::JsonSchema;
use serde::Serialize;
use wallaby_core::spec::Objective;
use wallaby_core::study::Study;
use wallaby_core::trial::Trial;

/// The results of a study by one objective.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct ObjectiveResults {
    /// Trial numbers, best first; trials without a value come last.
    ranking: Vec<u32>,
    /// The best trial, if any trial has a value.
    best: Option<Best>,
    #[serde(flatten)]
    importance: Importance,
}

impl ObjectiveResults {
    /// The results by `objective`. Ties keep the order of the first objective.
    pub(super) fn of(study: &Study, objective: &Objective) -> Self {
        let value = |trial: &Trial| {
            let value = *trial.best_result()?.metrics.get(&objective.metric)?;
            value.is_finite().then_some(value)
        };
        let cost = |trial: &Trial| value(trial).map(|value| objective.direction.cost(value));
        // As in the first ranking, provisional values come after final ones.
        let group = |trial: &Trial| {
            (value(trial).is_none(), trial.best.is_some_and(|best| best.is_provisional))
        };
        let mut ranking: Vec<&Trial> = study.ranking();
        ranking.sort_by(|a, b| {
            let by_cost = cost(a).unwrap_or(0.0).total_cmp(&cost(b).unwrap_or(0.0));
            group(a).cmp(&group(b)).then(by_cost)
        });
        Self {
            ranking: ranking.iter().map(|trial| trial.id.0).collect(),
            best: ranking.first().and_then(|trial| Best::of(trial, value(trial)?)),
            importance: Importance::of(study, objective),
        }
    }
}

//! JSON Lines progress on standard output, for scripts. Every object has `event` and `at`
//! (milliseconds since the Unix epoch). Fields may be added, but are never renamed.

use super::ProgressReporter;
use super::estimate::ProgressEstimator;
use crate::format::json;
use crate::format::text::{end_name, pause_reason};
use crate::report::summary::contradicted_direction;
use serde_json::{Value as Json, json};
use std::io::Write;
use wallaby_actors::clock::Clock;
use wallaby_core::ids::Timestamp;
use wallaby_core::record::{
    Conclusion, Decision, JournalEntry, Origin, Record, Steering, TrialEnd,
};
use wallaby_core::study::Study;
use wallaby_core::unit::UnitStep;

/// Writes one JSON event per record.
pub(crate) struct JsonReporter<W>(W, ProgressEstimator);

impl<W> JsonReporter<W> {
    pub(crate) fn new(out: W) -> Self {
        Self(out, ProgressEstimator::default())
    }
}

impl<W: Write + Send> ProgressReporter for JsonReporter<W> {
    fn on_entry(&mut self, study: &Study, entry: &JournalEntry) {
        let Some(mut event) = event(study, &entry.record) else { return };
        if event["event"] == "term_began" {
            self.1.update(study);
        } else if event["event"] == "epoch_finished" {
            let estimate = self.1.update(study);
            (event["done"], event["seconds_left"]) =
                (json!(estimate.done), json!(estimate.seconds_left));
            event["seconds_left_range"] = json!(estimate.range);
            event["warning"] = json!(contradicted_direction(study));
        }
        // A closed pipe must not stop the study.
        let _ = writeln!(self.0, "{}", with_timestamp(event, entry.at));
    }
}

/// The line for an event that has no journal record, with the current time.
pub(crate) fn event_now(event: Json) -> String {
    format!("{}\n", with_timestamp(event, Clock::start().now()))
}

fn with_timestamp(mut event: Json, at: Timestamp) -> Json {
    if let Some(fields) = event.as_object_mut() {
        fields.insert("at".to_owned(), json!(at.0));
    }
    event
}

fn event(study: &Study, record: &Record) -> Option<Json> {
    Some(match record {
        Record::TermBegan { term, .. } => json!({"event": "term_began", "term": term.0}),
        Record::TrialProposed { trial, config, from, origin, .. } => {
            let mut event = json!({
                "event": "trial_proposed", "trial": trial.0, "config": json::config(config),
                "from": from.map(|(donor, epoch)| json!({"trial": donor.0, "epoch": epoch.0})),
            });
            match origin {
                Some(Origin::Repeat { of, .. }) => event["repeat_of"] = json!(of.0),
                Some(Origin::Clone { of, .. }) => event["clone_of"] = json!(of.0),
                None => {}
            }
            event
        }
        Record::TrialSteered { trial, steering, .. } => {
            let action = match steering {
                Steering::Stop => "stop",
                Steering::Extend { .. } => "extend",
                Steering::Exclude => "exclude",
                Steering::Include => "include",
                Steering::Clone { .. } => "clone",
            };
            json!({"event": "trial_steered", "trial": trial.0, "action": action})
        }
        Record::ConfigEnqueued { config, .. } => {
            json!({"event": "config_enqueued", "config": json::config(config)})
        }
        Record::BudgetChanged { budget, .. } => json!({
            "event": "budget_changed", "trials": budget.trials, "trainings": budget.trainings,
            "epochs": budget.epochs,
            "wall_clock_seconds": budget.wall_clock_seconds,
            "compute_seconds": budget.compute_seconds, "target": budget.target,
        }),
        Record::UnitCommitted(commit) => {
            let trial = study.trial(commit.unit.trial)?;
            match commit.unit.step {
                UnitStep::Validate => epoch_finished(study, trial),
                UnitStep::Train(_) if commit.output.is_snapshot() => json!({
                    "event": "snapshot_stored", "trial": trial.id.0, "epoch": commit.unit.epoch.0,
                    "bytes": commit.output.bytes, "state": commit.output.state.to_string(),
                }),
                UnitStep::Train(partition) => json!({
                    "event": "unit_committed", "trial": trial.id.0, "epoch": commit.unit.epoch.0,
                    "partitions": commit.partitions().map(|it| it.0).collect::<Vec<_>>(),
                    "partition": partition.0, "slot": commit.slot.index,
                    "attempt": commit.fence.attempt, "millis": commit.output.millis,
                    "metrics": json::metrics(&commit.output.metrics),
                    "state": commit.output.state.to_string(),
                }),
            }
        }
        Record::EpochDecided { trial, epoch, decision, .. } => {
            let decision = if *decision == Decision::Stop { "stop" } else { "continue" };
            json!({"event": "epoch_decided", "trial": trial.0, "epoch": epoch.0, "decision": decision})
        }
        Record::UnitFailed { unit, failure, .. } => json!({
            "event": "unit_failed", "trial": unit.trial.0, "epoch": unit.epoch.0,
            "unit": unit.to_string(), "failure": failure.to_string(),
        }),
        Record::TrialRolledBack { trial, epoch, visited, .. } => json!({
            "event": "trial_rolled_back", "trial": trial.0, "epoch": epoch.0, "visited": visited,
        }),
        Record::TrialEnded { trial, end } => {
            json!({"event": "trial_ended", "trial": trial.0, "end": end_name(Some(end)), "detail": detail(end), "best": best(study)})
        }
        Record::StudyPaused { cause } => {
            json!({"event": "study_paused", "cause": pause_reason(cause)})
        }
        Record::TrialRetried { trial } => json!({"event": "trial_retried", "trial": trial.0}),
        Record::StudyRevised(creation) => {
            json!({"event": "study_revised", "revision": creation.revision_number()})
        }
        Record::TrialRestarted { trial, reason, .. } => {
            json!({"event": "trial_restarted", "trial": trial.0, "reason": reason})
        }
        Record::TrialRevised { trial, .. } => json!({"event": "trial_revised", "trial": trial.0}),
        Record::StudyResumed => json!({"event": "study_resumed"}),
        Record::StudyEnded { cause } => {
            let cause = match cause {
                Conclusion::TrialsSpent => "trials",
                Conclusion::WallClockSpent => "wall_clock",
                Conclusion::ComputeSpent => "compute",
                Conclusion::TargetReached => "target",
                Conclusion::Cancelled => "cancelled",
                Conclusion::Misread => "misread",
            };
            json!({"event": "study_ended", "cause": cause})
        }
        Record::SearchEnded => json!({"event": "search_ended"}),
        Record::PruningDropped => json!({"event": "pruning_dropped"}),
        Record::StudyUpgraded => json!({"event": "study_upgraded"}),
        Record::StudyCleaned => json!({"event": "study_cleaned"}),
        Record::CurveExtended { trial, part, .. } => {
            let point = |it: &wallaby_core::curve::Point| json!({"epoch": it.position.epoch, "step": it.position.step, "metrics": json::metrics(&it.metrics)});
            json!({"event": "curve_extended", "trial": trial.0, "points": part.points.iter().map(point).collect::<Vec<_>>()})
        }
        Record::StudyCreated(_)
        | Record::FilesLeft { .. }
        | Record::SearchChanged(_)
        | Record::TrialAnnotated { .. }
        | Record::CallerNoted(_) => return None,
    })
}

fn epoch_finished(study: &Study, trial: &wallaby_core::trial::Trial) -> Json {
    let result = trial.results.last();
    json!({
        "event": "epoch_finished", "trial": trial.id.0, "epoch": result.map(|r| r.epoch.0),
        "metrics": result.map(|r| json::metrics(&r.metrics)), "best": best(study),
    })
}

fn best(study: &Study) -> Option<Json> {
    study.best().map(|(id, best)| json!({"trial": id.0, "objective": best.value}))
}

fn detail(end: &TrialEnd) -> Option<String> {
    match end {
        TrialEnd::Failed(failure) => Some(failure.to_string()),
        _ => None,
    }
}

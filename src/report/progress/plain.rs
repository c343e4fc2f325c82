//! Plain-text progress on standard output: one line per finished epoch, and one per notice.

use super::ProgressReporter;
use super::estimate::ProgressEstimator;
use super::notice::notice;
use crate::format::text::{epoch_limit_suffix, number};
use crate::report::ranking::is_key_metric;
use std::io::Write;
use wallaby_core::curve::Point;
use wallaby_core::ids::TrialId;
use wallaby_core::record::{JournalEntry, Record};
use wallaby_core::study::Study;
use wallaby_core::trial::Trial;
use wallaby_core::unit::UnitStep;

/// Reports progress line by line.
pub(crate) struct PlainReporter<W> {
    out: W,
    estimator: ProgressEstimator,
    /// The best trial as the last line named it.
    shown_best: Option<String>,
}

impl<W: Write + Send> PlainReporter<W> {
    pub(crate) fn new(out: W) -> Self {
        Self { out, estimator: ProgressEstimator::default(), shown_best: None }
    }

    fn line(&mut self, line: &str) {
        // A closed pipe must not stop the study.
        let _ = writeln!(self.out, "{line}");
    }

    fn epoch(&mut self, study: &Study, trial: &Trial) {
        let Some(result) = trial.results.last() else { return };
        let estimate = self.estimator.update(study);
        let percent = (100.0 * estimate.done).floor();
        let left = estimate.left_text(0.0).map_or(String::new(), |text| format!("  {text}"));
        let spec = &study.creation.spec;
        let epochs = epoch_limit_suffix(study.epochs_of(trial));
        let metrics: Vec<String> = result
            .metrics
            .iter()
            .filter(|(name, _)| is_key_metric(spec, name))
            .map(|(name, value)| format!("{name} {}", number(*value)))
            .collect();
        let best = best_text(study);
        self.shown_best.clone_from(&best);
        self.line(&format!(
            "{percent:>3}%  {:<9}  epoch {}{epochs}  {}  | {}{left}",
            trial.id.to_string(),
            result.epoch.0,
            metrics.join("  "),
            best.unwrap_or_default(),
        ));
    }
}

/// A heartbeat's line shows at most this many new points.
const POINTS_SHOWN_MAX: usize = 4;

fn point_line(study: &Study, trial: TrialId, point: &Point) -> String {
    let shown = point.metrics.iter().filter(|(name, _)| is_key_metric(&study.creation.spec, name));
    let metrics = shown.map(|(name, value)| format!("{name} {}", number(*value)));
    let position = Some(point.position.to_string()).filter(|it| !it.is_empty());
    format!(
        "      {:<9}  {}",
        trial.to_string(),
        position.into_iter().chain(metrics).collect::<Vec<_>>().join("  ")
    )
}

fn best_text(study: &Study) -> Option<String> {
    study.best().map(|(id, best)| format!("best {} ({id})", number(best.value)))
}

impl<W: Write + Send> ProgressReporter for PlainReporter<W> {
    fn on_entry(&mut self, study: &Study, entry: &JournalEntry) {
        match &entry.record {
            Record::TermBegan { .. } => {
                self.estimator.update(study);
            }
            Record::UnitCommitted(commit) if commit.unit.step == UnitStep::Validate => {
                if let Some(trial) = study.trial(commit.unit.trial) {
                    self.epoch(study, trial);
                }
            }
            Record::CurveExtended { trial, part, .. } => {
                for point in &part.points[part.points.len().saturating_sub(POINTS_SHOWN_MAX)..] {
                    self.line(&point_line(study, *trial, point));
                }
            }
            _ => {
                if let Some(text) = notice(study, entry) {
                    self.line(&format!("      {text}"));
                }
                // A return value counts only once its trial has ended.
                if let (Record::TrialEnded { .. }, Some(best)) = (&entry.record, best_text(study))
                    && self.shown_best.replace(best.clone()).as_ref() != Some(&best)
                {
                    self.line(&format!("      {best}"));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::text::duration;

    #[test]
    fn durations_name_their_two_largest_units() {
        assert_eq!([5.0, 200.0, 7500.0].map(duration), ["5s", "3m20s", "2h05m"]);
    }

    #[test]
    fn numbers_stay_short() {
        assert_eq!(
            [0.97222, 0.0, 1.5e-7, 2.5e9].map(number),
            ["0.9722", "0.0000", "1.500e-7", "2.500e9"]
        );
    }
}

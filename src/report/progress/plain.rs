//! Plain-text progress on standard output: one line per finished epoch, and one per notice.

use super::Progress;
use super::news::news;
use super::pace::Pace;
use crate::format::text::{duration, number, of_epochs};
use crate::report::ranking::is_about;
use std::io::Write;
use wallaby_core::record::{Entry, Record};
use wallaby_core::study::Study;
use wallaby_core::trial::Trial;
use wallaby_core::unit::Step;

/// Reports progress line by line.
pub(crate) struct Plain<W> {
    out: W,
    pace: Pace,
}

impl<W: Write + Send> Plain<W> {
    pub(crate) fn new(out: W) -> Self {
        Self { out, pace: Pace::default() }
    }

    fn line(&mut self, line: &str) {
        // A closed pipe must not stop the study.
        let _ = writeln!(self.out, "{line}");
    }

    fn epoch(&mut self, study: &Study, trial: &Trial) {
        let Some(result) = trial.results.last() else { return };
        let mark = self.pace.look(study);
        let percent = (100.0 * mark.done).floor();
        let left = mark.seconds_left.map_or("?".to_owned(), duration);
        let spec = &study.creation.spec;
        let epochs = of_epochs(spec.budget.epochs);
        let metrics: Vec<String> = result
            .metrics
            .iter()
            .filter(|(name, _)| is_about(spec, name))
            .map(|(name, value)| format!("{name} {}", number(*value)))
            .collect();
        let best = study.best().map(|(id, best)| format!("best {} ({id})", number(best.value)));
        self.line(&format!(
            "{percent:>3}%  {:<9}  epoch {}{epochs}  {}  | {}  left {left}",
            trial.id.to_string(),
            result.epoch.0,
            metrics.join("  "),
            best.unwrap_or_default(),
        ));
    }
}

impl<W: Write + Send> Progress for Plain<W> {
    fn entry(&mut self, study: &Study, entry: &Entry) {
        match &entry.record {
            Record::TermBegan { .. } => {
                self.pace.look(study);
            }
            Record::UnitCommitted(commit) if commit.unit.step == Step::Validate => {
                if let Some(trial) = study.trial(commit.unit.trial) {
                    self.epoch(study, trial);
                }
            }
            _ => {
                if let Some(news) = news(study, entry) {
                    self.line(&format!("      {news}"));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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

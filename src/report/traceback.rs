//! Finds the Python traceback of a study's first failure in that trial's log.

use crate::report::progress::ProgressReporter;
use wallaby_core::record::{JournalEntry, Record, TrialEnd};
use wallaby_core::study::Study;

const START: &str = "Traceback (most recent call last):";

/// Of a longer traceback, the middle is left out.
const LINES_MAX: usize = 30;

/// Calls its function when the first trial fails.
pub(crate) struct OnFirstFailure<F>(pub(crate) Option<F>);

impl<F: FnOnce(&Study) + Send> ProgressReporter for OnFirstFailure<F> {
    fn on_entry(&mut self, study: &Study, entry: &JournalEntry) {
        if matches!(entry.record, Record::TrialEnded { end: TrialEnd::Failed(_), .. })
            && let Some(show) = self.0.take()
        {
            show(study);
        }
    }
}

/// `log` gives a trial's output.
pub(crate) fn of_first_failure(study: &Study, log: impl FnOnce(u32) -> String) -> Option<String> {
    let (trial, error) = study.trials.iter().find_map(|trial| match &trial.end {
        Some(TrialEnd::Failed(failure)) => Some((trial.id, failure.to_string())),
        _ => None,
    })?;
    let traceback = last_in(&log(trial.0))?;
    // The program may have handled that exception, and failed for another reason.
    let exception: String = traceback.lines().last()?.trim().chars().take(40).collect();
    error.contains(&exception).then(|| format!("the first failure, in {trial}:\n{traceback}"))
}

/// The frames of the last traceback, and the first line of its exception.
fn last_in(log: &str) -> Option<String> {
    let rest = || log.rsplit_once(START).into_iter().flat_map(|(_, rest)| rest.lines().skip(1));
    let frames = rest().take_while(|line| line.starts_with(' ')).count();
    let mut lines: Vec<&str> = rest().take(frames + 1).collect();
    if lines.len() > LINES_MAX {
        lines.splice(LINES_MAX / 2..lines.len() - LINES_MAX / 2, ["  …"]);
    }
    let text = lines.join("\n").replace(|it: char| it.is_control() && it != '\n', "");
    (frames > 0).then(|| format!("{START}\n{text}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_traceback_is_shown() {
        let last = format!("{START}\n  File \"a.py\", line 2, in f\n    x[1]\nKeyError: 1");
        let log = format!("{START}\n  File \"b.py\"\nOSError\nepoch 1\n{last}\nbye\n");
        assert_eq!(last_in(&log), Some(last));
        assert_eq!(last_in("segmentation fault\n"), None);
    }
}

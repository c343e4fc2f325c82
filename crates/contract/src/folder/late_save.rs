//! Which save belongs to a printed report. `wallaby.report` waits until its files are captured; a
//! print or a row does not, and scripts often save right after it.

use super::Listing;
use crate::Terms;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// A save belongs to the print before it if it starts within a quarter of an epoch, and within this.
const DELAY_MAX: Duration = Duration::from_secs(2);
/// Without a policy, waiting costs nothing. The limit is then half an epoch, and this.
const UNPRUNED_DELAY_MAX: Duration = Duration::from_secs(30);

/// A preempted program repeats its wait rather than train for another epoch, if that is this many times as long.
const EPOCH_PER_WAIT: u32 = 20;

/// A capture that may be later than its print by this part of the epoch may have the next epoch's save.
const EPOCH_PER_LATENESS: u32 = 4;
const POLLS_PER_EPOCH: u32 = 4 * EPOCH_PER_LATENESS;

/// The timing and saves of a process's earlier printed epochs, which predict the next.
#[derive(Debug, Default)]
pub struct PrintHistory {
    /// Running time since the last print.
    pub running: Duration,
    shortest_epoch: Option<Duration>,
    /// The saves that the last epoch's checkpoint has.
    saves: Listing,
    /// The files that were open at the last print.
    open: BTreeSet<String>,
    /// Those that were open at the one before too, which makes them logs.
    pub logs: BTreeSet<String>,
    /// Whether a save has ever followed a print. `None` before the first wait has ended.
    saves_late: Option<bool>,
    /// A stop at the last print would repeat its wait, and one at the next print need not.
    prefers_next: bool,
}

/// Which files an epoch gets, once its wait is over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Attribution {
    AtPrint,
    /// Those in the folder now. They may be incomplete, or of the next epoch, unless it `is_exact`.
    Later {
        is_exact: bool,
    },
}

/// The wait for a save after one print.
#[derive(Debug)]
pub struct SaveWait {
    /// The saves of the epoch before.
    pub before: Listing,
    pub at_print: Listing,
    /// A save had ended before the print.
    has_saved: bool,
    /// Its files are not written again until the next epoch.
    is_saved_once: bool,
    seen: (Listing, Instant),
    /// How long to wait for a save to start, and then for another.
    pub delay: Duration,
    gap: Duration,
}

/// `step-9.pt` and `step-10.pt` are versions of one file.
fn without_digits(path: &str) -> String {
    path.replace(|it: char| it.is_ascii_digit(), "")
}

impl PrintHistory {
    pub fn new(folder: Listing) -> Self {
        Self { saves: folder.likely_saves(), ..Self::default() }
    }

    /// The saves among the files.
    pub fn saves_in(&self, folder: Listing) -> Listing {
        folder.likely_saves().without(&self.logs)
    }

    /// The program has printed with these files open. Call it before [`Self::saves_in`].
    pub fn note_open(&mut self, open: &BTreeSet<String>) {
        self.logs = self.open.intersection(open).cloned().collect();
        self.open.clone_from(open);
        self.saves.0.retain(|path, _| !self.logs.contains(path));
    }

    /// How often to look for a report, so that only a real delay makes its capture late.
    pub fn poll_interval(&self) -> Duration {
        (self.running / POLLS_PER_EPOCH).max(Duration::from_millis(1))
    }

    /// Whether files that were captured up to `delay` after their print may have the next epoch's save.
    /// Call it before [`Self::wait_after`].
    pub fn is_late(&self, delay: Duration, at_print: &Listing) -> bool {
        *at_print != self.saves && delay * EPOCH_PER_LATENESS > self.running
    }

    /// The files at a print count as they are, since the program has run on or saves nothing.
    pub fn skip(&mut self, at_print: Listing) {
        (self.saves, self.running) = (at_print, Duration::ZERO);
    }

    /// Starts the wait for a save that follows the print.
    pub fn wait_after(&mut self, now: Instant, terms: &Terms, at_print: Listing) -> SaveWait {
        let before = std::mem::replace(&mut self.saves, at_print.clone());
        let duration = std::mem::take(&mut self.running);
        let is_first = self.shortest_epoch.is_none();
        let shortest = self.shortest_epoch.unwrap_or(duration).min(duration);
        self.shortest_epoch = Some(shortest);
        let is_writing = self.open.iter().any(|path| at_print.0.contains_key(path));
        let has_saved = at_print != before && !at_print.has_truncated(&before) && !is_writing;
        // The first epoch's duration includes the start-up, and says little about the second.
        let is_saved_once = has_saved && (is_first || terms.resumes());
        let delay = match terms.never_prunes {
            true => (shortest / 2).min(UNPRUNED_DELAY_MAX),
            false => (shortest / 4).min(DELAY_MAX),
        };
        let gap = if is_first { delay / 8 } else { delay };
        let seen = (at_print.clone(), now);
        SaveWait { before, at_print, has_saved, is_saved_once, seen, delay, gap }
    }

    /// Whether a wait can be left out for a preemption: the program has saved, and never does so after its print.
    pub fn can_skip(&self, wait: &SaveWait) -> bool {
        wait.has_saved && self.saves_late == Some(false)
    }

    /// Whether a preemption should wait for the next print. Call it once for each report.
    pub fn take_prefers_next(&mut self) -> bool {
        std::mem::take(&mut self.prefers_next)
    }

    /// Ends a wait. `is_at_rest` is false if the program has printed again, or is writing a save.
    pub fn attribute(&mut self, wait: &SaveWait, after: Listing, is_at_rest: bool) -> Attribution {
        // A file that has been closed since is no log, even if it is open again at the next print.
        self.open.retain(|path| !(is_at_rest && after.0.contains_key(path)));
        if after == wait.at_print || wait.has_saved && !is_at_rest || wait.is_next_epoch(&after) {
            self.saves_late.get_or_insert(false);
            let is_short = self.shortest_epoch.is_some_and(|it| it < wait.delay * EPOCH_PER_WAIT);
            self.prefers_next = is_short && self.can_skip(wait);
            return Attribution::AtPrint;
        }
        (self.saves, self.saves_late) = (after, Some(true));
        Attribution::Later { is_exact: is_at_rest }
    }
}

impl SaveWait {
    pub fn observe(&mut self, now: Instant, saves: Listing) {
        if saves != self.seen.0 {
            (self.seen, self.delay) = ((saves, now), self.delay.min(self.gap));
        }
    }

    /// The saves as they were last seen.
    pub fn saves(&self) -> &Listing {
        &self.seen.0
    }

    /// For how long no save has changed.
    pub fn quiet(&self, now: Instant) -> Duration {
        now - self.seen.1
    }

    /// Whether the files that have changed since the print are only those that were saved before it.
    fn is_next_epoch(&self, after: &Listing) -> bool {
        let saved = self.at_print.since(&self.before).map(|(path, _)| without_digits(path));
        let saved: BTreeSet<String> = saved.collect();
        self.is_saved_once
            && after.since(&self.at_print).all(|(path, _)| saved.contains(&without_digits(path)))
    }
}

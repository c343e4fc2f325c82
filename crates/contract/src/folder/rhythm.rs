//! When a running program can be stopped without losing progress: right after a save, and best at the report
//! that belongs to it.

use super::detector::{QUIET_MIN, RESTLESS_PAUSES, pause_after};
use std::time::{Duration, Instant};

/// How late the end of a save may be noticed.
const SLACK: Duration = Duration::from_secs(2);

/// The changes of a folder that follow each other closely.
#[derive(Debug, Clone, Copy)]
struct Burst {
    began: Instant,
    /// The pause that ends it.
    pause: Duration,
    /// It has written a file of about the size of the largest so far, unlike a plot or a configuration.
    is_save: bool,
}

#[derive(Debug)]
pub struct SaveRhythm {
    changed: Instant,
    burst: Option<Burst>,
    largest_bytes: u64,
    saves_since_report: u32,
    is_held_at_save: bool,
}

impl SaveRhythm {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            changed: now,
            burst: None,
            largest_bytes: 0,
            saves_since_report: 0,
            is_held_at_save: false,
        }
    }

    /// `bytes` is the size of the largest file that has changed.
    pub(super) fn note_change(&mut self, now: Instant, bytes: u64) {
        let idle = now - std::mem::replace(&mut self.changed, now);
        self.burst.take_if(|burst| idle > burst.pause);
        let burst = self.burst.get_or_insert(Burst {
            began: now,
            pause: pause_after(idle),
            is_save: false,
        });
        self.largest_bytes = self.largest_bytes.max(bytes);
        if bytes >= self.largest_bytes / 2 && !std::mem::replace(&mut burst.is_save, true) {
            self.saves_since_report += 1;
        }
    }

    /// The program has reported, or has asked for a checkpoint. It waits there if it `is_held`.
    pub fn note_report(&mut self, now: Instant, is_held: bool) {
        let is_fresh =
            self.burst.take().is_some_and(|it| now - self.changed <= it.pause + QUIET_MIN);
        let saves = std::mem::take(&mut self.saves_since_report);
        self.is_held_at_save = is_held && (saves == 1 || saves > 1 && is_fresh);
    }

    /// Whether it still waits at a report that came with a save. Call it before the program continues.
    pub fn take_held_at_save(&mut self) -> bool {
        std::mem::take(&mut self.is_held_at_save)
    }

    /// Whether a save has just ended, in a program that saves more often than it reports. In any other, a report
    /// may follow, which a stop would lose.
    pub fn has_just_saved(&self, now: Instant) -> bool {
        let Some(burst) = self.burst.filter(|it| it.is_save) else { return false };
        match (now - self.changed).checked_sub(burst.pause) {
            Some(since) => since <= SLACK && self.saves_since_report > 1,
            None => now - burst.began >= burst.pause * RESTLESS_PAUSES,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// When a program can be stopped, given a second for each of its events: a save, a plot or a report.
    fn stops(events: &str) -> String {
        let start = Instant::now();
        let mut rhythm = SaveRhythm::new(start);
        let each = events.chars().zip(1..).map(|(event, second)| {
            let now = start + Duration::from_secs(second);
            match event {
                'S' | 'p' => rhythm.note_change(now, if event == 'S' { 1_000 } else { 10 }),
                'R' => rhythm.note_report(now, true),
                _ => {}
            }
            let can_stop = rhythm.take_held_at_save()
                || rhythm.has_just_saved(now + Duration::from_millis(900));
            if can_stop { 'x' } else { '-' }
        });
        each.collect()
    }

    #[test]
    fn a_program_stops_at_a_report_only_if_it_has_saved_for_it() {
        assert_eq!(stops("S..R.pR.R.SR"), "---x-------x");
    }

    #[test]
    fn a_program_that_saves_between_its_reports_stops_after_a_save() {
        assert_eq!(stops("S.S....R"), "--xx----");
    }
}

//! Requests to pause or cancel a study, from their arrival until they take effect.

use crate::ids::Timestamp;
use crate::record::Pause;

/// How long a pause waits for running units, in milliseconds. Units that take longer are stopped,
/// and rerun when the study resumes.
pub(crate) const PAUSE_MILLIS_MAX: u64 = 60_000;

/// The same after Ctrl-C, and for a command or function, which then still gets its grace period to save.
const INTERRUPT_MILLIS: u64 = 8_000;
const PROCESS_INTERRUPT_MILLIS: u64 = 1_000;

/// A cancellation is final. Resuming withdraws everything else.
#[derive(Debug, Default)]
pub(super) struct Control {
    is_cancelled: bool,
    /// Takes effect once the running units have finished.
    pause: Option<Pause>,
    /// When the pause stops waiting for running units.
    pause_deadline: Option<Timestamp>,
    /// Why no new process may start: the code has changed in place.
    pub(super) unaccepted_edit: Option<String>,
    /// [`super::Command::Rest`] has been sent.
    pub(super) is_resting: bool,
}

impl Control {
    pub(super) fn cancel(&mut self) {
        self.is_cancelled = true;
    }

    pub(super) fn request_pause(&mut self, now: Timestamp, wait_millis: u64) {
        self.pause = Some(Pause::Requested);
        let deadline = Timestamp(now.0 + wait_millis);
        self.pause_deadline = Some(self.pause_deadline.map_or(deadline, |it| it.min(deadline)));
    }

    pub(super) fn interrupt(&mut self, now: Timestamp, is_process: bool) {
        self.request_pause(
            now,
            if is_process { PROCESS_INTERRUPT_MILLIS } else { INTERRUPT_MILLIS },
        );
    }

    pub(super) fn pause_for_edit(&mut self) {
        self.pause = self.unaccepted_edit.take().map(Pause::CodeChanged);
    }

    pub(super) fn resume(&mut self) {
        *self = Self { is_cancelled: self.is_cancelled, ..Self::default() };
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.is_cancelled
    }

    pub(super) fn is_pausing(&self) -> bool {
        self.pause.is_some()
    }

    pub(super) fn should_run(&self) -> bool {
        !self.is_cancelled && !self.is_pausing()
    }

    pub(super) fn take_pause(&mut self) -> Option<Pause> {
        self.pause.take()
    }

    pub(super) fn next_deadline(&self) -> Option<Timestamp> {
        self.pause_deadline
    }

    /// Whether the running units must stop now. The deadline ends with the wait for them.
    pub(super) fn interrupts_units(&mut self, has_units: bool, now: Timestamp) -> bool {
        let ended = self.pause_deadline.take_if(|end| *end <= now || !has_units);
        self.is_cancelled || ended.is_some()
    }
}

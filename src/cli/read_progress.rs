//! A one-line progress indicator for reading a large data set. Shown only on a terminal.

use console::Term;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use wallaby_data::ProgressCallback;

/// Reads that finish sooner show no progress.
const INITIAL_DELAY: Duration = Duration::from_secs(1);

/// The minimum time between redraws.
const REDRAW_INTERVAL: Duration = Duration::from_millis(200);

/// Returns a callback that shows the number of rows read. Dropping it clears the line.
pub(super) fn progress_callback() -> ProgressCallback {
    let term = Term::stderr();
    if !term.is_term() {
        return Arc::new(|_| ());
    }
    let line = ProgressLine { term, next: Mutex::new((Instant::now() + INITIAL_DELAY, false)) };
    Arc::new(move |rows| line.show(rows))
}

struct ProgressLine {
    term: Term,
    /// The time of the next redraw, and whether the line has been drawn.
    next: Mutex<(Instant, bool)>,
}

impl ProgressLine {
    fn show(&self, rows: usize) {
        let mut next = self.next.lock().unwrap_or_else(PoisonError::into_inner);
        if Instant::now() >= next.0 {
            *next = (Instant::now() + REDRAW_INTERVAL, true);
            let text = format!("reading the data: {rows} rows");
            // A failure to show progress must not stop the read.
            let _ = self.term.clear_line().and_then(|()| self.term.write_str(&text));
        }
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        if self.next.get_mut().unwrap_or_else(PoisonError::into_inner).1 {
            let _ = self.term.clear_line();
        }
    }
}

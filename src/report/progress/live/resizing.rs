//! Debounces terminal resizes: drawing waits until the size is stable.

use super::layout::TerminalSize;
use std::time::{Duration, Instant};

/// How long the size must be stable. A multiplexer rewraps its content at once, but reports the new
/// size up to 250 ms later. A frame drawn in between miscounts the view's rows and leaves some
/// behind.
const SETTLE_TIME: Duration = Duration::from_millis(300);

/// Tracks the terminal's size from frame to frame.
#[derive(Debug, Default)]
pub(crate) struct ResizeDebouncer {
    size: Option<TerminalSize>,
    changed_at: Option<Instant>,
}

impl ResizeDebouncer {
    /// Records the current size, and returns whether drawing should still wait.
    pub(crate) fn is_resizing(&mut self, size: TerminalSize, now: Instant) -> bool {
        if self.size.replace(size).is_some_and(|before| before != size) {
            self.changed_at = Some(now);
        }
        self.changed_at.is_some_and(|changed| now.duration_since(changed) < SETTLE_TIME)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drawing_waits_until_the_size_is_stable() {
        let started_at = Instant::now();
        let at = |millis| started_at + Duration::from_millis(millis);
        let wide = TerminalSize { columns: 80, rows: 24 };
        let narrow = TerminalSize { columns: 50, rows: 24 };
        let mut resizing = ResizeDebouncer::default();
        let observations = [
            (wide, 0, false),
            (wide, 100, false),
            (narrow, 200, true),
            (narrow, 300, true),
            (wide, 400, true),
            (wide, 600, true),
            (wide, 700, false),
            (wide, 800, false),
        ];
        for (size, millis, expected) in observations {
            assert_eq!(resizing.is_resizing(size, at(millis)), expected, "after {millis} ms");
        }
    }
}

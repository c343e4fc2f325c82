//! Debounces terminal resizes: drawing waits until the size is stable.

use super::layout::Size;
use std::time::{Duration, Instant};

/// How long the size must be stable. A multiplexer rewraps its content at once, but reports the new
/// size up to 250 ms later. A frame drawn in between miscounts the view's rows and leaves some
/// behind.
const SETTLED: Duration = Duration::from_millis(300);

/// Tracks the terminal's size from frame to frame.
#[derive(Debug, Default)]
pub(crate) struct Resizing {
    size: Option<Size>,
    changed: Option<Instant>,
}

impl Resizing {
    /// Records the current size, and returns whether drawing should still wait.
    pub(crate) fn goes_on(&mut self, size: Size, now: Instant) -> bool {
        if self.size.replace(size).is_some_and(|before| before != size) {
            self.changed = Some(now);
        }
        self.changed.is_some_and(|changed| now.duration_since(changed) < SETTLED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terminal_is_drawn_on_at_once_and_again_when_its_size_has_held() {
        let began = Instant::now();
        let at = |millis| began + Duration::from_millis(millis);
        let wide = Size { columns: 80, rows: 24 };
        let narrow = Size { columns: 50, rows: 24 };
        let mut resizing = Resizing::default();
        let seen = [
            (wide, 0, false),
            (wide, 100, false),
            (narrow, 200, true),
            (narrow, 300, true),
            (wide, 400, true),
            (wide, 600, true),
            (wide, 700, false),
            (wide, 800, false),
        ];
        for (size, millis, expected) in seen {
            assert_eq!(resizing.goes_on(size, at(millis)), expected, "after {millis} ms");
        }
    }
}

//! One line of the live view: its text and style. Contains no escape codes.

use console::{measure_text_width, truncate_str};

/// A line's emphasis if colours are enabled. It carries no information of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LineStyle {
    Plain,
    /// The progress bar.
    Progress,
    /// Key information.
    Strong,
    /// Secondary information.
    Dim,
}

/// A styled line, without its newline.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StyledLine {
    pub(crate) text: String,
    pub(crate) style: LineStyle,
}

impl StyledLine {
    /// Truncates `text` to `width` columns, with a `…` if needed.
    pub(crate) fn new(text: &str, tone: LineStyle, width: usize) -> Self {
        let fitting = truncate_str(text.trim_end(), width, if width > 0 { "…" } else { "" });
        Self { text: fitting.into_owned(), style: tone }
    }

    /// The display width in columns.
    pub(crate) fn width(&self) -> usize {
        measure_text_width(&self.text)
    }
}

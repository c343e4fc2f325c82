//! Terminal output of the live view: replaces the previous frame, and prints permanent lines above
//! it. Does not decide the content.
//!
//! Between frames the cursor is visible, below the view, at the start of a line. So the terminal
//! needs no cleanup when the process ends, even after `kill -9`.

use super::layout::TerminalSize;
use super::line::{LineStyle, StyledLine};
use console::{Style, Term};
use std::io;

/// The view on a terminal.
pub(crate) struct Screen {
    term: Term,
    colours: bool,
    /// The widths of the lines on the screen.
    drawn: Vec<usize>,
    /// The terminal's size at the last draw.
    size: Option<TerminalSize>,
    /// The size before the terminal shrank and pushed lines off its top. Until it regains that size
    /// they may reappear, which cannot be detected.
    size_before_shrink: Option<TerminalSize>,
}

impl Screen {
    /// `term` should be buffered, so that a frame is written at once.
    pub(crate) fn new(term: Term, colours: bool) -> Self {
        Self { term, colours, drawn: Vec::new(), size: None, size_before_shrink: None }
    }

    /// Whether no part of the view is on the screen.
    pub(crate) fn is_blank(&self) -> bool {
        self.drawn.is_empty()
    }

    pub(crate) fn size(&self) -> TerminalSize {
        let (rows, columns) = self.term.size();
        TerminalSize { columns: columns.into(), rows: rows.into() }
    }

    /// Replaces the view with `lines`, after printing `above` permanently.
    pub(crate) fn draw(&mut self, above: &[String], lines: &[StyledLine], size: TerminalSize) {
        // A closed terminal must not stop the study.
        let _ = self.write(above, lines, size);
        self.note_size(size);
        self.drawn = lines.iter().map(StyledLine::width).collect();
    }

    pub(crate) fn erase(&mut self, size: TerminalSize) {
        if !self.is_blank() {
            self.draw(&[], &[], size);
        }
    }

    /// Forgets the current frame without erasing it, because another process has written below it.
    pub(crate) fn abandon(&mut self) {
        self.drawn.clear();
    }

    /// The cursor is never hidden: a process may be killed in the middle of a frame.
    fn write(&self, above: &[String], lines: &[StyledLine], size: TerminalSize) -> io::Result<()> {
        if self.size_before_shrink.is_some() && self.size.is_some_and(|before| size.exceeds(before))
        {
            self.term.clear_screen()?;
        } else {
            self.term.move_cursor_up(wrapped_rows(&self.drawn, size).min(reachable_rows(size)))?;
        }
        for text in above {
            self.term.clear_line()?;
            self.term.write_line(&sanitize(text))?;
        }
        for line in lines {
            self.term.clear_line()?;
            self.term.write_line(&self.styled(line))?;
        }
        self.term.clear_to_end_of_screen()?;
        self.term.show_cursor()?;
        self.term.flush()
    }

    /// Tracks whether a resize has pushed lines off the top.
    fn note_size(&mut self, size: TerminalSize) {
        let before = self.size.replace(size).unwrap_or(size);
        let is_off = before != size && wrapped_rows(&self.drawn, size) > reachable_rows(size);
        let original = self.size_before_shrink.or(is_off.then_some(before));
        self.size_before_shrink = original.filter(|original| original.exceeds(size));
    }

    fn styled(&self, line: &StyledLine) -> String {
        let style = match line.style {
            LineStyle::Plain => return line.text.clone(),
            LineStyle::Progress => Style::new().cyan(),
            LineStyle::Strong => Style::new().bold(),
            LineStyle::Dim => Style::new().dim(),
        };
        style.force_styling(self.colours).apply_to(&line.text).to_string()
    }
}

/// How many rows lines of these widths occupy now. A narrowed terminal has wrapped them.
fn wrapped_rows(widths: &[usize], size: TerminalSize) -> usize {
    let columns = size.columns.max(1);
    widths.iter().map(|width| width.div_ceil(columns).max(1)).sum()
}

/// How many rows the cursor can move up. Lines that scrolled off the top are out of reach.
fn reachable_rows(size: TerminalSize) -> usize {
    size.rows.saturating_sub(1)
}

/// Replaces control characters in untrusted text, and indents its continuation lines.
fn sanitize(text: &str) -> String {
    let indented = text.replace('\n', "\n      ");
    indented.chars().map(|c| if c.is_control() && c != '\n' { ' ' } else { c }).collect()
}

#[cfg(unix)]
#[cfg(test)]
#[path = "screen_tests.rs"]
mod tests;

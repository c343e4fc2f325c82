//! Checks drawn frames with a terminal emulator.

use super::*;
use std::fs::{self, File};
use std::num::NonZero;
use tempfile::NamedTempFile;
use vt100::Parser;

const SIZE: TerminalSize = TerminalSize { columns: 20, rows: 6 };

fn length(characters: usize) -> NonZero<u16> {
    NonZero::new(characters as u16).unwrap()
}

/// A screen that writes to a file.
struct Harness {
    file: NamedTempFile,
    screen: Screen,
}

impl Harness {
    fn new(colours: bool) -> Self {
        let file = NamedTempFile::new().unwrap();
        let write = file.reopen().unwrap();
        let term = Term::read_write_pair(File::open(file.path()).unwrap(), write);
        Self { file, screen: Screen::new(term, colours) }
    }

    fn draw(&mut self, above: &[&str], lines: &[&str]) {
        let above: Vec<String> = above.iter().map(|text| (*text).to_owned()).collect();
        let lines: Vec<StyledLine> =
            lines.iter().map(|text| StyledLine::new(text, LineStyle::Strong, 19)).collect();
        self.screen.draw(&above, &lines, SIZE);
    }

    fn written(&self) -> Vec<u8> {
        // The terminal turns line feeds into carriage return and line feed.
        let text = fs::read_to_string(self.file.path()).unwrap();
        text.replace('\n', "\r\n").into_bytes()
    }

    fn shown(&self) -> String {
        let mut terminal = Parser::new(length(SIZE.rows), length(SIZE.columns), 0);
        terminal.process(&self.written());
        assert!(!terminal.screen().hide_cursor(), "the cursor is shown between frames");
        assert_eq!(terminal.screen().cursor_position().1, 0, "no line is half written");
        terminal.screen().contents()
    }
}

#[test]
fn a_frame_replaces_the_one_before_also_if_it_is_shorter() {
    let mut harness = Harness::new(false);
    harness.draw(&[], &["one", "two", "three"]);
    assert_eq!(harness.shown(), "one\ntwo\nthree");
    harness.draw(&[], &["four"]);
    assert_eq!(harness.shown(), "four");
    harness.draw(&[], &["five", "six"]);
    assert_eq!(harness.shown(), "five\nsix");
}

#[test]
fn notices_remain_when_the_view_is_erased() {
    let mut harness = Harness::new(false);
    harness.draw(&["notice"], &["view"]);
    harness.draw(&["more notice"], &["view", "view"]);
    assert_eq!(harness.shown(), "notice\nmore notice\nview\nview");
    harness.screen.erase(SIZE);
    assert!(harness.screen.is_blank());
    assert_eq!(harness.shown(), "notice\nmore notice");
}

#[test]
fn old_notices_scroll_off_the_top() {
    let mut harness = Harness::new(false);
    for number in 0..9 {
        harness.draw(&[&format!("notice {number}")], &["view", "view"]);
    }
    assert_eq!(harness.shown(), "notice 6\nnotice 7\nnotice 8\nview\nview");
}

#[test]
fn an_abandoned_view_is_not_drawn_over() {
    let mut harness = Harness::new(false);
    harness.draw(&[], &["view"]);
    harness.screen.abandon();
    harness.draw(&[], &["next"]);
    assert_eq!(harness.shown(), "view\nnext");
}

/// Draws `lines` on a terminal with `rows` rows that shows `before`, and returns its contents.
fn drawn_over(harness: &mut Harness, before: &str, rows: usize, lines: &[&str]) -> String {
    let written = harness.written().len();
    let lines: Vec<StyledLine> =
        lines.iter().map(|text| StyledLine::new(text, LineStyle::Plain, 19)).collect();
    harness.screen.draw(&[], &lines, TerminalSize { rows, ..SIZE });
    let mut terminal = Parser::new(length(rows), length(SIZE.columns), 0);
    terminal.process(before.as_bytes());
    terminal.process(&harness.written()[written..]);
    terminal.screen().contents()
}

#[test]
fn shrinking_and_regrowing_leaves_no_stale_lines() {
    let mut harness = Harness::new(false);
    assert_eq!(drawn_over(&mut harness, "", 8, &["1", "2", "3", "4", "5"]), "1\n2\n3\n4\n5");
    // Two lines are pushed off the top.
    let lower = drawn_over(&mut harness, "3\r\n4\r\n5\r\n", 4, &["a", "b"]);
    assert_eq!(lower, "a\nb");
    // They are still off screen, so nothing needs clearing.
    assert_eq!(drawn_over(&mut harness, "mine\r\na\r\nb\r\n", 4, &["c"]), "mine\nc");
    // They come back.
    let higher = drawn_over(&mut harness, "1\r\n2\r\nc\r\n", 8, &["d", "e", "f"]);
    assert_eq!(higher, "d\ne\nf");
    // Drawing is back to normal.
    assert_eq!(drawn_over(&mut harness, "mine\r\nd\r\ne\r\nf\r\n", 8, &["g"]), "mine\ng");
}

#[test]
fn without_colours_only_cursor_codes_are_written() {
    let mut harness = Harness::new(false);
    harness.draw(&[], &["view"]);
    assert!(
        !harness.written().ends_with(b"m") && !harness.written().windows(2).any(|two| two == b"1m")
    );
    let mut harness = Harness::new(true);
    harness.draw(&[], &["view"]);
    assert!(harness.written().windows(4).any(|four| four == b"\x1b[1m"));
}

#[test]
fn control_characters_are_removed_from_untrusted_text() {
    assert_eq!(sanitize("a\x1b[2Jb\r\tc\nd"), "a [2Jb  c\n      d");
}

#[test]
fn narrowed_terminal_wraps_drawn_lines() {
    let size = |columns, rows| TerminalSize { columns, rows };
    assert_eq!(wrapped_rows(&[79, 40, 0], size(80, 24)), 3);
    assert_eq!(wrapped_rows(&[79, 40, 0], size(40, 24)), 4);
    assert_eq!(wrapped_rows(&[79, 79, 79], size(10, 8)), 24);
    assert_eq!(reachable_rows(size(10, 8)), 7, "what scrolled off is out of reach");
    assert_eq!((wrapped_rows(&[5], size(0, 0)), reachable_rows(size(0, 0))), (5, 0));
}

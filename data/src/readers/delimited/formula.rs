//! Keeps CSV cells from being run as spreadsheet formulas, reversibly: such text gets a leading
//! apostrophe, and so does text that already looks escaped.

use crate::cell::number;
use std::borrow::Cow;

/// Text that a spreadsheet shows rather than evaluates. Numbers are unchanged.
pub fn escape(text: &str) -> Cow<'_, str> {
    if needs_escape(text) { format!("'{text}").into() } else { text.into() }
}

/// The inverse of [`escape`].
#[inline]
pub fn unescape(text: &str) -> &str {
    text.strip_prefix('\'').filter(|rest| needs_escape(rest)).unwrap_or(text)
}

fn needs_escape(text: &str) -> bool {
    let text = text.trim_start_matches('\'');
    // `-USD1` would be a cell reference.
    let is_number = |cell: &str| {
        cell.parse::<f64>().is_ok()
            || number::parse(cell, '.')
                .is_some_and(|parsed| !parsed.unit.starts_with(char::is_alphabetic))
    };
    match text.trim() {
        _ if text.starts_with(['\t', '\r']) => true,
        "-" | "+" => false,
        text => text.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']) && !is_number(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formulas_are_escaped_and_numbers_are_not() {
        for text in ["=2*21", "+A1", "-1+1", "@SUM(1)", " =1", "\t1", "'=1", "-USD1", "--flag"] {
            assert_eq!(escape(text), format!("'{text}"));
        }
        for text in ["-1e-5", "+3", "-1,5", "-$5", "-inf", "-", "a=b", "'tis", "'-5", ""] {
            assert_eq!(escape(text), text);
        }
    }

    proptest::proptest! {
        #[test]
        fn escaping_is_reversible(text in "[-'=+@ \t1a.]{0,6}") {
            assert_eq!(unescape(&escape(&text)), text);
        }
    }
}

//! Tracks quoting line by line, and rewrites other writers' conventions to RFC 4180:
//! backslash escapes (Spark, R), blanks before a quote, columns aligned by runs of spaces.

use crate::readers::delimited::dialect::Syntax;
use crate::transform::rules::Rule;

const QUOTE: u8 = b'"';

#[derive(Debug)]
pub(crate) struct QuoteTracker {
    syntax: Syntax,
    /// The line on which the currently open quote started.
    pub(crate) open_since: Option<u64>,
    /// Whether a quoted cell has spanned lines, or had text after its closing quote.
    pub(crate) may_be_stray: bool,
    rewritten: Vec<u8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum QuoteState {
    CellStart,
    Plain,
    Quoted,
    /// After the closing quote, or after the first of a doubled quote.
    AfterQuote,
}

/// How well a line parses; lower is better.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct LineScore {
    is_malformed: bool,
    open_since: Option<u64>,
}

impl QuoteTracker {
    pub(crate) fn new(syntax: Syntax) -> Self {
        Self { syntax, open_since: None, may_be_stray: false, rewritten: Vec::new() }
    }

    /// Processes the next line, without its terminator. A backslash is an escape only if the line
    /// then parses better.
    pub(crate) fn process_line(&mut self, line: &mut Vec<u8>, number: u64) {
        let has_quotes = self.syntax.quoting && memchr::memchr(QUOTE, line).is_some();
        if !has_quotes && !self.syntax.aligned {
            return;
        }
        let may_escape =
            self.syntax.rules.has(Rule::Escapes) && memchr::memchr(b'\\', line).is_some();
        let escapes =
            may_escape && self.rewrite(line, number, true) < self.rewrite(line, number, false);
        let score = self.rewrite(line, number, escapes);
        self.open_since = score.open_since;
        self.may_be_stray |= score.is_malformed || score.open_since.is_some();
        std::mem::swap(line, &mut self.rewritten);
    }

    fn rewrite(&mut self, line: &[u8], number: u64, escapes: bool) -> LineScore {
        let Syntax { delimiter, quoting, aligned, rules, verbatim } = self.syntax;
        let out = &mut self.rewritten;
        out.clear();
        let mut state =
            if self.open_since.is_some() { QuoteState::Quoted } else { QuoteState::CellStart };
        let mut opened = self.open_since;
        let mut is_malformed = false;
        let mut bytes =
            if aligned { line.trim_ascii_end() } else { line }.iter().copied().peekable();
        while let Some(mut byte) = bytes.next() {
            if aligned && byte == b'\t' && state != QuoteState::Quoted {
                byte = delimiter;
            }
            state = match (state, byte) {
                (QuoteState::Quoted, QUOTE) => QuoteState::AfterQuote,
                (QuoteState::Quoted, b'\\') if escapes => {
                    if bytes.next_if(|next| matches!(*next, QUOTE | b'\\')) == Some(QUOTE) {
                        byte = QUOTE;
                        out.push(QUOTE);
                    }
                    QuoteState::Quoted
                }
                (QuoteState::Quoted, _) | (QuoteState::AfterQuote, QUOTE) => QuoteState::Quoted,
                (QuoteState::CellStart, b' ')
                    if verbatim
                        && !aligned
                        && delimiter != b' '
                        && bytes.clone().find(|next| *next != b' ') != Some(QUOTE) =>
                {
                    QuoteState::Plain
                }
                (QuoteState::CellStart, b' ')
                    if aligned || delimiter != b' ' && rules.has(Rule::Escapes) =>
                {
                    continue;
                }
                (QuoteState::CellStart, QUOTE) if quoting => {
                    opened = Some(number);
                    QuoteState::Quoted
                }
                _ if byte == delimiter => QuoteState::CellStart,
                _ => {
                    is_malformed |= state == QuoteState::AfterQuote || byte == QUOTE;
                    QuoteState::Plain
                }
            };
            out.push(byte);
        }
        LineScore { is_malformed, open_since: opened.filter(|_| state == QuoteState::Quoted) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(text: &str) -> (String, Option<u64>) {
        let mut quotes = QuoteTracker::new(Syntax::CSV);
        let mut lines = Vec::new();
        for (line, number) in text.lines().zip(1..) {
            let mut line = line.as_bytes().to_vec();
            quotes.process_line(&mut line, number);
            lines.push(String::from_utf8(line).unwrap());
        }
        (lines.join("\n"), quotes.open_since)
    }

    #[test]
    fn a_quote_opens_only_at_the_start_of_a_cell() {
        for (text, open) in [
            ("5\" nail,a", None),
            ("\"a\nb\",c", None),
            ("\"a\"\"\nb", Some(1)),
            ("\"a\nb\",\"c\nd", Some(2)),
        ] {
            assert_eq!(process(text), (text.to_owned(), open));
        }
    }

    #[test]
    fn a_backslash_escapes_only_where_rfc_4180_fails() {
        for (text, expected) in [
            (r#"1,"a \"b\", c",2"#, r#"1,"a ""b"", c",2"#),
            (r#""5\"",2"#, r#""5""",2"#),
            (r#""C:\dir\",2,"x""#, r#""C:\dir\",2,"x""#),
            (r#"1, "a, b""#, r#"1,"a, b""#),
        ] {
            assert_eq!(process(text), (expected.to_owned(), None));
        }
    }
}

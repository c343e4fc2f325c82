//! Tracks quoting line by line, and rewrites other writers' conventions to RFC 4180:
//! backslash escapes (Spark, R), blanks before a quote, columns aligned by runs of spaces.

use crate::readers::delimited::dialect::Syntax;

const QUOTE: u8 = b'"';

#[derive(Debug)]
pub(crate) struct Quotes {
    syntax: Syntax,
    /// The line on which the currently open quote started.
    pub(crate) open_since: Option<u64>,
    /// Whether a quoted cell has spanned lines, or had text after its closing quote.
    pub(crate) may_be_stray: bool,
    rewritten: Vec<u8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    CellStart,
    Plain,
    Quoted,
    /// After the closing quote, or after the first of a doubled quote.
    AfterQuote,
}

/// How well a line parses; lower is better.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Outcome {
    is_malformed: bool,
    open_since: Option<u64>,
}

impl Quotes {
    pub(crate) fn new(syntax: Syntax) -> Self {
        Self { syntax, open_since: None, may_be_stray: false, rewritten: Vec::new() }
    }

    /// Processes the next line, without its terminator. A backslash is an escape only if the line
    /// then parses better.
    pub(crate) fn follow(&mut self, line: &mut Vec<u8>, number: u64) {
        let has_quotes = self.syntax.quoting && memchr::memchr(QUOTE, line).is_some();
        if !has_quotes && !self.syntax.aligned {
            return;
        }
        let may_escape = !self.syntax.legacy && memchr::memchr(b'\\', line).is_some();
        let escapes =
            may_escape && self.rewrite(line, number, true) < self.rewrite(line, number, false);
        let outcome = self.rewrite(line, number, escapes);
        self.open_since = outcome.open_since;
        self.may_be_stray |= outcome.is_malformed || outcome.open_since.is_some();
        std::mem::swap(line, &mut self.rewritten);
    }

    fn rewrite(&mut self, line: &[u8], number: u64, escapes: bool) -> Outcome {
        let Syntax { delimiter, quoting, aligned, legacy, verbatim } = self.syntax;
        let out = &mut self.rewritten;
        out.clear();
        let mut state = if self.open_since.is_some() { State::Quoted } else { State::CellStart };
        let mut opened = self.open_since;
        let mut is_malformed = false;
        let mut bytes =
            if aligned { line.trim_ascii_end() } else { line }.iter().copied().peekable();
        while let Some(mut byte) = bytes.next() {
            if aligned && byte == b'\t' && state != State::Quoted {
                byte = delimiter;
            }
            state = match (state, byte) {
                (State::Quoted, QUOTE) => State::AfterQuote,
                (State::Quoted, b'\\') if escapes => {
                    if bytes.next_if(|next| matches!(*next, QUOTE | b'\\')) == Some(QUOTE) {
                        byte = QUOTE;
                        out.push(QUOTE);
                    }
                    State::Quoted
                }
                (State::Quoted, _) | (State::AfterQuote, QUOTE) => State::Quoted,
                (State::CellStart, b' ')
                    if verbatim
                        && !aligned
                        && delimiter != b' '
                        && bytes.clone().find(|it| *it != b' ') != Some(QUOTE) =>
                {
                    State::Plain
                }
                (State::CellStart, b' ') if aligned || delimiter != b' ' && !legacy => continue,
                (State::CellStart, QUOTE) if quoting => {
                    opened = Some(number);
                    State::Quoted
                }
                _ if byte == delimiter => State::CellStart,
                _ => {
                    is_malformed |= state == State::AfterQuote || byte == QUOTE;
                    State::Plain
                }
            };
            out.push(byte);
        }
        Outcome { is_malformed, open_since: opened.filter(|_| state == State::Quoted) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn follow(text: &str) -> (String, Option<u64>) {
        let mut quotes = Quotes::new(Syntax::CSV);
        let mut lines = Vec::new();
        for (line, number) in text.lines().zip(1..) {
            let mut line = line.as_bytes().to_vec();
            quotes.follow(&mut line, number);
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
            assert_eq!(follow(text), (text.to_owned(), open));
        }
    }

    #[test]
    fn a_backslash_escapes_only_where_rfc_4180_fails() {
        for (text, meant) in [
            (r#"1,"a \"b\", c",2"#, r#"1,"a ""b"", c",2"#),
            (r#""5\"",2"#, r#""5""",2"#),
            (r#""C:\dir\",2,"x""#, r#""C:\dir\",2,"x""#),
            (r#"1, "a, b""#, r#"1,"a, b""#),
        ] {
            assert_eq!(follow(text), (meant.to_owned(), None));
        }
    }
}

//! Tracks the shell's quoting while a command is scanned.

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Quote {
    Single,
    Double,
    Parentheses,
    Backticks,
    Comment,
    /// A here-document; variables are not expanded if its delimiter was quoted.
    Document {
        delimiter: String,
        expands: bool,
    },
}

/// The shell's quoting state at the end of a text.
#[derive(Debug, Default)]
pub(super) struct QuotingContext {
    /// What is open, outermost first, and where its content starts.
    pub(super) open: Vec<(Quote, usize)>,
    pub(super) has_pipe: bool,
}

impl QuotingContext {
    pub(super) fn at_end_of(text: &str) -> Self {
        let mut context = Self::default();
        let mut document = None;
        let mut characters = text.char_indices();
        while let Some((at, character)) = characters.next() {
            let before = &text[..at];
            let after = &text[at + character.len_utf8()..];
            let opened = match (context.innermost(), character) {
                (Some(Quote::Document { delimiter, .. }), '\n')
                    if before.lines().next_back().map(str::trim) == Some(delimiter) =>
                {
                    None
                }
                (Some(Quote::Single), '\'')
                | (Some(Quote::Double), '"')
                | (Some(Quote::Parentheses), ')')
                | (Some(Quote::Backticks), '`')
                | (Some(Quote::Comment), '\n') => None,
                (Some(Quote::Single | Quote::Comment | Quote::Document { .. }), _) => continue,
                (_, '\\') => {
                    characters.next();
                    continue;
                }
                (_, '`') => Some(Quote::Backticks),
                (_, '(') if before.ends_with('$') => Some(Quote::Parentheses),
                (Some(Quote::Double), _) => continue,
                (_, '(') => Some(Quote::Parentheses),
                (_, '\'') => Some(Quote::Single),
                (_, '"') => Some(Quote::Double),
                (_, '#') if before.is_empty() || before.ends_with(char::is_whitespace) => {
                    Some(Quote::Comment)
                }
                (_, '\n') if document.is_some() => document.take(),
                (_, '<') if before.ends_with('<') => {
                    document = here_document(after);
                    continue;
                }
                _ => {
                    context.has_pipe |=
                        character == '|' && !before.ends_with('|') && !after.starts_with('|');
                    continue;
                }
            };
            match opened {
                Some(quote) => context.open.push((quote, at + 1)),
                None => drop(context.open.pop()),
            }
        }
        context
    }

    pub(super) fn innermost(&self) -> Option<&Quote> {
        self.open.last().map(|(quote, _)| quote)
    }
}

fn here_document(after: &str) -> Option<Quote> {
    let word = after.trim_start_matches('-').split_whitespace().next()?;
    let delimiter = word.trim_matches(['\'', '"', '\\']);
    // Otherwise it is a shift.
    let is_word =
        delimiter.starts_with(|character: char| character.is_alphabetic() || character == '_');
    is_word.then(|| Quote::Document { delimiter: delimiter.to_owned(), expands: delimiter == word })
}

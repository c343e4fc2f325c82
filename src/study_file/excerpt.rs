//! Renders the source line of a study file error, with carets under the offending text.

use annotate_snippets::{AnnotationKind, Group, Level, Renderer, Snippet};
use std::ops::Range;

/// Underlines the value that starts at byte `at` of `text`, or `key` if given.
pub(super) fn excerpt(text: &str, line: u32, at: usize, key: Option<&str>) -> Option<String> {
    let start = text.get(..at)?.rfind('\n').map_or(0, |end| end + 1);
    let source = text[start..].lines().next().filter(|it| !it.trim().is_empty())?;
    let at = (at - start).min(source.len());
    let of_key = |key: &str| {
        let found = source[..at].rfind(key).or_else(|| source.find(key))?;
        Some(found..found + key.len())
    };
    let span = key.and_then(of_key).unwrap_or_else(|| token(source, at));
    let snippet = Snippet::source(source)
        .line_start(line as usize)
        .annotation(AnnotationKind::Primary.span(span));
    Some(Renderer::plain().render(&[Group::with_level(Level::ERROR).element(snippet)]))
}

/// The span of the value at `at`: a string, a bare value, or the part of a list or table on this
/// line.
fn token(line: &str, at: usize) -> Range<usize> {
    let mut depth = 0;
    let mut quote = None;
    let mut is_escaped = false;
    for (offset, letter) in line[at..].char_indices() {
        match (quote, letter) {
            _ if std::mem::take(&mut is_escaped) => {}
            (Some('"'), '\\') => is_escaped = true,
            (Some(open), _) => quote = Some(open).filter(|_| letter != open),
            (None, '"' | '\'') => quote = Some(letter),
            (None, '[' | '{') => depth += 1,
            (None, ']' | '}') if depth > 0 => depth -= 1,
            (None, ']' | '}' | ',' | ' ' | '#') if depth == 0 => return at..at + offset,
            _ => {}
        }
    }
    at..line.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn carets_stand_under_the_value_or_the_key() {
        let text = "[a]\nb = { c = \"é, x\", d = [1, 2] } # note\n";
        let carets = |at: &str, key| {
            let shown = excerpt(text, 2, text.find(at).unwrap(), key).unwrap();
            assert!(shown.contains("2 | b = { c"), "{shown}");
            shown.lines().last().unwrap().to_owned()
        };
        assert_eq!(carets("\"é", None), "  |           ^^^^^^");
        assert_eq!(carets("[1", None), "  |                       ^^^^^^");
        assert_eq!(carets("2]", None), "  |                           ^");
        assert_eq!(carets("[1", Some("d")), "  |                   ^");
    }
}

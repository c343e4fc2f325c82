//! Renders the source line of a study file error, with carets under the offending text.

use annotate_snippets::{AnnotationKind, Group, Level, Renderer, Snippet};
use std::ops::Range;

/// Underlines the value that starts at byte `offset` of `text`, or `key` if given.
pub(super) fn excerpt(text: &str, line: u32, offset: usize, key: Option<&str>) -> Option<String> {
    let start = text.get(..offset)?.rfind('\n').map_or(0, |end| end + 1);
    let source = text[start..].lines().next().filter(|line| !line.trim().is_empty())?;
    let column = (offset - start).min(source.len());
    let key_span = |key: &str| {
        let found = source[..column].rfind(key).or_else(|| source.find(key))?;
        Some(found..found + key.len())
    };
    let span = key.and_then(key_span).unwrap_or_else(|| value_span(source, column));
    let snippet = Snippet::source(source)
        .line_start(line as usize)
        .annotation(AnnotationKind::Primary.span(span));
    Some(Renderer::plain().render(&[Group::with_level(Level::ERROR).element(snippet)]))
}

/// The span of the value at `start`: a string, a bare value, or the part of a list or table on this
/// line.
fn value_span(line: &str, start: usize) -> Range<usize> {
    let mut depth = 0;
    let mut quote = None;
    let mut is_escaped = false;
    for (offset, character) in line[start..].char_indices() {
        match (quote, character) {
            _ if std::mem::take(&mut is_escaped) => {}
            (Some('"'), '\\') => is_escaped = true,
            (Some(open), _) => quote = (character != open).then_some(open),
            (None, '"' | '\'') => quote = Some(character),
            (None, '[' | '{') => depth += 1,
            (None, ']' | '}') if depth > 0 => depth -= 1,
            (None, ']' | '}' | ',' | ' ' | '#') if depth == 0 => return start..start + offset,
            _ => {}
        }
    }
    start..line.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn carets_underline_the_value_or_the_key() {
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

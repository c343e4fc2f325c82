//! Formats syntax errors: the offending line, the problem, and what was expected.

const SHOWN_CHARS_MAX: usize = 60;

/// The message for a syntax error at byte `offset` of `text`.
pub(super) fn error_message(text: &str, offset: usize, message: &str, expected: &str) -> String {
    let start = text.get(..offset).unwrap_or(text).rfind('\n').map_or(0, |newline| newline + 1);
    let line = text[start..].lines().next().unwrap_or_default().trim();
    let line: String = line.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    match line.char_indices().nth(SHOWN_CHARS_MAX) {
        _ if line.is_empty() => format!("{message}; expected {expected}"),
        Some((end, _)) => format!("`{}…`: {message}; expected {expected}", &line[..end]),
        None => format!("`{line}`: {message}; expected {expected}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offending_line_is_shown_and_truncated() {
        let text = format!("ab\n  c\td  \n\n{}", "é".repeat(99));
        assert_eq!(error_message(&text, 1, "no", "yes"), "`ab`: no; expected yes");
        assert_eq!(error_message(&text, 5, "no", "yes"), "`c d`: no; expected yes");
        assert_eq!(error_message(&text, 11, "no", "yes"), "no; expected yes");
        let long = error_message(&text, text.len(), "no", "yes");
        assert_eq!(long, format!("`{}…`: no; expected yes", "é".repeat(60)));
    }
}

//! Hashes a source file without its comments, so that editing a comment is no change of code.
//! Where it is not certain what a comment is, the whole file counts.

use super::rules::extension;
use std::path::Path;
use wallaby_core::ids::Digest;

/// The statement by which the script that `wallaby.run` generates identifies the caller's code.
const IDENTITY: &str = "_IDENTITY = ";

/// The digest of a file's content, without comments where its language is known.
pub(super) fn code_digest(path: &Path, bytes: &[u8]) -> Digest {
    let code = std::str::from_utf8(bytes).ok().and_then(|text| match extension(path) {
        "py" => python(text),
        "sh" | "bash" | "toml" | "yaml" | "yml" => line_oriented(text),
        _ => None,
    });
    match code {
        Some(code) => Digest::of(format!("without comments\0{code}").as_bytes()),
        None => Digest::of(bytes),
    }
}

/// The identity statement of a generated script. The rest of it may differ from call to call.
pub(super) fn identity<'a>(path: &Path, script: &'a str) -> Option<&'a str> {
    if !path.ends_with("study_code.py") {
        return None;
    }
    script.lines().find(|line| line.starts_with(IDENTITY))
}

/// Comments that tools read: `#!`, `#SBATCH`, `#@package`, `# @package`, an encoding.
fn is_directive(comment: &str) -> bool {
    let text = comment.trim_start_matches('#');
    text.starts_with(['!', '$', '@'])
        || text.starts_with(" @")
        || text.bytes().take_while(u8::is_ascii_uppercase).count() >= 3 && text.contains(" -")
        || comment.contains("coding:")
        || comment.contains("coding=")
}

fn push_line(code: &mut String, line: &str) {
    if !line.trim().is_empty() {
        code.push_str(line.trim_end());
        code.push('\n');
    }
}

fn python(text: &str) -> Option<String> {
    // Inline script metadata (PEP 723) chooses the packages.
    if text.contains("# /// script") {
        return None;
    }
    let mut code = String::new();
    let mut line = String::new();
    let mut rest = text;
    while let Some(at) = rest.find(['#', '\n', '"', '\'']) {
        line.push_str(&rest[..at]);
        rest = &rest[at..];
        let length = match rest.as_bytes()[0] {
            b'\n' => {
                push_line(&mut code, &std::mem::take(&mut line));
                1
            }
            b'#' => {
                let comment = rest.split('\n').next()?;
                if is_directive(comment) {
                    line.push_str(comment);
                }
                comment.len()
            }
            _ => {
                let literal = string_literal(rest)?;
                let prefix = line.rsplit(|c: char| !c.is_alphanumeric()).next()?.to_lowercase();
                let is_template = ["f", "t", "rf", "fr", "rt", "tr"].contains(&prefix.as_str());
                // From Python 3.12 on, a replacement field may contain the string's own quotes.
                if is_template && literal.matches('{').count() != literal.matches('}').count() {
                    return None;
                }
                line.push_str(literal);
                literal.len()
            }
        };
        rest = &rest[length..];
    }
    push_line(&mut code, &(line + rest));
    Some(code)
}

/// The Python string that `text` starts with, including its quotes.
fn string_literal(text: &str) -> Option<&str> {
    let is_triple = text.starts_with("\"\"\"") || text.starts_with("'''");
    let quote = &text.as_bytes()[..if is_triple { 3 } else { 1 }];
    let mut at = quote.len();
    loop {
        match text.as_bytes().get(at..)? {
            [b'\\', ..] => at += 2,
            rest if rest.starts_with(quote) => return Some(&text[..at + quote.len()]),
            _ => at += 1,
        }
    }
}

/// For shell, TOML and YAML, unless a string spans several lines.
fn line_oriented(text: &str) -> Option<String> {
    let mut code = String::new();
    let mut continues = false;
    for whole in text.lines() {
        let line = without_comment(whole)?;
        let last_word = line.split_whitespace().next_back().unwrap_or_default();
        if line.contains("<<") || last_word.len() <= 3 && last_word.starts_with(['|', '>']) {
            return None;
        }
        // After a backslash, even an empty line or a space changes the command.
        if continues || line.trim_end().ends_with('\\') {
            code.push_str(whole);
            code.push('\n');
        } else {
            push_line(&mut code, line);
        }
        continues = whole.ends_with('\\');
    }
    Some(code)
}

/// `None` if a quote is left open.
fn without_comment(line: &str) -> Option<&str> {
    let mut quote = None;
    let mut previous = ' ';
    for (at, character) in line.char_indices() {
        match (quote, character) {
            (_, '"' | '\'') if previous == '\\' => return (!line.contains('#')).then_some(line),
            (None, '#') if previous.is_whitespace() => {
                // Inside `${…}` and `$(…)` it may be anything.
                let is_comment = !is_directive(&line[at..]) && !line[at..].contains(['}', '`']);
                return Some(if is_comment { &line[..at] } else { line });
            }
            (None, '"' | '\'') => quote = Some(character),
            (Some(open), _) if open == character => quote = None,
            _ => {}
        }
        previous = character;
    }
    quote.is_none().then_some(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_same(name: &str, before: &str, after: &str) -> bool {
        let digest = |text: &str| code_digest(Path::new(name), text.as_bytes());
        digest(before) == digest(after)
    }

    #[test]
    fn comments_and_blank_lines_are_no_change() {
        let cases = [
            ("a.py", "x = 1\n", "# it's new\nx = 1  # \"one\n\n    # indented\n"),
            ("a.py", "print(f'{x:#x}')", "print(f'{x:#x}')\n#TODO: try a schedule"),
            ("a.py", "s = '''a\n\n'''\n", "s = '''a\n\n'''  # b\n"),
            ("a.sh", "python a.py \"$@\"\n", "# don't\n\npython a.py \"$@\" # all\n"),
            ("a.yaml", "lr: 0.1\n", "lr: 0.1  # tuned\n"),
            ("a.toml", "name = 'a # b'\n", "# c\nname = 'a # b'\n"),
        ];
        for (name, before, after) in cases {
            assert!(is_same(name, before, after), "{after}");
        }
    }

    #[test]
    fn what_only_looks_like_a_comment_is_a_change() {
        let cases = [
            ("a.py", "color = '#001'"),
            ("a.py", "color = '\\'#001'"),
            ("a.py", "text = \"\"\"\n# 001\n\"\"\""),
            ("a.py", "text = f\"{counts[\"#\"] + 001}\""),
            ("a.py", "# /// script\n# dependencies = ['torch==001']\n# ///"),
            ("a.sh", "#!/bin/sh001"),
            ("a.sh", "#SBATCH --gpus=001"),
            ("a.sh", "echo $#001"),
            ("a.sh", "echo \"a\\\" # 001\""),
            ("a.sh", "cat <<END\n# 001\nEND"),
            ("a.sh", "echo '\n# 001\n'"),
            ("a.sh", "echo ${x// # 001}"),
            ("a.yaml", "prompt: |\n  # 001"),
            ("a.yaml", "# @package 001"),
            ("a.toml", "text = \"\"\"\n# 001\n\"\"\""),
            ("a.txt", "# 001"),
        ];
        for (name, text) in cases {
            assert!(!is_same(name, text, &text.replace("001", "002")), "{text}");
        }
        assert!(!is_same("a.py", "if a:\n    b()\nc()", "if a:\n    b()\n    c()"));
        assert!(!is_same("a.py", "s = '''a\n'''", "s = '''a\n\n'''"));
        assert!(!is_same("a.sh", "a \\\nb", "a \\\n# c\nb"));
    }
}

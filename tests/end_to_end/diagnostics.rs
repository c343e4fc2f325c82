//! Common user errors and their messages, compared with a snapshot.

mod scenes;

use crate::pages;
use crate::sandbox::Sandbox;
use std::fmt::Write as _;
use std::io::Write as _;

const PAGE: &str = "tests/end_to_end/diagnostics/messages.md";

/// A user error, and how to reproduce it.
pub(super) struct ErrorCase {
    title: &'static str,
    /// The arguments, separated by spaces.
    command: &'static str,
    setup: scenes::Setup,
}

/// Replaces process ids and the sandbox path, which differ between runs.
fn normalise(sandbox: &Sandbox, output: &str) -> String {
    let folder = sandbox.path("").display().to_string();
    let output = output.replace(&folder, "").replace(folder.trim_end_matches('/'), ".");
    let output = ["process ", "kill ", ".new-"].iter().fold(output, |output, prefix| {
        let mut parts = output.split(prefix);
        let first = parts.next().unwrap_or_default().to_owned();
        parts.fold(first, |text, part| text + prefix + &without_number(part))
    });
    output.trim_end().to_owned()
}

/// Replaces leading digits with a fixed number.
fn without_number(text: &str) -> String {
    let rest = text.trim_start_matches(|c: char| c.is_ascii_digit());
    if rest.len() == text.len() { text.to_owned() } else { format!("4711{rest}") }
}

fn section(number: usize, case: &ErrorCase) -> Option<String> {
    let sandbox = Sandbox::new();
    let finished = case.setup.run(&sandbox, case.command)?;
    let code = finished.code().unwrap();
    assert_ne!(code, 0, "{}: {finished:#?}", case.title);
    assert!(finished.err.lines().count() <= 12, "{}: {finished:#?}", case.title);
    let mut text = String::new();
    let output = normalise(&sandbox, &finished.err);
    writeln!(text, "\n## {number}. {}\n", case.title).unwrap();
    writeln!(text, "`wallaby {}` (exit code {code})\n", case.command).unwrap();
    writeln!(text, "```text\n{}\n```", output).unwrap();
    Some(text)
}

/// The section with this number in the current page.
fn documented_section(page: &str, number: usize) -> String {
    let found = page.split("\n## ").find(|part| part.starts_with(&format!("{number}. ")));
    found.map(|part| format!("\n## {part}")).unwrap_or_default()
}

#[test]
fn common_errors_are_documented() {
    let (_, page) = pages::parts(PAGE);
    let sections = (1..).zip(scenes::ERROR_CASES).map(|(number, case)| {
        section(number, case).unwrap_or_else(|| {
            // Bypass the test's output capture, so that the skip is visible.
            let message = format!("SKIPPED: {}, which cannot be made here\n", case.title);
            std::io::stderr().write_all(message.as_bytes()).unwrap();
            documented_section(&page, number)
        })
    });
    pages::compare(PAGE, &sections.collect::<String>());
}

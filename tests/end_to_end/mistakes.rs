//! Common user errors and their messages, which `docs/mistakes.md` documents.

mod scenes;

use crate::pages;
use crate::sandbox::Sandbox;
use std::fmt::Write as _;
use std::io::Write as _;

const PAGE: &str = "mistakes.md";

/// A user error, and how to reproduce it.
pub(super) struct Mistake {
    title: &'static str,
    /// The arguments, separated by spaces.
    command: &'static str,
    scene: scenes::Scene,
}

/// Replaces process ids and the sandbox path, which differ between runs.
fn normal(sandbox: &Sandbox, told: &str) -> String {
    let folder = sandbox.path("").display().to_string();
    let told = told.replace(&folder, "").replace(folder.trim_end_matches('/'), ".");
    let told = ["process ", "kill ", ".new-"].iter().fold(told, |told, prefix| {
        let mut parts = told.split(prefix);
        let first = parts.next().unwrap_or_default().to_owned();
        parts.fold(first, |text, part| text + prefix + &without_number(part))
    });
    told.trim_end().to_owned()
}

/// Replaces leading digits with a fixed number.
fn without_number(text: &str) -> String {
    let rest = text.trim_start_matches(|letter: char| letter.is_ascii_digit());
    if rest.len() == text.len() { text.to_owned() } else { format!("4711{rest}") }
}

fn section(number: usize, mistake: &Mistake) -> Option<String> {
    let sandbox = Sandbox::new();
    let finished = mistake.scene.play(&sandbox, mistake.command)?;
    let code = finished.code().unwrap();
    assert_ne!(code, 0, "{}: {finished:#?}", mistake.title);
    assert!(finished.err.lines().count() <= 12, "{}: {finished:#?}", mistake.title);
    let mut text = String::new();
    let told = normal(&sandbox, &finished.err);
    writeln!(text, "\n## {number}. {}\n", mistake.title).unwrap();
    writeln!(text, "`wallaby {}` (exit code {code})\n", mistake.command).unwrap();
    writeln!(text, "```text\n{}\n```", told).unwrap();
    Some(text)
}

/// The section with this number in the current page.
fn as_it_stands(page: &str, number: usize) -> String {
    let found = page.split("\n## ").find(|part| part.starts_with(&format!("{number}. ")));
    found.map(|part| format!("\n## {part}")).unwrap_or_default()
}

#[test]
fn what_is_said_to_every_mistake_is_what_is_documented() {
    let (_, page) = pages::parts(PAGE);
    let sections = (1..).zip(scenes::MISTAKES).map(|(number, mistake)| {
        section(number, mistake).unwrap_or_else(|| {
            // Bypass the test's output capture, so that the skip is visible.
            let words = format!("SKIPPED: {}, which cannot be made here\n", mistake.title);
            std::io::stderr().write_all(words.as_bytes()).unwrap();
            as_it_stands(&page, number)
        })
    });
    pages::compare(PAGE, &sections.collect::<String>());
}

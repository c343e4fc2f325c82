//! Pages of `docs/` that end in what the program itself says. Where it says something else, the
//! test fails. To write these parts anew:
//!
//! `WALLABY_WRITE_PAGES=1 cargo test --release --test end_to_end documented`

use crate::sandbox::Sandbox;
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use wallaby::Registry;
use wallaby::study_file::{SECTIONS, StudyFile};
use wallaby::wallaby_data::METRICS;
use wallaby::wallaby_train::Declared;

/// What follows this line of a page is written by a test.
const MARK: &str = "<!-- written by a test, see tests/end_to_end/pages.rs -->\n";

/// What a study file must say.
const REQUIRED: [(&str, &str); 1] = [("data.path", "x")];

/// The two parts of a page: that of its authors, and that of the tests.
pub(crate) fn parts(page: &str) -> (String, String) {
    let text = fs::read_to_string(path(page)).unwrap();
    let (head, written) = text.split_once(MARK).unwrap_or_else(|| panic!("{page} lacks {MARK}"));
    (head.to_owned(), written.to_owned())
}

/// Requires that a page ends in `said`, or writes it.
pub(crate) fn compare(page: &str, said: &str) {
    let (head, old) = parts(page);
    if std::env::var_os("WALLABY_WRITE_PAGES").is_some() {
        fs::write(path(page), format!("{head}{MARK}{said}")).unwrap();
        return;
    }
    let lines = |sign: &str, a: &str, b: &str| {
        let other: Vec<&str> = b.lines().collect();
        let lines = a.lines().filter(|line| !other.contains(line));
        lines.map(|line| format!("{sign} {line}\n")).collect::<String>()
    };
    assert!(
        old == said,
        "docs/{page} (-) is not what the program says (+):\n{}{}\nif that is better, write it: \
         WALLABY_WRITE_PAGES=1 cargo test --release --test end_to_end documented",
        lines("-", &old, said),
        lines("+", said, &old),
    );
}

fn path(page: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("docs").join(page)
}

#[test]
fn every_command_is_documented() {
    compare("commands.md", &help(&Sandbox::new(), "wallaby"));
}

/// The help of a command, and of those under it.
fn help(sandbox: &Sandbox, command: &str) -> String {
    let arguments: Vec<&str> = command.split(' ').skip(1).chain(["--help"]).collect();
    let text = sandbox.wallaby(&arguments).finish().expect(0).out;
    assert!(command == "wallaby" || text.contains("\nExample:\n  wallaby"), "{text}");
    let (_, under) = text.split_once("\nCommands:\n").unwrap_or_default();
    let names = under.lines().take_while(|line| !line.is_empty());
    let names = names.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    let names = names.filter(|name| !["", "help"].contains(name));
    let under: String = names.map(|name| help(sandbox, &format!("{command} {name}"))).collect();
    format!("\n## {command}\n\n```text\n{}\n```\n{under}", text.trim_end())
}

#[test]
fn every_key_of_a_study_is_documented() {
    let registry = Registry::built_in();
    // What programs take is their own affair.
    let mut families = registry.declared();
    let programs = families.extract_if(.., |family| family.program.is_some()).count();
    assert_eq!(programs, 4);
    let parse = |more: Option<String>| {
        let required = REQUIRED.iter().map(|(key, value)| format!("{key}={value}"));
        let given: Vec<String> = required.chain(more).collect();
        StudyFile::parse("", "study.toml", &given, &families)
    };
    let defaults: Json = serde_json::from_str(&parse(None).unwrap().canonical()).unwrap();
    let mut text = "\n".to_owned() + &table("Key");
    for (section, keys) in SECTIONS {
        for (name, meaning) in *keys {
            let key = format!("{section}.{name}");
            // The answer to what it does not take says what it takes.
            let refused = ["[]", "{ x = [] }"].iter().find_map(|odd| {
                parse(Some(format!("{key}={odd}"))).err().map(|refused| refused.to_string())
            });
            let refused = refused.unwrap();
            let (_, expected) = refused.rsplit_once("expected ").unwrap();
            let default = match REQUIRED.iter().any(|(required, _)| *required == key) {
                true => "required".to_owned(),
                // It follows from the rest of the file.
                false if key == "search.sampler" => "`auto`".to_owned(),
                false => shown(&defaults[section][name]),
            };
            text += &format!("| `{key}` | {expected} | {default} | {meaning} |\n");
        }
    }
    text += "\n## Parameters of models\n\n| Parameter | Value | Default | Families | Meaning |\n|---|---|---|---|---|\n";
    let parameters = families.iter().flat_map(|family| &family.parameters);
    let parameters: BTreeMap<_, _> = parameters.map(|it| (it.name, it)).collect();
    for (name, parameter) in parameters {
        let has = |family: &&Declared| family.parameters.iter().any(|own| own.name == name);
        let having: Vec<&str> = families.iter().filter(has).map(|family| family.name).collect();
        let others = families.iter().filter(|family| !having.contains(&family.name));
        let others: Vec<&str> = others.map(|family| family.name).collect();
        let having = match others.as_slice() {
            [] => "all".to_owned(),
            [one] => format!("all but {one}"),
            _ => having.join(", "),
        };
        let (expected, default) = (parameter.accepts.expected(), &parameter.default);
        let help = parameter.help.trim_end_matches('.');
        text += &format!("| `{name}` | {expected} | `{default}` | {having} | {help} |\n");
    }
    text += "\n## Metrics\n\n| Metric | Better | Definition |\n|---|---|---|\n";
    for metric in METRICS {
        let better = if metric.more_is_better { "more" } else { "less" };
        text += &format!("| `{}` | {better} | {} |\n", metric.name, metric.about);
    }
    compare("study-file.md", &text);
}

/// The head of a table.
fn table(first: &str) -> String {
    format!("| {first} | Value | Default | Meaning |\n|---|---|---|---|\n")
}

/// A default as a file would say it; nothing if there is none.
fn shown(default: &Json) -> String {
    match default.get("name").unwrap_or(default) {
        Json::Null => String::new(),
        Json::Object(empty) if empty.is_empty() => String::new(),
        // The name of the study is that of its data.
        Json::String(text) if text.is_empty() || text == "x" => String::new(),
        value => format!("`{value}`"),
    }
}

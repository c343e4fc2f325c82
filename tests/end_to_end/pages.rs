//! Pages whose last part is generated from the program's output. The tests fail if a
//! page is out of date. To regenerate them:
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

/// Everything after this line of a page is generated.
const MARK: &str = "<!-- written by a test, see tests/end_to_end/pages.rs -->\n";

/// Keys whose values no single error message describes.
const VALUES: [(&str, &str); 4] = [
    ("objective.metric", "a [built-in metric](#metrics) or any that your code reports; or a list"),
    ("data.decimal", "`\".\"` or `\",\"`"),
    ("search.first", "a list of tables of hyperparameters"),
    ("model.family", "`auto`, or one or more of FAMILIES"),
];

/// Keys whose default depends on the rest of the file. Their meaning states it.
const VARYING_DEFAULTS: [&str; 5] =
    ["data.path", "search.space", "search.lag", "budget.epochs", "budget.trainings"];

/// Splits a page into its hand-written and its generated part.
pub(crate) fn parts(page: &str) -> (String, String) {
    let text = fs::read_to_string(path(page)).unwrap();
    let (head, written) = text.split_once(MARK).unwrap_or_else(|| panic!("{page} lacks {MARK}"));
    (head.to_owned(), written.to_owned())
}

/// Asserts that a page's generated part equals the given text, or rewrites it if
/// `WALLABY_WRITE_PAGES` is set.
pub(crate) fn compare(page: &str, generated: &str) {
    let (head, old) = parts(page);
    if std::env::var_os("WALLABY_WRITE_PAGES").is_some() {
        fs::write(path(page), format!("{head}{MARK}{generated}")).unwrap();
        return;
    }
    let lines = |sign: &str, a: &str, b: &str| {
        let other: Vec<&str> = b.lines().collect();
        let lines = a.lines().filter(|line| !other.contains(line));
        lines.map(|line| format!("{sign} {line}\n")).collect::<String>()
    };
    assert!(
        old == generated,
        "{page} (-) is not what the program says (+):\n{}{}\nif that is better, write it: \
         WALLABY_WRITE_PAGES=1 cargo test --release --test end_to_end documented",
        lines("-", &old, generated),
        lines("+", generated, &old),
    );
}

fn path(page: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(page)
}

#[test]
fn every_command_is_documented() {
    let sandbox = Sandbox::new();
    let help = help(&sandbox, "wallaby");
    let mut text = "\n| Command | Does | Options |\n|---|---|---|\n".to_owned();
    for name in subcommands(&help) {
        text += &command_rows(&sandbox, &format!("wallaby {name}"));
    }
    text += "\n## Exit codes\n\n| Code | Meaning |\n|---|---|\n";
    for line in section(&help, "Exit codes").filter(|line| !line.is_empty()) {
        let (code, meaning) = line.trim().split_once(' ').unwrap();
        text += &format!("| {code} | {} |\n", meaning.trim());
    }
    compare("docs/commands.md", &text);
}

fn help(sandbox: &Sandbox, command: &str) -> String {
    let arguments: Vec<&str> = command.split(' ').skip(1).chain(["--help"]).collect();
    sandbox.wallaby(&arguments).finish().expect(0).out
}

/// The lines under a heading of a help text, up to the next heading.
fn section<'a>(help: &'a str, heading: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let (_, rest) = help.split_once(&format!("\n{heading}:\n")).unwrap_or_default();
    rest.lines().take_while(|line| line.is_empty() || line.starts_with(' '))
}

fn subcommands(help: &str) -> impl Iterator<Item = &str> {
    section(help, "Commands")
        .filter_map(|line| line.strip_prefix("  ")?.split(' ').next())
        .filter(|name| !["", "help"].contains(name))
}

/// The table rows of a command and of its subcommands.
fn command_rows(sandbox: &Sandbox, command: &str) -> String {
    let help = help(sandbox, command);
    assert!(help.contains("\nExample:\n  wallaby"), "{help}");
    let (summary, rest) = help.split_once("\n\nUsage: wallaby ").unwrap();
    let usage = rest.lines().next().unwrap().replace(" [OPTIONS]", "").replace(['<', '>'], "");
    // Long flags start in the seventh column; descriptions are indented further.
    let flags = section(&help, "Options")
        .filter_map(|line| line.get(6..)?.split(' ').next())
        .filter(|flag| flag.starts_with("--") && *flag != "--help" && !usage.contains(flag));
    let flags: Vec<String> = flags.map(|flag| format!("`{flag}`")).collect();
    let mut rows = String::new();
    if !rest.lines().next().unwrap().ends_with(" <COMMAND>") {
        rows = format!("| `{usage}` | {} | {} |\n", summary.replace('\n', " "), flags.join(" "));
    }
    for name in subcommands(&help) {
        rows += &command_rows(sandbox, &format!("{command} {name}"));
    }
    rows
}

#[test]
fn every_key_of_a_study_is_documented() {
    let registry = Registry::built_in();
    let mut families = registry.declared();
    let programs: Vec<_> = families.extract_if(.., |family| family.program.is_some()).collect();
    assert_eq!(programs.len(), 4);
    let names: Vec<&str> = families.iter().map(|family| family.name).collect();
    let parse = |extra: Option<String>| {
        let overrides: Vec<String> = ["data.path=x".to_owned()].into_iter().chain(extra).collect();
        StudyFile::parse("", "study.toml", &overrides, &families)
    };
    let defaults: Json = serde_json::from_str(&parse(None).unwrap().canonical()).unwrap();
    let mut text = "\n".to_owned() + &table("Key");
    for (section, keys) in SECTIONS {
        for (name, meaning) in *keys {
            let key = format!("{section}.{name}");
            // The error for an invalid value says what is valid.
            let error = ["[]", "{ x = [] }"].iter().find_map(|odd| {
                parse(Some(format!("{key}={odd}"))).err().map(|error| error.to_string())
            });
            let expected = match VALUES.iter().find(|(described, _)| *described == key) {
                Some((_, values)) => values.replace("FAMILIES", &names.join(", ")),
                None => error.unwrap().rsplit_once("expected ").unwrap().1.to_owned(),
            };
            let default = match key.as_str() {
                "search.sampler" => "`auto`".to_owned(),
                key if VARYING_DEFAULTS.contains(&key) => String::new(),
                _ => format_default(&defaults[section][name]),
            };
            text += &format!("| `{key}` | {expected} | {default} | {meaning} |\n");
        }
        if *section == "model" {
            text += &keys_of_user_code(&programs);
        }
    }
    text += "\n## Parameters of models\n\n| Parameter | Value | Default | Families | Meaning |\n|---|---|---|---|---|\n";
    let parameters = families.iter().flat_map(|family| &family.parameters);
    let parameters: BTreeMap<_, _> =
        parameters.map(|parameter| (parameter.name, parameter)).collect();
    for (name, parameter) in parameters {
        let has =
            |family: &&Declared| family.parameters.iter().any(|declared| declared.name == name);
        let having: Vec<&str> = families.iter().filter(has).map(|family| family.name).collect();
        let others = families.iter().filter(|family| !having.contains(&family.name));
        let others: Vec<&str> = others.map(|family| family.name).collect();
        let having = match others.as_slice() {
            [] => "all".to_owned(),
            [one] => format!("all but {one}"),
            _ => having.join(", "),
        };
        let expected = parameter.accepts.expected();
        let default = &parameter.default;
        let help = parameter.help.trim_end_matches('.');
        text += &format!("| `{name}` | {expected} | `{default}` | {having} | {help} |\n");
    }
    text += "\n## Metrics\n\n| Metric | Task | Better | Definition |\n|---|---|---|---|\n";
    for metric in METRICS {
        let (task, alias) = match metric.is_for_classification() {
            true => ("classification", ", `log_loss`"),
            false => ("regression", ", `mse`"),
        };
        let alias = if metric.name == "loss" { alias } else { "" };
        let better = if metric.more_is_better { "higher" } else { "lower" };
        text += &format!("| `{}`{alias} | {task} | {better} | {} |\n", metric.name, metric.about);
    }
    compare("docs/study-file.md", &text);
}

/// The rows for `model.command`, `function`, `class` and `worker`, and for the keys that go with them.
fn keys_of_user_code(programs: &[Declared]) -> String {
    let mut rows = String::new();
    let mut shared = BTreeMap::new();
    for program in programs {
        // The parameter without a name stands for the user's own hyperparameters.
        for parameter in program.parameters.iter().filter(|parameter| !parameter.name.is_empty()) {
            if program.program == Some(parameter.name) {
                let expected = parameter.accepts.expected();
                let help = parameter.help;
                let help = help.trim_end_matches('.');
                rows += &format!("| `model.{}` | {expected} |  | {help} |\n", parameter.name);
            } else {
                let entry = shared.entry(parameter.name).or_insert((parameter, Vec::new()));
                entry.1.push(format!("`{}`", program.program.unwrap()));
            }
        }
    }
    for (name, (parameter, kinds)) in shared {
        let default = match parameter.is_whole_trial {
            true => "`budget.epochs`".to_owned(),
            false if name == "resumes" => "`\"latest\"` without `[data]`".to_owned(),
            false => format!("`{}`", parameter.default),
        };
        rows += &format!(
            "| `model.{name}` | {} | {default} | {}. For {} |\n",
            parameter.accepts.expected(),
            parameter.help.trim_end_matches('.'),
            kinds.join(", "),
        );
    }
    rows
}

/// The head of a table.
fn table(first: &str) -> String {
    format!("| {first} | Value | Default | Meaning |\n|---|---|---|---|\n")
}

/// A default in study file syntax; empty if there is none.
fn format_default(default: &Json) -> String {
    match default.get("name").unwrap_or(default) {
        Json::Null => String::new(),
        Json::Object(empty) if empty.is_empty() => String::new(),
        // The study's default name is that of its data file.
        Json::String(text) if text.is_empty() || text == "x" => String::new(),
        value => format!("`{value}`"),
    }
}

//! Fills the `{placeholders}` of a command. Anything but a plain word is passed in an environment
//! variable, so the shell never parses it as code.

mod context;
mod inactive;

pub use inactive::check_conditional;

use crate::Job;
use crate::job::seed_number;
use context::{Quote, QuotingContext};
use std::ops::Range;
use wallaby_core::value::{Config, Value};
use wallaby_core::workload::ProgramKind;

/// Placeholders that every command may use, unless a hyperparameter has the same name.
pub const BUILTINS: [&str; 3] = ["trial", "slot", "seed"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form<'a> {
    /// `{name}`: like JSON, but a string has no quotes.
    Plain,
    /// `{name:json}`
    Json,
    /// `{name:py}`
    Python,
    /// `{--name}` or `{name:--option}`
    Option(&'a str),
}

#[derive(Debug, Default)]
pub(crate) struct FilledCommand {
    pub(crate) command: String,
    pub(crate) variables: Vec<(String, String)>,
    pub(crate) has_pipe: bool,
}

fn is_word(text: &str, others: &str) -> bool {
    !text.is_empty()
        && text.chars().all(|character| character.is_alphanumeric() || others.contains(character))
}

fn placeholders<'a>(
    command: &'a str,
    is_known: &dyn Fn(&str) -> bool,
) -> Vec<(Range<usize>, String, Form<'a>)> {
    let parse = |(start, _): (usize, &str)| {
        let (inner, _) =
            command[start + 1..].split_once('}').filter(|_| !command[..start].ends_with('$'))?;
        let (name, form) = match inner.split_once(':') {
            _ if is_known(inner) => (inner, Form::Plain),
            Some((name, "json")) => (name, Form::Json),
            Some((name, "py")) => (name, Form::Python),
            Some((name, option)) if option.starts_with('-') && is_word(option, "-_.") => {
                (name, Form::Option(option))
            }
            None if inner.starts_with('-') => (inner.trim_start_matches('-'), Form::Option(inner)),
            _ => (inner, Form::Plain),
        };
        let name = if is_known(name) || form == Form::Plain {
            name.to_owned()
        } else {
            name.replace('-', "_")
        };
        (is_known(&name) || is_word(&name, "-_.")).then_some((
            start..start + inner.len() + 2,
            name,
            form,
        ))
    };
    command.match_indices('{').filter_map(parse).collect()
}

/// The names in a command's placeholders, known or not.
pub fn names(command: &str, is_known: &dyn Fn(&str) -> bool) -> Vec<String> {
    placeholders(command, is_known).into_iter().map(|(_, name, _)| name).collect()
}

/// The command of a trial.
pub(crate) fn fill_for(job: &Job<'_>) -> Result<FilledCommand, String> {
    let mut config = with_builtins(job);
    let inactive = job.hosting.parameters.iter().filter(|name| !job.config.contains_key(*name));
    let inactive: Vec<&str> = inactive.map(|name| crate::own_name(name)).collect();
    // The name of an inactive hyperparameter does not stand for a built-in or a setting.
    config.retain(|name, _| !inactive.contains(&name.as_str()));
    let is_known = |name: &str| config.contains_key(name) || inactive.contains(&name);
    Ok(fill(&inactive::without(job.code(ProgramKind::Command), &inactive, &is_known)?, &config))
}

fn with_builtins(job: &Job<'_>) -> Config {
    // NumPy and scikit-learn reject larger seeds.
    let values = [job.hosting.trial, job.hosting.slot, (seed_number(job.seed) % (1 << 31)) as u32];
    let builtins = BUILTINS
        .iter()
        .zip(values)
        .map(|(name, number)| ((*name).to_owned(), i64::from(number).into()));
    let own = job.config.iter().filter(|(name, _)| crate::own_name(name) != *name);
    let own = own.map(|(name, value)| (crate::own_name(name).to_owned(), value.clone()));
    builtins.chain(job.config.clone()).chain(own).collect()
}

fn fill(command: &str, config: &Config) -> FilledCommand {
    let mut filled = FilledCommand {
        has_pipe: QuotingContext::at_end_of(command).has_pipe,
        ..FilledCommand::default()
    };
    let mut done = 0;
    for (range, name, form) in placeholders(command, &|name| config.contains_key(name)) {
        let Some(value) = config.get(&name).filter(|_| range.start >= done) else { continue };
        let words = arguments(value, form)
            .into_iter()
            .map(|argument| filled.embed(argument, &command[..range.start]));
        let words = words.collect::<Vec<_>>().join(" ");
        filled.command.extend([&command[done..range.start], &words]);
        done = range.end;
    }
    filled.command += &command[done..];
    filled
}

impl FilledCommand {
    /// The shell text that expands to `text` when it follows `before`.
    fn embed(&mut self, mut text: String, before: &str) -> String {
        if is_plain(&text) {
            return text;
        }
        let context = QuotingContext::at_end_of(before);
        if let Some((Quote::Single | Quote::Double, start)) = context.open.last()
            && starts_shell(&before[..start - 1])
        {
            text = match QuotingContext::at_end_of(&before[*start..].replace("\\\"", "\""))
                .innermost()
            {
                Some(Quote::Single) => format!("'{}'", quoted(&text)),
                Some(Quote::Double) => format!("\"{}\"", quoted(&text)),
                _ => quoted(&text),
            };
        }
        let name = format!("WALLABY_VALUE_{}", self.variables.len());
        let reference = match context.innermost() {
            // A line break could end the document.
            Some(Quote::Document { expands: false, .. }) => return text.replace('\n', "\\n"),
            Some(Quote::Double | Quote::Document { .. }) => format!("${{{name}}}"),
            Some(Quote::Single) => format!("'\"${{{name}}}\"'"),
            _ => format!("\"${{{name}}}\""),
        };
        self.variables.push((name, text));
        reference
    }
}

/// Whether the next word is parsed by another shell, as after `bash -c`.
fn starts_shell(before: &str) -> bool {
    let last = before.rsplit([';', '&', '|', '\n']).next().unwrap_or_default();
    let words: Vec<_> =
        last.split_whitespace().filter_map(|word| word.rsplit('/').next()).collect();
    let program = words.iter().rev().find(|word| !word.starts_with('-') && **word != "pipefail");
    let takes_script =
        words.last().is_some_and(|word| word.starts_with('-') && word.ends_with('c'));
    matches!(words.first(), Some(&"eval" | &"ssh"))
        || takes_script && matches!(program, Some(&"sh" | &"bash" | &"dash" | &"zsh"))
}

fn arguments(value: &Value, form: Form<'_>) -> Vec<String> {
    let Form::Option(option) = form else { return vec![text(value, form)] };
    let values = match value {
        Value::Null | Value::Bool(false) => return Vec::new(),
        Value::Bool(true) => &[],
        // argparse would take it for another option.
        Value::Text(text) if text.starts_with('-') => return vec![format!("{option}={text}")],
        Value::List(items) => items.as_slice(),
        value => std::slice::from_ref(value),
    };
    [option.to_owned()]
        .into_iter()
        .chain(values.iter().map(|item| text(item, Form::Plain)))
        .collect()
}

fn text(value: &Value, form: Form<'_>) -> String {
    match (value, form) {
        (Value::Null, Form::Python) => "None".to_owned(),
        (Value::Bool(flag), Form::Python) => if *flag { "True" } else { "False" }.to_owned(),
        // Never an exponent: YAML 1.1 reads `1e-5` as a string, and argparse `-1e-5` as an option.
        (Value::Float(number), _) if number.fract() == 0.0 => format!("{number:.1}"),
        (Value::Float(number), _) => number.to_string(),
        (Value::Text(text), Form::Json | Form::Python) => serde_json::json!(text).to_string(),
        (Value::List(items), _) => {
            let form = if form == Form::Plain { Form::Json } else { form };
            format!(
                "[{}]",
                items.iter().map(|item| text(item, form)).collect::<Vec<_>>().join(", ")
            )
        }
        _ => value.to_string(),
    }
}

fn is_plain(text: &str) -> bool {
    text.is_ascii() && is_word(text, "_-+./:=,@%")
}

/// Quotes text as one shell word.
pub fn quoted(text: &str) -> String {
    if is_plain(text) { text.to_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn output(command: &str, value: impl Into<Value>) -> String {
        let filled = fill(command, &[("x_y".to_owned(), value.into())].into());
        let mut shell = std::process::Command::new("sh");
        String::from_utf8(
            shell.args(["-c", &filled.command]).envs(filled.variables).output().unwrap().stdout,
        )
        .unwrap()
    }

    #[test]
    fn a_value_arrives_intact_in_every_quoting_context() {
        let commands = [
            "printf %s a{x_y}b",
            r#"printf %s "a{x_y}b""#,
            "printf %s 'a{x_y}b'",
            r#"printf %s "$(printf %s 'a{x_y}')b""#,
            r#"printf %s "`printf %s a{x_y}b`""#,
            "# it's\nprintf %s a\"{x_y}\"b",
            "cat <<END\na{x_y}b\nEND",
            "cat <<'END'\na{x_y}b\nEND",
            ": <<END\n'\nEND\nprintf %s a{x_y}b",
            r#"sh -c "printf %s a{x_y}b""#,
            r#"sh -ec "printf %s 'a{x_y}b'""#,
            r#"sh -c 'printf %s "a{x_y}b"'"#,
        ];
        for value in [
            "",
            "two  words",
            "it's \"so\"",
            "$(echo no) `echo no` $HOME",
            "; echo no #",
            "* \\n \\",
            "{x_y} é",
        ] {
            for command in commands {
                assert_eq!(output(command, value).trim_end(), format!("a{value}b"), "{command}");
            }
        }
    }

    #[test]
    fn values_keep_their_types() {
        let list = Value::List(vec![1.into(), "a".into(), true.into()]);
        for (placeholder, value, expected) in [
            ("{x_y}", 1.0.into(), "<1.0>"),
            ("{x_y}", (-1e-5).into(), "<-0.00001>"),
            (r#"'{"a": {x_y}}'"#, list.clone(), r#"<{"a": [1, "a", true]}>"#),
            ("{x_y:json}", "1".into(), r#"<"1">"#),
            ("{x_y} {x_y:py} {--x-y}", Value::Null, "<null><None>"),
            ("{--x-y} {x_y:-v}", true.into(), "<--x-y><-v>"),
            ("a {--x_y}", false.into(), "<a>"),
            ("{--x_y}", list, "<--x_y><1><a><true>"),
            ("'${x_y} {print} {'", 1.into(), "<${x_y} {print} {>"),
        ] {
            assert_eq!(output(&format!("printf '<%s>' {placeholder}"), value), expected);
        }
    }
}

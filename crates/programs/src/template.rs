//! Fills the `{placeholders}` of a command. Anything but a plain word is passed in an environment
//! variable, so the shell never parses it as code.

mod context;
mod file;
mod inactive;

pub use inactive::check_conditional;

use crate::job::seed_number;
use crate::workspace::Workspace;
use crate::{Job, metrics_file};
use context::{Quote, QuotingContext};
use std::ops::Range;
use std::path::{Path, PathBuf};
use wallaby_contract::folder::{Listing, newest_save};
use wallaby_core::seed::Seed;
use wallaby_core::value::{Config, Value};
use wallaby_core::workload::ProgramKind;

/// Placeholders that every command may use, unless a hyperparameter has the same name.
pub const BUILTINS: [&str; 3] = ["trial", "slot", "seed"];

/// The placeholders of a command with `[data]`. Each stands for one word for each file.
pub const SHARD_LISTS: [&str; 2] = ["shards", "validation_shards"];

/// Linux allows no longer argument, and a command is one argument of the shell.
const COMMAND_BYTES_MAX: usize = 128 << 10;

/// The placeholder for the newest save in the trial's folder.
const CHECKPOINT: &str = "checkpoint";
/// The start of the placeholder for a filled copy of a file.
const FILE: &str = "file:";

/// Whether a name is `checkpoint` or `checkpoint:PATTERN`.
pub fn is_save(name: &str) -> bool {
    let is_pattern = |rest: &str| !["json", "py", ""].contains(&rest) && !rest.starts_with('-');
    name.strip_prefix(CHECKPOINT)
        .is_some_and(|rest| rest.is_empty() || rest.strip_prefix(':').is_some_and(is_pattern))
}

/// The path in `file:PATH`.
pub fn template_path(name: &str) -> Option<&str> {
    name.strip_prefix(FILE).filter(|path| path.contains('.'))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form<'a> {
    /// `{name}`: like JSON, but a string has no quotes.
    Plain,
    /// `{name:json}`
    Json,
    /// `{name:py}`
    Python,
    /// `{name}` for one of [`SHARD_LISTS`].
    Words,
    /// `{--name}` or `{name:--option}`
    Option(&'a str),
}

#[derive(Debug, Default)]
pub(crate) struct FilledCommand {
    pub(crate) command: String,
    pub(crate) variables: Vec<(String, String)>,
    pub(crate) has_pipe: bool,
    /// The placeholders for a save that have a value, with it.
    pub(crate) saves: Vec<(String, String)>,
    /// It is for a person to read, so values are quoted in place where that is safe.
    is_shown: bool,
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

/// What the placeholders of one trial stand for.
struct Values {
    config: Config,
    /// The names that have no value in this trial or process.
    absent: Vec<String>,
    /// `$WALLABY_FOLDER` and its files; `None` in a study from before its placeholders.
    folder: Option<(String, Listing)>,
    saves: Vec<(String, String)>,
    /// Those of [`SHARD_LISTS`] that it has.
    lists: Vec<&'static str>,
}

impl Values {
    fn new(config: &Config, parameters: &[String], (trial, slot, seed): (u32, u32, Seed)) -> Self {
        // NumPy and scikit-learn reject larger seeds.
        let numbers = [trial, slot, (seed_number(seed) % (1 << 31)) as u32];
        let builtins = BUILTINS
            .iter()
            .zip(numbers)
            .map(|(name, number)| ((*name).to_owned(), i64::from(number).into()));
        let own = config.iter().filter(|(name, _)| crate::own_name(name) != *name);
        let own = own.map(|(name, value)| (crate::own_name(name).to_owned(), value.clone()));
        let inactive = parameters.iter().filter(|name| !config.contains_key(*name));
        let absent: Vec<String> = inactive.map(|name| crate::own_name(name).to_owned()).collect();
        let mut config: Config = builtins.chain(config.clone()).chain(own).collect();
        // The name of an inactive hyperparameter does not stand for a built-in or a setting.
        config.retain(|name, _| !absent.contains(name));
        Self { config, absent, folder: None, saves: Vec::new(), lists: Vec::new() }
    }

    fn is_known(&self, name: &str) -> bool {
        self.config.contains_key(name) || self.absent.iter().any(|it| it == name)
    }

    /// Finds the saves that `text` asks for.
    fn add_saves(&mut self, text: &str) -> Result<(), String> {
        let Some((folder, listing)) = &self.folder else { return Ok(()) };
        let names = names(text, &|name| self.is_known(name) || is_save(name));
        let names: Vec<String> =
            names.into_iter().filter(|it| is_save(it) && !self.is_known(it)).collect();
        for name in names {
            let pattern = name.split_once(':').map(|(_, it)| glob::Pattern::new(it)).transpose();
            let pattern = pattern
                .map_err(|error| format!("{{{name}}} has no valid pattern: {}", error.msg))?;
            let options =
                glob::MatchOptions { require_literal_separator: true, ..glob::MatchOptions::new() };
            let matches = pattern.map(|it| move |path: &str| it.matches_with(path, options));
            match newest_save(listing, matches.as_ref().map(|it| it as _)) {
                Some(path) => {
                    self.config.insert(name.clone(), Value::Text(format!("{folder}/{path}")));
                    self.saves.push((name, path));
                }
                None => self.absent.push(name),
            }
        }
        Ok(())
    }

    /// `read` gives the text of a template, and `write` the path of its filled copy.
    fn fill_command(
        mut self,
        command: &str,
        read: impl Fn(&str) -> Result<String, String>,
        mut write: impl FnMut(&str, &str) -> Result<String, String>,
        is_shown: bool,
    ) -> Result<FilledCommand, String> {
        self.add_saves(command)?;
        let has_files = self.folder.is_some();
        for name in names(command, &|name| has_files && template_path(name).is_some()) {
            let Some(path) = template_path(&name).filter(|_| !self.is_known(&name)) else {
                continue;
            };
            let template = read(path).map_err(|why| format!("{{{name}}} cannot be read: {why}"))?;
            self.add_saves(&template)?;
            let copy = write(path, &file::fill(path, &template, &self))?;
            self.config.insert(name, Value::Text(copy));
        }
        let absent: Vec<&str> = self.absent.iter().map(String::as_str).collect();
        let command = inactive::without(command, &absent, &|name| self.is_known(name))?;
        Ok(FilledCommand {
            saves: self.saves,
            ..fill(&command, &self.config, &self.lists, is_shown)
        })
    }
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// The command of a process whose folder has these files.
pub(crate) fn fill_for(
    job: &Job<'_>,
    workspace: &Workspace,
    folder: &Listing,
    shards: Option<&[Vec<PathBuf>; 2]>,
) -> Result<FilledCommand, String> {
    let hosting = job.hosting;
    let mut values =
        Values::new(job.config, &hosting.parameters, (hosting.trial, hosting.slot, job.seed));
    values.folder = Some((workspace.files().display().to_string(), folder.clone()));
    for (name, paths) in SHARD_LISTS.into_iter().zip(shards.into_iter().flatten()) {
        if !values.is_known(name) {
            let paths = paths.iter().map(|path| Value::Text(path.display().to_string()));
            values.config.insert(name.to_owned(), Value::List(paths.collect()));
            values.lists.push(name);
        }
    }
    let read = |path: &str| {
        let path = job.folder().map_err(|error| error.to_string())?.join(path);
        let path = path.canonicalize().map_err(|error| error.to_string())?;
        let (file, _) =
            metrics_file::open(&path, hosting.user).ok_or("it is no file of the project")?;
        std::io::read_to_string(file).map_err(|error| error.to_string())
    };
    let mut count = 0;
    let write = |path: &str, text: &str| {
        count += 1;
        let write =
            |folder: &Path| crate::workspace::write(&folder.join(file_name(path)), text.as_bytes());
        let folder =
            workspace.stage_input(&format!("file-{count}"), write).map_err(|it| it.to_string())?;
        Ok(folder.join(file_name(path)).display().to_string())
    };
    let filled = values.fill_command(job.code(ProgramKind::Command), read, write, false)?;
    if shards.is_some() && filled.command.len() >= COMMAND_BYTES_MAX {
        return Err("{shards} is too long for a command line: read the file that $WALLABY_SHARDS names instead".to_owned());
    }
    Ok(filled)
}

/// A trial's command as a person would type it for a first start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShownCommand {
    pub command: String,
    /// The name and the text of each filled file that it refers to.
    pub files: Vec<(String, String)>,
}

/// The command of the trial with this configuration, if it has one. Its templates are read from `project`,
/// if that is given, and their copies are said to be in `copies`. In those, `$WALLABY_FOLDER` becomes `output`.
pub fn shown(
    (config, parameters): (&Config, &[String]),
    (trial, seed): (u32, Seed),
    project: Option<&Path>,
    copies: &Path,
) -> Option<ShownCommand> {
    let mut values = Values::new(config, parameters, (trial, 0, seed));
    values.folder = Some(("output".to_owned(), Listing::default()));
    let read = |path: &str| {
        let Some(project) = project else { return Ok(String::new()) };
        std::fs::read_to_string(project.join(path)).map_err(|error| error.to_string())
    };
    let mut files = Vec::new();
    let write = |path: &str, text: &str| {
        files.push((file_name(path).to_owned(), text.to_owned()));
        Ok(copies.join(file_name(path)).display().to_string())
    };
    let filled = values.fill_command(ProgramKind::Command.code(config)?, read, write, true).ok()?;
    let folder = ("WALLABY_FOLDER".to_owned(), "output".to_owned());
    let folder = filled.command.contains(&folder.0).then_some(folder);
    let exports = folder
        .iter()
        .chain(&filled.variables)
        .map(|(name, value)| format!("export {name}={}; ", quoted(value)));
    let mkdir = folder.iter().map(|(_, path)| format!("mkdir -p {path}; "));
    let command = mkdir.chain(exports).chain([filled.command.clone()]).collect();
    Some(ShownCommand { command, files })
}

fn fill(command: &str, config: &Config, lists: &[&str], is_shown: bool) -> FilledCommand {
    let mut filled = FilledCommand {
        has_pipe: QuotingContext::at_end_of(command).has_pipe,
        is_shown,
        ..FilledCommand::default()
    };
    let mut done = 0;
    for (range, name, form) in placeholders(command, &|name| config.contains_key(name)) {
        let Some(value) = config.get(&name).filter(|_| range.start >= done) else { continue };
        let form = if form == Form::Plain && lists.contains(&&*name) { Form::Words } else { form };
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
            None if self.is_shown => return quoted(&text),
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
    if let (Form::Words, Value::List(items)) = (form, value) {
        return items.iter().map(|item| text(item, Form::Plain)).collect();
    }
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
        let filled = fill(command, &[("x_y".to_owned(), value.into())].into(), &[], false);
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

    fn with_files(command: &str, files: &[&str]) -> Result<String, String> {
        let entry = wallaby_contract::folder::Entry { bytes: 1, modified: std::time::UNIX_EPOCH };
        let listing = Listing(files.iter().map(|path| ((*path).to_owned(), entry)).collect());
        let mut values = Values::new(&Config::new(), &[], (0, 0, Seed::of_study(0)));
        values.folder = Some(("/f".to_owned(), listing));
        let filled = values.fill_command(
            command,
            |_| Err(String::new()),
            |_, _| Err(String::new()),
            true,
        )?;
        Ok(filled.command.split_whitespace().collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn the_newest_save_vanishes_with_its_option_on_a_first_start() {
        for (command, resumed) in [
            (
                "t --resume_from_checkpoint {checkpoint} -v",
                "t --resume_from_checkpoint /f/last.pt -v",
            ),
            ("t --ckpt_path={checkpoint} -v", "t --ckpt_path=/f/last.pt -v"),
            ("t resume={checkpoint} -v", "t resume=/f/last.pt -v"),
            ("t {checkpoint:-r} -v", "t -r /f/last.pt -v"),
            ("t --load {checkpoint:**/b*.pt} -v", "t --load /f/best.pt -v"),
        ] {
            assert_eq!(with_files(command, &["config.yaml"]).unwrap(), "t -v", "{command}");
            assert_eq!(with_files(command, &["best.pt", "last.pt"]).unwrap(), resumed);
        }
        let error = with_files("t --verbose {checkpoint}", &[]).unwrap_err();
        assert!(error.contains("{checkpoint:--option}"), "{error}");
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

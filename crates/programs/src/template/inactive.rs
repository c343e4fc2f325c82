//! Rewrites the placeholders of hyperparameters that are inactive in a trial. An argument that only
//! passes the value is left out, so that the program uses its default. Any other use is an error.

use super::context::{Quote, QuotingContext};
use super::{Form, is_save, is_word, names, placeholders, starts_shell};
use std::ops::Range;

const OPERATORS: &str = ";&|()<>`\n";

/// Words in the name of an option that takes a save.
const RESUMING: [&str; 9] =
    ["resum", "ckpt", "checkpoint", "load", "restor", "init", "weight", "continu", "from"];

/// Checks that a command can do without each of the `conditional` hyperparameters, and without a save.
/// `is_parameter` is true for the names of all hyperparameters.
///
/// # Errors
/// One of them stands where leaving it out could change the meaning of the command.
pub fn check_conditional(
    command: &str,
    conditional: &[&str],
    is_parameter: &dyn Fn(&str) -> bool,
) -> Result<(), String> {
    let names = names(command, &is_save);
    let saves =
        names.iter().map(String::as_str).filter(|name| is_save(name) && !is_parameter(name));
    let absent: Vec<&str> = conditional.iter().copied().chain(saves).collect();
    without(command, &absent, &|name| absent.contains(&name)).map(drop)
}

/// The command without the `inactive` names. `is_known` is true for those and the active ones.
pub(super) fn without(
    command: &str,
    inactive: &[&str],
    is_known: &dyn Fn(&str) -> bool,
) -> Result<String, String> {
    let mut rewritten = String::new();
    let mut done = 0;
    for (range, name, form) in placeholders(command, is_known) {
        let context = QuotingContext::at_end_of(&command[..range.start]);
        if !inactive.contains(&name.as_str()) || context.innermost() == Some(&Quote::Comment) {
            continue;
        }
        let argument = argument(command, &range, &name).filter(|it| it.start >= done);
        let (range, text) = match (form, argument) {
            (Form::Option(_), _) => (range, ""),
            (_, Some(argument)) => (argument, ""),
            (Form::Json, None) => (range, "null"),
            (Form::Python, None) => (range, "None"),
            (Form::Plain, None) if is_save(&name) => {
                return Err(format!(
                    "{{{name}}} has no value on a first start, and cannot be left out here; write \
                     `--option={{{name}}}`, `key={{{name}}}` or {{checkpoint:--option}}, which vanish then"
                ));
            }
            (Form::Plain | Form::Words, None) => {
                return Err(format!(
                    "{{{name}}} in model.command has no value in trials where {name} is inactive; write \
                     {{--{name}}} or {{{name}:--option}}, which pass the option only with a value, or \
                     {{{name}:json}}, which gives null"
                ));
            }
        };
        if range.start >= done {
            rewritten.extend([&command[done..range.start], text]);
            done = range.end;
        }
    }
    Ok(rewritten + &command[done..])
}

/// The words that do nothing but pass the placeholder at `range`.
fn argument(command: &str, range: &Range<usize>, name: &str) -> Option<Range<usize>> {
    let script = script_around(command, range)?;
    let is_gap = |character: char| character.is_whitespace() || OPERATORS.contains(character);
    let start = command[script.start..range.start].trim_end_matches(|it| !is_gap(it)).len();
    let start = script.start + start;
    let end =
        script.end - command[range.end..script.end].trim_start_matches(|it| !is_gap(it)).len();
    let (prefix, suffix) = (&command[start..range.start], &command[range.end..end]);
    let is_quote = |character: char| "'\"".contains(character);
    let quotes: String = prefix.chars().rev().filter(|it| is_quote(*it)).collect();
    let context = QuotingContext::at_end_of(&command[script.start..start]);
    let is_bare = matches!(context.innermost(), None | Some(Quote::Parentheses | Quote::Backticks));
    if suffix != quotes || !is_bare {
        return None;
    }
    let before = trim_gap_end(&command[script.start..start]);
    let previous = &before[before.trim_end_matches(|it| !is_gap(it)).len()..];
    let next = command[end..script.end].replace("\\\n", " ");
    let next = next.trim_start_matches([' ', '\t']).split(is_gap).next().unwrap_or_default();
    let follows_option = previous.starts_with('-') && !previous.contains('=') && previous != "--";
    let prefix = prefix.replace(is_quote, "");
    if prefix.is_empty() {
        // `--betas {beta1} {beta2}` has more values, and `--verbose {file}` has none.
        let has_more_values = next.parse::<f64>().is_ok()
            || next.starts_with('{') && !next.starts_with("{-") && !next.contains(":-");
        let is_its_option = follows_option && is_named_after(previous, name) && !has_more_values;
        return is_its_option.then(|| script.start + before.len() - previous.len()..end);
    }
    let key = prefix.strip_suffix('=').filter(|key| is_word(key, "-_.+/@"))?;
    // `--set key={value}` would leave its option behind, and `NAME={value};` an empty command.
    let is_needed =
        follows_option || previous == "export" || previous.is_empty() && next.is_empty();
    (key.starts_with('-') || !is_needed).then_some(start..end)
}

/// The whole command, or the quoted script of an inner shell that contains `range`.
fn script_around(command: &str, range: &Range<usize>) -> Option<Range<usize>> {
    for (quote, start) in QuotingContext::at_end_of(&command[..range.start]).open {
        let mark = match quote {
            Quote::Single => '\'',
            Quote::Double => '"',
            _ => continue,
        };
        if starts_shell(&command[..start - 1]) {
            return Some(start..range.end + command[range.end..].find(mark)?);
        }
    }
    Some(0..command.len())
}

/// Without the spaces and line continuations at its end.
fn trim_gap_end(mut text: &str) -> &str {
    loop {
        text = text.trim_end_matches([' ', '\t']);
        match text.strip_suffix("\\\n") {
            Some(rest) => text = rest,
            None => return text,
        }
    }
}

/// Whether one name abbreviates the other, as in `--wd {weight_decay}` or `--sgd-momentum {momentum}`.
fn is_named_after(option: &str, name: &str) -> bool {
    let abbreviates = |short: &str, long: &str| {
        let long = long.to_lowercase();
        let parts: Vec<&str> = long.split(|it: char| !it.is_alphanumeric()).collect();
        let short: String =
            short.to_lowercase().chars().filter(|it| it.is_alphanumeric()).collect();
        (0..parts.len()).any(|first| {
            let mut letters = parts[first..].iter().flat_map(|part| part.chars());
            short.chars().next().is_some_and(|initial| parts[first].starts_with(initial))
                && short.chars().all(|wanted| letters.any(|letter| letter == wanted))
        })
    };
    if is_save(name) {
        return is_word(option, "-_.") && RESUMING.iter().any(|word| option.contains(word));
    }
    let last_part = name.rsplit('.').next().unwrap_or(name);
    is_word(option, "-_.") && (abbreviates(option, name) || abbreviates(last_part, option))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewritten(command: &str) -> Result<String, String> {
        let is_known = |name: &str| ["momentum", "lr"].contains(&name);
        let command = without(command, &["momentum"], &is_known)?;
        Ok(command.split(' ').filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn an_argument_that_only_passes_the_value_is_left_out() {
        for argument in [
            "{--momentum}",
            "{momentum:-m}",
            "--momentum {momentum}",
            "--sgd-momentum \"{momentum}\"",
            "-m {momentum}",
            "--mom \\\n {momentum:py}",
            "--beta={momentum}",
            "--beta='{momentum}'",
            "opt.momentum={momentum}",
            "\"+opt.momentum={momentum:json}\"",
        ] {
            for command in ["run {lr} @ --lr {lr}", "run {lr} @ | tee log", "sh -c 'run a @ b'"] {
                if !(command.contains('\'') && argument.contains('\'')) {
                    let expected = command.replace(" @", "");
                    assert_eq!(rewritten(&command.replace('@', argument)), Ok(expected));
                }
            }
        }
        assert_eq!(rewritten("MOMENTUM={momentum} run").unwrap(), "run");
        assert_eq!(rewritten("sh -c \"run -m {momentum}\"").unwrap(), "sh -c \"run \"");
    }

    #[test]
    fn a_typed_placeholder_is_null_elsewhere() {
        let command = "run '[{momentum:json}, {momentum:py}]' # {momentum}";
        assert_eq!(rewritten(command).unwrap(), "run '[null, None]' # {momentum}");
    }

    #[test]
    fn any_other_use_is_an_error_that_names_the_option_form() {
        for command in [
            "run {momentum}",
            "run --verbose {momentum}",
            "run --momentum {momentum} {lr}",
            "run --momentum {momentum} 0.99",
            "run --out runs/{momentum}",
            "run --out=runs/{momentum}",
            "run --set momentum={momentum}",
            "run lr={lr},momentum={momentum}",
            "run --note 'with momentum={momentum} today'",
            "M={momentum}; run $M",
            "cat <<END\nmomentum={momentum}\nEND",
        ] {
            assert!(rewritten(command).unwrap_err().contains("{--momentum}"), "{command}");
            assert!(check_conditional(command, &["momentum"], &|_| true).is_err());
            assert_eq!(check_conditional(command, &["other"], &|_| true), Ok(()));
        }
    }
}

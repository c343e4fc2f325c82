//! Fills the placeholders of a configuration file, for `{file:PATH}`. Braces that name nothing stay as
//! they are, and a text value never changes the structure of the file.

use super::{Form, Values, is_word, placeholders, text};
use wallaby_core::value::Value;

const FOLDER: &str = "$WALLABY_FOLDER";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Syntax {
    Json,
    Python,
    Toml,
    Yaml,
    /// Values are written as they are.
    Other,
}

impl Syntax {
    fn of(path: &str) -> Self {
        match path.rsplit('.').next().unwrap_or_default() {
            "json" | "jsonc" | "json5" | "jsonnet" => Self::Json,
            "py" | "gin" => Self::Python,
            "toml" => Self::Toml,
            "yaml" | "yml" => Self::Yaml,
            _ => Self::Other,
        }
    }

    /// How `value` is written between `before` and `after` on a line.
    fn write(self, value: &Value, form: Form<'_>, (before, after): (&str, &str)) -> String {
        let quote = before.chars().fold(None, |open, next| match (open, next) {
            (None, '"' | '\'') => Some(next),
            (Some(quote), _) if quote == next => None,
            _ => open,
        });
        let plain = text(value, Form::Plain);
        let is_joined =
            |next: Option<char>| next.is_some_and(|it| it.is_alphanumeric() || "/._-".contains(it));
        let is_part = is_joined(before.chars().next_back()) || is_joined(after.chars().next());
        let escaped = || {
            let json = serde_json::json!(plain).to_string();
            json[1..json.len() - 1].to_owned()
        };
        match (self, quote) {
            _ if matches!(form, Form::Json | Form::Python) => text(value, form),
            (Self::Other, _) => plain.replace('\n', " "),
            (Self::Yaml, Some('\'')) => plain.replace('\'', "''"),
            (Self::Toml, Some('\'')) => plain,
            (_, Some('\'')) => escaped().replace('\'', "\\'"),
            (_, Some(_)) => escaped(),
            (Self::Yaml, None) if is_part && is_word(&plain, "/._-+") => plain,
            (Self::Python, None) => text(value, Form::Python),
            (_, None) => text(value, Form::Json),
        }
    }
}

/// A line whose placeholder has no value is left out, so that the program uses its default. Where that
/// could break the file, the value is null.
fn fill_line(line: &str, syntax: Syntax, values: &Values) -> Option<String> {
    let (mut filled, mut done) = (String::new(), 0);
    for (mut range, name, form) in placeholders(line, &|name| values.is_known(name)) {
        if range.start < done || !values.is_known(&name) || matches!(form, Form::Option(_)) {
            continue;
        }
        let value = values.config.get(&name);
        let is_quoted = |quote| {
            line[done..range.start].ends_with(quote) && line[range.end..].starts_with(quote)
        };
        if value.is_none() && ['"', '\''].into_iter().any(is_quoted) {
            range = range.start - 1..range.end + 1;
        }
        let (before, after) = (&line[..range.start], &line[range.end..]);
        let is_whole_value = before.trim_end().ends_with([':', '='])
            && !before.trim_start().starts_with('-')
            && after.trim_start().chars().next().is_none_or(|next| next == '#');
        if value.is_none()
            && form == Form::Plain
            && is_whole_value
            && !matches!(syntax, Syntax::Json | Syntax::Python)
        {
            return None;
        }
        let value = syntax.write(value.unwrap_or(&Value::Null), form, (before, after));
        filled.extend([&line[done..range.start], &value]);
        done = range.end;
    }
    Some(filled + &line[done..])
}

pub(super) fn fill(path: &str, template: &str, values: &Values) -> String {
    let template = match &values.folder {
        Some((folder, _)) => template.replace("${WALLABY_FOLDER}", FOLDER).replace(FOLDER, folder),
        None => template.to_owned(),
    };
    let lines = template.split_inclusive('\n');
    lines.filter_map(|line| fill_line(line, Syntax::of(path), values)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_core::seed::Seed;

    fn filled(path: &str, template: &str) -> String {
        let config = [("lr", 1e-5.into()), ("on", true.into()), ("note", "no: \"it's\"".into())];
        let config = config.map(|(name, value)| (name.to_owned(), value)).into();
        let mut values = Values::new(&config, &["momentum".to_owned()], (7, 0, Seed::of_study(0)));
        values.folder = Some(("/f".to_owned(), Default::default()));
        values.add_saves(template).unwrap();
        fill(path, template, &values)
    }

    #[test]
    fn values_keep_their_type_and_text_stays_text() {
        for (path, template, expected) in [
            ("a.yaml", "lr: {lr}\nflags: {on: {on}}\n", "lr: 0.00001\nflags: {on: true}\n"),
            ("a.yaml", "a: {note}\nb: '{note}'", "a: \"no: \\\"it's\\\"\"\nb: 'no: \"it''s\"'"),
            ("a.yaml", "out: $WALLABY_FOLDER/t{trial}\nx: ${lr} {y}", "out: /f/t7\nx: ${lr} {y}"),
            ("a.json", r#"{"a": "{note}", "lr": {lr}}"#, r#"{"a": "no: \"it's\"", "lr": 0.00001}"#),
            ("a.py", "on = {on}", "on = True"),
        ] {
            assert_eq!(filled(path, template), expected);
        }
    }

    #[test]
    fn what_has_no_value_is_left_out_or_null() {
        let yaml =
            "a: 1\nresume: \"{checkpoint}\"\nmomentum: {momentum} # for SGD\nb: [{momentum}]\n";
        assert_eq!(filled("a.yaml", yaml), "a: 1\nb: [null]\n");
        assert_eq!(filled("a.json", "{\"resume\": \"{checkpoint}\"\n}"), "{\"resume\": null\n}");
    }
}

//! Checks that a study's entry point exists, without running it.

use std::path::Path;
use wallaby_core::models::Models;
use wallaby_core::value::Value;
use wallaby_core::workload::ProgramKind;
use wallaby_programs::FOLDER;

/// An error message for the first missing file, function or class.
pub(crate) fn missing_entry_point(models: &Models) -> Option<String> {
    models.0.iter().find_map(|model| {
        let folder = model.get(FOLDER).and_then(Value::as_text)?;
        ProgramKind::ALL.into_iter().find_map(|kind| {
            let code = kind.code(model)?;
            match kind {
                ProgramKind::Function => missing_in_python(kind.setting(), "def", code, folder),
                ProgramKind::Class => missing_in_python(kind.setting(), "class", code, folder),
                _ => missing_script(kind.setting(), code, folder),
            }
        })
    })
}

/// Checks a `FILE:NAME` entry point.
fn missing_in_python(key: &str, keyword: &str, entry_point: &str, folder: &str) -> Option<String> {
    let Some((file, name)) = entry_point.rsplit_once(':') else {
        let problem = "expected a file and a name in it, such as \"train.py:Digits\"";
        return Some(format!("model.{key} = {entry_point:?}: {problem}"));
    };
    let path = Path::new(folder).join(file);
    let Ok(text) = std::fs::read_to_string(&path) else {
        return Some(format!("model.{key} = {entry_point:?}: {} cannot be read", path.display()));
    };
    // The name may be imported, so any mention counts.
    (!text.contains(name)).then(|| {
        let path = path.display();
        format!(
            "model.{key} = {entry_point:?}: {path} has no {name}, expected `{keyword} {name}` in it"
        )
    })
}

/// A script that an interpreter would not find.
fn missing_script(key: &str, command: &str, folder: &str) -> Option<String> {
    let mut words = command.split_whitespace();
    let interpreter = words.next()?.rsplit('/').next()?;
    let script = words.next().filter(|word| word.ends_with(".py") || word.ends_with(".sh"))?;
    let is_known = ["python", "sh", "bash"].iter().any(|name| interpreter.starts_with(name));
    let path = Path::new(folder).join(script);
    (is_known && !path.exists())
        .then(|| format!("model.{key} = {command:?}: {} does not exist", path.display()))
}

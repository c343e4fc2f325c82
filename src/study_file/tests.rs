//! Black-box tests of study files: text in, a study or error messages out.

mod diagnostics;
mod effective;
mod robust;

use super::{Diagnostics, StudyFile};
use wallaby_core::parameter::{Accepts, Parameter};
use wallaby_core::value::Value;
use wallaby_train::Declared;

/// A valid study, with one key per line.
const STUDY: &str = "\
[study]
name = \"digits\"
[data]
path = \"digits.csv\"
target = \"label\"
[model]
[search]
[search.space]
[budget]
trials = 4
epochs = 5
";

fn families() -> Vec<Declared> {
    let parameter = |name, accepts, default| Parameter {
        name,
        accepts,
        default,
        search: None,
        shapes: false,
        is_whole_trial: false,
        help: "",
    };
    let rate = Accepts::Float { low: 0.0, high: 10.0, open: true };
    let width = Accepts::Int { low: 1, high: 4096 };
    let hidden = Accepts::Ints { low: 1, high: 4096, length: 8 };
    let optimizer = Accepts::Words(vec!["adam", "sgd"]);
    let linear = vec![parameter("learning_rate", rate.clone(), 1e-3.into())];
    let mlp = vec![
        parameter("learning_rate", rate, 1e-3.into()),
        parameter("width", width, 64.into()),
        parameter("hidden", hidden, Value::List(vec![64.into()])),
        parameter("optimizer", optimizer, "adam".into()),
        parameter("normalize", Accepts::Bool, false.into()),
    ];
    vec![declared("linear", linear), declared("mlp", mlp)]
}

fn declared(name: &'static str, parameters: Vec<Parameter>) -> Declared {
    Declared { name, parameters, wants_all_rows: false, program: None, reads_own_data: false }
}

fn parse(text: &str, name: &str, overrides: &[&str]) -> Result<StudyFile, Diagnostics> {
    let overrides: Vec<String> = overrides.iter().map(|text| (*text).to_owned()).collect();
    StudyFile::parse(text, name, &overrides, &families())
}

/// [`STUDY`] with the line `old` replaced by `new`.
fn study_with(old: &str, new: &str) -> String {
    let old = format!("{old}\n");
    assert_eq!(STUDY.matches(&old).count(), 1, "{old}");
    STUDY.replace(&old, &format!("{new}\n"))
}

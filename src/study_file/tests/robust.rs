//! Property tests: any input gives a study or errors, never a panic.

use super::*;
use crate::study_file::section::SECTIONS;
use proptest::prelude::*;
use serde_json::{Map, Value as Json, json};

/// Valid keys from all sections, and one invalid key.
fn any_key() -> impl Strategy<Value = String> {
    let sections = SECTIONS
        .iter()
        .flat_map(|(section, keys)| [*section].into_iter().chain(keys.iter().map(|(key, _)| *key)));
    let inner = ["low", "high", "scale", "points", "eta", "min_epochs", "grace_epochs"];
    let parameters = ["learning_rate", "width", "hidden", "optimizer", "normalize", "nonsense"];
    let keys: Vec<&str> = sections.chain(inner).chain(parameters).collect();
    prop::sample::select(keys).prop_map(str::to_owned)
}

fn any_leaf() -> impl Strategy<Value = Json> {
    let words = ["", "asha", "median", "grid", "sobol", "log", "adam", "mlp", "10m", "é", "-1"];
    prop_oneof![
        any::<bool>().prop_map(Json::from),
        any::<i64>().prop_map(Json::from),
        (-3i64..20).prop_map(Json::from),
        any::<f64>().prop_map(Json::from),
        prop::sample::select(words.to_vec()).prop_map(Json::from),
        Just(Json::Null),
    ]
}

fn any_tree() -> impl Strategy<Value = Json> {
    any_leaf().prop_recursive(4, 60, 8, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Json::from),
            prop::collection::btree_map(any_key(), inner, 0..8)
                .prop_map(|table| Json::Object(table.into_iter().collect::<Map<_, _>>())),
        ]
    })
}

/// A valid study in which some keys have arbitrary values.
fn any_mutated_study() -> impl Strategy<Value = Json> {
    let places = SECTIONS
        .iter()
        .flat_map(|(section, keys)| keys.iter().map(move |(key, _)| (*section, *key)));
    let places: Vec<_> = places.chain([("model", "hidden"), ("model", "optimizer")]).collect();
    let change = (prop::sample::select(places), any_tree());
    prop::collection::vec(change, 0..4).prop_map(|changes| {
        let mut study = json!({
            "study": { "name": "s" },
            "data": { "path": "d.csv", "target": 0 },
            "model": {},
            "search": { "space": { "width": { "low": 1, "high": 9 } } },
            "objective": {},
            "budget": { "trials": 2, "epochs": 2 },
            "run": {},
        });
        for ((section, key), value) in changes {
            study[section][key] = value;
        }
        study
    })
}

/// Parsing must fail with errors, or give a study that round-trips through its canonical form.
fn check(text: &str, name: &str, overrides: &[&str]) {
    match parse(text, name, overrides) {
        Ok(study) => {
            let reparsed = parse(&study.canonical(), "study.json", &[]).unwrap();
            assert_eq!(reparsed.canonical(), study.canonical());
        }
        Err(diagnostics) => assert!(diagnostics.iter().count() > 0),
    }
}

proptest! {
    #[test]
    fn random_text_never_panics(text in "\\PC{0,200}", json in any::<bool>()) {
        check(&text, if json { "s.json" } else { "s.toml" }, &[]);
    }

    #[test]
    fn random_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        let text = String::from_utf8_lossy(&bytes);
        check(&text, "s.toml", &[]);
        check(&text, "s.json", &[]);
    }

    #[test]
    fn random_trees_never_panic(tree in any_tree()) {
        check(&tree.to_string(), "s.json", &[]);
        if let Ok(text) = toml::to_string(&tree) {
            check(&text, "s.toml", &[]);
        }
    }

    #[test]
    fn mutated_studies_never_panic(study in any_mutated_study()) {
        check(&study.to_string(), "s.json", &[]);
        if let Ok(text) = toml::to_string(&study) {
            check(&text, "s.toml", &[]);
        }
    }

    #[test]
    fn random_overrides_never_panic(key in "[a-z.]{0,20}", value in "\\PC{0,20}") {
        check(STUDY, "s.toml", &[&format!("{key}={value}"), &value]);
        check(STUDY, "s.toml", &[&format!("search.space.{key}={value}")]);
    }

    #[test]
    fn truncated_or_edited_study_never_panics(at in 0usize..200, byte in any::<char>()) {
        let at = at.min(STUDY.len());
        check(&STUDY[..at], "s.toml", &[]);
        check(&format!("{}{byte}{}", &STUDY[..at], &STUDY[at..]), "s.toml", &[]);
    }
}

#[test]
fn deep_nesting_is_a_syntax_error() {
    for (name, open) in [("s.toml", "a = ["), ("s.json", "{\"a\":")] {
        let text = format!("{open}{}", "[".repeat(100_000));
        assert!(parse(&text, name, &[]).is_err());
    }
    let dotted = format!("{} = 1", vec!["a"; 200_000].join("."));
    assert!(parse(&dotted, "s.toml", &[]).is_err());
    let value = "[".repeat(100_000);
    assert!(parse(STUDY, "s.toml", &[&format!("model.hidden={value}")]).is_err());
}

//! The defaults that depend on the kind of study. They are written into the tree before it is
//! validated, so a stored study has them spelled out, and is read without them.

use super::data_layout::has_files;
use super::objective_section;
use super::overrides::{SPACE, set_default, table_at};
use super::tree::{NodeValue, Table};
use wallaby_core::workload::ProgramKind;

/// A default: its dotted key, its value, and the studies that get it.
type Default = (&'static str, &'static str, fn(&Table) -> bool);

/// Of two entries for one key, the first that applies wins.
const DEFAULTS: [Default; 9] = [
    ("model.resumes", r#""latest""#, |root| {
        is_process_per_trial(root) && searched(root, "resumes").is_none()
    }),
    ("budget.epochs", r#""any""#, is_process_per_trial),
    // A time limit is the budget of a study that has one.
    ("budget.trainings", "10000", |root| {
        has_default_search(root)
            && (has(root, "budget", "wall_clock") || has(root, "budget", "compute"))
    }),
    ("budget.trainings", "20", has_default_search),
    ("data.visits", r#""auto""#, |root| has_files_without(root, &["partitions"])),
    ("data.validation_max", r#""1GB""#, |root| {
        has_files_without(root, &["partitions", "validation"])
    }),
    // Only a user's own `model.resumes` says that the program loads its saves.
    ("run.preemptible", "true", |root| is_process_per_trial(root) && has(root, "model", "resumes")),
    ("run.preemptible", r#""auto""#, is_process_per_trial),
    ("run.device", r#""auto""#, trains_built_in_networks),
];

/// Sets the keys that the user has left out.
pub(super) fn apply(root: &mut Table) {
    // The conditions see only what the user has written.
    let defaults = DEFAULTS.map(|(key, value, applies)| (key, value, applies(root)));
    for (key, value, applies) in defaults {
        if applies {
            set_default(root, key, value);
        }
    }
}

fn value_at<'a>(root: &'a Table, path: &[&str], key: &str) -> Option<&'a NodeValue> {
    Some(&table_at(root, path)?.get(key)?.content)
}

fn searched<'a>(root: &'a Table, parameter: &str) -> Option<&'a NodeValue> {
    value_at(root, SPACE, parameter)
}

fn has(root: &Table, section: &str, key: &str) -> bool {
    value_at(root, &[section], key).is_some()
}

fn is_one_of(value: &NodeValue, names: &[&str]) -> bool {
    matches!(value, NodeValue::Text(name) if names.contains(&name.as_str()))
}

/// Whether the study leaves its size and its pruning to the defaults. `auto` was measured only on one
/// objective without limits, and `model.family = "auto"` has a plan of its own.
fn has_default_search(root: &Table) -> bool {
    let is = |path: &[&str], key: &str, name: &str| {
        value_at(root, path, key).is_some_and(|value| is_one_of(value, &[name]))
    };
    let is_auto = is(&["search"], "policy", "auto") || is(&["search", "policy"], "name", "auto");
    let is_plain = objective_section::count(root) == 1 && !has(root, "objective", "limits");
    !has(root, "budget", "trials")
        && (is_auto || is_plain && !has(root, "search", "policy"))
        && !is(&["search"], "sampler", "grid")
        && !is(&["model"], "family", "auto")
}

/// The check of a GPU covers only these, and not a family from the user's Rust code.
fn trains_built_in_networks(root: &Table) -> bool {
    const NETWORKS: &[&str] =
        &["auto", "linear", "mlp", "cnn", "resnet", "recurrent", "transformer"];
    let is_network = |family: &NodeValue| is_one_of(family, NETWORKS);
    let is_built_in = |family: &NodeValue| is_network(family) || is_one_of(family, &["trees"]);
    let has_networks = match value_at(root, &["model"], "family").or(searched(root, "family")) {
        Some(NodeValue::List(families)) => {
            families.iter().any(|family| is_network(&family.content))
                && families.iter().all(|family| is_built_in(&family.content))
        }
        family => family.is_none_or(is_network),
    };
    has_networks && !ProgramKind::ALL.iter().any(|kind| has(root, "model", kind.setting()))
}

fn has_files_without(root: &Table, keys: &[&str]) -> bool {
    has_files(root) && !keys.iter().any(|key| has(root, "data", key))
}

/// Whether the model is a command or function that loads its own data.
pub(super) fn is_process_per_trial(root: &Table) -> bool {
    let runs = |kind: ProgramKind| has(root, "model", kind.setting());
    (runs(ProgramKind::Command) || runs(ProgramKind::Function)) && !root.contains_key("data")
}

#[cfg(test)]
mod tests {
    use crate::study_file::StudyFile;
    use wallaby_core::spec::{EPOCHS, PolicyKind};
    use wallaby_train::Registry;

    const COMMAND: &str = "model.command = 'train {x}'\nobjective.metric = 'loss'\n\
                           search.space.x = { low = 0.0, high = 1.0 }\n";

    fn parse(text: &str) -> Result<StudyFile, String> {
        StudyFile::parse(text, "s.toml", &[], &Registry::built_in().declared())
            .map_err(|errors| errors.to_string())
    }

    #[test]
    fn defaults_give_the_same_study_as_their_keys_but_are_not_stated() {
        let keys = "model.resumes = 'latest'\nbudget = { epochs = 'any', trainings = 20 }\n\
                    run.preemptible = 'auto'";
        let study = parse(COMMAND).unwrap();
        assert_eq!(study.canonical(), parse(&format!("{COMMAND}{keys}")).unwrap().canonical());
        assert_eq!(
            Vec::from_iter(&study.stated),
            ["model.command", "objective.metric", "search.space"]
        );
    }

    #[test]
    fn a_stated_key_wins() {
        let study = parse(&format!("{COMMAND}budget = {{ epochs = 3, trials = 5 }}")).unwrap();
        let budget = study.budget;
        assert_eq!((budget.epochs, budget.trials, budget.trainings), (3, Some(5), None));
        assert_eq!(study.search.policy, PolicyKind::None);
    }

    #[test]
    fn the_default_search_gives_way_to_keys_that_it_does_not_suit() {
        for key in [
            "search.policy = 'median'",
            "objective.limits = ['size < 3']",
            "search.policy = 'hyperband'\nbudget.epochs = 9",
        ] {
            let budget = parse(&format!("{COMMAND}{key}")).unwrap().budget;
            assert_eq!((budget.trials, budget.trainings), (Some(20), None), "{key}");
        }
    }

    #[test]
    fn a_policy_that_needs_the_length_of_a_trial_says_so() {
        assert_eq!(
            parse(&format!("{COMMAND}search.policy = 'hyperband'")).unwrap_err(),
            "s.toml:4: search.policy = \"hyperband\": needs budget.epochs, the number of reports of \
             a whole trial"
        );
        let error = parse("data.path = 'a.csv'\nbudget.epochs = 'any'").unwrap_err();
        assert!(error.contains("model.command or function"), "{error}");
    }

    #[test]
    fn only_built_in_networks_look_for_a_gpu() {
        for (model, is_auto) in [
            ("", true),
            ("model.family = ['trees', 'mlp']", true),
            ("model.family = 'trees'", false),
            ("model.class = 'm.py:Model'", false),
            ("run.device = 'cpu'", false),
        ] {
            let study = parse(&format!("data.path = 'a.csv'\n{model}")).unwrap();
            assert_eq!(study.run.device.is_none(), is_auto, "{model}");
        }
    }

    #[test]
    fn an_edition_is_ignored() {
        let [with, without] =
            ["edition = 2027\n", ""].map(|line| parse(&format!("{line}{COMMAND}")));
        let (with, without) = (with.unwrap(), without.unwrap());
        assert_eq!((with.canonical(), &with.stated), (without.canonical(), &without.stated));
    }

    #[test]
    fn the_canonical_form_keeps_a_default_that_is_turned_off() {
        let study = parse(&format!("{COMMAND}run.preemptible = false")).unwrap();
        let families = Registry::built_in().declared();
        let reparsed = StudyFile::parse(&study.canonical(), "s.json", &[], &families).unwrap();
        assert_eq!((reparsed.run.preemptible, reparsed.budget.epochs), (None, *EPOCHS.end()));
    }

    #[test]
    fn a_stored_document_gets_no_defaults() {
        let document = r#"{"data": {"path": "*.tar", "format": "files"},
            "model": {"class": "m.py:Model"}, "objective": {"metric": "loss"}}"#;
        let study = StudyFile::parse_stored(document, &[], &Registry::built_in().declared());
        let data = study.unwrap().data;
        assert_eq!((data.visits, data.validation_max), (None, None));
    }
}

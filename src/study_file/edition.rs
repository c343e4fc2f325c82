//! `edition = 2027`: a table of defaults for ordinary keys. It is applied to the tree before anything
//! is validated, and no other code asks for it.

use super::data_layout::has_files;
use super::field::Field;
use super::objective_section;
use super::overrides::{SPACE, set_default, table_at};
use super::sink::DiagnosticSink;
use super::tree::{NodeValue, Table};
use wallaby_core::workload::ProgramKind;

const KEY: &str = "edition";
const NEWEST: i128 = 2027;

/// A default: its dotted key, its value, and the studies that get it.
type Default = (&'static str, &'static str, fn(&Table) -> bool);

const DEFAULTS: [Default; 9] = [
    ("model.resumes", r#""latest""#, is_process_per_trial),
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

fn has(root: &Table, section: &str, key: &str) -> bool {
    table_at(root, &[section]).is_some_and(|it| it.contains_key(key))
}

/// Whether the study leaves its size and its pruning to the defaults. `auto` was measured only on one
/// objective without limits, and `model.family = "auto"` has a plan of its own.
fn has_default_search(root: &Table) -> bool {
    let is = |path: &[&str], key: &str, text: &str| {
        let node = table_at(root, path).and_then(|it| it.get(key));
        node.is_some_and(|it| it.content == NodeValue::Text(text.to_owned()))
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
    const NETWORKS: [&str; 7] =
        ["auto", "linear", "mlp", "cnn", "resnet", "recurrent", "transformer"];
    let is = |value: &NodeValue, names: &[&str]| matches!(value, NodeValue::Text(name) if names.contains(&name.as_str()));
    let family =
        [&["model"][..], SPACE].into_iter().find_map(|it| table_at(root, it)?.get("family"));
    let has_networks = match family.map(|node| &node.content) {
        Some(NodeValue::List(all)) => {
            all.iter().any(|it| is(&it.content, &NETWORKS))
                && all.iter().all(|it| is(&it.content, &NETWORKS) || is(&it.content, &["trees"]))
        }
        family => family.is_none_or(|it| is(it, &NETWORKS)),
    };
    has_networks && !ProgramKind::ALL.iter().any(|kind| has(root, "model", kind.setting()))
}

fn has_files_without(root: &Table, keys: &[&str]) -> bool {
    has_files(root)
        && table_at(root, &["data"])
            .is_some_and(|data| !keys.iter().any(|key| data.contains_key(*key)))
}

pub(super) fn is_process_per_trial(root: &Table) -> bool {
    let has = |kind: ProgramKind| has(root, "model", kind.setting());
    has(ProgramKind::Command) && !has_files(root)
        || has(ProgramKind::Function) && !root.contains_key("data")
}

/// Sets the defaults of the file's edition, and removes its line. Returns what it has set, for `check`.
pub(super) fn apply(root: &mut Table, report: &mut DiagnosticSink) -> Option<String> {
    for (name, node) in root.iter_mut() {
        if let NodeValue::Table(section) = &mut node.content {
            reject_misplaced(name, section, report);
        }
    }
    let node = root.remove(KEY)?;
    let problem = match node.content {
        NodeValue::Int(NEWEST) => return Some(set_defaults(root)),
        NodeValue::Int(year) if year > NEWEST => format!(
            "is newer than wallaby {} knows; upgrade wallaby, or write {NEWEST}",
            env!("CARGO_PKG_VERSION")
        ),
        _ => format!("expected {NEWEST}, as a number"),
    };
    Field { key: KEY.to_owned(), node: &node }.reject(problem, report);
    None
}

fn set_defaults(root: &mut Table) -> String {
    let mut set = Vec::new();
    for (key, value, applies) in DEFAULTS.map(|(key, value, applies)| (key, value, applies(root))) {
        let (section, name) = key.split_once('.').expect("a default has a dotted key");
        let is_in = |path: &[&str]| table_at(root, path).is_some_and(|it| it.contains_key(name));
        if applies && !is_in(&[section]) && !(section == "model" && is_in(SPACE)) {
            set_default(root, key, value);
            set.push(format!("{key} = {value}"));
        }
    }
    match set.is_empty() {
        true => format!("edition {NEWEST} changes no default of this study"),
        false => format!("edition {NEWEST} sets {}", set.join(", ")),
    }
}

/// In TOML, a line below a header belongs to that section. User code may have a hyperparameter of this
/// name, so only a year is taken for the edition there.
fn reject_misplaced(path: &str, table: &mut Table, report: &mut DiagnosticSink) {
    let has_parameters =
        path == "model" || path.starts_with("search.") || path.starts_with("data.");
    let is_year =
        |value: &NodeValue| matches!(value, NodeValue::Int(year) if (NEWEST..2100).contains(year));
    if table.get(KEY).is_some_and(|node| !has_parameters || is_year(&node.content))
        && let Some(node) = table.remove(KEY)
    {
        let problem = format!(
            "is in [{path}], expected it at the top of the file, before the first [section]"
        );
        Field { key: format!("{path}.{KEY}"), node: &node }.reject_key(problem, report);
    }
    for (name, node) in table.iter_mut() {
        if let NodeValue::Table(inner) = &mut node.content {
            reject_misplaced(&format!("{path}.{name}"), inner, report);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::study_file::StudyFile;
    use wallaby_train::Registry;

    const COMMAND: &str = "[model]\ncommand = 'train'\n[objective]\nmetric = 'loss'\n";

    fn parse(text: &str) -> Result<StudyFile, String> {
        StudyFile::parse(text, "s.toml", &[], &Registry::built_in().declared())
            .map_err(|it| it.to_string())
    }

    #[test]
    fn an_edition_is_the_same_study_as_its_keys() {
        let edition = parse(&format!("edition = 2027\n{COMMAND}")).unwrap();
        let keys = COMMAND.replace(
            "[objective]",
            "resumes = 'latest'\n[budget]\nepochs = 'any'\ntrainings = 20\n[run]\npreemptible = 'auto'\n[objective]",
        );
        let keys = parse(&keys).unwrap();
        assert_eq!((edition.canonical(), &edition.stated), (keys.canonical(), &keys.stated));
        assert_ne!(edition.fingerprint(), parse(COMMAND).unwrap().fingerprint());
    }

    #[test]
    fn a_stated_key_wins_and_other_models_are_unchanged() {
        let study =
            parse(&format!("edition = 2027\n{COMMAND}[budget]\nepochs = 3\ntrials = 5")).unwrap();
        assert_eq!(study.budget.epochs, 3);
        assert_eq!(
            study.edition.unwrap(),
            "edition 2027 sets model.resumes = \"latest\", run.preemptible = \"auto\""
        );
        let table = "data.path = 'a.csv'\nbudget.trials = 5\nmodel.family = 'trees'";
        assert_eq!(
            parse(&format!("edition = 2027\n{table}")).unwrap().canonical(),
            parse(table).unwrap().canonical()
        );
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
            let study = parse(&format!("edition = 2027\ndata.path = 'a.csv'\n{model}")).unwrap();
            assert_eq!(study.run.device.is_none(), is_auto, "{model}");
        }
    }

    #[test]
    fn a_misplaced_or_unknown_edition_is_an_error() {
        for (text, error) in [
            (format!("{COMMAND}edition = 2027"), "is in [objective], expected it at the top"),
            (COMMAND.replace("[objective]", "edition = 2027\n[objective]"), "is in [model]"),
            (format!("edition = 2031\n{COMMAND}"), "upgrade wallaby, or write 2027"),
            (format!("edition = '2027'\n{COMMAND}"), "expected 2027, as a number"),
            ("data.path = 'a.csv'\nbudget.epochs = 'any'".to_owned(), "model.command or function"),
            (
                format!("edition = 2027\n{COMMAND}[search]\npolicy = 'hyperband'"),
                "needs budget.epochs",
            ),
        ] {
            assert!(parse(&text).unwrap_err().contains(error), "{text}");
        }
        assert!(parse(&COMMAND.replace("[objective]", "edition = 'second'\n[objective]")).is_ok());
    }
}

//! A changed default leaves a study the same; a changed setting or file does not.

use super::*;
use crate::study_file::StudyFile;
use wallaby_core::ids::Timestamp;
use wallaby_core::spec::Inputs;
use wallaby_core::value::Value;
use wallaby_data::Holdout;
use wallaby_train::Registry;

/// Stands in for a release with other defaults.
fn change_defaults(file: &mut StudyFile) {
    file.search.inputs = Inputs::Named { lag: 3 };
    file.search.sampler = SamplerKind::Sobol;
    file.search.space.domains.remove("batch_size");
    file.search.space.conditions.remove("batch_size");
    file.budget.epochs = 12;
    file.data.spec.partitions = Some(3);
    file.data.spec.validation = Holdout::Share(0.1);
    file.models.0[0].insert("batch_size".to_owned(), Value::Int(64));
    file.models.0[0].insert("optimizer".to_owned(), "adamw".into());
    file.models.0[0].insert("added".to_owned(), Value::Bool(true));
}

/// Whether the study set up by `now` is recognised as the one stored with `then`.
fn is_same(then: &[&str], now: &[&str], release: fn(&mut StudyFile)) -> bool {
    let folder = tempfile::tempdir().unwrap();
    for (name, unit) in [("data.csv", 1), ("doubled.csv", 2)] {
        let rows: String =
            (0..99).map(|row| format!("{},{}\n", row % 17 * unit, row % 2)).collect();
        std::fs::write(folder.path().join(name), format!("x,y\n{rows}")).unwrap();
    }
    let prepare = |settings: &[&str], release: fn(&mut StudyFile)| {
        let text = "study.name = 's'\ndata = { path = 'data.csv', target = 'y' }";
        let name = folder.path().join("study.toml").display().to_string();
        let settings: Vec<String> = settings.iter().map(ToString::to_string).collect();
        let mut file =
            StudyFile::parse(text, &name, &settings, &Registry::built_in().declared()).unwrap();
        release(&mut file);
        prepare_quietly(file).unwrap()
    };
    let stored = prepare(then, |_| ()).creation;
    is_adopted(&stored, prepare(now, release))
}

fn is_adopted(stored: &Creation, mut prepared: PreparedStudy) -> bool {
    let record = Record::StudyCreated(Box::new(stored.clone()));
    adopt(&mut prepared, &[JournalEntry { at: Timestamp(0), record }], None)
        && prepared.creation == *stored
}

#[test]
fn changed_defaults_keep_the_study_the_same() {
    for settings in [
        &[][..],
        &["search.policy=halving", "model.dropout=0.2"],
        &["model.family=['mlp', 'trees']"],
    ] {
        assert!(is_same(settings, settings, change_defaults), "{settings:?}");
    }
}

#[test]
fn a_setting_that_is_added_or_removed_makes_another_study() {
    for setting in [
        "search.lag=2",
        "search.sampler=tpe",
        "search.patience=2",
        "search.policy=median",
        "search.space={}",
        "search.space.dropout=[0.1, 0.2]",
        "model.dropout=0.0",
        "model.optimizer=sgd",
        "model.family=linear",
        "model.family=['mlp', 'linear']",
        "objective.metric=auc",
        "budget.trials=5",
        "study.seed=4",
        "data.partitions=2",
        "data.path=doubled.csv",
    ] {
        assert!(!is_same(&[setting], &[], |_| ()), "removed {setting}");
        assert!(!is_same(&[], &[setting], |_| ()), "added {setting}");
    }
}

/// A study of a command, whose files are in `folder`.
fn command_study(folder: &std::path::Path, lines: &str) -> PreparedStudy {
    let text = format!(
        "model.command = 'echo {{x}}'\nobjective.metric = 'loss'\n\
         search.space.x = {{ low = 0.0, high = 1.0 }}\n{lines}"
    );
    let name = folder.join("study.toml").display().to_string();
    prepare_quietly(StudyFile::parse(&text, &name, &[], &Registry::built_in().declared()).unwrap())
        .unwrap()
}

#[test]
fn a_script_is_found_whichever_defaults_it_was_stored_with() {
    let folder = tempfile::tempdir().unwrap();
    let study = |lines: &str| command_study(folder.path(), lines);
    let stated_defaults = "model.resumes = 'latest'\nbudget = { epochs = 'any', trainings = 20 }";
    let mut unpruned =
        study("model.resumes = false\nbudget = { epochs = 1, trials = 20 }").creation;
    unpruned.stated = study("").creation.stated;
    for stored in [&unpruned, &study(stated_defaults).creation] {
        for lines in ["", "edition = 2027"] {
            assert!(is_adopted(stored, study(lines)), "{lines}");
        }
        assert!(!is_adopted(stored, study("budget.epochs = 3")));
    }
    unpruned.stated.as_mut().unwrap().insert("search.sampler".to_owned());
    assert!(is_adopted(&unpruned, study("search.sampler = 'auto'")));
    assert!(!is_adopted(&unpruned, study("search.sampler = 'random'")));
}

#[test]
fn shards_that_were_stored_without_visits_are_the_same_data() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("m.py"), "class Model: ...").unwrap();
    let write_shard = |number: u32, text: &str| {
        std::fs::write(folder.path().join(format!("{number}.bin")), format!("{text} {number}"))
            .unwrap();
    };
    (0..10).for_each(|number| write_shard(number, "shard"));
    let families = Registry::built_in().declared();
    let study = serde_json::json!({
        "study": {"name": "s"},
        "data": {"format": "files", "path": folder.path().join("*.bin")},
        "model": {"class": "m.py:Model", "folder": folder.path()},
        "objective": {"metric": "loss"},
    })
    .to_string();
    let stored = StudyFile::parse_stored(&study, &[], &families).unwrap();
    let stored = prepare_quietly(stored).unwrap().creation;
    let today =
        || prepare_quietly(StudyFile::parse(&study, "s.json", &[], &families).unwrap()).unwrap();
    assert!(is_adopted(&stored, today()));
    write_shard(3, "changed");
    assert!(!is_adopted(&stored, today()));
}

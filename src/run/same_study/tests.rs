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
    file.budget.trials = Some(30);
    file.data.spec.partitions = Some(3);
    file.data.spec.validation = Holdout::Share(0.1);
    file.models.0[0].insert("batch_size".to_owned(), Value::Int(64));
    file.models.0[0].insert("optimizer".to_owned(), "adamw".into());
    file.models.0[0].insert("added".to_owned(), Value::Bool(true));
}

/// Whether the study set up by `now` is recognised as the one stored with `then`, in formats 2 and 3.
fn is_same(then: &[&str], now: &[&str], release: fn(&mut StudyFile)) -> [bool; 2] {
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
    [Creation { stated: None, ..stored.clone() }, stored].map(|stored| {
        let mut prepared = prepare(now, release);
        let record = Record::StudyCreated(Box::new(stored.clone()));
        adopt(&mut prepared, &[JournalEntry { at: Timestamp(0), record }], None)
            && prepared.creation == stored
    })
}

#[test]
fn changed_defaults_keep_the_study_the_same() {
    for settings in [
        &[][..],
        &["search.policy=halving", "model.dropout=0.2"],
        &["model.family=['mlp', 'trees']"],
    ] {
        assert_eq!(is_same(settings, settings, change_defaults), [true; 2], "{settings:?}");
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
        assert_eq!(is_same(&[setting], &[], |_| ()), [false; 2], "removed {setting}");
        assert_eq!(is_same(&[], &[setting], |_| ()), [false; 2], "added {setting}");
    }
}

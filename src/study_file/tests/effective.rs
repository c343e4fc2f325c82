//! The effective study of a valid file: defaults, overrides and the canonical form.

use super::*;
use wallaby_core::space::{Domain, Scale};
use wallaby_core::spec::{Direction, PartitionOrder, PolicyKind, SamplerKind};
use wallaby_data::{ColumnRef, DataSpec, Holdout, Problem, ScalingKind, Source, Task, TaskKind};
use wallaby_train::DeviceKind;

const FULL: &str = "\
[study]
name = \"all-keys_1\"
seed = 18446744073709551615
[data]
format = \"csv\"
path = \"/data/digits.csv.gz\"
header = false
target = -1
task = \"classification\"
validation = 0.25
test = \"last.csv\"
partitions = 3
scaling = { x = \"range\", others = \"none\" }
missing = [9]
delimiter = \"\\t\"
[model]
family = \"mlp\"
normalize = true
[search]
sampler = \"grid\"
policy = { name = \"asha\", min_epochs = 2, eta = 4 }
concurrency = 6
[search.space]
learning_rate = { low = 1e-4, high = 1, scale = \"log\", points = 4 }
width = { low = 16.0, high = 256, scale = \"log\", points = 3 }
optimizer = [\"adam\", \"sgd\"]
hidden = [[64], [128, 64.0], []]
[objective]
metric = \"loss\"
direction = \"maximize\"
[budget]
epochs = 8
wall_clock = \"1h30m\"
[run]
slots = 2
device = \"cuda\"
order = \"free\"
memory = \"2GB\"
";

fn classification() -> Problem {
    let task = Task::Classification { labels: vec!["a".into(), "b".into()] };
    Problem::new(vec!["x".into()], task)
}

fn regression() -> Problem {
    Problem::new(vec!["x".into()], Task::Regression)
}

#[test]
fn unset_keys_have_their_defaults() {
    let study = parse(STUDY, "studies/s.toml", &[]).unwrap();
    assert_eq!((study.seed, study.models.families().collect()), (0, vec!["mlp"]));
    let path = "digits.csv".to_owned();
    let folder = "studies".into();
    let mut data = DataSpec::of(Source { path, folder, ..Source::default() });
    data.target = Some(ColumnRef::Name("label".into()));
    data.seed = study.data.spec.seed;
    assert_eq!(study.data.spec, data);
    assert_eq!(study.models.0[0]["hidden"], Value::List(vec![64.into()]), "of the family");
    assert_eq!(study.search.sampler, SamplerKind::Random, "there is nothing to learn");
    assert_eq!((study.search.policy, study.search.concurrency), (PolicyKind::None, None));
    assert_eq!((study.budget.trials, study.budget.wall_clock_seconds), (Some(4), None));
    assert_eq!((study.run.slots, study.run.device), (None, None));
    assert_eq!(study.run.order, PartitionOrder::Rotation);
}

#[test]
fn explicit_keys_are_applied() {
    let study = parse(FULL, "s.toml", &[]).unwrap();
    assert_eq!((study.name.as_str(), study.seed), ("all-keys_1", u64::MAX));
    let data = &study.data.spec;
    assert_eq!((&*data.source.path, data.source.delimiter), ("/data/digits.csv.gz", Some('\t')));
    assert_eq!((data.task, data.partitions), (Some(TaskKind::Classification), Some(3)));
    assert_eq!((data.scaling, data.scalings["x"]), (ScalingKind::None, ScalingKind::Range));
    assert_eq!(data.missing, Some(vec!["9".to_owned()]));
    assert!(matches!(&data.test, Holdout::File(file) if file.path == "last.csv"));
    assert_eq!(study.search.policy, PolicyKind::Asha { min_epochs: 2, eta: 4 });
    assert_eq!(study.budget.wall_clock_seconds, Some(5400));
    assert_eq!((study.run.slots, study.run.device), (Some(2), Some(DeviceKind::Cuda)));
    assert_eq!(study.run.memory, Some(2_000_000_000));
    let space = &study.search.space.domains;
    let width = Domain::Int { low: 16, high: 256, scale: Scale::Log, points: Some(3) };
    let rate = Domain::Float { low: 1e-4, high: 1.0, scale: Scale::Log, points: Some(4) };
    assert_eq!((&space["width"], &space["learning_rate"]), (&width, &rate));
    let layers = |widths: &[i64]| Value::List(widths.iter().map(|width| (*width).into()).collect());
    let hidden = Domain::Choice(vec![layers(&[64]), layers(&[128, 64]), layers(&[])]);
    assert_eq!(space["hidden"], hidden);
    let unsearched: Vec<&str> = study.models.0[0].keys().map(String::as_str).collect();
    assert_eq!(unsearched, ["family", "normalize"], "searched parameters are the trials' own");
}

#[test]
fn default_objective_depends_on_the_task() {
    let objective = |line: &str, problem: &Problem| {
        let text = study_with("[budget]", &format!("[objective]\n{line}\n[budget]"));
        let spec = parse(&text, "s.toml", &[]).unwrap().spec(problem)?;
        Ok::<_, Diagnostics>((spec.objective.metric, spec.objective.direction))
    };
    let is = |metric: &str, direction| Ok((metric.to_owned(), direction));
    assert_eq!(objective("", &classification()), is("accuracy", Direction::Maximize));
    assert_eq!(objective("", &regression()), is("loss", Direction::Minimize));
    assert_eq!(objective("metric = 'r2'", &regression()), is("r2", Direction::Maximize));
    assert_eq!(objective("metric = 'loss'", &classification()), is("loss", Direction::Minimize));
    assert_eq!(
        objective("metric = 'log_loss'", &classification()),
        is("loss", Direction::Minimize)
    );
    assert_eq!(objective("metric = 'mse'", &regression()), is("loss", Direction::Minimize));
    for (alias, other_task) in [("mse", classification()), ("log_loss", regression())] {
        let error = objective(&format!("metric = '{alias}'"), &other_task).unwrap_err().to_string();
        assert!(error.contains(&format!("objective.metric = {alias:?}: expected one")), "{error}");
    }
    assert_eq!(
        objective("direction = 'minimize'", &classification()),
        is("accuracy", Direction::Minimize)
    );
    assert_eq!(
        objective("metric = 'rmse'", &classification()).unwrap_err().to_string(),
        "s.toml:10: objective.metric = \"rmse\": expected one of accuracy, auc, average_precision, balanced_accuracy, f1, loss, precision, recall for classification"
    );
}

#[test]
fn stated_task_reveals_an_invalid_metric_before_data_is_read() {
    let overrides = ["data.task=regression", "objective.metric=accuracy"];
    assert_eq!(
        parse(STUDY, "s.toml", &overrides).unwrap_err().to_string(),
        "--set objective.metric = \"accuracy\": expected one of loss, mae, mape, r2, rmse for regression"
    );
}

#[test]
fn overrides_win_over_the_file_and_later_ones_over_earlier() {
    let overrides = [
        "study.seed=7",
        "study.seed = 8",
        "model.hidden=[32, 16]",
        "search.policy=median",
        "search.space.optimizer=['sgd']",
        "data.path=other.csv",
    ];
    let study = parse(STUDY, "s.toml", &overrides).unwrap();
    assert_eq!((study.seed, &*study.data.spec.source.path), (8, "other.csv"));
    assert_eq!(study.models.0[0]["hidden"], Value::List(vec![32.into(), 16.into()]));
    assert_eq!(study.search.policy, PolicyKind::Median { grace_epochs: 1, min_trials: 5 });
    assert_eq!(study.search.space.domains["optimizer"], Domain::Choice(vec!["sgd".into()]));
    let deeper = parse(FULL, "s.toml", &["search.policy.eta=2", "search.space.width.high=32"]);
    let deeper = deeper.unwrap();
    assert_eq!(deeper.search.policy, PolicyKind::Asha { min_epochs: 2, eta: 2 });
    let width = Domain::Int { low: 16, high: 32, scale: Scale::Log, points: Some(3) };
    assert_eq!(deeper.search.space.domains["width"], width);
}

#[test]
fn an_override_turns_a_searched_parameter_into_a_fixed_one_and_back() {
    let searched = study_with("[search.space]", "[search.space]\nwidth = { low = 1, high = 9 }");
    let study = parse(&searched, "s.toml", &["model.width=7"]).unwrap();
    assert_eq!(study.models.0[0]["width"], 7.into());
    assert!(study.search.space.domains.is_empty());
    let fixed = study_with("[model]", "[model]\nwidth = 7");
    for space in [
        &["search.space.width=[1, 2]"][..],
        &["search.space.width.low=1", "search.space.width.high=9"],
    ] {
        let study = parse(&fixed, "s.toml", space).unwrap();
        assert!(study.search.space.domains.contains_key("width"));
        assert!(!study.models.0[0].contains_key("width"), "trials bring it themselves");
    }
}

#[test]
fn the_canonical_text_gives_the_same_study_wherever_it_is_read() {
    for text in [STUDY, FULL] {
        let study = parse(text, "studies/s.toml", &[]).unwrap();
        let reparsed = parse(&study.canonical(), "elsewhere/study.json", &[]).unwrap();
        assert_eq!(reparsed.canonical(), study.canonical());
        assert_eq!(reparsed.fingerprint(), study.fingerprint());
        assert_eq!(reparsed.run, study.run);
        assert_eq!(reparsed.spec(&classification()), study.spec(&classification()));
    }
}

#[test]
fn the_canonical_text_does_not_depend_on_how_the_study_is_written() {
    let written = study_with("[model]", "[model]\nlearning_rate = 1\nwidth = 16.0\nfamily = 'mlp'");
    let other = ["model.learning_rate=1.0", "model.width=16", "study.seed=0"];
    let study = parse(&written, "s.toml", &[]).unwrap();
    assert_eq!(study.canonical(), parse(STUDY, "s.toml", &other).unwrap().canonical());
}

#[test]
fn fingerprint_covers_only_what_determines_the_result() {
    let fingerprint = |overrides: &[&str]| parse(FULL, "s.toml", overrides).unwrap().fingerprint();
    let same = [
        "run.slots=9",
        "run.device=cpu",
        "run.memory=64MiB",
        "data.path=/elsewhere/x.csv",
        "data.test=other.csv",
    ];
    for change in same {
        assert_eq!(fingerprint(&[change]), fingerprint(&[]), "{change}");
    }
    let different = [
        "study.seed=1",
        "data.partitions=4",
        "model.normalize=false",
        "search.policy.eta=2",
        "search.space.width.points=4",
        "objective.direction=minimize",
        "budget.epochs=9",
        "run.order=rotation",
    ];
    for change in different {
        assert_ne!(fingerprint(&[change]), fingerprint(&[]), "{change}");
    }
}

#[test]
fn a_grid_needs_no_number_of_trials() {
    let text = study_with("trials = 4", "");
    assert_eq!(parse(&text, "s.toml", &["search.sampler=grid"]).unwrap().budget.trials, None);
}

#[test]
fn a_family_must_be_named_where_there_is_no_default() {
    let families = [declared("linear", Vec::new())];
    let parse = |text: &str| StudyFile::parse(text, "s.toml", &[], &families);
    assert_eq!(
        parse(STUDY).unwrap_err().to_string(),
        "s.toml:6: model.family: missing, expected one of linear"
    );
    let named = study_with("[model]", "[model]\nfamily = 'linear'");
    assert_eq!(parse(&named).unwrap().models.0[0]["family"], "linear".into());
}

#[test]
fn all_search_features_round_trip_through_the_canonical_form() {
    let text = study_with(
        "[search.space]",
        "policy = 'hyperband'
patience = 4
constraints = ['width * 2 <= 400']
first = { width = 8 }
known = 'runs/digits-1'
[search.space]
optimizer = ['adam', 'sgd']
width = { low = 8, high = 128, step = 8, when = { optimizer = 'sgd' } }",
    );
    let text = text.replace(
        "[budget]",
        "[objective]\nmetric = ['accuracy', 'loss']\nlimits = ['loss < 1.5']\n[budget]",
    );
    let study = parse(&text, "s.toml", &[]).unwrap();
    let reparsed = parse(&study.canonical(), "study.json", &[]).unwrap();
    assert_eq!((&reparsed.search, &reparsed.models), (&study.search, &study.models));
    assert_eq!((&reparsed.known, reparsed.canonical()), (&study.known, study.canonical()));
    assert!(!study.models.0[0].contains_key("width"), "trials bring it themselves");
}

#[test]
fn several_families_are_compared_each_with_its_own_parameters() {
    for text in [
        study_with("[model]", "[model]\nfamily = ['linear', 'mlp']"),
        study_with("[search.space]", "[search.space]\nfamily = ['linear', 'mlp']"),
    ] {
        let text = text.replace(
            "[search.space]",
            "[search.space]\nwidth = [8, 16]\nlearning_rate = { low = 0.01, high = 0.1 }",
        );
        let study = parse(&text, "s.toml", &["model.normalize=true"]).unwrap();
        let space = &study.search.space;
        let names: Vec<&String> = space.domains.keys().collect();
        assert_eq!(names, ["family", "learning_rate", "width"]);
        assert_eq!(space.conditions.keys().collect::<Vec<_>>(), ["width"], "linear has no width");
        let [linear, mlp] = study.models.0.as_slice() else { panic!("{:?}", study.models) };
        assert_eq!(linear.keys().collect::<Vec<_>>(), ["family"]);
        assert_eq!(mlp["normalize"], true.into());
        assert!(study.search.shaping.contains("family"), "a checkpoint belongs to one family");
        let reparsed = parse(&study.canonical(), "study.json", &[]).unwrap();
        assert_eq!((&reparsed.search, &reparsed.models), (&study.search, &study.models));
    }
}

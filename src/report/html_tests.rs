use super::*;
use serde_json::{Value as Json, json};
use wallaby_core::ids::{
    Digest, Epoch, Fence, NodeId, PartitionId, SlotId, Term, Timestamp, TrialId,
};
use wallaby_core::record::JournalEntry;
use wallaby_core::record::{Blob, Commit, Creation, Decision, Manifest, Record, TrialEnd};
use wallaby_core::space::{Domain, Space};
use wallaby_core::spec::{PolicyKind, Spec};
use wallaby_core::unit::{Failure, Unit, UnitOutput, UnitStep};
use wallaby_data::scaling::Scale;
use wallaby_data::transform::{self, Column, ColumnEncoding};
use wallaby_data::{Notation, Problem, Task, Transform};

const HOSTILE: &str = "</script><b>";

fn creation() -> Creation {
    let domain = Domain::Choice(vec![HOSTILE.into(), "adam".into()]);
    let spec = Spec::new(HOSTILE, Space::from([("optimizer", domain)]), 2, 1);
    let blob = Blob { digest: Digest::of(b"rows"), rows: 10, bytes: 100 };
    let manifest = Manifest {
        partitions: vec![blob],
        validation: blob,
        test: None,
        problem: String::new(),
        code: None,
        shards: None,
    };
    let document = r#"{"search": {"sampler": "random", "policy": {"name": "asha", "eta": 3}}}"#;
    Creation {
        spec,
        manifest,
        document: document.to_owned(),
        fingerprint: Digest::of(b"test"),
        stated: None,
        revision: None,
    }
}

fn unit(trial: u32, step: UnitStep) -> Unit {
    Unit { trial: TrialId(trial), epoch: Epoch(1), step }
}

fn commit(trial: u32, step: UnitStep, started: u64, index: u32, loss: f64) -> Record {
    Record::UnitCommitted(Commit {
        unit: unit(trial, step),
        fence: Fence { term: Term(1), attempt: started },
        slot: SlotId { node: NodeId(1), index },
        started: Timestamp(started),
        output: UnitOutput {
            state: Digest::of(b"state"),
            bytes: 5,
            metrics: [("loss".to_owned(), loss), ("rows".to_owned(), 10.0)].into(),
            millis: 5,
            program: None,
        },
        numerics: None,
    })
}

fn failed(trial: u32, index: u32) -> Record {
    let slot = SlotId { node: NodeId(1), index };
    let fence = Fence { term: Term(1), attempt: 1 };
    let failure = Failure::Panicked("a < b".to_owned());
    Record::UnitFailed {
        annotations: None,
        unit: unit(trial, train()),
        fence,
        slot,
        failure,
        others: Default::default(),
    }
}

fn train() -> UnitStep {
    UnitStep::Train(PartitionId(0))
}

/// Trial 0 is trained at its second attempt and validated, and trial 1 fails. They overlap in time.
fn journal() -> Vec<JournalEntry> {
    let proposed = |trial, optimizer: &str| Record::TrialProposed {
        origin: None,
        trial: TrialId(trial),
        config: [("optimizer".to_owned(), optimizer.into())].into(),
        from: None,
        leg: None,
    };
    let diverged = Failure::Diverged("the loss is NaN".to_owned());
    let records = [
        (100, Record::StudyCreated(Box::new(creation()))),
        (100, Record::TermBegan { term: Term(1), numerics: Digest::of(b"numerics"), rules: None }),
        (100, proposed(0, "adam")),
        (100, proposed(1, HOSTILE)),
        (110, failed(0, 1)),
        (120, commit(0, train(), 112, 1, 0.123_456_78)),
        (130, commit(0, UnitStep::Validate, 122, 0, 0.5)),
        (
            130,
            Record::EpochDecided {
                trial: TrialId(0),
                epoch: Epoch(1),
                decision: Decision::Continue,
                leg: None,
            },
        ),
        (130, Record::TrialEnded { trial: TrialId(0), end: TrialEnd::Completed }),
        (131, Record::TrialEnded { trial: TrialId(1), end: TrialEnd::Failed(diverged) }),
    ];
    records.into_iter().map(|(at, record)| JournalEntry { at: Timestamp(at), record }).collect()
}

fn report_json() -> Json {
    report_json_with(|_| {})
}

/// The same trials in a study that is changed by `alter`.
fn report_json_with(alter: impl FnOnce(&mut Spec)) -> Json {
    let mut journal = journal();
    if let Record::StudyCreated(creation) = &mut journal[0].record {
        alter(&mut creation.spec);
    }
    let page = html(
        &Study::replay(&journal).unwrap(),
        &Timeline::from_entries(&journal),
        &data(),
        None,
        Label::default(),
    );
    let json = page.split_once("id=\"content\">").unwrap().1.split_once("</script>").unwrap().0;
    serde_json::from_str(json).unwrap()
}

fn data() -> StudyMetadata {
    let task = Task::Classification { labels: vec!["yes".to_owned(), "no".to_owned()] };
    let transform = Transform {
        tone: None,
        target_spelling: Default::default(),
        step: None,
        version: transform::VERSION,
        notation: Notation::default(),
        columns: vec![Column {
            spelling: Default::default(),
            name: "a".to_owned(),
            place: 0,
            range: None,
            becomes: ColumnEncoding::Number { scale: Scale::None, gaps: false },
        }],
        steps: 1,
        horizon: 0,
        time: None,
        group: None,
    };
    StudyMetadata {
        problem: Problem::new(vec!["a".to_owned()], task),
        transform,
        code: Default::default(),
        owner: None,
        epochs: None,
        origin: None,
        baseline: None,
        variables: Default::default(),
        has_guest_variables: false,
        partitions_per_epoch: None,
        table: None,
        sources: Default::default(),
    }
}

#[test]
fn user_text_cannot_close_the_script_element() {
    let page = html(
        &Study::replay(&journal()).unwrap(),
        &Timeline::from_entries(&journal()),
        &data(),
        None,
        Label::default(),
    );
    assert!(!page.contains(HOSTILE));
    let content = report_json();
    assert_eq!(content["name"], HOSTILE);
    assert_eq!(content["parameters"][0]["values"], json!([HOSTILE, "adam"]));
}

#[test]
fn units_are_columns_in_order_of_their_start() {
    let units = &report_json()["units"];
    assert_eq!(units["slots"], json!(["0", "1"]));
    assert_eq!(units["slot"], json!([1, 0]));
    assert_eq!(units["start"], json!([12, 10]), "differences of running time");
    assert_eq!(units["partition"], json!([0, -1]));
    assert_eq!(units["loss"], json!([0.12346, 0.5]));
    assert_eq!(units["attempt"], json!([112, 10]));
    assert_eq!(units["retried"], json!({"0": 2}));
}

#[test]
fn failed_attempt_has_slot_time_and_reason() {
    let expected = json!([{"slot": 1, "trial": 0, "epoch": 1, "partition": 0, "at": 10,
        "why": "the model panicked: a < b"}]);
    assert_eq!(report_json()["units"]["failed"], expected);
}

#[test]
fn trials_are_columns_with_their_curves_and_their_ends() {
    let trials = &report_json()["trials"];
    assert_eq!(trials["ranking"], json!([0, 1]));
    assert_eq!(trials["ends"], json!(["completed", "failed"]));
    assert_eq!(trials["failures"], json!({"1": "diverged: the loss is NaN"}));
    assert_eq!(trials["objective"], json!([0.5, null]));
    assert_eq!(trials["curves"]["loss"], json!({"0": [0.5], "1": []}));
    assert_eq!(trials["curves"]["train_loss"], json!({"0": [0.12346], "1": []}));
    assert_eq!(trials["validated"], json!({"0": [30], "1": []}));
    assert_eq!((&trials["epochs"], &trials["best_so_far"]), (&json!([1, 0]), &json!([[30, 0.5]])));
    assert_eq!(trials["at_best"]["train_loss"], json!([0.12346, null]));
}

#[test]
fn facts_use_the_study_file_s_names() {
    let facts = report_json()["facts"].clone();
    let fact = |label: &str| {
        let facts = facts.as_array().unwrap();
        facts.iter().find(|fact| fact[0] == label).unwrap()[1].as_str().unwrap().to_owned()
    };
    assert_eq!(fact("state"), "running");
    assert_eq!(fact("trials"), "2: 1 completed, 1 failed");
    assert_eq!(fact("policy"), "asha (eta 3)");
    assert_eq!(fact("task"), "classification: 1 features, 2 classes");
    assert_eq!(report_json()["best"]["config"], json!({"optimizer": "adam"}));
}

#[test]
fn unused_features_are_empty() {
    let content = report_json();
    assert_eq!(content["importance"], Json::Null, "two trials are too few");
    assert_eq!((&content["front"], &content["others"]), (&json!([]), &json!([])));
    assert_eq!((&content["rungs"], &content["trials"]["from"]), (&json!({}), &json!({})));
}

#[test]
fn trial_is_listed_at_the_rungs_it_reached() {
    let content =
        report_json_with(|spec| spec.search.policy = PolicyKind::Asha { min_epochs: 1, eta: 2 });
    assert_eq!(content["rungs"], json!({"1": [0]}));
}

#[test]
fn several_objectives_give_a_pareto_front() {
    let rows = Objective { metric: "rows".to_owned(), direction: Direction::Maximize };
    let content = report_json_with(|spec| spec.others = vec![rows]);
    assert_eq!(content["front"], json!([0]));
    assert_eq!(content["others"], json!([{"metric": "rows", "maximize": true}]));
}

#[test]
fn the_trial_budget_is_reported() {
    assert_eq!(report_json_with(|spec| spec.budget.trials = Some(7))["trials_max"], 7);
}

#[test]
fn each_further_objective_has_its_own_best_trial_and_ranking() {
    let goal =
        |metric: &str| Objective { metric: metric.to_owned(), direction: Direction::Maximize };
    let content =
        report_json_with(|spec| spec.others = vec![goal("train_loss"), goal("unreported")]);
    let [reported, unreported] = [0, 1].map(|index| &content["other_results"][index]);
    assert_eq!(reported["ranking"], json!([0, 1]));
    assert_eq!(reported["best"]["value"], 0.12346);
    assert_eq!(reported["best"]["config"], json!({"optimizer": "adam"}));
    assert_eq!(unreported["ranking"], json!([0, 1]));
    assert!(unreported["best"].is_null() && unreported["importance"].is_null());
}

#[test]
fn downsampling_keeps_longest_unit_per_bucket_and_all_of_marked_trials() {
    const UNITS: u64 = 20_000;
    let mut timeline = Timeline::default();
    timeline.add(&journal()[1]);
    for index in 0..UNITS {
        let record =
            commit((index % 100) as u32, train(), 100 + 5 * index, (index % 2) as u32, 0.5);
        timeline.add(&JournalEntry { at: Timestamp(105 + 5 * index), record });
    }
    let study = Study::replay(&journal()).unwrap();
    let units = |view: &Viewport| -> Json {
        serde_json::to_value(content(&study, &timeline, &data(), None, Label::default(), view))
            .unwrap()
    };
    let unit_counts = |trial: u32, content: &Json| {
        let trials = content["units"]["trial"].as_array().unwrap();
        (trials.len(), trials.iter().filter(|id| **id == trial).count())
    };
    assert_eq!(unit_counts(7, &units(&Viewport::default())), (20_000, 200));
    let brief = Viewport { downsample: true, marked_trials: [7].into(), window: None };
    let (all, marked) = unit_counts(7, &units(&brief));
    assert!((2_000..7_000).contains(&all), "{all}");
    assert_eq!(marked, 200);
    let window = Viewport { downsample: true, window: Some((0, 499)), ..Viewport::default() };
    assert_eq!(unit_counts(7, &units(&window)).0, 100, "all that are in view, if they are few");
}

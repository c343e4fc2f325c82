use super::*;
use serde_json::{Value as Json, json};
use wallaby_core::ids::{Digest, Epoch, Fence, Moment, NodeId, PartitionId, SlotId, Term, TrialId};
use wallaby_core::record::Entry;
use wallaby_core::record::{Blob, Commit, Creation, Decision, End, Manifest, Record};
use wallaby_core::space::{Domain, Space};
use wallaby_core::spec::{PolicyKind, Spec};
use wallaby_core::unit::{Failure, Output, Step, Unit};
use wallaby_data::scaling::Scale;
use wallaby_data::transform::{self, Becomes, Column};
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
    }
}

fn unit(trial: u32, step: Step) -> Unit {
    Unit { trial: TrialId(trial), epoch: Epoch(1), step }
}

fn commit(trial: u32, step: Step, started: u64, index: u32, loss: f64) -> Record {
    Record::UnitCommitted(Commit {
        unit: unit(trial, step),
        fence: Fence { term: Term(1), attempt: started },
        slot: SlotId { node: NodeId(1), index },
        started: Moment(started),
        output: Output {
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

fn train() -> Step {
    Step::Train(PartitionId(0))
}

/// Trial 0 is trained at its second attempt and validated, and trial 1 fails. They overlap in time.
fn journal() -> Vec<Entry> {
    let proposed = |trial, optimizer: &str| Record::TrialProposed {
        trial: TrialId(trial),
        config: [("optimizer".to_owned(), optimizer.into())].into(),
        from: None,
    };
    let diverged = Failure::Diverged("the loss is NaN".to_owned());
    let records = [
        (100, Record::StudyCreated(Box::new(creation()))),
        (100, Record::TermBegan { term: Term(1), numerics: Digest::of(b"numerics") }),
        (100, proposed(0, "adam")),
        (100, proposed(1, HOSTILE)),
        (110, failed(0, 1)),
        (120, commit(0, train(), 112, 1, 0.123_456_78)),
        (130, commit(0, Step::Validate, 122, 0, 0.5)),
        (
            130,
            Record::EpochDecided {
                trial: TrialId(0),
                epoch: Epoch(1),
                decision: Decision::Continue,
            },
        ),
        (130, Record::TrialEnded { trial: TrialId(0), end: End::Completed }),
        (131, Record::TrialEnded { trial: TrialId(1), end: End::Failed(diverged) }),
    ];
    records.into_iter().map(|(at, record)| Entry { at: Moment(at), record }).collect()
}

fn shown() -> Json {
    shown_with(|_| {})
}

/// The same trials in a study that is changed by `alter`.
fn shown_with(alter: impl FnOnce(&mut Spec)) -> Json {
    let mut journal = journal();
    if let Record::StudyCreated(creation) = &mut journal[0].record {
        alter(&mut creation.spec);
    }
    let page =
        html(&Study::replay(&journal).unwrap(), &Past::of(&journal), &data(), Label::default());
    let json = page.split_once("id=\"content\">").unwrap().1.split_once("</script>").unwrap().0;
    serde_json::from_str(json).unwrap()
}

fn data() -> Facts {
    let task = Task::Classification { labels: vec!["yes".to_owned(), "no".to_owned()] };
    let transform = Transform {
        tone: None,
        step: None,
        version: transform::VERSION,
        notation: Notation::default(),
        columns: vec![Column {
            spelling: Default::default(),
            name: "a".to_owned(),
            place: 0,
            becomes: Becomes::Number { scale: Scale::None, gaps: false },
        }],
        steps: 1,
        horizon: 0,
        time: None,
        group: None,
    };
    Facts {
        problem: Problem::new(vec!["a".to_owned()], task),
        transform,
        code: Default::default(),
        owner: None,
        epochs: None,
        table: None,
        sources: Default::default(),
    }
}

#[test]
fn text_of_users_cannot_end_the_script_it_stands_in() {
    let page =
        html(&Study::replay(&journal()).unwrap(), &Past::of(&journal()), &data(), Label::default());
    assert!(!page.contains(HOSTILE));
    let content = shown();
    assert_eq!(content["name"], HOSTILE);
    assert_eq!(content["parameters"][0]["values"], json!([HOSTILE, "adam"]));
}

#[test]
fn units_are_columns_in_order_of_their_start() {
    let units = &shown()["units"];
    assert_eq!(units["slots"], json!(["0", "1"]));
    assert_eq!(units["slot"], json!([1, 0]));
    assert_eq!(units["start"], json!([12, 10]), "differences of running time");
    assert_eq!(units["partition"], json!([0, -1]));
    assert_eq!(units["loss"], json!([0.12346, 0.5]));
    assert_eq!(units["attempt"], json!([112, 10]));
    assert_eq!(units["retried"], json!({"0": 2}));
}

#[test]
fn a_failed_try_says_where_when_and_why() {
    let expected = json!([{"slot": 1, "trial": 0, "epoch": 1, "partition": 0, "at": 10,
        "why": "the model panicked: a < b"}]);
    assert_eq!(shown()["units"]["failed"], expected);
}

#[test]
fn trials_are_columns_with_their_curves_and_their_ends() {
    let trials = &shown()["trials"];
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
fn the_facts_are_in_the_words_of_the_study_file() {
    let facts = shown()["facts"].clone();
    let fact = |label: &str| {
        let facts = facts.as_array().unwrap();
        facts.iter().find(|fact| fact[0] == label).unwrap()[1].as_str().unwrap().to_owned()
    };
    assert_eq!(fact("state"), "running");
    assert_eq!(fact("trials"), "2: 1 completed, 1 failed");
    assert_eq!(fact("policy"), "asha (eta 3)");
    assert_eq!(fact("task"), "classification: 1 features, 2 classes");
    assert_eq!(shown()["best"]["config"], json!({"optimizer": "adam"}));
}

#[test]
fn what_a_study_does_not_have_is_not_told() {
    let content = shown();
    assert_eq!(content["importance"], Json::Null, "two trials are too few");
    assert_eq!((&content["front"], &content["others"]), (&json!([]), &json!([])));
    assert_eq!((&content["rungs"], &content["trials"]["from"]), (&json!({}), &json!({})));
}

#[test]
fn a_trial_is_at_the_rungs_that_it_has_come_to() {
    let content =
        shown_with(|spec| spec.search.policy = PolicyKind::Asha { min_epochs: 1, eta: 2 });
    assert_eq!(content["rungs"], json!({"1": [0]}));
}

#[test]
fn with_several_objectives_the_front_is_told() {
    let rows = Objective { metric: "rows".to_owned(), direction: Direction::Maximize };
    let content = shown_with(|spec| spec.others = vec![rows]);
    assert_eq!(content["front"], json!([0]));
    assert_eq!(content["others"], json!([{"metric": "rows", "maximize": true}]));
}

#[test]
fn the_trial_budget_is_reported() {
    assert_eq!(shown_with(|spec| spec.budget.trials = Some(7))["trials_max"], 7);
}

#[test]
fn each_further_objective_has_its_own_best_trial_and_ranking() {
    let goal =
        |metric: &str| Objective { metric: metric.to_owned(), direction: Direction::Maximize };
    let content = shown_with(|spec| spec.others = vec![goal("train_loss"), goal("unreported")]);
    let [reported, unreported] = [0, 1].map(|at| &content["other_results"][at]);
    assert_eq!(reported["ranking"], json!([0, 1]));
    assert_eq!(reported["best"]["value"], 0.12346);
    assert_eq!(reported["best"]["config"], json!({"optimizer": "adam"}));
    assert_eq!(unreported, &json!({"ranking": [0, 1], "best": null, "importance": null}));
}

#[test]
fn of_very_many_units_a_brief_view_has_the_longest_of_each_moment_and_all_of_marked_trials() {
    const UNITS: u64 = 20_000;
    let mut past = Past::default();
    past.add(&journal()[1]);
    for at in 0..UNITS {
        let record = commit((at % 100) as u32, train(), 100 + 5 * at, (at % 2) as u32, 0.5);
        past.add(&Entry { at: Moment(105 + 5 * at), record });
    }
    let study = Study::replay(&journal()).unwrap();
    let units = |view: &View| -> Json {
        serde_json::to_value(content(&study, &past, &data(), Label::default(), view)).unwrap()
    };
    let of = |trial: u32, told: &Json| {
        let trials = told["units"]["trial"].as_array().unwrap();
        (trials.len(), trials.iter().filter(|it| **it == trial).count())
    };
    assert_eq!(of(7, &units(&View::default())), (20_000, 200));
    let brief = View { is_brief: true, trials: [7].into(), window: None };
    let (all, marked) = of(7, &units(&brief));
    assert!((2_000..7_000).contains(&all), "{all}");
    assert_eq!(marked, 200);
    let window = View { is_brief: true, window: Some((0, 499)), ..View::default() };
    assert_eq!(of(7, &units(&window)).0, 100, "all that are in view, if they are few");
}

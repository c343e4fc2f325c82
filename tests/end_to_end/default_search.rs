//! What a study gets if it sets nothing about its search.

use crate::run_record::RunRecord;
use crate::sandbox::Sandbox;
use wallaby::wallaby_core::record::TrialEnd;
use wallaby::wallaby_core::study::Study;

/// It cannot resume.
const SCRIPT: &str = r#"BEGIN {
    for (epoch = 1; epoch <= epochs; epoch++) {
        print "epoch " epoch " loss: " 1 + (log(lr / best) / log(10)) ^ 2 / 10 + (x - 0.3) ^ 2 + 1 / epoch ^ 3
        fflush()
    }
}"#;

const STUDY: &str = r#"
[model]
command = "awk -v lr={lr} -v x={x} -v best={best} -v epochs={length} -f train.awk"
best = 1e-4
length = 8

[search.space]
lr = { low = 1e-5, high = 1e-3, scale = "log" }
x = { low = 0.0, high = 1.0 }

[objective]
metric = "loss"
"#;

fn project() -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox.write("train.awk", SCRIPT);
    sandbox.write("study.toml", STUDY);
    sandbox
}

/// What a command prints.
fn output(sandbox: &Sandbox, command: &str) -> String {
    let finished = sandbox.wallaby(&command.split(' ').collect::<Vec<_>>()).finish().expect(0);
    finished.out + &finished.err
}

fn study(sandbox: &Sandbox, run: &str) -> Study {
    RunRecord::read(&sandbox.path(run)).study
}

fn trials(study: &Study) -> Vec<String> {
    let trial = |it: &wallaby::wallaby_core::trial::Trial| {
        format!("{} {} {} {:?}", it.config["lr"], it.config["x"], it.last_epoch(), it.end)
    };
    study.trials.iter().map(trial).collect()
}

#[test]
fn it_spends_twenty_trainings_alike_on_any_slots_and_can_be_extended() {
    let sandbox = project();
    let summary = output(&sandbox, "run study.toml --run one --slots 1");
    output(&sandbox, "run study.toml --run three --slots 3");
    let one = study(&sandbox, "one");
    assert_eq!(trials(&one), trials(&study(&sandbox, "three")));
    assert!(one.trials.len() > 30 && (130..=176).contains(&one.epochs_trained()), "{summary}");
    assert_eq!(one.trial(one.best().unwrap().0).unwrap().end, Some(TrialEnd::Completed));
    assert!(
        summary.contains("where they were behind the others; the study trained as much as"),
        "{summary}"
    );

    output(&sandbox, "extend one --trainings +3");
    let searched = study(&sandbox, "one").trials.len();
    assert!(searched > one.trials.len());
    output(&sandbox, "extend one --repeats 4");
    output(&sandbox, "extend one --trials +2");
    let extended = study(&sandbox, "one");
    assert_eq!((extended.trials.len(), extended.repeats), (searched + 6, 4));
    output(&sandbox, "verify one");
}

#[test]
fn code_without_a_curve_gets_the_same_trials_as_with_twenty_stated_ones() {
    let sandbox = project();
    output(&sandbox, "run study.toml --run new --set model.length=1");
    output(&sandbox, "run study.toml --run stated --set model.length=1 --set budget.trials=20");
    assert_eq!(trials(&study(&sandbox, "new")), trials(&study(&sandbox, "stated")));
    output(&sandbox, "extend new --trials +3");
    assert_eq!(study(&sandbox, "new").trials.len(), 23);
    output(&sandbox, "verify new");
}

#[test]
fn stated_keys_keep_their_meaning() {
    let sandbox = project();
    for (settings, expected) in [
        ("study.seed=1", "20 full trainings of"),
        ("budget.epochs=100", "sampler curve, policy auto min_epochs 2"),
        ("budget.trials=30", "sampler gp, policy none"),
        ("search.policy=median", "20 trials of"),
        ("search.space.lr=[0.1,0.2] --set search.space.x=[1,2,3]", "sampler grid, policy none"),
        ("budget.wall_clock=1h", "as many trials as fit its time"),
        (
            "run.slots=32",
            "budget.trainings = 20 can use about 12 of these 32 slots; budget.trainings = 80 with",
        ),
    ] {
        let shown = output(&sandbox, &format!("check study.toml --set {settings}"));
        assert!(shown.contains(expected), "{settings}: {shown}");
    }
    let both =
        ["check", "study.toml", "--set", "budget.trainings=9", "--set", "search.policy=asha"];
    let rejected = sandbox.wallaby(&both).finish().expect(3).err;
    assert!(rejected.contains("other policies take budget.trials"), "{rejected}");
}

#[test]
fn the_command_for_a_wider_range_works() {
    for length in [1, 8] {
        let sandbox = project();
        let summary = output(
            &sandbox,
            &format!("run study.toml --run run --set model.best=1e-2 --set model.length={length}"),
        );
        let advice = summary.lines().find(|line| line.starts_with("next: ")).expect(&summary);
        assert!(advice.contains("lr at the upper end of its range, 0.001"), "{advice}");
        assert!(output(&sandbox, "best run --json").contains("\"next_step\""));
        let before = study(&sandbox, "run").best().unwrap().1.value;
        output(
            &sandbox,
            advice
                .split('`')
                .nth(1)
                .unwrap()
                .trim_start_matches("wallaby ")
                .replace('\'', "")
                .as_str(),
        );
        assert!(study(&sandbox, "run").best().unwrap().1.value < before - 0.05);
        output(&sandbox, "verify run");
    }
}

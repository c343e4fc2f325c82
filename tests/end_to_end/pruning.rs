//! Policies on trials that start slowly.

use crate::run_record::RunRecord;
use crate::sandbox::Sandbox;
use wallaby::wallaby_core::record::TrialEnd;
use wallaby::wallaby_core::study::Study;

/// The largest `x` is the worst for two epochs, and the best from then on.
const SCRIPT: &str = "for epoch in 1 2 3 4 5 6 7 8 9 10; do
    if [ $epoch -lt 3 ]; then echo \"loss: $((100 + $1))\"; else echo \"loss: $((50 - $1))\"; fi
done
";

const STUDY: &str = r#"
[model]
command = "sh train.sh {x}"

[search]
space.x = { low = 1, high = 20 }

[objective]
metric = "loss"

[budget]
trials = 20
epochs = 10
"#;

fn slow_starters() -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox.write("train.sh", SCRIPT);
    sandbox.write("study.toml", STUDY);
    sandbox
}

fn run(sandbox: &Sandbox, settings: &[&str]) -> Study {
    let arguments: Vec<&str> = settings.iter().flat_map(|setting| ["--set", setting]).collect();
    sandbox.run("run", &arguments);
    RunRecord::read(&sandbox.path("run")).study
}

/// What `check` prints with these settings.
fn check(sandbox: &Sandbox, settings: &[&str]) -> String {
    let mut arguments = vec!["check", "study.toml"];
    arguments.extend(settings.iter().flat_map(|setting| ["--set", setting]));
    let finished = sandbox.wallaby(&arguments).finish().expect(0);
    finished.out + &finished.err
}

#[test]
fn auto_resumes_slow_starters_and_still_prunes() {
    let study = run(&slow_starters(), &["search.policy=auto"]);
    assert_eq!(study.best().unwrap().1.value, 30.0);
    let stopped = study.trials.iter().filter(|trial| trial.end == Some(TrialEnd::Stopped));
    assert_eq!(stopped.map(|trial| trial.last_epoch().0).collect::<Vec<_>>(), [4; 5]);
}

#[test]
fn a_study_with_auto_can_be_extended_after_its_end() {
    let sandbox = slow_starters();
    run(&sandbox, &["search.policy=auto", "search.sampler=random"]);
    sandbox.wallaby(&["extend", "run", "--trials", "+15"]).finish().expect(0);
    let study = RunRecord::read(&sandbox.path("run")).study;
    assert!(study.trials.len() == 35 && study.active().next().is_none());
    sandbox.wallaby(&["verify", "run"]).finish().expect(0);
}

#[test]
fn an_exhausted_grid_verifies_after_another_trial_is_enqueued() {
    for policy in ["search.policy=auto", "search.policy=halving"] {
        let sandbox = slow_starters();
        run(&sandbox, &[policy, "search.constraints=['x <= 14']"]);
        sandbox.wallaby(&["enqueue", "run", "x=2"]).finish().expect(0);
        sandbox.wallaby(&["extend", "run", "--trials", "+1"]).finish().expect(0);
        assert_eq!(RunRecord::read(&sandbox.path("run")).study.trials.len(), 15);
        sandbox.wallaby(&["verify", "run"]).finish().expect(0);
    }
}

#[test]
fn hyperband_uses_all_its_brackets_in_a_small_study() {
    let study = run(&slow_starters(), &["search.policy=hyperband"]);
    let epochs: Vec<u32> = study.trials.iter().map(|trial| trial.last_epoch().0).collect();
    assert_eq!(epochs[11..], [3, 3, 3, 3, 10, 9, 10, 10, 10]);
}

#[test]
fn no_policy_prunes_during_a_stated_warmup_by_default() {
    let sandbox = Sandbox::new();
    for (settings, expected) in [
        (["search.policy=auto", "model.warmup=0.3"], "auto min_epochs 9 "),
        (["search.policy=halving", "model.warmup=0.1"], "halving min_epochs 3 "),
        (["search.policy=asha", "search.space.warmup=[0.0,0.15]"], "asha min_epochs 5 "),
        (["search.policy=median", "model.warmup=0.3"], "median grace_epochs 9 "),
        (["search.policy=hyperband", "model.warmup=1.0"], "hyperband min_epochs 29 "),
        (["search.policy={name='auto',min_epochs=2}", "model.warmup=0.3"], "auto min_epochs 2 "),
    ] {
        let printed =
            check(&sandbox, &[settings[0], settings[1], "budget.epochs=30"]).replace(',', " ");
        assert!(printed.contains(expected), "{expected}: {printed}");
    }
}

#[test]
fn check_advises_on_pruning() {
    let sandbox = slow_starters();
    let hint = "hint: search.policy = \"auto\"";
    let warmup = "search.space.warmup_steps=[0,500]";
    for (settings, advice, is_given) in [
        (&[][..], hint, true),
        (&["search.policy=none"], hint, false),
        (&["budget.epochs=3"], hint, false),
        (&["search.policy=halving", warmup], "warmup_steps suggests a warm-up", true),
        (&["search.policy={name='halving',min_epochs=3}", warmup], "a warm-up", false),
        (&["search.space.x={low=1.0,high=2.0}"], "hint: budget.trainings = 20 in place of", true),
    ] {
        let printed = check(&sandbox, settings);
        assert_eq!(printed.contains(advice), is_given, "{settings:?}: {printed}");
    }
}

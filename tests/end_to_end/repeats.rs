//! Repeats over seeds, the noise around a winner, best guesses, and short epochs.

use crate::run_record::RunRecord;
use crate::sandbox::Sandbox;
use serde_json::Value as Json;

/// The loss is `x`, plus 0 to 2 by the trial's number. Trial 3, with `x = 40`, is lucky.
const SCRIPT: &str =
    "if [ $2 = 3 ]; then echo 'loss: 1'; else echo \"loss: $(($1 + $2 % 3))\"; fi\n";

const STUDY: &str = r#"
[model]
command = "sh train.sh {x} {trial}"

[search]
space.x = [10, 20, 30, 40]

[objective]
metric = "loss"
"#;

fn lucky_script() -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox.write("train.sh", SCRIPT);
    sandbox.write("study.toml", STUDY);
    sandbox
}

fn best(sandbox: &Sandbox, run: &str) -> Json {
    serde_json::from_str(&sandbox.wallaby(&["best", run, "--json"]).finish().expect(0).out).unwrap()
}

#[test]
fn repeats_replace_a_lucky_winner_also_in_a_finished_study() {
    let sandbox = lucky_script();
    sandbox.run("later", &[]);
    assert_eq!(best(&sandbox, "later")["config"]["x"], 40);
    sandbox.wallaby(&["extend", "later", "--repeats", "12"]).finish().expect(0);
    let summary = sandbox.run("stated", &["--set", "budget.repeats=12"]).out;
    assert!(summary.contains("a repeat of trial 0, which won by its mean"), "{summary}");
    for run in ["later", "stated"] {
        let best = best(&sandbox, run);
        assert_eq!((&best["config"]["x"], &best["trial"]), (&10.into(), &12.into()));
        assert_eq!(best["repeats"]["values"], serde_json::json!([10.0, 11.0, 12.0, 10.0]));
        assert_eq!(best["repeats"]["mean"], 10.75);
        sandbox.wallaby(&["verify", run]).finish().expect(0);
    }
}

#[test]
fn code_that_ignores_its_seed_gets_no_interval() {
    let sandbox = lucky_script();
    sandbox.write("train.sh", "echo \"loss: 0.$1\"\n");
    sandbox.run("run", &["--set", "budget.repeats=8"]).expect_stderr("has the same value");
    assert_eq!(best(&sandbox, "run")["repeats"]["interval"], Json::Null);
}

#[test]
fn repeats_that_a_target_has_cut_off_run_with_the_advised_command() {
    let sandbox = lucky_script();
    let settings = ["--set", "budget.repeats=8", "--set", "budget.target=5", "--slots", "1"];
    let advice = "only 0 of 8 repeats have run; `wallaby extend run --repeats 8 --target none`";
    sandbox.run("run", &settings).expect_stderr(advice);
    sandbox.wallaby(&["extend", "run", "--repeats", "8", "--target", "none"]).finish().expect(0);
    assert_eq!(best(&sandbox, "run")["repeats"]["of"], 0);
}

#[test]
fn a_lead_within_the_noise_is_said_to_be_so() {
    let sandbox = lucky_script();
    let run = |name: &str, zigzag: u32| {
        let script = format!(
            "for epoch in 1 2 3 4 5 6; do echo \"loss: $(($1 + epoch % 2 * {zigzag}))\"; done\n"
        );
        sandbox.write("train.sh", script);
        sandbox.run(name, &["--set", "budget.epochs=6"]).out
    };
    let noisy = run("noisy", 9);
    assert!(noisy.contains("its lead over trial 1, 10.0000, is within the noise"), "{noisy}");
    assert_eq!(best(&sandbox, "noisy")["within_noise"]["noise"], 9.0);
    assert!(!run("clear", 1).contains("within the noise"));
}

#[test]
fn the_summary_keeps_the_digits_of_a_small_value() {
    let sandbox = lucky_script();
    sandbox.write("train.sh", "echo 'loss: 0.00003969'\n");
    let out = sandbox.run("run", &[]).out;
    assert!(out.contains("best: trial 0, loss 3.969e-5 at epoch 1"), "{out}");
}

#[test]
fn the_winner_of_built_in_models_is_a_stored_held_out_repeat() {
    let sandbox = Sandbox::new();
    let finished = sandbox.run("run", &["--set", "budget.trials=14", "--set", "budget.repeats=8"]);
    assert!(!finished.err.contains("trained again"), "{}", finished.err);
    let described: Json = serde_json::from_str(&sandbox.read("run/best/config.json")).unwrap();
    assert_eq!(described["trial"], 10);
    let hashes = sandbox.hashes("run");
    let mut states: Vec<&str> =
        hashes.lines().filter_map(|line| line.split_whitespace().last()).collect();
    states.sort_unstable();
    assert!(states.windows(2).all(|pair| pair[0] != pair[1]), "each has its own seed: {hashes}");
}

#[test]
fn a_guess_is_the_first_trial_and_must_be_in_its_range() {
    let sandbox = Sandbox::new();
    let range = |guess: &str| {
        format!("search.space.learning_rate={{ low = 1e-3, high = 1e-1, guess = {guess} }}")
    };
    sandbox.run("run", &["--set", &range("0.03")]);
    let study = RunRecord::read(&sandbox.path("run")).study;
    assert_eq!(study.trials[0].config["learning_rate"], 0.03.into());
    sandbox.wallaby(&["verify", "run"]).finish().expect(0);
    let rejected = sandbox.wallaby(&["check", "study.toml", "--set", &range("0.5")]).finish();
    rejected.expect(3).expect_stderr("guess = 0.5: expected a value in the search space");
    let off_grid = "search.space.batch_size={ low = 8, high = 64, step = 8, guess = 20 }";
    let rejected = sandbox.wallaby(&["check", "study.toml", "--set", off_grid]).finish();
    rejected.expect(3).expect_stderr("guess = 20: expected a value in the search space");
}

#[test]
fn short_epochs_validate_within_a_pass_and_warn_of_unseen_partitions() {
    let sandbox = Sandbox::new();
    let short = ["--set", "data.partitions_per_epoch=1", "--set", "model.schedule=cosine"];
    sandbox.run("run", &short).expect_stderr("a trial trains on only 3 of the 4 partitions");
    let record = RunRecord::read(&sandbox.path("run"));
    assert_eq!(record.training_commits().len(), 6 * 3);
    assert!(record.study.trials.iter().all(|trial| trial.results.len() == 3));
    sandbox.wallaby(&["verify", "run"]).finish().expect(0);
}

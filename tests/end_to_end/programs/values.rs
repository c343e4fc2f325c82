//! The recorded metrics and retained files are those that the program intended.

use super::*;
use serde_json::json;

fn winner(sandbox: &Sandbox, run: &str) -> Json {
    let best = best(sandbox, run);
    json!([best["config"]["x"], best["objective"]])
}

#[test]
fn an_ambiguous_metric_stops_the_study_and_the_suggested_name_works() {
    let script = "x = int(sys.argv[1])\nfor n in (1, 2):\n    print(f'epoch {n} train loss: {x / n}')\n    \
                  print(f'epoch {n} val loss: {9 - x - n}')";
    let sandbox = project(COMMAND, &["search.space.x = [1, 2]", "budget.epochs = 2"], script);
    run(&sandbox, "wrong", &[])
        .expect(9)
        .expect_stderr("epoch 2 train loss")
        .expect_stderr("metric = \"val loss\"");
    assert_eq!(shown(&sandbox, "wrong")["best"], Json::Null);
    for (name, fix) in
        [("named", "objective.metric=val loss"), ("matched", r"objective.pattern=val loss: (\S+)")]
    {
        run(&sandbox, name, &["--set", fix]).expect(0);
        assert_eq!(winner(&sandbox, name), json!([2, 5.0]));
        let checked = sandbox
            .wallaby(&["check", "study.toml", "--trial", "--set", fix])
            .finish()
            .expect(0)
            .out;
        assert!(checked.contains("loss = 6  <-  epoch 2 val loss: 6"), "{checked}");
    }
}

#[test]
fn an_ambiguity_after_a_completed_trial_casts_doubt_on_the_ranking() {
    let script = "print('loss: 1')\nprint(f'final loss: {sys.argv[1]}')";
    let keys = ["search.space.x = [1, 2]", "search.concurrency = 1", "budget.epochs = 1"];
    let sandbox = project(COMMAND, &keys, script);
    let finished = run(&sandbox, "run", &["--set", "search.first=[{ x = 1 }]"]).expect(0);
    assert!((finished.out + &finished.err).contains("the ranking may be wrong"));
}

#[test]
fn the_return_value_ranks_unless_a_key_chooses_an_epoch() {
    let script = "import wallaby\ndef objective(config):\n    *epochs, result = config['x']\n    \
                  for loss in epochs: wallaby.report(loss=loss)\n    return result";
    let sandbox = project(
        FUNCTION,
        &["search.space.x = [[1, 9, 9], [8, 2, 8], [7, 7, 3]]", "budget.epochs = 2"],
        script,
    );
    for (setting, expected) in [
        ("study.seed=1", 3.0),
        ("budget.epochs=5", 3.0),
        ("objective.epoch=best", 1.0),
        ("objective.epoch=last", 2.0),
    ] {
        run(&sandbox, setting, &["--set", setting]).expect(0);
        assert_eq!(best(&sandbox, setting)["objective"], expected, "{setting}");
        assert_eq!(sandbox.read(&format!("{setting}/metrics.csv")).lines().count(), 1 + 6);
        sandbox.wallaby(&["verify", setting]).finish().expect(0);
    }
}

#[test]
fn no_epoch_or_metric_is_made_up() {
    let sandbox = project(
        COMMAND,
        &["search.space.x = [1]", "budget.epochs = 2"],
        "print('loss: 2\\nloss: 1')",
    );
    run(&sandbox, "run", &[]).expect(0);
    sandbox
        .wallaby(&["extend", "run", "--epochs", "4"])
        .finish()
        .expect(0)
        .expect_stderr("already exited");
    assert_eq!(sandbox.read("run/metrics.csv"), "trial,epoch,loss,train_loss\n0,1,2,\n0,2,1,\n");
}

#[test]
fn flags_and_none_are_searched() {
    let script = "import argparse\np = argparse.ArgumentParser()\np.add_argument('--use-bn', action='store_true')\n\
                  p.add_argument('--x', type=int)\na = p.parse_args()\nprint('loss:', (a.x or 0) - a.use_bn)";
    let keys = ["search.space.x = [3, { none = true }]", "search.space.use_bn = [false, true]"];
    let sandbox = project("model.command = 'python3 train.py {--x} {--use-bn}'", &keys, script);
    run(&sandbox, "run", &[]).expect(0);
    assert_eq!(best(&sandbox, "run")["config"], json!({"x": null, "use_bn": true}));
    assert_eq!(shown(&sandbox, "run")["trials_by_end"], json!({"completed": 4}));
    for format in ["parquet", "tensorboard"] {
        sandbox.wallaby(&["export", "run", "--format", format]).finish().expect(0);
    }
}

#[test]
fn the_files_of_the_best_epoch_of_the_end_and_of_the_top_trials_are_kept() {
    let script = "import wallaby\ndef objective(config):\n    save = (wallaby.folder() / 'model').write_text\n    \
                  for loss in (3, 1, 2):\n        save(f\"{config['x']} {loss}\")\n        \
                  wallaby.report(loss=loss + config['x'])\n    save('final')";
    let sandbox = project(
        FUNCTION,
        &["search.space.x = [3, 2, 1]", "budget.epochs = 3", "objective.keep = 2"],
        script,
    );
    run(&sandbox, "run", &[]).expect(0);
    sandbox.wallaby(&["clean", "run", "--yes"]).finish().expect(0);
    sandbox.wallaby(&["weights", "run", "1", "--stored", "--files", "second"]).finish().expect(0);
    let kept = ["run/best/files", "run/best/final", "second"]
        .map(|folder| sandbox.read(&format!("{folder}/model")));
    assert_eq!(kept, ["1 1", "final", "2 1"]);
}

#[test]
fn check_warns_of_a_boolean_that_argparse_always_reads_as_true() {
    let command = "model.command = 'python3 train.py --bn {x}'";
    let sandbox =
        project(command, &["search.space.x = [true, false]"], "p.add_argument('--bn', type=bool)");
    sandbox.wallaby(&["check", "study.toml"]).finish().expect(0).expect_stderr("{x:--bn}");
}

#[test]
fn pruning_at_unequal_progress_is_said() {
    let keys = ["search.space.x = [1, 2, 3]", "search.policy = 'halving'", "budget.epochs = 3"];
    for (report, is_unequal) in [
        ("print({'loss': 1 / (n * x), 'epoch': n * x / 4})", true),
        ("import wallaby; wallaby.report(loss=1 / (n * x), step=n * x)", true),
        ("import wallaby; wallaby.report(loss=1 / (n * x), step=n * x, epoch=n)", false),
    ] {
        let script = format!("x = int(sys.argv[1])\nfor n in (1, 2, 3): {report}");
        let finished = run(&project(COMMAND, &keys, &script), "run", &[]).expect(0);
        assert_eq!(
            finished.err.contains("unequal progress"),
            is_unequal,
            "{report}: {}",
            finished.err
        );
    }
}

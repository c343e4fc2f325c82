//! Stopping, extending, cloning and excluding single trials of a local run.

use crate::process::Finished;
use crate::run_record::RunRecord;
use crate::sandbox::Sandbox;
use serde_json::Value as Json;
use wallaby::wallaby_core::record::TrialEnd;
use wallaby::wallaby_core::study::Study;

fn wallaby(sandbox: &Sandbox, line: &str) -> Finished {
    sandbox.wallaby(&line.split(' ').collect::<Vec<_>>()).finish()
}

fn study(sandbox: &Sandbox) -> Study {
    RunRecord::read(&sandbox.path("run")).study
}

#[test]
fn a_hanging_trial_is_stopped_while_the_others_finish() {
    let sandbox = Sandbox::new();
    let study_file = "model.command = 'test {x} = 1 && sleep 600; echo loss: {x}'\n\
                      search.space.x = [1, 2, 3]\nobjective.metric = 'loss'\nrun.slots = 2\n";
    sandbox.write("study.toml", study_file);
    let mut process = sandbox.study("run", &["--json"]).start();
    process.await_event("trial_ended");
    wallaby(&sandbox, "cancel run --trial 0").expect(0);
    process.finish().expect(0);
    let ends: Vec<_> = study(&sandbox).trials.into_iter().filter_map(|trial| trial.end).collect();
    assert_eq!(ends, [TrialEnd::Cancelled, TrialEnd::Completed, TrialEnd::Completed]);
}

#[test]
fn a_trial_that_is_stopped_after_a_kill_resumes_to_the_same_weights() {
    let sandbox = Sandbox::new();
    let expected = sandbox.baseline_hashes(&[]);
    let mut process = sandbox.study("run", &["--json"]).faults("delay:20").start();
    process.await_event("epoch_finished");
    process.kill();
    let trial = study(&sandbox).active().next().unwrap().id.0;
    wallaby(&sandbox, &format!("cancel run --trial {trial}")).expect(0);
    wallaby(&sandbox, "resume run").expect(0);
    assert_ne!(sandbox.hashes("run"), expected);
    wallaby(&sandbox, &format!("extend run --trial {trial}")).expect(0);
    assert_eq!(sandbox.hashes("run"), expected);
    wallaby(&sandbox, "verify run").expect(0);
}

#[test]
fn trials_are_extended_and_cloned_and_still_verify() {
    let sandbox = Sandbox::new();
    sandbox.run("run", &[]);
    wallaby(&sandbox, "extend run --trial 1 --epochs +2").expect(0);
    wallaby(&sandbox, "enqueue run --from 1 --weights --epochs +1 learning_rate=0.002").expect(0);
    wallaby(&sandbox, "enqueue run --from 2 hidden=[4]").expect(0);
    let trials = study(&sandbox).trials;
    let epochs: Vec<_> =
        trials.iter().map(|trial| (trial.start_epoch().0, trial.last_epoch().0)).collect();
    assert_eq!(epochs, [(0, 3), (0, 5), (0, 3), (0, 3), (0, 3), (0, 3), (5, 6), (0, 3)]);
    assert_eq!(trials[6].config["learning_rate"], 0.002.into());
    assert_eq!(trials[7].config["learning_rate"], trials[2].config["learning_rate"]);
    wallaby(&sandbox, "verify run").expect(0);
    for (line, error) in [
        ("enqueue run --from 2 --weights --epochs +1 hidden=[4]", "with another hidden"),
        ("enqueue run --from 2 --weights", "its 3 epochs are done, expected --epochs +N"),
        ("extend run --trial 8", "there is no trial 8"),
        ("extend run --trial 2 --trials +1", "expected only --epochs with it"),
        ("cancel run --trial 2", "trial 2 has already ended"),
    ] {
        wallaby(&sandbox, line).expect(2).expect_stderr(error);
    }
}

#[test]
fn excluding_the_best_trial_replaces_the_exported_model() {
    let sandbox = Sandbox::new();
    sandbox.run("run", &[]);
    let exported = || serde_json::from_str::<Json>(&sandbox.read("run/best/config.json")).unwrap();
    let before = exported();
    let runner_up = study(&sandbox).ranking()[1].id.0;
    wallaby(&sandbox, &format!("label run --trial {} --excluded true", before["trial"])).expect(0);
    assert_eq!(exported()["trial"], runner_up);
    assert_ne!(exported()["weights_blake3"], before["weights_blake3"]);
    wallaby(&sandbox, &format!("label run --trial {} --excluded false", before["trial"])).expect(0);
    assert_eq!(exported(), before);
}

//! The default search gives each trial the values of its plain run, although it pauses trials.

use crate::programs::eventually;
use crate::run_record::RunRecord;
use crate::sandbox::Sandbox;
use std::collections::{BTreeMap, BTreeSet};
use wallaby::wallaby_core::record::TrialEnd;
use wallaby::wallaby_core::study::Study;

/// It resumes everything but its rate, so a restart changes its values. `events` has its process, trial and epoch.
const SCRIPT: &str = r#"import json, os, sys, time
rate, save = float(sys.argv[1]), os.environ["WALLABY_FOLDER"] + "/last.pt"
def log(event):
    with open("events", "a") as file: print(os.getpid(), os.environ["WALLABY_TRIAL"], event, file=file)
SETUP
done, loss = json.load(open(save)) if os.path.exists(save) else (0, 1.0)
try:
    for epoch in range(done + 1, 9):
        time.sleep(0.05)
        loss *= 1 - rate
        rate *= 0.7
        with open(save + ".new", "w") as file: json.dump([epoch, loss], file)
        os.replace(save + ".new", save)
        log(epoch)
        REPORT
finally:
    log("end")
"#;

const STUDY: &str = "model.command = 'python3 train.py {rate}'
search.space.rate = { low = 0.05, high = 0.6 }
objective.metric = 'loss'
budget.trainings = 4
";

const PRINT: &str = "print('epoch', epoch, 'loss:', loss)";
const CALL: &str = "wallaby.report(loss=loss, epoch=epoch)";
const LOCK: &str = "import fcntl; lock = open('lock', 'w'); fcntl.flock(lock, fcntl.LOCK_EX)";

fn project(setup: &str, report: &str) -> Sandbox {
    let sandbox = Sandbox::new();
    let import = if report == CALL { "import wallaby\n" } else { "" };
    let script = SCRIPT.replace("SETUP", &format!("{import}{setup}")).replace("REPORT", report);
    sandbox.write("train.py", script);
    sandbox.write("study.toml", STUDY);
    for name in ["events", "lock", "port"] {
        sandbox.share(name);
    }
    sandbox
}

fn run(sandbox: &Sandbox, flags: &[&str]) -> Study {
    sandbox.wallaby(&[&["run", "study.toml", "--run", "run"], flags].concat()).finish().expect(0);
    RunRecord::read(&sandbox.path("run")).study
}

/// What each process has logged, by its trial and its id.
fn events(sandbox: &Sandbox) -> BTreeMap<(u32, u32), Vec<String>> {
    let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for line in std::fs::read_to_string(sandbox.path("events")).unwrap_or_default().lines() {
        if let [process, trial, event] = line.split(' ').collect::<Vec<_>>()[..] {
            let key = (trial.parse().unwrap(), process.parse().unwrap());
            all.entry(key).or_default().push(event.to_owned());
        }
    }
    all
}

/// The state code of a process that has not exited.
fn state_of(process: u32) -> Option<char> {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    stat.rsplit_once(") ")?.1.chars().next().filter(|state| *state != 'Z')
}

fn assert_values_of_plain_runs(study: &Study) {
    for trial in &study.trials {
        assert!(matches!(trial.end, Some(TrialEnd::Completed | TrialEnd::Stopped)), "{trial:?}");
        let (mut rate, mut loss) = (trial.config["rate"].as_f64().unwrap(), 1.0);
        for result in &trial.results {
            (loss, rate) = (loss * (1.0 - rate), rate * 0.7);
            assert!((result.metrics["loss"] - loss).abs() < 1e-9, "{:?}", trial.results);
        }
    }
    assert!(study.trials.iter().any(|trial| trial.end == Some(TrialEnd::Stopped)));
    assert_eq!(study.trial(study.best().unwrap().0).unwrap().results.len(), 8);
}

#[test]
fn a_trial_is_one_process_that_unwinds_when_it_is_pruned() {
    for report in [PRINT, CALL] {
        let sandbox = project("", report);
        let study = run(&sandbox, &["--slots", "2"]);
        assert_values_of_plain_runs(&study);
        let events = events(&sandbox);
        assert_eq!((events.len(), study.repeated_epochs), (study.trials.len(), 0));
        for ((_, process), logged) in &events {
            assert_eq!((logged.last().unwrap().as_str(), state_of(*process)), ("end", None));
        }
        // The files at a print depend on how soon it is read.
        if report == CALL {
            sandbox.wallaby(&["verify", "run"]).finish().expect(0);
        }
    }
}

#[test]
fn a_trial_that_cannot_stay_suspended_starts_over_in_an_empty_folder() {
    for (setup, settings, reason) in [
        (LOCK, "run.slots=1", "it holds a file lock"),
        ("held = bytearray(b'x') * 150_000_000", "run.memory=256MB", "needed its memory"),
    ] {
        let sandbox = project(setup, CALL);
        let study = run(&sandbox, &["--set", settings]);
        assert_values_of_plain_runs(&study);
        assert!(study.repeated_epochs > 0);
        assert!(study.warnings.keys().any(|it| it.contains(reason)), "{:?}", study.warnings);
        assert!(events(&sandbox).values().all(|logged| logged[0] == "1"));
        sandbox.wallaby(&["verify", "run", "--trial", "0"]).finish().expect(0);
    }
}

#[test]
fn a_suspended_trial_makes_no_other_fail() {
    let reader = "import fcntl; lock = open('lock', 'a+')
fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB); fcntl.flock(lock, fcntl.LOCK_SH)";
    // The first trial gets any port, and the others insist on it.
    let listener = "import socket
port = int(open('port').read()) if os.path.exists('port') else 0
server = socket.create_server(('127.0.0.1', port))
with open('port', 'w') as file: file.write(str(server.getsockname()[1]))";
    for setup in [reader, listener] {
        let sandbox = project(setup, CALL);
        let study = run(&sandbox, &["--slots", "1"]);
        assert_values_of_plain_runs(&study);
        assert!(study.warnings.keys().any(|it| it.contains("that suspended trials held")));
    }
}

#[test]
fn a_program_unwinds_below_a_python_launcher() {
    for launch in ["subprocess.run(command)", "os.system(' '.join(command))"] {
        let sandbox = project("", CALL);
        sandbox.write("inner.py", sandbox.read("train.py"));
        let command = "command = [sys.executable, 'inner.py', sys.argv[1]]";
        sandbox.write("train.py", format!("import os, subprocess, sys\n{command}\n{launch}\n"));
        let study = run(&sandbox, &[]);
        assert_values_of_plain_runs(&study);
        for ((trial, _), logged) in events(&sandbox) {
            assert_eq!(logged.last().unwrap(), "end");
            assert_eq!(logged.len(), study.trials[trial as usize].results.len() + 1);
        }
    }
}

#[test]
fn a_stated_resume_continues_from_the_save() {
    let sandbox = project(LOCK, CALL);
    let study = run(&sandbox, &["--slots", "1", "--set", "model.resumes=true"]);
    assert_eq!(study.repeated_epochs, 0);
    assert!(events(&sandbox).values().any(|logged| logged[0] == "5"));
}

#[test]
fn suspended_processes_end_when_wallaby_is_killed() {
    // The third trial never reports, so the second stays suspended.
    let sandbox = project("if os.environ['WALLABY_TRIAL'] == '2': log(0); time.sleep(600)", CALL);
    let running = sandbox.wallaby(&["run", "study.toml", "--run", "run", "--slots", "1"]).start();
    eventually(|| events(&sandbox).keys().any(|(trial, _)| *trial == 2));
    let processes: BTreeSet<u32> = events(&sandbox).keys().map(|(_, process)| *process).collect();
    assert!(processes.iter().any(|process| state_of(*process) == Some('T')));
    running.kill();
    eventually(|| processes.iter().all(|process| state_of(*process).is_none()));
}

#[test]
fn no_trial_is_pruned_where_its_value_says_nothing() {
    for (first, counter) in [
        // Untrained models differ by chance.
        ("print('step 0 loss:', 2 - rate / 1e3 * (int(rate * 1e3) % 7))", "'step', 100 * epoch"),
        ("print('epoch 0 loss: 2')", "'epoch', epoch"),
        // A higher rate starts worse, and is better from then on.
        ("print('epoch 0 loss:', 2 + rate)", "'epoch', epoch"),
    ] {
        let sandbox = project(first, &format!("print({counter}, 'loss:', loss)"));
        let study = run(&sandbox, &["--set", "budget.trainings=6"]);
        assert!(study.trials.len() > 6 && study.trials.iter().all(|it| it.results.len() > 1));
    }
}

#[test]
fn trials_are_pruned_and_charged_by_the_epoch_that_they_print() {
    let sandbox = Sandbox::new();
    // At equal progress, a smaller batch is better. After equally many reports, it is worse.
    sandbox.write(
        "train.py",
        "import sys, wallaby
batch, noise = int(sys.argv[1]), float(sys.argv[2])
for rows in range(batch, 97, batch):
    wallaby.report(loss=batch / 100 + noise + 3 * (1 - rows / 96), epoch=rows / 32)
",
    );
    sandbox.write(
        "study.toml",
        "model.command = 'python3 train.py {batch} {noise}'
search.space = { batch = [3, 6, 12], noise = { low = 0.0001, high = 0.001 } }
objective.metric = 'loss'
budget.trainings = 8",
    );
    let study = run(&sandbox, &[]);
    let winner = study.trial(study.best().unwrap().0).unwrap();
    assert_eq!(winner.results.len(), 32);
    let epochs = study.trials.iter().map(|it| it.results.last().unwrap().metrics["epoch"]);
    assert!(study.trials.len() > 12 && epochs.sum::<f64>() <= 1.1 * 8.0 * 3.0);
    sandbox.wallaby(&["verify", "run"]).finish().expect(0);
}

#[test]
fn every_trial_on_the_pareto_front_keeps_its_best_files() {
    let sandbox = Sandbox::new();
    sandbox.write(
        "train.py",
        "import sys, uuid, wallaby
for epoch in (1, 2):
    (wallaby.folder() / 'model.txt').write_text(f'{epoch} {uuid.uuid4()}')
    wallaby.report(loss=epoch + 1 / int(sys.argv[1]), size=int(sys.argv[1]), epoch=epoch)
",
    );
    sandbox.write(
        "study.toml",
        "model.command = 'python3 train.py {width}'
search.space.width = [1, 2, 3, 4, 5]
objective.metric = ['loss', 'size']
objective.direction = ['minimize', 'minimize']",
    );
    assert_eq!(run(&sandbox, &[]).front().len(), 5);
    for trial in ["0", "1", "2", "3", "4"] {
        sandbox.wallaby(&["weights", "run", trial, "--files", trial]).finish().expect(0);
        assert!(sandbox.read(&format!("{trial}/model.txt")).starts_with("1 "));
    }
}

//! Real processes: what they report, how they fail, and what is left of them.

use super::*;
use crate::Machine;
use crate::checkpoint::{Archive, Moment};
use crate::interrupted;
use std::fs;
use std::io::Read;
use wallaby_core::program::{History, ProgramSpec};
use wallaby_core::seed::Seed;
use wallaby_core::value::Config;
use wallaby_executor::{Part, Source};

struct InMemory<'a> {
    previous: &'a [u8],
    next: Vec<u8>,
}

impl Storage for InMemory<'_> {
    fn open_previous(&self) -> Result<Box<dyn Read + '_>, Error> {
        Ok(Box::new(self.previous))
    }

    fn keep(&mut self, _: &Checkpoint, source: &mut dyn Source, _: &[Part]) -> Result<(), Error> {
        self.next.clear();
        source.read_to_end(&mut self.next).map(drop).map_err(interrupted)
    }

    fn keep_previous(&mut self) -> Result<(), Error> {
        self.next = self.previous.to_vec();
        Ok(())
    }
}

/// Trains the epoch after `state`, of `epochs` in total.
fn run_epoch(
    job: &Job<'_>,
    kind: ProgramKind,
    state: Option<&[u8]>,
    epochs: u32,
) -> Result<(Vec<u8>, ProgramOutput), Error> {
    let previous = state.map(Checkpoint::header).transpose()?;
    let mut storage = InMemory { previous: state.unwrap_or_default(), next: Vec::new() };
    let output = run_epoch_after(job, kind, previous.unwrap_or_default(), epochs, &mut storage)?;
    Ok((storage.next, output))
}

struct Trial {
    kind: ProgramKind,
    config: Config,
    hosting: Hosting,
    folder: tempfile::TempDir,
    epochs: u32,
    state: Option<Vec<u8>>,
}

impl Trial {
    fn command(command: &str, epochs: u32) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let config = [
            ("command", command),
            ("function", "train.py:f"),
            ("folder", folder.path().to_str().unwrap()),
        ];
        let config = config.map(|(name, value)| (name.to_owned(), value.into())).into();
        let machine = Some(Machine::new(Default::default(), 0, None));
        // The tests watch their programs through files in the working directory.
        let spec = Some(ProgramSpec { private_directory: Some(false), ..ProgramSpec::default() });
        let hosting =
            Hosting { metrics: vec!["loss".to_owned()], machine, spec, ..Hosting::default() };
        Self { kind: ProgramKind::Command, config, hosting, folder, epochs, state: None }
    }

    fn python(kind: ProgramKind, script: &str, epochs: u32) -> Self {
        let trial = Self { kind, ..Self::command("python3 train.py", epochs) };
        fs::write(trial.folder.path().join("train.py"), script).unwrap();
        trial
    }

    fn resuming(script: &str, epochs: u32) -> Self {
        let mut trial = Self::python(ProgramKind::Command, script, epochs);
        trial.config.insert("resumes".to_owned(), true.into());
        trial
    }

    /// It is cancelled once the file `stop` exists.
    fn epoch(&mut self) -> Result<(Header, ProgramOutput), Error> {
        let heartbeat = &|_| !self.folder.path().join("stop").exists();
        let job = Job {
            config: &self.config,
            seed: Seed::of_study(1),
            hosting: &self.hosting,
            heartbeat,
        };
        let (state, output) = run_epoch(&job, self.kind, self.state.as_deref(), self.epochs)?;
        let file_order = output.file_order.clone();
        self.hosting.history = Some(History { file_order, ..History::default() });
        Ok((Checkpoint::header(&self.state.insert(state)[..]).unwrap(), output))
    }

    fn file(&self, name: &str, moment: Moment) -> Vec<u8> {
        let archive = Archive::open(self.state.as_deref().unwrap(), moment).unwrap();
        archive.load().unwrap().remove(name).unwrap()
    }

    fn loss(&mut self) -> f64 {
        self.epoch().unwrap().0.metrics["loss"]
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.folder.path().join(name)).unwrap()
    }
}

#[test]
fn a_metric_is_found_in_another_case_and_without_a_newline() {
    assert_eq!(Trial::command("printf 'Loss: 3'", 1).loss(), 3.0);
}

#[test]
fn a_report_waits_for_its_files_whatever_is_printed() {
    let script = "import sys, wallaby\ndef f(config):\n    for n in range(1, 31):\n        print('loss: 99')\n        \
                  sys.stderr.write('\\r50%|')\n        (wallaby.folder() / 'a').write_text(str(n))\n        \
                  wallaby.report(loss=n)\n    (wallaby.folder() / 'a').write_text('end')\nif __name__ == '__main__': f(0)";
    for kind in [ProgramKind::Command, ProgramKind::Function] {
        let mut trial = Trial::python(kind, script, 30);
        for epoch in 1..=30 {
            let (checkpoint, output) = trial.epoch().unwrap();
            assert_eq!((checkpoint.metrics["loss"], output.warnings.len()), (epoch.into(), 0));
            assert_eq!(trial.file("a", Moment::End) == b"end", epoch == 30);
            assert_eq!(trial.file("a", Moment::Report), epoch.to_string().as_bytes());
        }
    }
}

#[test]
fn an_early_return_is_no_epoch() {
    let mut trial = Trial::python(
        ProgramKind::Function,
        "import wallaby\ndef f(c):\n    wallaby.report(loss=1)\n    return 5",
        3,
    );
    assert_eq!(trial.loss(), 1.0);
    let (checkpoint, output) = trial.epoch().unwrap();
    let returned = Some([("loss".to_owned(), 5.0)].into());
    assert_eq!(
        (checkpoint.reports, output.exit),
        (1, Some(Exit { early: true, returned, pruned: None }))
    );
}

#[test]
fn a_restart_resumes_or_counts_the_repeated_epochs() {
    let script = "import os, wallaby\nfor n in range(int(os.environ['WALLABY_EPOCH']), 9):\n    \
                  print(n, end='', file=open(wallaby.folder() / 'a', 'a'))\n    wallaby.report(loss=n)";
    for (resumes, repeated) in [(true, 0), (false, 2)] {
        let mut trial = Trial::python(ProgramKind::Command, script, 3);
        trial.config.insert("resumes".to_owned(), resumes.into());
        assert_eq!([trial.loss(), trial.loss()], [0.0, 1.0]);
        trial.hosting.machine().vacate(0);
        let (_, output) = trial.epoch().unwrap();
        assert_eq!(
            (&*trial.file("a", Moment::End), output.repeated_epochs),
            (&b"012"[..], repeated)
        );
        assert!(
            output.warnings[0].contains("stopped while still reporting") && output.exit.is_none()
        );
    }
}

#[test]
fn signals_are_retried_and_errors_are_final() {
    let error = |command| Trial::command(command, 1).epoch().unwrap_err();
    for killed in [
        "echo loss: 1; sh -c 'kill -9 $$' && true",
        "sh -c 'echo loss: 1; kill -9 $$' | cat",
        "exit 143",
        "trap 'exit 0' TERM; echo loss: 1; kill -TERM 0",
        "echo 'worker (pid 1) is killed by signal: Killed.'; exit 1",
    ] {
        assert!(matches!(error(killed), Error::Interrupted(_)), "{killed}");
    }
    let traceback =
        "echo '  File \"train.py\", line 7, in step'; echo ValueError: no; echo bye; exit 3";
    assert_eq!(
        error(traceback),
        Error::Failed("exit status: 3: ValueError: no (train.py, line 7)".to_owned())
    );
    assert!(
        error("echo val_loss: 1")
            .to_string()
            .contains("found: val_loss; the name appears in \"val_loss: 1\"")
    );
    assert_eq!(error("echo loss: nan"), Error::Diverged("loss is NaN".to_owned()));
}

#[test]
#[cfg(target_os = "linux")]
fn a_cancelled_program_gets_sigterm_and_time_and_then_nothing_is_left() {
    let command = "trap 'sleep 0.1; echo yes > saved; exit' TERM; \
                   env -i setsid sh -c 'trap \"\" TERM; echo $$ > pid; touch stop; exec sleep 1000' & wait";
    let mut trial = Trial::command(command, 1);
    trial.hosting.spec.as_mut().unwrap().grace_seconds = Some(3);
    assert_eq!(trial.epoch().unwrap_err(), Error::Stopped);
    assert_eq!(trial.read("saved"), "yes\n");
    let stat = fs::read_to_string(format!("/proc/{}/stat", trial.read("pid").trim()));
    assert!(stat.map_or(true, |stat| stat.contains(") Z")), "it still runs");
}

#[test]
#[cfg(target_os = "linux")]
fn a_save_in_progress_at_the_print_is_kept_whole() {
    let command =
        "exec 3> $WALLABY_FOLDER/a; echo loss: 1; sleep 0.3; echo whole >&3; exec 3>&-; sleep 1000";
    let mut trial = Trial::command(command, 2);
    let (_, output) = trial.epoch().unwrap();
    assert_eq!((&*trial.file("a", Moment::End), output.warnings.len()), (&b"whole\n"[..], 0));
}

#[test]
fn a_save_right_after_the_print_belongs_to_that_epoch() {
    let command = "sleep 8; echo loss: 1; sleep 0.05; echo 1 > $WALLABY_FOLDER/a; sleep 1000";
    let mut trial = Trial::command(command, 2);
    trial.epoch().unwrap();
    assert_eq!(trial.file("a", Moment::End), b"1\n");
}

#[test]
fn a_restarted_program_is_aligned_by_its_epoch_numbers_or_fails() {
    let third = |label: &str, restarts_at: u32, resumes: bool| {
        let command =
            format!("for n in $(seq $(cat start || echo 1) 4); do echo {label} loss: $n; done");
        let mut trial = Trial::command(&command, 4);
        trial.config.insert("resumes".to_owned(), resumes.into());
        assert_eq!([trial.loss(), trial.loss()], [1.0, 2.0]);
        trial.hosting.machine().vacate(0);
        fs::write(trial.folder.path().join("start"), restarts_at.to_string()).unwrap();
        trial
            .epoch()
            .map(|(checkpoint, output)| (checkpoint.metrics["loss"], output.repeated_epochs))
    };
    for resumes in [false, true] {
        for start in 1..=3 {
            assert_eq!(third("epoch $n", start, resumes), Ok((3.0, 3 - start)));
        }
        assert!(third("epoch $n", 4, resumes).unwrap_err().to_string().contains("after epoch 3"));
    }
    assert!(third("", 3, false).unwrap_err().to_string().contains("without reproducing"));
}

#[test]
fn nothing_resumes_from_files_that_were_captured_too_late() {
    let command =
        "echo $WALLABY_EPOCH | tee start > $WALLABY_FOLDER/a; env printf 'loss: 1\\nloss: 2\\n'";
    let mut trial = Trial::command(command, 2);
    trial.config.insert("resumes".to_owned(), true.into());
    assert!(trial.epoch().unwrap().1.warnings[0].contains("past an epoch"));
    trial.hosting.machine().vacate(0);
    assert_eq!((trial.loss(), &*trial.read("start")), (2.0, "0\n"));
}

#[cfg(target_os = "linux")]
fn with_stall(script: &str) -> Result<f64, Error> {
    let mut trial = Trial::python(ProgramKind::Command, script, 1);
    trial.hosting.stall = Some(Duration::from_secs(2));
    trial.epoch().map(|(checkpoint, _)| checkpoint.metrics["loss"])
}

#[test]
#[cfg(target_os = "linux")]
fn a_program_that_only_spins_in_a_wait_has_stalled() {
    for wait in ["time.sleep(0.002)", "done.wait(0.002)", "pass"] {
        let script = format!(
            "import threading, time\ndone = threading.Event()\nwhile not done.is_set(): {wait}"
        );
        let error = with_stall(&script).unwrap_err();
        assert!(matches!(&error, Error::Interrupted(it) if it.contains("budget.stall")), "{error}");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_program_that_computes_prints_or_waits_for_a_device_has_not_stalled() {
    for step in [
        "x = (x * 31 + 7) % 1000003",
        "x += sum(range(200000)); time.sleep(0.05)",
        "print('waiting'); time.sleep(0.1)",
        // The children are too short-lived to be seen running.
        "__import__('os').system('i=0; while [ $i -lt 5000 ]; do i=$((i+1)); done')",
        // Any other device stands in for a GPU.
        "x = open('/dev/full'); time.sleep(0.002)",
    ] {
        // The handler must not raise: Python discards an exception inside a file's finalizer.
        let script = format!(
            "import signal, time\ndone = []\nsignal.signal(signal.SIGALRM, lambda *_: done.append(1))\n\
             signal.alarm(8)\nx = 1\nwhile not done: {step}\nprint('loss: 1')"
        );
        assert_eq!(with_stall(&script), Ok(1.0), "{step}");
    }
}

#[test]
fn large_files_that_are_overwritten_after_the_last_report_keep_both_versions() {
    let script = "import wallaby
def save(value):
    for name in range(40): (wallaby.folder() / str(name)).write_bytes(bytes([value + name]) * (1 << 20))
save(0); wallaby.report(loss=1); save(1); wallaby.report(loss=2); save(2)";
    let mut trial = Trial::python(ProgramKind::Command, script, 2);
    assert_eq!([trial.loss(), trial.loss()], [1.0, 2.0]);
    for (moment, value) in [(Moment::Report, 1), (Moment::End, 2)] {
        let files = Archive::open(trial.state.as_deref().unwrap(), moment).unwrap().load().unwrap();
        assert!((0..40).all(|name: u8| files[&name.to_string()] == vec![value + name; 1 << 20]));
    }
}

#[test]
fn the_first_report_says_if_the_study_may_fill_the_disk() {
    for (checkpoints_max, warnings) in [(1, 0), (u64::MAX, 1)] {
        let mut trial = Trial::command("echo weights > $WALLABY_FOLDER/a; echo loss: 1", 1);
        let scratch = Some(trial.folder.path().to_owned());
        trial.hosting = Hosting { slots: 1, scratch, checkpoints_max, ..trial.hosting };
        let said = trial.epoch().unwrap().1.warnings;
        assert_eq!(said.iter().filter(|it| it.contains("GB free")).count(), warnings);
    }
}

#[test]
fn evaluations_that_a_restart_repeats_count_once() {
    for progress in
        ["step=n * 500", "global_step=n, step=n % 2", "epoch=n / 2", "epoch=n // 4, step=n"]
    {
        let script = format!(
            "import wallaby
saved = wallaby.folder() / 'n'
for n in range(int(saved.read_text()) + 1 if saved.exists() else 1, 6):
    if n == 3: saved.write_text('3')
    wallaby.report(loss=n, {progress})"
        );
        let mut trial = Trial::resuming(&script, 5);
        for (loss, repeated) in [(1.0, 0), (2.0, 1), (3.0, 2), (4.0, 0), (5.0, 1)] {
            let (checkpoint, output) = trial.epoch().unwrap();
            assert_eq!(
                (checkpoint.metrics["loss"], output.repeated_epochs),
                (loss, repeated),
                "{progress}"
            );
            // Until its third report it has no save to restart from.
            let is_due = |it: &String| it.contains("started over") && [2.0, 3.0].contains(&loss);
            assert!(output.warnings.iter().all(is_due), "{progress}: {:?}", output.warnings);
            trial.hosting.machine().vacate(0);
        }
    }
}

#[test]
fn a_step_that_is_the_same_in_every_epoch_skips_nothing() {
    let script = "import wallaby\nfor n in range(wallaby.context().epoch, 3): wallaby.report(loss=n, step=100)";
    let mut trial = Trial::resuming(script, 3);
    for loss in [0.0, 1.0, 2.0] {
        assert_eq!(trial.loss(), loss);
        trial.hosting.machine().vacate(0);
    }
}

#[test]
fn a_restored_folder_looks_the_same_to_its_program() {
    let script = "import glob, os, time, wallaby
seen = open(f'seen-{wallaby.context().epoch}', 'w')
os.chdir(wallaby.folder())
if not wallaby.context().epoch:
    for name in 'step-900', 'warmup', 'step-1000', 'a':
        os.makedirs(f'{name}/empty')
        open(f'{name}/weights', 'w').write(name)
        time.sleep(0.03)
    os.chmod('a/weights', 0o755)
    os.symlink('a', '.last'); os.symlink(os.path.abspath('warmup'), '.best'); os.symlink('/none', '.out')
for key in os.path.getmtime, os.path.getctime:
    print(sorted(glob.glob('*'), key=key), sorted(glob.glob('*/weights'), key=key), file=seen)
print(os.readlink('.last'), open('.best/weights').read(), os.readlink('.out'), file=seen)
print(os.listdir('a/empty'), [os.access(f'{it}/weights', os.X_OK) for it in ('a', 'warmup')], file=seen)
seen.close()
wallaby.report(loss=1)";
    let mut trial = Trial::resuming(script, 4);
    for epoch in 0..3 {
        trial.loss();
        trial.hosting.machine().vacate(0);
        assert_eq!(trial.read(&format!("seen-{epoch}")), trial.read("seen-0"));
    }
    assert!(trial.read("seen-2").starts_with("['step-900', 'warmup', 'step-1000', 'a']"));
}

#[test]
fn what_keeps_a_program_from_resuming_is_said() {
    let pointer = "(wallaby.folder() / 'latest').write_text(str(wallaby.folder() / 'a'))";
    let script = format!("import wallaby\n{pointer}\nwallaby.report(loss=1)");
    let warnings = Trial::resuming(&script, 2).epoch().unwrap().1.warnings;
    assert!(warnings.concat().contains("latest holds an absolute path"), "{warnings:?}");
}

#[test]
fn a_counter_that_is_not_restored_with_the_model_skips_nothing() {
    let script = "import wallaby
for step, n in enumerate(range(wallaby.context().epoch, 4)):
    (wallaby.folder() / 'model').write_text(str(n))
    wallaby.report(loss=n, step=100 * (step + 1) + n)";
    let mut trial = Trial::resuming(script, 4);
    assert_eq!([trial.loss(), trial.loss()], [0.0, 1.0]);
    trial.hosting.machine().vacate(0);
    let (checkpoint, output) = trial.epoch().unwrap();
    assert!(output.warnings[0].contains("its first step again"));
    assert_eq!([checkpoint.metrics["loss"], trial.loss()], [2.0, 3.0]);
}

#[test]
fn printed_fractional_epochs_line_up_a_restart() {
    let script = "import os\nfor n in range(2 if os.path.exists('again') else 1, 6): print({'loss': n, 'epoch': n / 4})";
    let mut trial = Trial::resuming(script, 5);
    assert_eq!([trial.loss(), trial.loss(), trial.loss()], [1.0, 2.0, 3.0]);
    trial.hosting.machine().vacate(0);
    fs::write(trial.folder.path().join("again"), "").unwrap();
    let (checkpoint, output) = trial.epoch().unwrap();
    assert_eq!((checkpoint.metrics["loss"], output.repeated_epochs), (4.0, 2));
}

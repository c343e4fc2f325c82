//! A temporary folder with one test's data and study, in which the binary runs. The study is
//! ordinary but small: a run takes a tenth of a second.

use crate::process::{Finished, Invocation};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use tempfile::TempDir;
use wallaby::wallaby_core::seed::Seed;

/// Training units of [`STUDY`]: trials × epochs × partitions.
pub(crate) const TRAINING_UNITS: usize = 6 * 3 * 4;

/// The study in every sandbox.
const STUDY: &str = r#"
[study]
name = "small"
seed = 1

[data]
path = "classes.csv"
target = "label"
partitions = 4

[model]
hidden = [8]

[search.space]
learning_rate = { low = 1e-3, high = 1e-1, scale = "log" }

[budget]
trials = 6
epochs = 3

[run]
slots = 2
"#;

/// A temporary folder, removed on drop.
pub(crate) struct Sandbox(TempDir, OnceLock<TempDir>);

impl Sandbox {
    /// A sandbox with `study.toml`, and its data in `classes.csv`.
    pub(crate) fn new() -> Self {
        let sandbox = Self(TempDir::with_prefix("wallaby-").unwrap(), OnceLock::new());
        sandbox.write("study.toml", STUDY);
        sandbox.write("classes.csv", classes(200));
        sandbox
    }

    /// A sandbox with an ended run, `runs/small-1`, and a killed one, `runs/small-2`.
    pub(crate) fn with_ended_and_killed_run() -> Self {
        let sandbox = Self::new();
        sandbox.wallaby(&["run", "study.toml"]).finish().expect(0);
        let study = sandbox.wallaby(&["run", "study.toml", "--json"]);
        let mut process = study.faults("delay:5").start();
        process.await_event("epoch_finished");
        process.kill();
        sandbox
    }

    /// The folder, or a path in it.
    pub(crate) fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.0.path().join(name)
    }

    /// Writes a file, creating its parent folders.
    pub(crate) fn write(&self, name: &str, text: impl AsRef<[u8]>) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    /// Makes a file a link to a place outside the sandbox, so that all trials and the test share it.
    pub(crate) fn share(&self, name: &str) {
        let outside = self.1.get_or_init(|| TempDir::with_prefix("wallaby-").unwrap());
        let (link, target) = (self.path(name), outside.path().join(name));
        let _ = fs::rename(&link, &target);
        std::os::unix::fs::symlink(target, link).unwrap();
    }

    /// The text of a file.
    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    /// The names in a folder, sorted; none if it does not exist.
    pub(crate) fn list(&self, name: &str) -> Vec<String> {
        let entries = fs::read_dir(self.path(name)).into_iter().flatten();
        let mut names: Vec<String> =
            entries.map(|entry| entry.unwrap().file_name().to_string_lossy().into()).collect();
        names.sort();
        names
    }

    /// A `wallaby` invocation with these arguments, in the sandbox.
    pub(crate) fn wallaby(&self, arguments: &[&str]) -> Invocation {
        let program = Path::new(env!("CARGO_BIN_EXE_wallaby"));
        Invocation::new(program, self.0.path(), arguments)
    }

    /// `wallaby run study.toml --run RUN` and more arguments.
    pub(crate) fn study(&self, run: &str, arguments: &[&str]) -> Invocation {
        let fixed = ["run", "study.toml", "--run", run];
        self.wallaby(&[&fixed, arguments].concat())
    }

    /// Runs the study to its end.
    #[track_caller]
    pub(crate) fn run(&self, run: &str, arguments: &[&str]) -> Finished {
        self.study(run, arguments).finish().expect(0)
    }

    /// The lines of `wallaby hashes RUN`.
    #[track_caller]
    pub(crate) fn hashes(&self, run: &str) -> String {
        self.wallaby(&["hashes", run]).finish().expect(0).out
    }

    /// Runs the study without faults, with these arguments, and returns its hashes.
    #[track_caller]
    pub(crate) fn baseline_hashes(&self, arguments: &[&str]) -> String {
        self.run("undisturbed", arguments);
        self.hashes("undisturbed")
    }

    /// Copies a folder recursively.
    pub(crate) fn copy(&self, from: &str, to: &str) {
        fs::create_dir_all(self.path(to)).unwrap();
        for name in self.list(from) {
            let source = format!("{from}/{name}");
            let copy = format!("{to}/{name}");
            if self.path(&source).is_dir() {
                self.copy(&source, &copy);
            } else {
                fs::copy(self.path(source), self.path(copy)).unwrap();
            }
        }
    }
}

/// A deterministic pseudo-random number in [0, 1) for this cell.
pub(crate) fn noise(row: usize, column: usize) -> f64 {
    Seed::of_study(row as u64).child(&column.to_string()).unit_interval()
}

/// Rows of three classes that overlap a little.
fn classes(rows: usize) -> String {
    let row = |row: usize| {
        let class = row % 3;
        let centre = |column: usize| if column.is_multiple_of(2) { class as f64 } else { 1.0 };
        let cell = |column: usize| format!("{:.4},", centre(column) + 1.5 * noise(row, column));
        (0..4).map(cell).collect::<String>() + &format!("class-{class}\n")
    };
    "a,b,c,d,label\n".to_owned() + &(0..rows).map(row).collect::<String>()
}

//! A test's study, and its baseline result from a fault-free single-process run.

use crate::run_record::RunRecord;
use crate::sandbox::Sandbox;
use std::path::Path;
use wallaby::wallaby_core::study::Study;

/// The digits example with a small budget: `trials` × `epochs` × (`partitions` + 1 validation)
/// units of a few milliseconds each. Tests slow them down with the `delay` fault.
#[derive(Debug, Clone)]
pub(crate) struct TestStudy {
    pub(crate) name: &'static str,
    pub(crate) trials: u32,
    pub(crate) epochs: u32,
    pub(crate) partitions: u32,
}

impl Default for TestStudy {
    fn default() -> Self {
        Self { name: "digits", trials: 6, epochs: 2, partitions: 6 }
    }
}

impl TestStudy {
    /// Writes the study file as `NAME.toml` into the sandbox, with its data.
    pub(crate) fn write(&self, sandbox: &Sandbox) {
        let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples");
        let text = std::fs::read_to_string(examples.join("digits.toml")).unwrap();
        sandbox.write(&format!("{}.toml", self.name), text);
        let data = std::fs::read(examples.join("digits/digits.csv.gz")).unwrap();
        sandbox.write("digits/digits.csv.gz", data);
    }

    /// The arguments of `run` and of `submit`.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let set = |key: &str, value: String| ["--set".to_owned(), format!("{key}={value}")];
        let settings = [
            set("study.name", self.name.to_owned()),
            set("budget.trials", self.trials.to_string()),
            set("budget.epochs", self.epochs.to_string()),
            set("data.partitions", self.partitions.to_string()),
            // A backup attempt could hide the loss that a test waits for.
            set("run.speculative", false.to_string()),
        ];
        [format!("{}.toml", self.name)].into_iter().chain(settings.into_iter().flatten()).collect()
    }

    /// Runs the study in a single process without faults, and returns its final state.
    pub(crate) fn baseline(&self) -> Study {
        let sandbox = Sandbox::new();
        self.write(&sandbox);
        let arguments = self.arguments();
        let mut all = vec!["run", "--run", "undisturbed", "--quiet"];
        all.extend(arguments.iter().map(String::as_str));
        sandbox.wallaby(&all).finish().expect(0);
        RunRecord::read(&sandbox.path("undisturbed")).study
    }
}

//! The kinds of user code, and the settings of each.

use crate::parameter::{Accepts, Parameter};
use crate::program::{FOLDER, RESUMES, Resume, SCHEDULE_EPOCHS};
use crate::value::Config;

const COMMAND: &str =
    "The command to run; {learning_rate} is replaced by that hyperparameter's value.";
const FUNCTION: &str = "The file and name of a Python function, such as `train.py:objective`. It takes the \
     configuration and returns the metric.";
const WORKING_DIRECTORY: &str = "Working directory; default: the folder of the study file.";
const EPOCHS: &str = "Number of epochs in a full trial.";
const FROM_FILES: &str = "Whether a restarted program resumes from its checkpoint in `$WALLABY_FOLDER` instead of \
     starting from scratch: `true` as of its last report, `\"latest\"` from its newest save.";
const OTHERS: &str = "Any other hyperparameter, passed to your code.";

/// The ways to hand user code to Wallaby.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProgramKind {
    /// A shell command that prints its metrics.
    Command,
    /// A Python function.
    Function,
    /// A Python class that trains one partition at a time.
    Class,
    /// Any program that speaks the worker protocol.
    Worker,
    /// A Python function that trains on the study's partitions. It has the family of any function.
    HoppingFunction,
    /// A shell command that is run for each visit. It has the family of any command.
    HoppingCommand,
}

impl ProgramKind {
    pub const ALL: [Self; 4] = [Self::Command, Self::Function, Self::Class, Self::Worker];

    /// The kind whose `model.family` is `name`.
    pub(crate) fn of_family(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.family() == name)
    }

    /// Its `model.family`.
    pub fn family(self) -> &'static str {
        match self {
            Self::Class => "python",
            kind => kind.setting(),
        }
    }

    /// The key in `[model]` that names the code.
    pub fn setting(self) -> &'static str {
        match self {
            Self::Command | Self::HoppingCommand => "command",
            Self::Function | Self::HoppingFunction => "function",
            Self::Class => "class",
            Self::Worker => "worker",
        }
    }

    /// Whether a trial is one process that loads its own data. The other kinds train on the study's
    /// partitions.
    pub fn is_process_per_trial(self) -> bool {
        matches!(self, Self::Command | Self::Function)
    }
}

impl ProgramKind {
    /// Whether it trains on the study's partitions, saves into a folder and validates by itself.
    pub fn hops_with_folder(self) -> bool {
        matches!(self, Self::HoppingFunction | Self::HoppingCommand)
    }

    /// The kind whose code the key `name` of `[model]` names.
    pub fn of_setting(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.setting() == name)
    }

    /// The code of this kind that a configuration names.
    pub fn code(self, config: &Config) -> Option<&str> {
        config.get(self.setting())?.as_text()
    }

    /// The `FILE:NAME` of a configuration's function or class.
    pub fn python_code(config: &Config) -> Option<&str> {
        Self::Function.code(config).or(Self::Class.code(config))
    }

    /// Its line in `wallaby models`.
    pub fn about(self) -> &'static str {
        match self {
            Self::Command | Self::HoppingCommand => {
                "any command that prints its metrics; loads its own data, or hops over [data]"
            }
            Self::Function | Self::HoppingFunction => {
                "a Python function; loads its own data, or hops over [data]"
            }
            Self::Class => "your own Python class, such as a PyTorch model",
            Self::Worker => "your own model in any language, through the worker protocol",
        }
    }

    /// The keys that `[model]` takes.
    pub fn parameters(self) -> Vec<Parameter> {
        let help = match self {
            Self::Command | Self::HoppingCommand => COMMAND,
            Self::Function | Self::HoppingFunction => FUNCTION,
            Self::Class => "The file and name of a Python class, such as `train.py:Digits`.",
            Self::Worker => "The command that starts a worker process, see docs/worker.md.",
        };
        let mut all = vec![
            Parameter::new(self.setting(), Accepts::Text, "", help),
            Parameter::new(FOLDER, Accepts::Text, ".", WORKING_DIRECTORY),
        ];
        if self.is_process_per_trial() {
            let epochs = Accepts::Int { low: 1, high: 1_000_000 };
            all.push(Parameter::new(RESUMES, Accepts::BoolOr(Resume::LATEST), false, FROM_FILES));
            all.push(Parameter::new(SCHEDULE_EPOCHS, epochs, 10, EPOCHS).of_whole_trial());
        }
        all.push(Parameter::others(OTHERS));
        all
    }
}

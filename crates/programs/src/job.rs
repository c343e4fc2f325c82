//! The inputs of a unit of a user's program.

use crate::executor::CheckpointStream;
use crate::project::sources::Sources;
use crate::project::{Project, Rules};
use crate::{Error, Machine};
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use wallaby_contract::{Header, Terms, Unit};
use wallaby_core::models::FAMILY;
use wallaby_core::program::{
    FOLDER, GRACE_SECONDS, History, ProgramSpec, ProgressAxis, RESUMES, Resume, SCHEDULE_EPOCHS,
};
use wallaby_core::resources::Request;
use wallaby_core::seed::Seed;
use wallaby_core::spec::Direction;
use wallaby_core::value::{Config, Value};
use wallaby_core::workload::ProgramKind;

/// The setting that lists the groups of a nested space, whose members are named `group.member`.
pub const NESTED: &str = "`nested`";

/// Settings of the program itself. A hyperparameter of such a name is stored in backticks.
fn is_reserved(name: &str) -> bool {
    ProgramKind::of_setting(name).is_some()
        || [FAMILY, FOLDER, RESUMES, SCHEDULE_EPOCHS].contains(&name)
}

/// Whether a setting describes the program, rather than being one of its hyperparameters.
pub fn is_about_program(config: &Config, name: &str) -> bool {
    config.contains_key(FOLDER) && (is_reserved(name) || name == NESTED)
}

/// The name under which a hyperparameter is stored.
pub fn stored_name(name: &str) -> String {
    if is_reserved(name) { format!("`{name}`") } else { name.to_owned() }
}

/// The name that user code knows a stored hyperparameter by.
pub fn own_name(name: &str) -> &str {
    let inner = name.strip_circumfix('`', '`');
    inner.filter(|inner| is_reserved(inner)).unwrap_or(name)
}

/// How a study's programs run on this node, and the context of the current unit.
#[derive(Debug, Clone, Default)]
pub struct Hosting {
    /// The metrics that make an epoch; the first one ranks.
    pub metrics: Vec<String>,
    /// The direction of the first; default: to minimise.
    pub direction: Option<Direction>,
    /// The names of the searched hyperparameters, including those that are inactive in this trial.
    pub parameters: Vec<String>,
    /// How many values each of them has, unless it is continuous.
    pub value_counts: BTreeMap<String, u64>,
    /// Where output is appended.
    pub log: Option<PathBuf>,
    /// The node's slots; 0 if unknown.
    pub slots: u32,
    /// The partition file, read-only.
    pub rows: Option<PathBuf>,
    /// The study's code. Processes are reused only within one project.
    pub project: Option<Arc<Project>>,
    /// The code is that of an earlier revision of the study.
    pub is_earlier_revision: bool,
    /// Overrides the function or class that the trial's configuration names.
    pub entry_point: Option<String>,
    /// Overrides the Python interpreter.
    pub interpreter: Option<PathBuf>,
    /// The user and group id to run as.
    pub user: Option<u32>,
    /// The code was submitted by others, so it does not inherit the environment.
    pub is_foreign: bool,
    /// The variables that it inherits nevertheless; `*` at the end matches any suffix.
    pub passed_variables: Vec<String>,
    /// The study's own variables.
    pub variables: crate::environment::StudyVariables,
    /// The supplementary groups of `user`.
    pub groups: Vec<u32>,
    /// A persistent home directory for submitted code.
    pub home: Option<PathBuf>,
    /// `None` stands for the defaults.
    pub spec: Option<ProgramSpec>,
    /// Default: one without GPUs, shared by this process.
    pub machine: Option<Arc<Machine>>,
    /// How long a trial may go without output or progress.
    pub stall: Option<Duration>,
    /// The trial's number.
    pub trial: u32,
    /// The slot's index on this node.
    pub slot: u32,
    /// The current `budget.epochs`.
    pub epochs: Option<u32>,
    /// Receives how each line and report was interpreted.
    pub trace: Option<fn(&str)>,
    /// Where a worker's checkpoints are staged; default: the temporary folder.
    pub scratch: Option<PathBuf>,
    /// The start of the path of each trial's folder; default: a temporary folder.
    pub folders: Option<PathBuf>,
    /// A file in the run folder that lists what its trials have added to the project.
    pub outputs: Option<PathBuf>,
    /// No policy ends a trial at a report.
    pub never_prunes: bool,
    /// How many checkpoints the study may have on disk at once.
    pub checkpoints_max: u64,
    /// The description of the data that a worker gets besides its shape, if the study has one.
    pub dataset: Option<Json>,
    /// The unit's epoch, from 1; 0 outside training.
    pub epoch: u32,
    /// Set for the first unit of an epoch.
    pub history: Option<History>,
    /// The names and files of the unit's shards, instead of `rows`.
    pub shards: Option<Vec<(String, PathBuf)>>,
    /// Whether the unit trains on the last partition of its epoch.
    pub closes_epoch: bool,
    /// If set, a worker's checkpoints go through it instead of through memory.
    pub checkpoints: Option<Arc<CheckpointStream>>,
}

impl Hosting {
    /// The defaults.
    pub const NONE: &'static Self = &Self {
        metrics: Vec::new(),
        direction: None,
        parameters: Vec::new(),
        value_counts: BTreeMap::new(),
        log: None,
        slots: 0,
        rows: None,
        project: None,
        is_earlier_revision: false,
        entry_point: None,
        interpreter: None,
        user: None,
        is_foreign: false,
        passed_variables: Vec::new(),
        variables: crate::environment::StudyVariables(BTreeMap::new()),
        groups: Vec::new(),
        home: None,
        spec: None,
        machine: None,
        stall: None,
        trial: 0,
        slot: 0,
        epochs: None,
        trace: None,
        scratch: None,
        folders: None,
        outputs: None,
        never_prunes: false,
        checkpoints_max: 0,
        dataset: None,
        epoch: 0,
        history: None,
        shards: None,
        closes_epoch: false,
        checkpoints: None,
    };

    /// The machine that owns the processes.
    pub fn machine(&self) -> &Arc<Machine> {
        self.machine.as_ref().unwrap_or_else(|| Machine::fallback())
    }

    pub(crate) fn study(&self) -> u64 {
        self.project.as_ref().map_or(0, |project| project.id)
    }

    pub(crate) fn progress(&self) -> Option<&ProgressAxis> {
        self.spec.as_ref()?.progress.as_ref()
    }

    pub(crate) fn is_dynamic(&self) -> bool {
        self.spec.as_ref().is_some_and(|spec| spec.dynamic.is_some())
    }

    pub(crate) fn hops_with_folder(&self) -> bool {
        self.spec.as_ref().is_some_and(|spec| spec.function_hops.is_some())
    }

    pub(crate) fn has_private_directory(&self) -> bool {
        self.spec.as_ref().is_some_and(|spec| spec.private_directory != Some(false))
    }

    pub(crate) fn request(&self) -> Request {
        self.spec.as_ref().map(|spec| spec.resources).unwrap_or_default()
    }

    pub(crate) fn grace(&self) -> Duration {
        let seconds = self.spec.as_ref().and_then(|spec| spec.grace_seconds);
        Duration::from_secs(seconds.unwrap_or(GRACE_SECONDS).into())
    }

    pub(crate) fn check_code(&self) -> Result<(), Error> {
        self.project.as_ref().map_or(Ok(()), |project| project.check())
    }

    /// A warning if the code has changed while this process ran.
    pub(crate) fn edit_warning(&self) -> Option<String> {
        self.project.as_ref()?.edit_warning()
    }
}

/// One unit.
#[derive(Clone, Copy)]
pub struct Job<'a> {
    /// The trial's complete configuration.
    pub config: &'a Config,
    /// The trial's seed.
    pub seed: Seed,
    /// See [`Hosting`].
    pub hosting: &'a Hosting,
    /// Called while waiting, with whether the program is active. Returns false to cancel.
    pub heartbeat: &'a dyn Fn(bool) -> bool,
}

impl Job<'_> {
    pub(crate) fn send_heartbeat(&self, is_active: bool) -> Result<(), Error> {
        if (self.heartbeat)(is_active) { Ok(()) } else { Err(Error::Stopped) }
    }

    pub(crate) fn show_activity(&self) {
        (self.heartbeat)(true);
    }

    pub(crate) fn text(&self, setting: &str) -> &str {
        self.config.get(setting).and_then(Value::as_text).unwrap_or_default()
    }

    pub(crate) fn code(&self, kind: ProgramKind) -> &str {
        self.text(kind.setting())
    }

    /// The program's working directory.
    pub(crate) fn folder(&self) -> Result<PathBuf, Error> {
        match &self.hosting.project {
            Some(project) => project.folder(self.hosting.user),
            None => Ok(self.text(crate::FOLDER).into()),
        }
    }

    /// Whether the text of the command, or of a source file, passes `test`.
    pub(crate) fn mentions(&self, test: impl Fn(&str) -> bool) -> bool {
        let code = [ProgramKind::Command, ProgramKind::Function].map(|kind| self.code(kind));
        let Ok(folder) = self.folder() else { return true };
        code.into_iter().any(&test)
            || Sources::find(&folder, &code, &Rules::default()).paths().any(|path| {
                std::fs::read_to_string(folder.join(path)).is_ok_and(|text| test(&text))
            })
    }

    pub(crate) fn resumes(&self) -> bool {
        Resume::of(self.config) != Resume::Never
    }

    pub(crate) fn resumes_latest(&self) -> bool {
        Resume::of(self.config) == Resume::Latest
    }

    /// The settings of the trial contract. A later process may resume from a store that `is_durable`.
    pub(crate) fn terms(&self, is_durable: bool) -> Terms {
        let hosting = self.hosting;
        Terms {
            resume: Resume::of(self.config),
            metrics: hosting.metrics.clone(),
            direction: hosting.direction.unwrap_or(Direction::Minimize),
            progress: hosting.progress().cloned(),
            is_dynamic: hosting.is_dynamic(),
            never_prunes: hosting.never_prunes,
            is_durable,
        }
    }

    /// This unit, in a trial of `epochs`, after the checkpoint with the header `before`.
    pub(crate) fn unit(&self, mut before: Header, epochs: u32) -> Unit {
        let (is_clone, is_extended) = (self.donor().is_some(), self.has(|it| it.is_extended));
        before.has_ended &= !is_clone && !is_extended;
        Unit {
            before,
            epochs,
            is_clone,
            is_extended,
            is_fallback: self.has(|it| it.is_fallback),
            is_redone: self.has(|it| it.is_redone),
            may_hide_report: self.has(|it| it.may_hide_report),
            may_go_on: self.has(|it| it.may_go_on),
            is_brief: self.has(|it| it.is_brief),
        }
    }

    /// Whether the unit's history has this flag.
    pub(crate) fn has(&self, flag: fn(&History) -> Option<bool>) -> bool {
        self.hosting.history.as_ref().and_then(flag).is_some()
    }

    /// Whether the unit is cancelled, or its trial or this node is leaving.
    pub(crate) fn must_stop(&self) -> bool {
        !(self.heartbeat)(true)
            || self.has(|it| it.is_leaving)
            || self.hosting.machine().check_terminating(Duration::ZERO).is_err()
    }

    pub(crate) fn hyperparameters(&self) -> Json {
        hyperparameters(self.config)
    }

    /// The hyperparameters of the trial whose checkpoint this one has just taken over.
    pub(crate) fn donor(&self) -> Option<Json> {
        self.hosting.history.as_ref()?.donor.as_ref().map(hyperparameters)
    }
}

/// A configuration as user code gets it: without the program's settings, and nested.
pub fn hyperparameters(config: &Config) -> Json {
    let groups = config.get(NESTED).and_then(Value::as_list).unwrap_or_default();
    let mut all = Json::Object(Default::default());
    for (name, value) in config.iter().filter(|(name, _)| !is_about_program(config, name)) {
        let is_nested = name.split_once('.').is_some_and(|parts| groups.contains(&parts.0.into()));
        let path = if is_nested { name.split('.').collect() } else { vec![own_name(name)] };
        let target = path.into_iter().try_fold(&mut all, |parent, key| {
            (parent.is_object() || parent.is_null()).then(|| &mut parent[key])
        });
        match target {
            Some(target) => *target = json(value),
            None => all[name] = json(value),
        }
    }
    all
}

pub(crate) fn json(value: &Value) -> Json {
    match value {
        Value::Null => Json::Null,
        Value::Bool(flag) => (*flag).into(),
        Value::Int(number) => (*number).into(),
        Value::Float(number) => (*number).into(),
        Value::Text(text) => text.as_str().into(),
        Value::List(items) => items.iter().map(json).collect(),
    }
}

/// Converts JSON to a value; an object becomes its JSON text.
pub fn value_of_json(json: &Json) -> Value {
    match json {
        Json::Null => Value::Null,
        Json::Bool(flag) => Value::Bool(*flag),
        Json::Number(number) => {
            number.as_i64().map_or(Value::Float(number.as_f64().unwrap_or(0.0)), Value::Int)
        }
        Json::String(text) => Value::Text(text.clone()),
        Json::Array(items) => Value::List(items.iter().map(value_of_json).collect()),
        Json::Object(_) => Value::Text(json.to_string()),
    }
}

/// Below 2⁵³, so that every language holds it exactly.
pub(crate) fn seed_number(seed: Seed) -> u64 {
    seed.to_u64() >> 11
}

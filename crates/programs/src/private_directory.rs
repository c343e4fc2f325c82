//! A trial's private view of the project: it reads the project, and what it writes there is its own. The view
//! is an [`overlay`] mount where the system allows one, and otherwise a [`mirror`].
//!
//! The trial's [own files](OwnFiles) are a part of its checkpoints. Only [`data_sets`] and [`outputs`] reach the
//! project itself.

mod data_sets;
mod mirror;
mod outputs;
#[cfg_attr(not(target_os = "linux"), path = "private_directory/no_overlay.rs")]
mod overlay;
mod own_files;

pub(crate) use own_files::{OwnFiles, PREFIX, locate, root};

use crate::environment::Variables;
use crate::process::account;
use crate::workspace::Workspace;
use crate::{Error, Hosting, Job, interrupted, locked, package};
use data_sets::{DataSets, Setup};
use outputs::Outputs;
use overlay::Overlay;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{SystemTime, UNIX_EPOCH};

/// The default store of MLflow 3.7 and later.
const MLFLOW_DATABASE: &str = "mlflow.db";

/// Where an overlay has the project itself, since SQLite puts its journal beside that file. No program uses this
/// folder, and none searches or cleans it.
const BACK_DOOR: &str = "/proc/tty";

/// What the trials of a study on one node know about their project.
#[derive(Debug)]
pub(crate) struct SharedProject {
    path: PathBuf,
    first_used: SystemTime,
    /// That depends on the kernel, its policies and both file systems, so it is tried once.
    can_overlay: OnceLock<bool>,
    /// It is the user's own, and no copy that only a node has.
    takes_outputs: bool,
    /// An overlay needs its [`BACK_DOOR`].
    has_back_door: bool,
    outputs: Mutex<Outputs>,
    data_sets: DataSets,
}

impl SharedProject {
    fn of(job: &Job<'_>, path: &Path) -> Arc<Self> {
        let takes_outputs = !job.hosting.is_foreign;
        let new = || Self {
            path: path.to_owned(),
            first_used: SystemTime::now(),
            can_overlay: OnceLock::new(),
            takes_outputs,
            has_back_door: takes_outputs
                && may_use_mlflow(job, path)
                && Path::new(BACK_DOOR).is_dir(),
            outputs: Mutex::new(Outputs::load(job)),
            data_sets: DataSets::default(),
        };
        let mut all = locked(&job.hosting.machine().projects);
        let key = (job.hosting.study(), path.to_owned());
        Arc::clone(all.entry(key).or_insert_with(|| Arc::new(new())))
    }

    fn plan<'a>(&'a self, view: &'a Path, trial: u32) -> Plan<'a> {
        let outputs = locked(&self.outputs);
        let (shared, hidden) = (self.shared_entries(), outputs.hidden_from(trial));
        Plan { project: &self.path, view, shared, hidden, has_mlflow: self.has_back_door }
    }

    /// The entries at the top of the project that all trials write to directly: trackers' stores, environments,
    /// and the settings and caches in a home directory.
    fn shared_entries(&self) -> BTreeSet<String> {
        let is_home = std::env::home_dir().is_some_and(|home| home == self.path);
        let entries = fs::read_dir(&self.path).into_iter().flatten().flatten();
        let folders = entries.filter(|it| it.file_type().is_ok_and(|kind| kind.is_dir()));
        let is_shared = |name: &String| {
            let has = |marker| self.path.join(name).join(marker).exists();
            self.takes_outputs && outputs::TRACKERS.contains(&name.as_str())
                || name == ".git"
                || is_home && name.starts_with('.')
                || has("pyvenv.cfg")
                || has("conda-meta")
        };
        let names = folders.filter_map(|it| it.file_name().into_string().ok());
        names.filter(is_shared).collect()
    }
}

/// Frameworks log to MLflow by themselves if it is installed.
fn may_use_mlflow(job: &Job<'_>, project: &Path) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let interpreter = PathBuf::from(package::interpreter(job.hosting));
    let mut folders = std::env::split_paths(&path).chain(interpreter.parent().map(Into::into));
    project.join(MLFLOW_DATABASE).exists()
        || folders.any(|it| it.join("mlflow").exists())
        || job.mentions(|text| text.contains("mlflow"))
}

/// What a view is made of. All paths but the first two are relative to the project.
struct Plan<'a> {
    project: &'a Path,
    /// The folder that has the view's [`root`].
    view: &'a Path,
    shared: BTreeSet<String>,
    /// The outputs of earlier processes.
    hidden: BTreeSet<String>,
    /// An overlay needs its [`BACK_DOOR`].
    #[cfg_attr(not(target_os = "linux"), expect(dead_code))]
    has_mlflow: bool,
}

#[derive(Debug)]
enum Kind {
    Overlay(Overlay),
    Mirror(mirror::Links),
}

#[derive(Debug)]
pub(crate) struct PrivateDirectory {
    project: Arc<SharedProject>,
    kind: Kind,
    pub(crate) files: OwnFiles,
    trial: u32,
    /// Until the first report.
    setup: Option<Setup>,
    /// The process whose mount namespace a fork enters.
    holder: Option<Child>,
}

impl PrivateDirectory {
    /// The view starts with the files that were restored or left in the workspace. Unless it `is_fresh`, those are
    /// no evidence of what the program sets up.
    pub(crate) fn new(
        job: &Job<'_>,
        path: &Path,
        workspace: &Workspace,
        is_fresh: bool,
    ) -> Result<Self, Error> {
        let project = SharedProject::of(job, path);
        project.data_sets.await_verdict(job)?;
        let (view, hosting) = (workspace.view(), job.hosting);
        let journal = workspace.append_file("fetched")?.1;
        locked(&project.outputs).note_start(hosting.trial);
        let plan = project.plan(&view, hosting.trial);
        let create = || {
            let mut files = OwnFiles::take_over(&view, path)?;
            files.keeps_stores = !project.takes_outputs;
            let can_overlay = || overlay::is_possible(path, workspace, hosting);
            let kind = if *project.can_overlay.get_or_init(can_overlay) {
                Kind::Overlay(Overlay::prepare(&plan, workspace, hosting)?)
            } else {
                files.seen_at.clone_from(&files.root);
                Kind::Mirror(mirror::Links::new(mirror::create(&plan, &mut files.inherited)?))
            };
            files.write().map(|()| (files, kind))
        };
        let (files, kind) = create().map_err(|error| {
            locked(&project.outputs).note_started(hosting.trial, path);
            interrupted(format!("cannot create a private view of {}: {error}", path.display()))
        })?;
        let setup = is_fresh.then(|| Setup::begin(&project, hosting, journal));
        Ok(Self { project, kind, files, trial: hosting.trial, setup, holder: None })
    }

    /// Adds to a mirror what the import of a function has created in the project since.
    pub(crate) fn refresh(&mut self, view: &Path) -> Result<(), Error> {
        let Kind::Mirror(links) = &mut self.kind else { return Ok(()) };
        let plan = self.project.plan(view, self.trial);
        links.add(mirror::create(&plan, &mut self.files.inherited).map_err(interrupted)?);
        self.files.write().map_err(interrupted)
    }

    /// Makes a new process start in the view. Call it after the command has got its user.
    pub(crate) fn enter(&self, command: &mut Command) {
        command.current_dir(&self.files.seen_at).envs(self.variables());
        if let Kind::Overlay(overlay) = &self.kind {
            overlay.mount_in(command);
        }
    }

    /// The variables with which a fork enters the view by itself.
    pub(crate) fn admit_fork(&mut self, hosting: &Hosting) -> Result<Variables, Error> {
        let mut variables = self.variables();
        let mut namespaces = String::new();
        if matches!(self.kind, Kind::Overlay(_)) {
            let mut command = Command::new("cat");
            command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
            account::run_as(command.process_group(0), hosting);
            self.enter(&mut command);
            let holder = self.holder.insert(command.spawn().map_err(interrupted)?);
            namespaces = format!("/proc/{}/ns", holder.id());
        }
        variables.insert("WALLABY_ENTER".into(), namespaces.into());
        Ok(variables)
    }

    /// What the hooks in `wallaby/_hooks` read.
    fn variables(&self) -> Variables {
        let mut all =
            Variables::from([("WALLABY_PROJECT".into(), self.project.path.clone().into())]);
        all.extend(
            self.setup.iter().map(|it| ("WALLABY_FETCHED".into(), it.journal.clone().into())),
        );
        let downloads = self.setup.iter().flat_map(|it| &it.downloads);
        all.extend(downloads.map(|it| ("WALLABY_DOWNLOADS".into(), it.path().into())));
        let real = match self.kind {
            Kind::Overlay(_) => self.project.has_back_door.then_some(Path::new(BACK_DOOR)),
            Kind::Mirror(_) => self.project.takes_outputs.then_some(&*self.project.path),
        };
        all.extend(
            real.map(|it| ("WALLABY_MLFLOW".into(), it.join(".").join(MLFLOW_DATABASE).into())),
        );
        if matches!(self.kind, Kind::Mirror(_)) {
            let since = self.project.first_used.duration_since(UNIX_EPOCH).unwrap_or_default();
            all.insert("WALLABY_MIRROR_SINCE".into(), since.as_secs_f64().to_string().into());
            for name in ["WALLABY_MIRROR", "PWD"] {
                all.insert(name.into(), self.files.root.clone().into());
            }
        }
        all
    }

    /// Whether the next [`Self::settle`] after a report looks for data sets.
    pub(crate) fn is_setting_up(&self) -> bool {
        self.setup.is_some()
    }

    /// Call it before each capture. `open` is set if this follows the first report, and has the files that are
    /// open for writing.
    ///
    /// # Errors
    /// The trial's writes have not stayed private.
    pub(crate) fn settle(
        &mut self,
        job: &Job<'_>,
        open: Option<&BTreeSet<String>>,
        has_exited: bool,
    ) -> Result<(), Error> {
        if let Some((open, setup)) = open.and_then(|it| Some((it, self.setup.take()?))) {
            setup.share(job, &mut self.files, open);
        }
        if self.setup.is_none() {
            locked(&self.project.outputs).note_started(self.trial, &self.project.path);
        }
        if self.project.takes_outputs {
            self.files.keeps_stores |=
                locked(&self.project.outputs).publish(&self.files, None).is_err();
        }
        let Kind::Mirror(links) = &mut self.kind else { return Ok(()) };
        links.changed(&self.project.path, has_exited).map_or(Ok(()), |path| {
            Err(Error::Misread(format!(
                "{path} changed while the trial ran, and all trials share it: this system allows no overlay \
                 mount, and the file is linked instead of copied; move it out of the project, or save in $WALLABY_FOLDER"
            )))
        })
    }
}

impl Drop for PrivateDirectory {
    fn drop(&mut self) {
        locked(&self.project.outputs).note_started(self.trial, &self.project.path);
        if self.project.takes_outputs {
            // What fails here is in the last checkpoint.
            let _ = locked(&self.project.outputs).publish(&self.files, Some(self.trial));
            if matches!(self.kind, Kind::Mirror(_)) {
                mirror::publish_parents(&self.files.root, &self.project.path);
            }
        }
        if let Some(mut holder) = self.holder.take() {
            // Waiting closes its input. Unmounting takes the kernel a while.
            std::thread::spawn(move || holder.wait());
        }
    }
}

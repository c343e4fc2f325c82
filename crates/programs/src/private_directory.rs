//! `code.working_directory = "private"`: a trial reads the project, and its writes stay in its
//! workspace. That is an overlay mount where the system allows one, and otherwise a [`mirror`].

mod mirror;

use crate::environment::Variables;
use crate::workspace::Workspace;
use crate::{Error, Job, interrupted, locked, package};
use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Mounts the overlay, then runs a command. Forks import it instead.
const OVERLAY_SCRIPT: &str = include_str!("../../../python/wallaby/_trial/overlay.py");

#[derive(Debug)]
pub(crate) enum PrivateDirectory {
    /// The project keeps its path, and the changes to it are in `scratch`.
    Overlay {
        scratch: PathBuf,
    },
    Mirror {
        project: PathBuf,
        path: PathBuf,
    },
}

impl PrivateDirectory {
    /// Also returns a warning if some of the project's files are not protected.
    pub(crate) fn new(
        job: &Job<'_>,
        project: &Path,
        workspace: &Workspace,
    ) -> Result<(Self, Option<String>), Error> {
        let scratch = workspace.made().canonicalize().map_err(interrupted)?;
        if can_overlay(job, project)? {
            return Ok((Self::Overlay { scratch }, None));
        }
        let mirror = mirror::create(project, &scratch).map_err(|error| {
            interrupted(format!("cannot create a private working directory: {error}"))
        })?;
        let warning = mirror.first_link.map(|link| {
            format!(
                "this system allows no overlay mount here, so private working directories link to what is \
                 too large to copy, such as {}; only Python's file functions and `torch.save` are kept \
                 from writing through those links",
                link.display()
            )
        });
        Ok((Self::Mirror { project: project.to_owned(), path: mirror.path }, warning))
    }

    pub(crate) fn is_overlay(&self) -> bool {
        matches!(self, Self::Overlay { .. })
    }

    /// Where a new process starts, if not in the project.
    pub(crate) fn path(&self) -> Option<&Path> {
        if let Self::Mirror { path, .. } = self { Some(path) } else { None }
    }

    /// Where the files that the trial writes are, seen from outside.
    pub(crate) fn written(&self) -> PathBuf {
        match self {
            Self::Overlay { scratch } => scratch.join("upper"),
            Self::Mirror { path, .. } => path.clone(),
        }
    }

    /// What comes before the command of a new process.
    pub(crate) fn launcher(&self, job: &Job<'_>) -> Vec<OsString> {
        if let Self::Overlay { scratch } = self { launcher(job, scratch) } else { Vec::new() }
    }

    /// A fork enters the directory by itself.
    pub(crate) fn variables(&self, is_fork: bool) -> Variables {
        let all = match self {
            Self::Overlay { scratch } => vec![("WALLABY_OVERLAY", scratch, is_fork)],
            Self::Mirror { project, path } => vec![
                ("WALLABY_MIRROR", path, true),
                ("WALLABY_MIRRORED", project, true),
                ("PWD", path, true),
                ("WALLABY_CHDIR", path, is_fork),
            ],
        };
        let used = all.into_iter().filter(|(.., is_used)| *is_used);
        used.map(|(name, path, _)| (name.into(), path.into())).collect()
    }
}

fn launcher(job: &Job<'_>, scratch: &Path) -> Vec<OsString> {
    let python = package::interpreter(job.hosting);
    vec![python, "-I".into(), "-S".into(), "-c".into(), OVERLAY_SCRIPT.into(), scratch.into()]
}

/// Tries it once per study: it depends on the kernel, its policies, both file systems, and Python.
fn can_overlay(job: &Job<'_>, project: &Path) -> Result<bool, Error> {
    if cfg!(not(target_os = "linux")) {
        return Ok(false);
    }
    let hosting = job.hosting;
    let mut known = locked(&hosting.machine().overlays);
    let key = (hosting.study(), project.to_owned());
    if let Some(works) = known.get(&key) {
        return Ok(*works);
    }
    let workspace = Workspace::new(hosting)?;
    workspace.grant_access()?;
    let launcher = launcher(job, &workspace.made());
    let mut probe = Command::new(&launcher[0]);
    probe.args(&launcher[1..]).args(["sh", "-c", ":"]).current_dir(project);
    probe.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    if let Some(user) = hosting.user {
        probe.uid(user).gid(user);
    }
    // The trial's own writes would appear in the project.
    let is_nested = workspace.path().canonicalize().is_ok_and(|path| path.starts_with(project));
    let works = !is_nested && probe.status().is_ok_and(|status| status.success());
    known.insert(key, works);
    Ok(works)
}

//! A view that is a copy-on-write mount at the project's own path, in a mount namespace of the trial. Without
//! root, that is within a user namespace.
#![allow(unsafe_code)]

use super::{BACK_DOOR, Plan, root};
use crate::Hosting;
use crate::process::account;
use crate::workspace::{Workspace, share};
use rustix::fs::{CWD, FileType, Mode, OFlags};
use rustix::process::{DumpableBehavior, getegid, geteuid, set_dumpable_behavior};
use std::ffi::{CStr, CString, c_ulong};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::{fs, io};

/// A mount on top of the overlay.
#[derive(Debug)]
struct Mount {
    /// Relative to the project beneath the overlay. `None` stands for an empty folder.
    source: Option<CString>,
    /// The folders to create, the last of which is the target.
    path: Vec<CString>,
}

/// Everything that the new process needs, which must not allocate before its `exec`.
#[derive(Debug)]
struct Steps {
    project: CString,
    /// With root's privileges, and without.
    options: [CString; 2],
    /// The lines of `uid_map` and `gid_map`, if a user namespace may be used.
    maps: Option<[String; 2]>,
    /// The kernel creates these without permissions, which would keep their owner from removing them.
    locked: Vec<CString>,
    mounts: Vec<Mount>,
}

#[derive(Debug)]
pub(super) struct Overlay(Arc<Steps>);

fn text(path: impl AsRef<Path>) -> io::Result<CString> {
    Ok(CString::new(path.as_ref().as_os_str().as_bytes())?)
}

fn escaped(path: &Path) -> Vec<u8> {
    let escape = |byte: &u8| br",:\".contains(byte).then_some(b'\\').into_iter().chain([*byte]);
    path.as_os_str().as_bytes().iter().flat_map(escape).collect()
}

/// An overlay would hide them.
fn has_mount_points(project: &Path) -> bool {
    let prefix = project.join("").to_string_lossy().replace(' ', r"\040");
    let mounts = fs::read("/proc/self/mountinfo").unwrap_or_default();
    let is_within = |line: &str| line.split(' ').nth(4).is_some_and(|it| it.starts_with(&prefix));
    String::from_utf8_lossy(&mounts).lines().any(is_within)
}

/// Tries a mount on the file system of the workspace's view.
pub(super) fn is_possible(project: &Path, workspace: &Workspace, hosting: &Hosting) -> bool {
    let probe = || -> io::Result<bool> {
        let folder = tempfile::tempdir_in(workspace.view())?;
        let (view, shared, hidden) = (folder.path(), Default::default(), Default::default());
        fs::create_dir_all(root(view))?;
        let overlay = Overlay::prepare(
            &Plan { project, view, shared, hidden, has_mlflow: false },
            workspace,
            hosting,
        )?;
        workspace.grant_access().map_err(io::Error::other)?;
        hosting.user.map_or(Ok(()), |user| share(view, Some(user), user))?;
        let mut command = Command::new("cat");
        command.current_dir(project).stdin(Stdio::null());
        account::run_as(&mut command, hosting);
        overlay.mount_in(&mut command);
        Ok(command.status()?.success())
    };
    !has_mount_points(project) && probe().unwrap_or(false)
}

impl Overlay {
    pub(super) fn prepare(
        plan: &Plan<'_>,
        workspace: &Workspace,
        hosting: &Hosting,
    ) -> io::Result<Self> {
        let Plan { project, view, .. } = *plan;
        let (upper, work) = (root(view), view.join("work"));
        // A volatile overlay cannot use it twice.
        let _ = fs::remove_dir_all(&work);
        fs::create_dir(&work)?;
        for path in plan.hidden.iter().map(|it| upper.join(it)) {
            // This whiteout fails if the trial has that path itself.
            let _ = path.parent().map(fs::create_dir_all);
            let _ = rustix::fs::mknodat(CWD, &path, FileType::CharacterDevice, Mode::empty(), 0);
        }
        // Unless it is volatile, the end of each trial syncs the whole file system. Checkpoints are synced anyway.
        let (upper_text, work_text) = (escaped(&upper), escaped(&work));
        let options = |more: &str| {
            let start = b"volatile,index=off,metacopy=off,lowerdir=.,upperdir=".as_slice();
            CString::new([start, &upper_text, b",workdir=", &work_text, more.as_bytes()].concat())
        };
        let own = (geteuid().as_raw(), getegid().as_raw());
        let (user, group) = hosting.user.map_or(own, |user| (user, user));
        // In a user namespace, an overlay cannot copy the files of others, and root could not read them. Groups
        // that the node has granted would seem to be missing.
        let about = fs::metadata(project)?;
        let may_map =
            user != 0 && hosting.groups.is_empty() && (about.uid(), about.gid()) == (user, group);
        // An absolute path would lead through the overlay.
        let work = work.strip_prefix(project).unwrap_or(&work);
        let locked = ["work", "work/incompat", "work/incompat/volatile"];
        Ok(Self(Arc::new(Steps {
            project: text(project)?,
            options: [options(",redirect_dir=off")?, options(",userxattr")?],
            maps: may_map.then(|| [user, group].map(|id| format!("{id} {id} 1"))),
            locked: locked.iter().map(|it| text(work.join(it))).collect::<Result<_, _>>()?,
            mounts: mounts(plan, workspace)?,
        })))
    }

    /// The command must start in the project.
    pub(super) fn mount_in(&self, command: &mut Command) {
        let steps = Arc::clone(&self.0);
        // SAFETY: it makes only system calls, and does not allocate.
        unsafe { command.pre_exec(move || steps.run()) };
    }
}

/// What must be written to directly: the shared entries, and Wallaby's own folders within the project.
fn mounts(plan: &Plan<'_>, workspace: &Workspace) -> io::Result<Vec<Mount>> {
    let (project, mut all) = (plan.project, Vec::new());
    let mut add = |source: Option<&Path>, target: &Path| -> io::Result<()> {
        let folders = target.ancestors().take_while(|it| *it != project).map(text);
        let mut path = folders.collect::<Result<Vec<_>, _>>()?;
        path.reverse();
        all.push(Mount { source: source.map(text).transpose()?, path });
        Ok(())
    };
    let within = |path: &Path| Some(path.strip_prefix(project).ok()?.to_owned());
    let within = |path: &Path| within(path).filter(|it| !it.is_empty());
    let trial = workspace.durable.as_ref().map(|it| it.path());
    let run = trial.and_then(|it| it.ancestors().find(|it| it.join("run.json").exists()));
    let folders = plan.shared.iter().map(Into::into);
    let own = [run, Some(&*workspace.path().canonicalize()?)].map(|it| it.and_then(within));
    for folder in folders.chain(own.into_iter().flatten()) {
        add(Some(&folder), &project.join(&folder))?;
    }
    if let Some(trials) = trial.and_then(Path::parent).filter(|it| within(it).is_some()) {
        // A search of the project must not find the files of other trials.
        add(None, trials)?;
        let files = workspace.files().canonicalize()?;
        add(within(&files).as_deref(), &files)?;
    }
    if plan.has_mlflow {
        all.push(Mount { source: Some(c".".into()), path: vec![text(BACK_DOOR)?] });
    }
    Ok(all)
}

fn check(result: i32) -> io::Result<()> {
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

fn mount(source: &CStr, target: &CStr, flags: c_ulong, options: &CStr) -> io::Result<()> {
    // The type is ignored where the source is a path.
    let (source, options) = (source.as_ptr(), options.as_ptr().cast());
    // SAFETY: all are live C strings.
    check(unsafe { libc::mount(source, target.as_ptr(), source, flags, options) })
}

fn unshare(flags: i32) -> io::Result<()> {
    // SAFETY: namespaces do not concern this process's memory or descriptors.
    check(unsafe { libc::unshare(flags) })
}

impl Steps {
    fn run(&self) -> io::Result<()> {
        let privileged = unshare(libc::CLONE_NEWNS);
        let is_privileged = privileged.is_ok();
        match &self.maps {
            Some(maps) if !is_privileged => enter_user_namespace(maps)?,
            _ => privileged?,
        }
        // Otherwise the mounts would also appear in the namespace of every other process.
        mount(c"", c"/", libc::MS_REC | libc::MS_SLAVE, c"")?;
        let options = &self.options[usize::from(!is_privileged)];
        let mounted = mount(c"overlay", &self.project, 0, options);
        for folder in &self.locked {
            let _ = rustix::fs::chmod(&**folder, Mode::RWXU);
        }
        mounted?;
        // The working directory is still the project beneath the overlay.
        for Mount { source, path } in &self.mounts {
            for folder in path {
                let _ = rustix::fs::mkdir(&**folder, Mode::RWXU);
            }
            let Some(target) = path.last() else { continue };
            match source {
                Some(source) => mount(source, target, libc::MS_BIND, c"")?,
                None => mount(c"tmpfs", target, 0, c"mode=755")?,
            }
        }
        Ok(rustix::process::chdir(&*self.project)?)
    }
}

fn enter_user_namespace([users, groups]: &[String; 2]) -> io::Result<()> {
    // After a change of user, the process's files in /proc would be root's.
    set_dumpable_behavior(DumpableBehavior::Dumpable)?;
    unshare(libc::CLONE_NEWUSER | libc::CLONE_NEWNS)?;
    let files = [c"/proc/self/setgroups", c"/proc/self/uid_map", c"/proc/self/gid_map"];
    for (path, line) in files.into_iter().zip(["deny", users, groups]) {
        let file = rustix::fs::open(path, OFlags::WRONLY | OFlags::CLOEXEC, Mode::empty())?;
        rustix::io::write(file, line.as_bytes())?;
    }
    Ok(())
}

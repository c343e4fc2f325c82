//! The embedded Python package `wallaby`, which users' scripts import and which runs them. It need
//! not be installed in their environment.

use super::Hosting;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{fs, io};

macro_rules! embedded {
    ($($name:literal),*) => {
        &[$(($name, include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../python/wallaby/", $name)))),*]
    };
}

/// The path and the text of every module. `build.rs` lists them.
const FILES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/package_files.rs"));

/// The Python interpreter: the node's setting, else `WALLABY_PYTHON`, else that of the virtual
/// environment in which Wallaby is installed, else `python3` on the path.
pub(crate) fn interpreter(hosting: &Hosting) -> OsString {
    let from_own_venv = || {
        let program = std::env::current_exe().ok()?;
        let environment = program.parent()?.parent()?.join("pyvenv.cfg");
        let is_other = std::env::var_os("VIRTUAL_ENV").is_some();
        (environment.exists() && !is_other).then(|| program.with_file_name("python3").into())
    };
    let configured = hosting.interpreter.clone().map(PathBuf::into_os_string);
    let configured =
        configured.or_else(|| std::env::var_os("WALLABY_PYTHON")).or_else(from_own_venv);
    configured.unwrap_or_else(|| "python3".into())
}

/// The directory that holds the package, within a process's folder.
pub(crate) fn module_path(folder: &Path) -> PathBuf {
    folder.join("module")
}

/// The directory whose `sitecustomize` installs a trial's hooks in every Python process.
pub(crate) fn startup_path(folder: &Path) -> PathBuf {
    module_path(folder).join("wallaby/_hooks/path")
}

/// Writes the package into a process's folder.
///
/// # Errors
/// There is no disk space.
pub(crate) fn write(folder: &Path) -> io::Result<()> {
    let package = module_path(folder).join("wallaby");
    let folders: BTreeSet<_> =
        FILES.iter().filter_map(|(name, _)| Path::new(name).parent()).collect();
    folders.iter().try_for_each(|folder| fs::create_dir_all(package.join(folder)))?;
    FILES.iter().try_for_each(|(name, text)| fs::write(package.join(name), text))
}

/// The package's script that runs users' code.
pub(crate) fn worker(folder: &Path) -> PathBuf {
    module_path(folder).join("wallaby/worker.py")
}

//! The embedded Python package `wallaby`, which users' scripts import and which runs them. It need
//! not be installed in their environment.

use super::Hosting;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{fs, io};

macro_rules! embedded {
    ($($name:literal),*) => { &[$(($name, include_str!(concat!("../../python/wallaby/", $name)))),*] };
}

const FILES: &[(&str, &str)] = embedded![
    "__init__.py",
    "array_content.py",
    "caller_state.py",
    "catalog.py",
    "checkpoint.py",
    "choices.py",
    "definitions.py",
    "determinism.py",
    "dynamic.py",
    "fingerprint.py",
    "foreign_names.py",
    "fork_safety.py",
    "identity.py",
    "inherit.py",
    "inputs.py",
    "keras_batches.py",
    "keras_losses.py",
    "keras_model.py",
    "legacy_identity.py",
    "lightning.py",
    "lightning_model.py",
    "loaded_modules.py",
    "loop.py",
    "manifest.py",
    "models.py",
    "new_process.py",
    "open_writers.py",
    "optuna/__init__.py",
    "optuna/_adapter.py",
    "optuna/_catalog.py",
    "optuna/_client.py",
    "optuna/_cluster.py",
    "optuna/_connection.py",
    "optuna/_convert.py",
    "optuna/_dataframe.py",
    "optuna/_frozen.py",
    "optuna/_interop.py",
    "optuna/_optimize.py",
    "optuna/_table.py",
    "optuna/artifacts.py",
    "optuna/distributions.py",
    "optuna/exceptions.py",
    "optuna/importance.py",
    "optuna/integration.py",
    "optuna/logging.py",
    "optuna/pruners.py",
    "optuna/samplers.py",
    "optuna/search_space.py",
    "optuna/storages.py",
    "optuna/study.py",
    "optuna/terminator.py",
    "optuna/trial.py",
    "optuna/visualization.py",
    "output_checks.py",
    "overlay.py",
    "partitions.py",
    "plan.py",
    "prior_results.py",
    "process.py",
    "programs.py",
    "progress.py",
    "project_code.py",
    "rank.py",
    "recorded_class.py",
    "runtime.py",
    "scoring.py",
    "scratch.py",
    "script.py",
    "shared_state.py",
    "skew.py",
    "source.py",
    "start.py",
    "startup/__init__.py",
    "startup/imports.py",
    "startup/path/sitecustomize.py",
    "startup/ranks.py",
    "startup/writes.py",
    "stored_code.py",
    "study.py",
    "transformers.py",
    "units.py",
    "worker.py"
];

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
    module_path(folder).join("wallaby/startup/path")
}

/// Writes the package into a process's folder.
///
/// # Errors
/// There is no disk space.
pub(crate) fn write(folder: &Path) -> io::Result<()> {
    let package = module_path(folder).join("wallaby");
    fs::create_dir_all(startup_path(folder))?;
    fs::create_dir_all(package.join("optuna"))?;
    FILES.iter().try_for_each(|(name, text)| fs::write(package.join(name), text))
}

/// The package's script that runs users' code.
pub(crate) fn worker(folder: &Path) -> PathBuf {
    module_path(folder).join("wallaby/worker.py")
}

//! Rejects URLs in path arguments and variables. An argument that takes URLs is a `String`.

use crate::error::Error;
use clap::builder::{PathBufValueParser, TypedValueParser};
use clap::{Arg, Command};
use std::any::TypeId;
use std::path::PathBuf;
use wallaby_util::local_path;

/// The variables that hold a path, besides those of the cluster's configuration.
const VARIABLES: [&str; 6] = [
    "WALLABY_CLUSTER",
    "WALLABY_PYTHON",
    "TMPDIR",
    "XDG_CACHE_HOME",
    "XDG_CONFIG_HOME",
    "XDG_STATE_HOME",
];

pub(super) fn check_variables() -> Result<(), Error> {
    for name in VARIABLES {
        let value = std::env::var_os(name).unwrap_or_default();
        local_path::check(value.as_ref())
            .map_err(|problem| Error::Usage(format!("{name}={}: {problem}", value.display())))?;
    }
    Ok(())
}

pub(super) fn rejecting_urls(command: Command) -> Command {
    command.mut_args(check_if_path).mut_subcommands(rejecting_urls)
}

fn check_if_path(argument: Arg) -> Arg {
    if argument.get_value_parser().type_id() != TypeId::of::<PathBuf>() {
        return argument;
    }
    let check = |path: PathBuf| local_path::check(&path).map(|()| path);
    argument.value_parser(PathBufValueParser::new().try_map(check))
}

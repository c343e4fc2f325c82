//! `wallaby devices`.

use super::{CommandResult, show};
use crate::api::responses::Device;
use crate::error::Code;
use crate::format::json;
use crate::format::table::aligned;
use crate::service::Service;
use clap::Args;
use wallaby_train::Registry;

/// List this machine's training devices, and why any is unavailable
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby devices
  wallaby run examples/digits.toml --set run.device=auto

Set `run.device` for a local run, or `node.device` for a cluster node. `auto`, the default of a run, \
picks a GPU that computes the CPU's values and is faster for the study.")]
pub(super) struct DevicesArgs {
    /// Print a JSON array of objects: device, name, ready, auto, problem
    #[arg(long)]
    json: bool,
}

pub(super) fn devices(args: &DevicesArgs, registry: &Registry) -> CommandResult {
    let devices = Service::new(None, None, registry).devices()?;
    let row = |device: &Device| {
        let state = match &device.problem {
            Some(problem) => format!("not used: {problem}"),
            None if device.auto => "ready, selected by `auto`".to_owned(),
            None => "ready".to_owned(),
        };
        vec![device.device.clone(), device.name.clone(), state]
    };
    let rows: Vec<_> = devices.iter().map(row).collect();
    show(&if args.json { json::text(&devices) } else { aligned(&rows) });
    Ok(Code::Done)
}

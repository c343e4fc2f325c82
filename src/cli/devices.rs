//! `wallaby devices`.

use super::{Outcome, show};
use crate::error::Code;
use crate::table::aligned;
use crate::{json, printed};
use clap::Args;
use wallaby_train::device::{DeviceError, DeviceKind, Devices, candidates};

/// List this machine's training devices, and why any is unavailable
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby devices
  wallaby run examples/digits.toml --set run.device=auto

The default is the CPU. Set `run.device` for a local run, or `node.device` for a cluster node. \
`auto` picks the best available device.")]
pub(super) struct DevicesArgs {
    /// Print a JSON array of objects: device, name, ready, auto, problem
    #[arg(long)]
    json: bool,
}

/// Something that computes, or a kind of which there is nothing.
struct Found {
    kind: DeviceKind,
    name: String,
    problem: Option<DeviceError>,
}

pub(super) fn devices(args: &DevicesArgs) -> Outcome {
    let found: Vec<Found> = DeviceKind::ALL.into_iter().flat_map(found).collect();
    let best = Devices::open(None)?.kind();
    let is_best = |it: &Found| it.kind == best && it.problem.is_none();
    show(&if args.json {
        let object = |it: &Found| printed::Device {
            device: it.kind.to_string(),
            name: it.name.clone(),
            ready: it.problem.is_none(),
            auto: is_best(it),
            problem: it.problem.as_ref().map(ToString::to_string),
        };
        json::text(found.iter().map(object).collect::<Vec<_>>())
    } else {
        let row = |it: &Found| {
            let state = match &it.problem {
                Some(problem) => format!("not used: {problem}"),
                None if is_best(it) => "ready, what `auto` takes".to_owned(),
                None => "ready".to_owned(),
            };
            vec![it.kind.to_string(), it.name.clone(), state]
        };
        aligned(&found.iter().map(row).collect::<Vec<_>>())
    });
    Ok(Code::Done)
}

fn found(kind: DeviceKind) -> Vec<Found> {
    match candidates(kind) {
        Err(problem) => vec![Found { kind, name: "-".to_owned(), problem: Some(problem) }],
        Ok(all) => {
            let found = all.into_iter();
            found.map(|it| Found { kind, name: it.name, problem: it.device.err() }).collect()
        }
    }
}

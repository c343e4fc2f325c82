//! `wallaby bench train`: training throughput for networks of typical sizes.

mod check;
mod launches;

use super::{CommandResult, show};
use crate::error::{Code, Error};
use crate::format::table::aligned;
use crate::run::device::case::{self, Case};
use crate::run::device::each_slot;
use crate::study_file::run_section::DEVICES;
use clap::Args;
use clap::builder::PossibleValuesParser;
use serde_json::json;
use std::time::{Duration, Instant};
use wallaby_train::{DeviceKind, Devices, Registry, UnitError};

/// Measure the training throughput of the built-in networks, or check a GPU
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby bench train
  wallaby bench train --device auto --slots 1 --model resnet
  wallaby bench train --check

The data is synthetic. mlp is 784-256-128-10; small is 64-32-10; cnn is 32-64-128 on 28 × 28 \
images; table is 256-128-1 on 13 numeric and 26 categorical features, each with 1,000 categories \
and a 16-dimensional embedding. linear and resnet get the same images, and transformer, gru and \
lstm a window of 48 steps, with their default sizes. Each slot trains its own network with adam \
and batch size 128 (32 for small). benches/peers/train.py compares with PyTorch.")]
pub(super) struct TrainArgs {
    /// Only this network; default: mlp, cnn, table and small, or all with --check and --launches
    #[arg(long, value_name = "NAME", value_parser = PossibleValuesParser::new(case::ALL))]
    model: Option<String>,
    /// Numbers of networks to train concurrently, one per slot
    #[arg(long, value_name = "N,…", value_delimiter = ',', default_values_t = [1, 2], value_parser = clap::value_parser!(u32).range(1..=1024))]
    slots: Vec<u32>,
    /// The device: auto, cpu, wgpu or cuda. With --check and --launches, cpu means the best GPU
    #[arg(long, value_name = "DEVICE", default_value = "cpu", value_parser = device)]
    device: RequestedDevice,
    /// Minimum training time of each, in seconds
    #[arg(long, value_name = "S", default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Train each network on a GPU and on the CPU, compare their losses and speeds, and repeat
    /// for equal bits. Prints a Markdown table, and exits with 10 if a check fails
    #[arg(long, conflicts_with_all = ["launches", "json", "slots"])]
    check: bool,
    /// Count the kernel launches, uploads and blocking reads of a training step on a GPU, and the
    /// longest serial loop of any thread
    #[arg(long, conflicts_with_all = ["seconds", "slots"])]
    launches: bool,
    /// Print a JSON array of objects: model, slots, samples_per_cpu_second, samples_per_second.
    /// With --launches: model, augmented, launches, uploads, blocking_reads, longest_loop, kernels
    #[arg(long)]
    json: bool,
}

/// The requested device; `None` selects the best available one.
#[derive(Debug, Clone, Copy)]
struct RequestedDevice(Option<DeviceKind>);

fn device(text: &str) -> Result<RequestedDevice, String> {
    let names = || DEVICES.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
    let found = DEVICES.iter().find(|(name, _)| *name == text);
    found
        .map(|(_, kind)| RequestedDevice(*kind))
        .ok_or_else(|| format!("expected one of {}", names()))
}

struct Throughput {
    model: &'static str,
    slots: u32,
    samples: u64,
    wall: Duration,
    cpu_time: Duration,
}

pub(super) fn train(args: &TrainArgs, registry: &Registry) -> CommandResult {
    let time = Duration::from_secs(args.seconds);
    let selected = |default: &[&'static str]| -> Vec<Case> {
        let names = args.model.as_deref().map_or(default.to_vec(), |name| vec![name]);
        names.into_iter().filter_map(|name| Case::named(name, registry)).collect()
    };
    let failed = |error: UnitError| Error::Unexpected(error.to_string());
    if args.launches || args.check {
        let gpus = Devices::open_gpus(args.device.0)?;
        let cases = selected(case::ALL);
        if args.launches {
            show(&launches::report(&cases, gpus.first(), args.json).map_err(failed)?);
            return Ok(Code::Done);
        }
        return Ok(if check::run(&cases, &gpus, time) { Code::Done } else { Code::CheckFailed });
    }
    let devices = Devices::open(args.device.0)?;
    let mut all = Vec::new();
    for case in selected(case::DEFAULT) {
        for slots in &args.slots {
            all.push(measure(&case, *slots, time, &devices).map_err(failed)?);
        }
    }
    show(&if args.json { as_json(&all) } else { table(&all) });
    Ok(Code::Done)
}

/// Trains one network per slot for at least `time`.
fn measure(
    case: &Case,
    slots: u32,
    time: Duration,
    devices: &Devices,
) -> Result<Throughput, UnitError> {
    let rows = case.rows(case.batches);
    let pass = |slot: u32, state: Option<&[u8]>| {
        Ok(case.train(devices.of_slot(slot), &rows, slot.into(), state)?.state)
    };
    // Warm-up: each slot's first pass compiles kernels and moves the data to the device.
    let states = each_slot(slots, |slot| pass(slot, None))?;
    let started = Instant::now();
    let processor = process_cpu_time();
    let passes = each_slot(slots, |slot| {
        let mut state = states[slot as usize].clone();
        let mut passes = 0u64;
        while started.elapsed() < time {
            state = pass(slot, Some(&state))?;
            passes += 1;
        }
        Ok(passes)
    })?;
    Ok(Throughput {
        model: case.name,
        slots,
        samples: passes.into_iter().sum::<u64>() * rows.1.rows() as u64,
        wall: started.elapsed(),
        cpu_time: process_cpu_time().saturating_sub(processor),
    })
}

/// The CPU time used by all threads of this process.
fn process_cpu_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

impl Throughput {
    fn per_second(&self, time: Duration) -> f64 {
        self.samples as f64 / time.as_secs_f64().max(1e-9)
    }
}

fn as_json(all: &[Throughput]) -> String {
    let object = |result: &Throughput| {
        json!({
            "model": result.model, "slots": result.slots,
            "samples_per_cpu_second": result.per_second(result.cpu_time),
            "samples_per_second": result.per_second(result.wall),
        })
    };
    format!("{:#}\n", all.iter().map(object).collect::<serde_json::Value>())
}

fn table(all: &[Throughput]) -> String {
    let head = ["model", "slots", "samples a CPU second", "samples a second"];
    let row = |result: &Throughput| {
        let [processor, wall] =
            [result.cpu_time, result.wall].map(|time| format!("{:.0}", result.per_second(time)));
        vec![result.model.to_owned(), result.slots.to_string(), processor, wall]
    };
    let head = head.map(str::to_owned).to_vec();
    aligned(&std::iter::once(head).chain(all.iter().map(row)).collect::<Vec<_>>())
}

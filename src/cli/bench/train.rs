//! `wallaby bench train`: training throughput for networks of typical sizes.

use super::{CommandResult, show};
use crate::error::{Code, Error};
use crate::format::table::aligned;
use crate::study_file::run_section::DEVICES;
use clap::Args;
use serde_json::json;
use std::time::{Duration, Instant};
use wallaby_core::ids::Digest;
use wallaby_core::parameter::complete;
use wallaby_core::seed::Seed;
use wallaby_core::value::{Config, Value};
use wallaby_data::{Category, ImageSize, Partition, Problem, Width};
use wallaby_train::{DeviceKind, Devices, Progress, Registry, Unit, UnitError, synthetic};

/// Measure the training throughput of four networks: two MLPs, a CNN and a tabular model
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby bench train
  wallaby bench train --device auto --slots 1

The data is synthetic. mlp is 784-256-128-10; small is 64-32-10; cnn is 32-64-128 on 28 × 28 \
images; table is 256-128-1 on 13 numeric and 26 categorical features, each with 1,000 categories \
and a 16-dimensional embedding. Each slot trains its own network with adam and batch size 128 \
(32 for small). benches/peers/train.py compares with PyTorch.")]
pub(super) struct TrainArgs {
    /// Only this network: mlp, cnn, table or small
    #[arg(long, value_name = "NAME", value_parser = ["mlp", "cnn", "table", "small"])]
    model: Option<String>,
    /// Numbers of networks to train concurrently, one per slot
    #[arg(long, value_name = "N,…", value_delimiter = ',', default_values_t = [1, 2], value_parser = clap::value_parser!(u32).range(1..=1024))]
    slots: Vec<u32>,
    /// The device: auto, cpu, wgpu or cuda
    #[arg(long, value_name = "DEVICE", default_value = "cpu", value_parser = device)]
    device: RequestedDevice,
    /// Minimum training time of each, in seconds
    #[arg(long, value_name = "S", default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Print a JSON array of objects: model, slots, samples_per_cpu_second, samples_per_second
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

/// A network and its synthetic training data.
struct Case {
    name: &'static str,
    family: &'static str,
    settings: Config,
    problem: Problem,
    rows: Partition,
}

struct Throughput {
    model: &'static str,
    slots: u32,
    samples: u64,
    wall: Duration,
    cpu_time: Duration,
}

pub(super) fn train(args: &TrainArgs, registry: &Registry) -> CommandResult {
    let devices = Devices::open(args.device.0)?;
    let mut all = Vec::new();
    for case in cases().filter(|case| args.model.as_ref().is_none_or(|name| name == case.name)) {
        for slots in &args.slots {
            let time = Duration::from_secs(args.seconds);
            let measured = case.measure(*slots, time, &devices, registry);
            all.push(measured.map_err(|error| Error::Unexpected(error.to_string()))?);
        }
    }
    show(&if args.json { as_json(&all) } else { table(&all) });
    Ok(Code::Done)
}

fn cases() -> impl Iterator<Item = Case> {
    let widths = |widths: &[i64]| Value::List(widths.iter().map(|width| (*width).into()).collect());
    let case = |name, family, settings: &[(&str, Value)], (problem, rows)| {
        let settings = settings.iter().map(|(name, value)| ((*name).to_owned(), value.clone()));
        Case { name, family, settings: settings.collect(), problem, rows }
    };
    let size = ImageSize { height: 28, width: 28, channels: 1 };
    let layers = ("hidden", widths(&[256, 128]));
    let narrow = [("hidden", widths(&[32])), ("batch_size", 32.into())];
    let blocks = [("channels", widths(&[32, 64])), ("hidden", widths(&[128]))];
    [
        case("mlp", "mlp", std::slice::from_ref(&layers), synthetic::images(1, 12_800, size, 10)),
        case("cnn", "cnn", &blocks, synthetic::images(1, 1_280, size, 10)),
        case("table", "mlp", &[layers, ("embedding", 16.into())], clicks(12_800)),
        case("small", "mlp", &narrow, synthetic::classification(1, 12_800, 64, 10)),
    ]
    .into_iter()
}

/// A table like those of click-through prediction: few numeric features, many categorical ones.
fn clicks(rows: usize) -> (Problem, Partition) {
    const CATEGORIES: usize = 26;
    const CLASSES: u32 = 1000;
    let (mut problem, mut table) = synthetic::regression(1, rows, 13);
    let drawn = synthetic::regression(2, rows, CATEGORIES).1.numbers;
    table.categories =
        drawn.iter().map(|value| (value.to_bits() >> 3) as i32 % CLASSES as i32).collect();
    table.width = Width { categories: CATEGORIES, ..table.width };
    let column = |index| Category { name: format!("c{index}"), classes: CLASSES };
    problem.inputs.categories = (0..CATEGORIES).map(column).collect();
    (problem, table)
}

impl Case {
    fn measure(
        &self,
        slots: u32,
        time: Duration,
        devices: &Devices,
        registry: &Registry,
    ) -> Result<Throughput, UnitError> {
        let family = registry.get(self.family).expect("it is built in");
        let mut settings = self.settings.clone();
        settings.entry("batch_size".to_owned()).or_insert(128.into());
        let config = &complete(&family.parameters(), &settings);
        let pass = |slot: u32, state: Option<&[u8]>| {
            let seed = Seed::of_study(u64::from(slot));
            let progress = Progress::default();
            let device = devices.of_slot(slot);
            let first = Unit::first(config, &self.problem, seed, device, &progress);
            let partition = Some(Digest::of(self.name.as_bytes()));
            let unit = Unit { state, partition, ..first };
            Ok::<_, UnitError>(family.train(&unit, &self.rows)?.state)
        };
        // Warm-up: each slot's first pass selects kernels and moves the data to the device.
        let first = |slot| pass(slot, None);
        let states = each_slot(slots, first)?;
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
            model: self.name,
            slots,
            samples: passes.into_iter().sum::<u64>() * self.rows.rows() as u64,
            wall: started.elapsed(),
            cpu_time: process_cpu_time().saturating_sub(processor),
        })
    }
}

/// Runs `work` for all slots concurrently, one thread each.
fn each_slot<T: Send>(
    slots: u32,
    work: impl Fn(u32) -> Result<T, UnitError> + Sync,
) -> Result<Vec<T>, UnitError> {
    let work = &work;
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..slots).map(|slot| scope.spawn(move || work(slot))).collect();
        threads.into_iter().map(|handle| handle.join().expect("no training panics")).collect()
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

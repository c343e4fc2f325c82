//! Times a study's own network on its own rows, on the GPUs and on the CPU.

use super::{attempt, each_slot};
use crate::run::launch::Execution;
use std::time::{Duration, Instant};
use wallaby_core::ids::Digest;
use wallaby_core::record::Creation;
use wallaby_core::seed::Seed;
use wallaby_core::value::{Config, Value};
use wallaby_data::{PartitionRows, RowSubset};
use wallaby_train::{Devices, Family, Progress, Unit, UnitError};

/// A pass is made longer until it takes this long, so that building the model counts little.
const PASS_MIN: Duration = Duration::from_millis(400);

/// Why the study should train on the CPU rather than on the devices of `execution`. `slots` is the user's choice.
pub(crate) fn why_slower(
    execution: &Execution,
    creation: &Creation,
    slots: Option<u32>,
) -> Option<String> {
    let (spec, gpus) = (&creation.spec, &execution.devices);
    // The middle of the space, or for another family one of its ends.
    let configs = [0.5, 0.0, 0.999].map(|at| spec.models.complete(spec.search.space.at(|_, _| at)));
    let mut models = configs.iter().filter_map(|config| execution.registry.of(config).ok());
    let (family, config) = models.find(|(family, _)| family.name() != "trees")?;
    let rows = execution.data.rows(*creation.manifest.partitions.first()?).ok()?;
    let race = Race { execution, family, config: &config, rows: &*rows };
    let used = |devices: &Devices| {
        u64::from(slots.unwrap_or(devices.slots())).min(spec.trials_max()).max(1) as u32
    };
    let cpu = Devices::cpu();
    if spec.models.families().any(|name| name == "trees") && used(gpus) < used(&cpu) {
        return Some(format!("would leave this study's trees only {} cores", used(gpus)));
    }
    // Cores work independently, while the slots of a GPU share it.
    let on_cpu = attempt(|| race.speed(&cpu, 1)).ok()? * f64::from(used(&cpu).min(cpu.slots()));
    match attempt(|| race.speed(gpus, used(gpus).min(gpus.slots()))) {
        Ok(on_gpus) if on_gpus >= on_cpu => None,
        Ok(on_gpus) => Some(format!(
            "trains this study's {} on {on_gpus:.0} rows a second, and the CPU on {on_cpu:.0}",
            family.name()
        )),
        Err(error) => Some(format!("cannot train this study's {}: {error}", family.name())),
    }
}

struct Race<'a> {
    execution: &'a Execution,
    family: &'a dyn Family,
    config: &'a Config,
    rows: &'a dyn PartitionRows,
}

impl Race<'_> {
    /// The rows per second of all these slots together.
    fn speed(&self, devices: &Devices, slots: u32) -> Result<f64, UnitError> {
        let mut count = match self.config.get("batch_size") {
            Some(Value::Int(size)) => (*size).max(1) as usize,
            _ => 1,
        };
        // The first pass compiles kernels.
        self.time(devices, slots, count.min(self.rows.rows()))?;
        while count < self.rows.rows() && self.time(devices, slots, count)? < PASS_MIN {
            count *= 4;
        }
        // A pass also moves its rows to the GPU, which a study does only once.
        let count = count.min(self.rows.rows());
        let time = self.time(devices, slots, count)?.min(self.time(devices, slots, count)?);
        Ok(count as f64 * f64::from(slots) / time.as_secs_f64())
    }

    fn time(&self, devices: &Devices, slots: u32, count: usize) -> Result<Duration, UnitError> {
        let head = RowSubset::new(self.rows, (0..count).collect());
        let partition = Some(Digest::of(format!("the first {count} rows").as_bytes()));
        let (problem, seed) = (&self.execution.data.problem, Seed::of_study(0));
        let began = Instant::now();
        each_slot(slots, |slot| {
            let progress = Progress::default();
            let first = Unit::first(self.config, problem, seed, devices.of_slot(slot), &progress);
            self.family.train(&Unit { partition, ..first }, &head)
        })?;
        Ok(began.elapsed())
    }
}

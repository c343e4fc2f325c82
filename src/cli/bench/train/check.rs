//! `wallaby bench train --check`: whether a GPU computes what the CPU does, repeats itself bit for
//! bit, and is faster. The output is Markdown, for a bug report.

use super::case::Case;
use super::{measure, show};
use crate::system::version;
use std::time::Duration;
use wallaby_train::{Device, Devices, UnitError};

/// Few enough that rounding errors have not yet sent the two devices on different paths.
const BATCHES: usize = 3;

/// The largest accepted relative difference between the devices' losses.
const TOLERANCE: f64 = 1e-3;

const HEADER: &str = "\
| Model | CPU loss | GPU loss | Difference | Repeats | CPU samples/s | GPU samples/s | Speed-up |
|---|---|---|---|---|---|---|---|
";

struct Comparison {
    cpu_loss: f64,
    gpu_loss: f64,
    repeats: bool,
    /// Samples per second with a search's default slots.
    cpu_speed: f64,
    gpu_speed: f64,
}

impl Comparison {
    fn difference(&self) -> f64 {
        (self.gpu_loss / self.cpu_loss - 1.0).abs()
    }

    fn agrees(&self) -> bool {
        self.difference() <= TOLERANCE
    }

    fn cells(&self) -> String {
        let Self { cpu_loss, gpu_loss, cpu_speed, gpu_speed, .. } = self;
        format!(
            "{cpu_loss:.6} | {gpu_loss:.6} | {:.0e}{} | {} | {cpu_speed:.0} | {gpu_speed:.0} | {:.2}",
            self.difference(),
            if self.agrees() { "" } else { " **too large**" },
            if self.repeats { "yes" } else { "**no**" },
            gpu_speed / cpu_speed,
        )
    }
}

/// Prints a row as each case ends, and returns whether all have passed.
pub(super) fn run(cases: &[Case], gpus: &Devices, time: Duration) -> bool {
    show(&format!(
        "Wallaby {} ({}) on {} {}: {} through {} with {} slots, beside {} CPU cores\n\n{HEADER}",
        version::VERSION,
        version::COMMIT,
        std::env::consts::OS,
        std::env::consts::ARCH,
        gpus.first().name().unwrap_or_default(),
        gpus.kind(),
        gpus.slots(),
        Devices::cpu().slots(),
    ));
    let mut failed = Vec::new();
    let mut errors = String::new();
    for case in cases {
        let comparison = compare(case, gpus, time);
        let cells = comparison.as_ref().map_or("**error**".to_owned(), Comparison::cells);
        show(&format!("| {} | {cells} |\n", case.name));
        if let Err(error) = &comparison {
            errors += &format!("\n{}:\n\n```\n{error}\n```\n", case.name);
        }
        if !comparison.is_ok_and(|comparison| comparison.agrees() && comparison.repeats) {
            failed.push(case.name);
        }
    }
    let verdict = match failed.as_slice() {
        [] => "All checks passed.".to_owned(),
        names => format!("Failed: {}.", names.join(", ")),
    };
    show(&format!(
        "{errors}\n{verdict} Losses follow {BATCHES} steps with dropout, clipping and augmentation, \
         and may differ by {TOLERANCE:.0e}.\n"
    ));
    failed.is_empty()
}

fn compare(case: &Case, gpus: &Devices, time: Duration) -> Result<Comparison, UnitError> {
    let (augmented, rows) = case.augmented().with_odd_sizes(BATCHES);
    let train = |device: &Device| augmented.train(device, &rows, 0, None);
    let cpu = Devices::cpu().tuned(true);
    let on_cpu = train(cpu.first())?;
    let on_gpu = train(gpus.first())?;
    // On each GPU, since a trial's units may run on any of them.
    let mut repeats = true;
    for slot in 0..gpus.count() {
        let again = train(gpus.of_slot(slot))?;
        repeats &= again.state == on_gpu.state && again.metrics == on_gpu.metrics;
    }
    let speed = |devices: &Devices| {
        measure(case, devices.slots(), time, devices)
            .map(|measured| measured.per_second(measured.wall))
    };
    Ok(Comparison {
        cpu_loss: augmented.loss(cpu.first(), &rows, &on_cpu.state)?,
        gpu_loss: augmented.loss(gpus.first(), &rows, &on_gpu.state)?,
        repeats,
        cpu_speed: speed(&cpu)?,
        gpu_speed: speed(gpus)?,
    })
}

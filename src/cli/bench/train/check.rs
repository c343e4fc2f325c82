//! `wallaby bench train --check`: whether a GPU computes what the CPU does, repeats itself bit for
//! bit, and is faster. The output is Markdown, for a bug report.

use super::{measure, show};
use crate::run::device::agreement::{Agreement, BATCHES, TOLERANCE};
use crate::run::device::case::Case;
use crate::system::version;
use std::time::Duration;
use wallaby_train::{Devices, UnitError};

const HEADER: &str = "\
| Model | CPU loss | GPU loss | Difference | Repeats | CPU samples/s | GPU samples/s | Speed-up |
|---|---|---|---|---|---|---|---|
";

struct Comparison {
    values: Agreement,
    /// Samples per second with a search's default slots.
    cpu_speed: f64,
    gpu_speed: f64,
}

impl Comparison {
    fn cells(&self) -> String {
        let Self { values, cpu_speed, gpu_speed } = self;
        let Agreement { cpu_loss, gpu_loss, repeats } = values;
        format!(
            "{cpu_loss:.6} | {gpu_loss:.6} | {:.0e}{} | {} | {cpu_speed:.0} | {gpu_speed:.0} | {:.2}",
            values.difference(),
            if values.is_close() { "" } else { " **too large**" },
            if *repeats { "yes" } else { "**no**" },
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
        if !comparison.is_ok_and(|it| it.values.is_close() && it.values.repeats) {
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
    let speed = |devices: &Devices| {
        measure(case, devices.slots(), time, devices)
            .map(|measured| measured.per_second(measured.wall))
    };
    Ok(Comparison {
        values: Agreement::of(case, gpus)?,
        cpu_speed: speed(&Devices::cpu())?,
        gpu_speed: speed(gpus)?,
    })
}

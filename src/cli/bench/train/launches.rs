//! `wallaby bench train --launches`: what one training step asks of a GPU.

use crate::format::table::aligned;
use crate::run::device::case::Case;
use serde::Serialize;
use std::collections::BTreeMap;
use wallaby_train::device::activity::{self, Activity};
use wallaby_train::{Device, UnitError};

#[derive(Serialize)]
struct Step {
    model: &'static str,
    /// With dropout, clipping and image augmentation.
    augmented: bool,
    launches: u64,
    uploads: u64,
    blocking_reads: u64,
    /// `None` if the step uses a kernel whose loops are not known.
    longest_loop: Option<usize>,
    kernels: BTreeMap<&'static str, u64>,
}

pub(super) fn report(cases: &[Case], gpu: &Device, json: bool) -> Result<String, UnitError> {
    let mut steps = Vec::new();
    for case in cases {
        steps.push(count(case, false, gpu)?);
        steps.push(count(&case.augmented(), true, gpu)?);
    }
    if json {
        return Ok(crate::format::json::text(&steps));
    }
    let head = ["model", "launches", "uploads", "blocking reads", "longest loop"];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    for step in &steps {
        rows.push(vec![
            format!("{}{}", step.model, if step.augmented { " +" } else { "" }),
            step.launches.to_string(),
            step.uploads.to_string(),
            step.blocking_reads.to_string(),
            step.longest_loop.map_or("unknown".to_owned(), |terms| terms.to_string()),
        ]);
    }
    Ok(aligned(&rows) + "+ with dropout, gradient clipping and image augmentation\n")
}

/// The difference between a pass of two steps and a pass of one, which cancels their setup.
fn count(case: &Case, augmented: bool, gpu: &Device) -> Result<Step, UnitError> {
    let pass = |batches: usize| -> Result<Activity, UnitError> {
        let rows = case.rows(batches);
        let (trained, activity) = activity::record(|| case.train(gpu, &rows, 0, None));
        trained.map(|_| activity)
    };
    let one = pass(1)?;
    let two = pass(2)?;
    let mut step = two.clone();
    for (kernel, launches) in &mut step.launches {
        *launches = launches.saturating_sub(one.launches.get(kernel).copied().unwrap_or(0));
    }
    step.launches.retain(|_, launches| *launches > 0);
    Ok(Step {
        model: case.name,
        augmented,
        launches: step.launches.values().sum(),
        uploads: two.uploads.saturating_sub(one.uploads),
        blocking_reads: two.blocking_reads.saturating_sub(one.blocking_reads),
        longest_loop: step.has_all_loops().then_some(step.longest_loop),
        kernels: step.launches,
    })
}

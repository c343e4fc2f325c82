//! Whether a study's `[resources]` can be met, and how many trials then run at once.

use crate::error::Error;
use crate::format::text::bytes_text;
use crate::study_file::StudyFile;
use std::sync::Arc;
use wallaby_actors::memory::granted;
use wallaby_core::resources::{Capacity, Request, WHOLE_GPU};
use wallaby_programs::Machine;
use wallaby_util::gpus::Gpus;

/// This machine, for a study that runs a program.
pub(crate) fn local_machine(file: &StudyFile) -> Option<Arc<Machine>> {
    let memory = || file.run.memory.unwrap_or_else(granted);
    file.workload().is_user_code().then(|| Machine::new(Gpus::discover(), memory(), file.run.slots))
}

/// The slots of a local run: one per core or per GPU share, and never more than fit.
pub(crate) fn local_slots(file: &StudyFile, machine: &Machine) -> Result<u32, Error> {
    let request = file.program.as_ref().map(|program| program.spec.resources).unwrap_or_default();
    let capacity = machine.capacity();
    require(&request, &[("this machine", capacity)])?;
    let default = if capacity.milligpus(&request) > 0 { u32::MAX } else { capacity.cpus };
    Ok(file.run.slots.unwrap_or(default).min(capacity.fits(&request, &[])))
}

fn gpus(milligpus: u32) -> f64 {
    f64::from(milligpus) / f64::from(WHOLE_GPU)
}

/// How the GPUs are shared, if the study leaves that to the default.
pub(crate) fn default_share(file: &StudyFile, machine: &Machine) -> Option<String> {
    let capacity = machine.capacity();
    let is_default = file.program.as_ref()?.spec.resources.milligpus.is_none() && capacity.gpus > 0;
    let share = gpus(capacity.default_milligpus);
    let total = capacity.gpus;
    is_default.then(|| {
        format!(
            "GPUs per trial: {share} of {total}; resources.gpus changes that, 0 runs on the CPUs"
        )
    })
}

/// Fails, showing the request and the capacities, unless some node can run a trial.
pub(crate) fn require(request: &Request, nodes: &[(&str, Capacity)]) -> Result<(), Error> {
    if nodes.iter().any(|(_, capacity)| capacity.fits(request, &[]) > 0) {
        return Ok(());
    }
    let figures = |node: Option<&Capacity>| {
        let parts = [
            request.milligpus.map(|milligpus| {
                format!("gpus = {}", node.map_or(gpus(milligpus), |node| node.gpus.into()))
            }),
            request.cpus.map(|cpus| format!("cpus = {}", node.map_or(cpus, |node| node.cpus))),
            request.memory.map(|bytes| {
                format!("memory = {}", bytes_text(node.map_or(bytes, |node| node.memory)))
            }),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
    };
    let available = crate::format::text::truncated_list(
        nodes.iter().map(|(name, node)| format!("{name} has {}", figures(Some(node)))),
    );
    let hints = [
        request
            .milligpus
            .map(|_| "; GPUs are those of CUDA_VISIBLE_DEVICES, nvidia-smi or rocminfo"),
        request.memory.map(|_| "; run.memory or node.memory sets the usable memory"),
    ];
    let hints: String = hints.into_iter().flatten().collect();
    Err(Error::Unfit(format!(
        "resources: a trial needs {}, but {available}: request less{hints}",
        figures(None)
    )))
}

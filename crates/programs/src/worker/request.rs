//! The line that starts a worker's unit, and the files that it names.

use super::{WorkRequest, Worker, with_heartbeats};
use crate::job::seed_number;
use crate::visit::Visit;
use crate::workspace::Workspace;
use crate::{Error, Hosting, Job, interrupted};
use serde_json::{Value as Json, json};
use std::fs;
use wallaby_core::workload::ProgramKind;

/// What the names of staged validation data start with. They stay as long as the process.
pub(super) const VALIDATION: &str = "validation";

impl Worker {
    pub(super) fn request(
        &mut self,
        job: &Job<'_>,
        work: &WorkRequest<'_, '_>,
    ) -> Result<Json, Error> {
        let hosting = job.hosting;
        let workspace = &self.process.workspace;
        let loaded = self.has_loaded(job);
        let state = match hosting.checkpoints.as_ref().filter(|store| store.input().is_some()) {
            Some(_) if loaded || work.kind == ProgramKind::HoppingFunction => None,
            Some(store) => {
                let path = workspace.stage_input("state", |path| fs::write(path, []))?;
                Some(with_heartbeats(job, || store.restore(&path)).map(|()| path))
            }
            None => work
                .state
                .map(|state| workspace.stage_input("state", |path| fs::write(path, state))),
        };
        let visit = work.visit.map(|visit| visit.borrow());
        let mut request = json!({
            "do": work.action,
            "config": job.hyperparameters(),
            "data": work.data,
            "trial": hosting.trial,
            "slot": hosting.slot,
            "trial_seed": seed_number(job.seed),
            "unit_seed": seed_number(work.unit_seed),
            "epoch": hosting.epoch,
            "epochs": hosting.epochs,
            "previous": hosting.history.as_ref().and_then(|history| history.metrics.as_ref()),
            "donor": job.donor(),
            "validation": [],
            "closes_epoch": hosting.closes_epoch,
            "state": state.transpose()?,
            "generators": self.generators.take(),
            "loaded": loaded,
            "stays": work.stays,
            "route": visit.as_ref().is_some_and(|visit| visit.has_route()) && !work.is_lossy,
            "next": workspace.output_path(),
            "check": work.check,
            "predict": work.predicts,
        });
        let partition = match &visit {
            Some(visit) => of_stop(workspace, visit)?,
            None => stage(workspace, hosting, 1, work.rows)?,
        };
        for (name, value) in partition.as_object().into_iter().flatten() {
            request[name] = value.clone();
        }
        Ok(request)
    }
}

/// The fields of a request that differ between the partitions of a unit.
pub(super) fn of_stop(workspace: &Workspace, visit: &Visit<'_>) -> Result<Json, Error> {
    let stop = visit.current();
    let mut fields = stage(workspace, &stop.hosting, visit.len(), &[])?;
    fields["data"] = stop.description.clone();
    fields["unit_seed"] = seed_number(stop.seed).into();
    fields["closes_epoch"] = stop.hosting.closes_epoch.into();
    fields["ends_visit"] = stop.ends_visit.into();
    Ok(fields)
}

/// Stages the unit's partition of this number. `encoded` has it, unless `hosting` names its files.
fn stage(
    workspace: &Workspace,
    hosting: &Hosting,
    number: usize,
    encoded: &[u8],
) -> Result<Json, Error> {
    let stage =
        |shards: &Vec<_>| workspace.stage_shards(&format!("shard-{number}"), shards, hosting);
    let shards = hosting.shards.as_ref().map(stage).transpose()?;
    let name = format!("rows-{number}");
    let rows = match &hosting.rows {
        _ if shards.is_some() => None,
        Some(rows) if hosting.user.is_none() => {
            Some(std::path::absolute(rows).map_err(interrupted)?)
        }
        // Another user cannot read the blob store.
        Some(rows) => Some(workspace.stage_input(&name, |path| fs::copy(rows, path).map(drop))?),
        None => Some(workspace.stage_input(&name, |path| fs::write(path, encoded))?),
    };
    Ok(json!({ "rows": rows, "shards": shards }))
}

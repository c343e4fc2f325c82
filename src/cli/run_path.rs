//! Resolves a command's arguments to a service and the study that they name.

use crate::api::requests::StudyRef;
use crate::cluster::ClusterArgs;
use crate::error::Error;
use crate::service::Service;
use clap::Args;
use std::path::PathBuf;
use wallaby_core::spec::is_name;
use wallaby_train::Registry;

/// A run folder, or a study of a cluster.
#[derive(Debug, Clone, Args)]
pub(super) struct RunPath {
    /// A run folder, such as runs/digits-1, or the name of a cluster study
    #[arg(value_name = "RUN")]
    run: PathBuf,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl RunPath {
    /// A run folder wins over a cluster study of the same name, unless `--cluster` is given.
    pub(super) fn open(&self, registry: &Registry) -> Result<(Service, StudyRef), Error> {
        let is_run = self.run.join("run.json").exists() && !self.cluster.is_named();
        if let Some(name) = self.run.to_str().filter(|name| is_name(name) && !is_run)
            && let Some(client) = self.cluster.client_if_any()?
        {
            return Ok((
                Service::new(None, Some(client), registry),
                StudyRef::Cluster(name.to_owned()),
            ));
        }
        Ok((Service::new(None, None, registry), StudyRef::Local(self.run.clone())))
    }
}

/// The flag of the commands that change a cluster's study.
#[derive(Debug, Clone, Copy, Args)]
pub(super) struct Force {
    /// Change a cluster study although it belongs to another user
    #[arg(long)]
    pub(super) force: bool,
}

/// A [`RunPath`] that a command changes.
#[derive(Debug, Clone, Args)]
pub(super) struct ChangedRun {
    #[command(flatten)]
    path: RunPath,
    #[command(flatten)]
    force: Force,
}

impl ChangedRun {
    pub(super) fn open(&self, registry: &Registry) -> Result<(Service, StudyRef), Error> {
        let (service, study) = self.path.open(registry)?;
        Ok((service.forcing(self.force.force), study))
    }
}

/// Connects to the cluster, for commands that require one.
pub(super) fn connect(cluster: &ClusterArgs, registry: &Registry) -> Result<Service, Error> {
    Ok(Service::new(None, Some(cluster.client()?), registry))
}

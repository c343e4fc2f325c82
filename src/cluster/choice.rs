//! Resolves which cluster a command refers to. Never connects.

use super::config::{ClusterConfig, ConfigFlags, ConfigOverrides};
use super::login::Login;
use super::{Client, ClusterError};
use crate::error::Error;
use clap::Args;
use std::path::PathBuf;

/// The variable that names the cluster.
const VARIABLE: &str = "WALLABY_CLUSTER";

/// The flag that names the cluster.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct ClusterArgs {
    /// The cluster's folder or configuration file [variable: WALLABY_CLUSTER]
    #[arg(long, value_name = "PATH")]
    cluster: Option<PathBuf>,
}

impl ClusterArgs {
    /// Whether `--cluster` was given.
    pub(crate) fn is_named(&self) -> bool {
        self.cluster.is_some()
    }

    /// The selected cluster's configuration, if any. `--cluster` is used as it is. Otherwise
    /// environment variables override the file in `WALLABY_CLUSTER`, and the saved `wallaby login`
    /// comes last.
    ///
    /// # Errors
    /// The configuration is unreadable or invalid.
    pub(crate) fn config(&self) -> Result<Option<ClusterConfig>, Error> {
        self.config_with(&ConfigOverrides::from_environment(&ConfigFlags::default()))
    }

    /// The path that `--cluster` has given.
    pub(crate) fn path(&self) -> Option<&std::path::Path> {
        self.cluster.as_deref()
    }

    /// [`ClusterArgs::config`] with these overrides instead of the environment's.
    ///
    /// # Errors
    /// The same.
    pub(crate) fn config_with(
        &self,
        overrides: &ConfigOverrides,
    ) -> Result<Option<ClusterConfig>, Error> {
        if let Some(path) = &self.cluster {
            return ClusterConfig::read(path, &ConfigOverrides::none()).map(Some);
        }
        match std::env::var_os(VARIABLE).filter(|path| !path.is_empty()) {
            Some(path) => ClusterConfig::read(&PathBuf::from(path), overrides).map(Some),
            None => Ok(ClusterConfig::from_variables(overrides)?.or_else(Login::cluster)),
        }
    }

    /// A client of the selected cluster, if any.
    ///
    /// # Errors
    /// As for [`ClusterArgs::config`], or the secret cannot be read.
    pub(crate) fn client_if_any(&self) -> Result<Option<Client>, Error> {
        Ok(self.config()?.map(Client::new).transpose()?)
    }

    /// A client of the selected cluster.
    ///
    /// # Errors
    /// Also if no cluster is configured.
    pub(crate) fn client(&self) -> Result<Client, Error> {
        Ok(self.client_if_any()?.ok_or(ClusterError::NotConfigured)?)
    }
}

//! `submit --env`: environment variables that travel with a study, encrypted with the cluster's secret.

use super::Service;
use super::submit::stored_records;
use crate::api::roles::Operation;
use crate::cluster::block_on;
use crate::error::Error;
use crate::run::launch::PreparedStudy;
use crate::run::recorded::metadata_of;
use std::collections::BTreeMap;
use wallaby_actors::cluster::operations;
use wallaby_core::record::Creation;
use wallaby_core::study::Study;

const BYTES_MAX: usize = 32 << 10;

impl Service {
    /// Gives the studies that it submits or revises these variables of this process.
    pub(crate) fn with_variables(mut self, names: &[String]) -> Result<Self, Error> {
        if names.is_empty() {
            return Ok(self);
        }
        let values = names.iter().map(|name| Ok((name.clone(), value_of(name)?)));
        let values: BTreeMap<String, String> = values.collect::<Result<_, Error>>()?;
        let bytes: usize = values.values().map(String::len).sum();
        if bytes > BYTES_MAX {
            return Err(Error::Usage(format!(
                "--env: {bytes} bytes, expected at most {BYTES_MAX}"
            )));
        }
        let client = self.client(Operation::BeginStudy)?;
        self.variables = block_on(client.call(operations::encrypt_variables(&values)))?;
        Ok(self)
    }

    pub(super) fn add_variables(
        &self,
        mut prepared: PreparedStudy,
    ) -> Result<PreparedStudy, Error> {
        if !self.variables.is_empty() {
            if !prepared.creation.spec.workload().is_user_code() {
                self.warn("--env has no effect on built-in models");
                return Ok(prepared);
            }
            let mut facts = metadata_of(&prepared.creation)?;
            facts.variables.clone_from(&self.variables);
            prepared.creation.manifest.problem = facts.to_json();
        }
        Ok(prepared)
    }

    /// Variables go only to their supplier's code. So a revision without its own inherits them only if the study's
    /// owner has supplied them, and makes the revision.
    pub(super) fn pass_on_variables(
        &self,
        stored: &Creation,
        revised: &mut Creation,
        is_guest: bool,
    ) -> Result<(), Error> {
        let (before, mut facts) = (metadata_of(stored)?, metadata_of(revised)?);
        if facts.variables.is_empty() && !is_guest && !before.has_guest_variables {
            facts.variables = before.variables;
        } else if facts.variables.is_empty() && !before.variables.is_empty() {
            let names = before.variables.into_keys().collect::<Vec<_>>().join(",");
            self.warn(&format!(
                "this revision does not get the variables that were supplied for other code; pass your own with \
                 `submit --accept-changes --env {names}`"
            ));
        }
        facts.has_guest_variables = is_guest && !facts.variables.is_empty();
        revised.manifest.problem = facts.to_json();
        Ok(())
    }

    /// A study that exists keeps its variables unless it is revised.
    pub(crate) fn warn_of_kept_variables(&self, study: &str) -> Result<(), Error> {
        if self.variables.is_empty() {
            return Ok(());
        }
        let records = block_on(stored_records(self.client(Operation::BeginStudy)?, study))?;
        if let Ok(stored) = Study::replay(&records)
            && stored.creation.spec.workload().is_user_code()
            && metadata_of(&stored.creation)?.variables != self.variables
        {
            self.warn(&format!(
                "{study} keeps the variables that it has; --accept-changes gives it the new ones"
            ));
        }
        Ok(())
    }
}

/// An error never has the value, not even one that follows the name.
fn value_of(text: &str) -> Result<String, Error> {
    let name = text.split('=').next().unwrap_or_default();
    let problem = match std::env::var(name) {
        _ if name != text => "expected only a name: export the value first",
        _ if name.ends_with("_VISIBLE_DEVICES") || ["HOME", "TMPDIR", "PATH"].contains(&name) => {
            "each node sets it for its trials"
        }
        Ok(value) => return Ok(value),
        Err(_) => "it is not set here, or not UTF-8: export it first",
    };
    Err(Error::Usage(format!("--env {name}: {problem}")))
}

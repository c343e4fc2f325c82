//! Cleans the studies of a cluster: deletes the checkpoints of the trials that they do not keep.

use super::Service;
use crate::api::roles::Operation;
use crate::cluster::block_on;
use crate::error::Error;
use wallaby_actors::cluster::api_types::{StudyInfo, StudyPhase};
use wallaby_actors::cluster::operations;
use wallaby_core::ids::Timestamp;

/// What cleaning a study would delete.
pub(crate) struct Cleanable {
    pub(crate) study: String,
    /// The number of checkpoints and their size, or why they stay.
    pub(crate) amount: Result<(u64, u64), String>,
    /// When `cluster.clean_after` deletes them.
    pub(crate) due: Option<Timestamp>,
}

impl Service {
    /// For these studies, or else for all, those that have ended first.
    pub(crate) fn cleanable(&self, names: &[String]) -> Result<Vec<Cleanable>, Error> {
        let client = self.client(Operation::ShowLoad)?;
        let mut studies = if names.is_empty() { self.status(None)? } else { Vec::new() };
        studies.sort_by_key(|study| study.updated_at);
        for name in names {
            studies.extend(self.status(Some(name))?);
        }
        let describe = |study: StudyInfo| Cleanable {
            amount: match study.phase {
                // For a named one, the cluster answers that.
                _ if study.is_foreign && names.is_empty() && !client.is_forcing() => {
                    Err(format!("it belongs to {}; --force cleans it too", study.label.owner()))
                }
                StudyPhase::Ended => Ok(study.cleanable.unwrap_or_default()),
                _ => Err("it has not ended".to_owned()),
            },
            due: study.cleaned_at.map(Timestamp),
            study: study.name,
        };
        Ok(studies.into_iter().map(describe).collect())
    }

    pub(crate) fn clean(&self, study: &str) -> Result<(), Error> {
        Ok(block_on(self.client(Operation::CleanStudy)?.call(operations::clean_study(study)))?)
    }
}

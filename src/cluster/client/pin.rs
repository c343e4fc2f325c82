//! Pins the id of the cluster that a secret was first used with, in a file next to the secret, so
//! that two clusters with the same secret are never confused.

use crate::cluster::ClusterError;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use wallaby_actors::cluster::api_types::{ANCESTORS_HEADER, CLUSTER_HEADER};
use wallaby_links::peers::PeerResponse;

/// The id of the cluster that a client expects.
pub(super) struct ClusterPin {
    file: PathBuf,
    cluster: Mutex<Option<String>>,
}

fn pin_file(secret_file: &Path) -> PathBuf {
    secret_file.with_extension("id")
}

/// A restored or recovered cluster has a new ID, which clients with this secret are to accept.
pub(crate) fn forget_cluster(secret_file: &Path) {
    // If this fails, the next command says which file to remove.
    let _ = std::fs::write(pin_file(secret_file), "");
}

impl ClusterPin {
    /// Loads the pin for this secret: `cluster.id` next to `cluster.secret`.
    pub(super) fn of(secret_file: &Path) -> Self {
        let file = pin_file(secret_file);
        let known = std::fs::read_to_string(&file).ok().map(|text| text.trim().to_owned());
        Self { file, cluster: Mutex::new(known.filter(|known| !known.is_empty())) }
    }

    pub(super) fn id(&self) -> Option<String> {
        self.cluster.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Checks that a response comes from the pinned cluster or its successor. The first response
    /// sets the pin.
    pub(super) fn check(&self, address: &str, response: &PeerResponse) -> Result<(), ClusterError> {
        let header_value =
            |header| response.headers.get(header).and_then(|value| value.to_str().ok());
        // A node that has not joined a cluster sends no id.
        let Some(found) = header_value(CLUSTER_HEADER) else { return Ok(()) };
        let mut cluster = self.cluster.lock().unwrap_or_else(PoisonError::into_inner);
        let mut ancestors = header_value(ANCESTORS_HEADER).into_iter().flat_map(|it| it.split(','));
        match cluster.as_deref() {
            Some(expected) if expected == found => Ok(()),
            Some(expected) if !ancestors.any(|it| it == expected) => {
                let address = address.to_owned();
                let found = found.to_owned();
                let expected = expected.to_owned();
                let file = self.file.clone();
                Err(ClusterError::OtherCluster { address, found, expected, file })
            }
            _ => {
                *cluster = Some(found.to_owned());
                // If the file is not writable, the pin lasts for this command only.
                let _ = std::fs::write(&self.file, format!("{found}\n"));
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(cluster: &str) -> PeerResponse {
        let mut headers = http::HeaderMap::new();
        headers.insert(CLUSTER_HEADER, cluster.parse().unwrap());
        PeerResponse { status: http::StatusCode::OK, headers, body: bytes::Bytes::new() }
    }

    #[test]
    fn a_secret_belongs_to_the_first_cluster_that_it_was_used_with() {
        let folder = tempfile::tempdir().unwrap();
        let secret = folder.path().join("cluster.secret");
        let pin = ClusterPin::of(&secret);
        pin.check("a:1", &response("01")).unwrap();
        let other = pin.check("b:1", &response("02")).unwrap_err().to_string();
        assert!(other.starts_with("b:1 belongs to cluster 02, expected 01"), "{other}");
        assert!(other.ends_with("cluster.id"), "{other}");
        ClusterPin::of(&secret).check("b:1", &response("02")).unwrap_err();
        let mut successor = response("03");
        successor.headers.insert(ANCESTORS_HEADER, "01".parse().unwrap());
        pin.check("c:1", &successor).unwrap();
        pin.check("a:1", &response("01")).unwrap_err();
        std::fs::remove_file(folder.path().join("cluster.id")).unwrap();
        ClusterPin::of(&secret).check("b:1", &response("02")).unwrap();
    }
}

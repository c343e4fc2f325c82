//! The state of a mirror.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The warning for [`MirrorInfo::keeps_deleted`].
pub const KEEPS_DELETED: &str = "its bucket has versioning, and keeps every checkpoint that is deleted: \
    suspend versioning, or add a lifecycle rule that expires noncurrent versions and delete markers";

/// How far a mirror is behind.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MirrorInfo {
    /// The bucket and prefix, or the folder.
    pub location: String,
    /// It has everything that is older than this. Absent until its writer has updated it once.
    pub seconds_behind: Option<u64>,
    /// Data files and best checkpoints that it lacks, because no live node has them.
    pub missing: u64,
    /// Whether its bucket has versioning, and so keeps what is deleted.
    pub keeps_deleted: bool,
    /// Why the last update failed.
    pub error: Option<String>,
}

impl fmt::Display for MirrorInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(format!("the mirror {}", self.location).trim_end())?;
        match self.seconds_behind {
            Some(seconds) => write!(f, " is at most {} s behind", seconds + 1)?,
            None => f.write_str(" has not been updated yet")?,
        }
        if self.missing > 0 {
            write!(
                f,
                ", and lacks {} data files or best checkpoints that cannot be read",
                self.missing
            )?;
        }
        self.error.iter().try_for_each(|error| write!(f, ": {error}"))?;
        if self.keeps_deleted { write!(f, "; {KEEPS_DELETED}") } else { Ok(()) }
    }
}

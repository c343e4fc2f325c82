//! Decides which files a new process gets.

use crate::folder::Leftover;
use crate::{Terms, Unit};

pub(crate) const LATER_SAVE: &str = "a save after the last report was not used; if the program keeps its own \
    position, model.resumes = \"latest\" continues from such a save";
pub(crate) const TORN_SAVE: &str = "the program was ended in the middle of a save, and continues from the one \
    before; if it saves on SIGTERM, raise budget.grace_period";
const STARTS_OVER: &str = "an interrupted program had saved files, and started again with an empty folder; \
    with model.resumes = \"latest\" it finds its folder as it left it";

/// What is in the folder when a process starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartFolder {
    Empty,
    /// The files of the unit's checkpoint.
    Restored,
    /// What the previous process has left there.
    AsLeft,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Start {
    pub folder: StartFolder,
    /// What was left is not used, and not in the store. It is moved away, and never deleted.
    pub sets_aside: bool,
    /// The process is taken to continue after the recorded epochs, until its reports say otherwise.
    pub is_restored: bool,
    /// Its folder has a save that is not in the store.
    pub has_unstored_save: bool,
    /// The value of `$WALLABY_EPOCH`.
    pub evaluations: u32,
    pub(crate) warning: Option<String>,
}

impl Start {
    pub fn plan(terms: &Terms, unit: &Unit, leftover: &Leftover) -> Self {
        let before = &unit.before;
        let is_latest = terms.resumes_latest();
        let is_restored = is_latest || terms.resumes() && !before.is_inexact;
        let folder = match leftover {
            Leftover::Save { .. } if is_latest => StartFolder::AsLeft,
            Leftover::Stored { is_intact: true, .. } if is_latest && !unit.is_clone => {
                StartFolder::AsLeft
            }
            _ if is_restored && before.has_progress() => StartFolder::Restored,
            _ => StartFolder::Empty,
        };
        let warning = match leftover {
            Leftover::Save { .. } | Leftover::Torn | Leftover::Stored { has_saves: true, .. }
                if !terms.resumes() => Some(STARTS_OVER.to_owned()),
            Leftover::Save { .. } if !is_latest => Some(LATER_SAVE.to_owned()),
            Leftover::Save { was_open } => was_open.as_ref().map(|path| format!(
                "{path} was being written shortly before the program died, and may be incomplete; the program \
                 continues from the save before only if it fails on this one"
            )),
            Leftover::Torn => Some(TORN_SAVE.to_owned()),
            _ => None,
        };
        let is_stored = matches!(leftover, Leftover::Nothing | Leftover::Stored { .. });
        Self {
            folder,
            sets_aside: folder != StartFolder::AsLeft && !is_stored,
            is_restored,
            has_unstored_save: is_latest && matches!(leftover, Leftover::Save { .. }),
            evaluations: if is_restored { before.evaluations.unwrap_or(before.reports) } else { 0 },
            warning,
        }
    }

    /// Whether the process continues from any earlier work.
    pub fn is_resumed(&self, unit: &Unit) -> bool {
        self.is_restored && (self.has_unstored_save || unit.before.has_progress())
    }
}

//! Issues the fences of this term, and knows which untracked attempts may still count.

use super::UnitAttempt;
use crate::ids::{Fence, Term, TrialId};
use std::collections::{BTreeMap, BTreeSet};

/// Fences only increase, and a trial's new attempt supersedes its orphan.
#[derive(Debug)]
pub(super) struct Attempts {
    newest: Fence,
    /// Attempts that were lost with their node, and that nothing has superseded.
    orphans: BTreeMap<TrialId, UnitAttempt>,
    /// Attempts of earlier leaders whose failure was handled. Nodes repeat their last results, and not
    /// every failure is recorded.
    inherited_failures: BTreeSet<Fence>,
}

impl Attempts {
    pub(super) fn new(term: Term) -> Self {
        let newest = Fence { term, attempt: 0 };
        Self { newest, orphans: BTreeMap::new(), inherited_failures: BTreeSet::new() }
    }

    pub(super) fn begin(&mut self, trial: TrialId) -> Fence {
        self.forget_orphan(trial);
        self.newest.attempt += 1;
        self.newest
    }

    pub(super) fn newest(&self) -> Fence {
        self.newest
    }

    /// Whether an earlier leader started the attempt.
    pub(super) fn is_inherited(&self, attempt: &UnitAttempt) -> bool {
        attempt.fence.term < self.newest.term
    }

    pub(super) fn add_orphan(&mut self, attempt: UnitAttempt) {
        self.orphans.insert(attempt.unit.trial, attempt);
    }

    pub(super) fn is_orphan(&self, attempt: &UnitAttempt) -> bool {
        self.orphans.get(&attempt.unit.trial) == Some(attempt)
    }

    pub(super) fn forget_orphan(&mut self, trial: TrialId) {
        self.orphans.remove(&trial);
    }

    /// Returns false if a node repeats the failure of an inherited attempt.
    pub(super) fn note_failure(&mut self, attempt: &UnitAttempt) -> bool {
        !self.is_inherited(attempt) || self.inherited_failures.insert(attempt.fence)
    }
}

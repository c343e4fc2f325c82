//! The point from which a converted study follows today's rules, and what a study of format 1 lacks.

use crate::ids::{Digest, TrialId};
use crate::study::Study;

/// The numerics class of all units of format 1, whose kernels no later build has.
pub const FORMAT_1_CLASS: Digest = Digest([0xf1; 32]);

/// Which part of a study follows today's rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Upgrade {
    /// Nothing so far. It needs a [`StudyUpgraded`](crate::record::Record::StudyUpgraded) record to continue.
    Pending,
    /// The trials from this one on.
    From(TrialId),
}

impl Study {
    /// Whether all its records so far follow the rules of an earlier release.
    pub fn awaits_upgrade(&self) -> bool {
        self.upgrade == Some(Upgrade::Pending)
    }

    /// The first trial that was proposed under today's rules; `None` if the whole study follows them.
    pub fn upgraded_from(&self) -> Option<TrialId> {
        Some(match self.upgrade? {
            Upgrade::Pending => TrialId(self.trials.len() as u32),
            Upgrade::From(trial) => trial,
        })
    }

    /// Whether a trial, and the checkpoint that it started from, were trained under today's rules alone.
    pub fn is_replayable(&self, trial: TrialId) -> bool {
        let Some(first) = self.upgraded_from() else { return true };
        let donor = |id: &TrialId| Some(self.trial(*id)?.from?.0);
        std::iter::successors(Some(trial), donor).all(|id| id >= first)
    }

    /// Whether its data file still yields its partitions. Format 1 cut the rows differently.
    pub fn can_rebuild_partitions(&self) -> bool {
        !self.began_in_format_1()
    }

    /// Whether a tie in the objective goes to the lower validation loss. Format 1 kept only the earlier
    /// checkpoint of a tie.
    pub(crate) fn breaks_ties_by_loss(&self) -> bool {
        !self.began_in_format_1()
    }

    /// The state after a term has begun in this numerics class. Only that class marks a migrated study.
    pub(crate) fn upgrade_in(&self, numerics: Digest) -> Option<Upgrade> {
        if numerics == FORMAT_1_CLASS { Some(Upgrade::Pending) } else { self.upgrade }
    }

    fn began_in_format_1(&self) -> bool {
        self.numerics.first() == Some(&FORMAT_1_CLASS)
    }
}

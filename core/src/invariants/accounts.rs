//! The auditor's accounts of all active trials, also indexed by their newest checkpoint.

use super::Violation;
use super::account::Account;
use crate::ids::{Digest, Seq, TrialId};
use crate::study::Study;
use std::collections::{BTreeMap, BTreeSet};

/// The accounts by trial.
#[derive(Debug, Clone, Default)]
pub(super) struct Accounts {
    trials: BTreeMap<TrialId, Account>,
    states: BTreeSet<(Digest, TrialId)>,
}

impl Accounts {
    pub(super) fn of(study: &Study) -> Self {
        let trials: BTreeMap<TrialId, Account> =
            study.active().map(|trial| (trial.id, Account::of(trial))).collect();
        let states = trials.iter().filter_map(|(id, account)| Some((account.state()?, *id)));
        Self { states: states.collect(), trials }
    }

    /// Opens the account of a trial proposed by record `seq`.
    pub(super) fn open(&mut self, trial: TrialId, seq: Seq) {
        self.trials.insert(trial, Account::new(seq));
    }

    /// Opens accounts for the trials with existing checkpoints that record `seq` has activated.
    pub(super) fn open_others(&mut self, study: &Study, seq: Seq) {
        for trial in study.active() {
            if self.trials.contains_key(&trial.id) {
                continue;
            }
            let mut account = Account::of(trial);
            account.wait_for(seq);
            self.states.extend(account.state().map(|state| (state, trial.id)));
            self.trials.insert(trial.id, account);
        }
    }

    /// Closes the account of a trial that has ended.
    pub(super) fn close(&mut self, trial: TrialId) {
        let state = self.trials.remove(&trial).and_then(|account| account.state());
        if let Some(state) = state {
            self.states.remove(&(state, trial));
        }
    }

    pub(super) fn get(&self, trial: TrialId) -> Option<&Account> {
        self.trials.get(&trial)
    }

    /// Applies a change to a trial's account. An unknown trial violates invariant `number`.
    pub(super) fn change(
        &mut self,
        trial: TrialId,
        number: u8,
        change: impl FnOnce(&mut Account) -> Result<(), Violation>,
    ) -> Result<(), Violation> {
        let account = self.trials.get_mut(&trial);
        let unknown = || Violation { number, detail: format!("{trial} is not running") };
        let account = account.ok_or_else(unknown)?;
        let before = account.state();
        let outcome = change(account);
        let after = account.state();
        if let Some(before) = before.filter(|_| before != after) {
            self.states.remove(&(before, trial));
        }
        self.states.extend(after.map(|state| (state, trial)));
        outcome
    }

    /// Requires record `seq` to be durable before any unit starts.
    pub(super) fn all_wait_for(&mut self, seq: Seq) {
        for account in self.trials.values_mut() {
            account.wait_for(seq);
        }
    }

    /// A trial whose newest checkpoint is `state`.
    pub(super) fn trial_at(&self, state: &Digest) -> Option<TrialId> {
        let trials = (*state, TrialId(0))..=(*state, TrialId(u32::MAX));
        self.states.range(trials).next().map(|(_, trial)| *trial)
    }
}

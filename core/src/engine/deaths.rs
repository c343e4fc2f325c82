//! Recent node failures and the trials that were running, as evidence for whether a lost unit
//! caused its node's crash. Where nodes fail often leaders do too, so a new leader starts from the
//! study's records.

use super::{Engine, Try};
use crate::ids::{Moment, NodeId, TrialId};
use crate::membership::Standing;
use crate::study::{Loss, Study};
use crate::trouble::Others;
use std::collections::VecDeque;

/// The minimum lookback window, in milliseconds. The window is also at least twice the unit's
/// duration.
const BACK_MILLIS_MIN: u64 = 30_000;

/// How many node failures are remembered.
const DEATHS_MAX: usize = 64;

/// The end of an incarnation of a node.
#[derive(Debug)]
struct Death {
    at: Moment,
    node: NodeId,
    /// The trials that had a unit running on it.
    trials: Vec<TrialId>,
    /// One of them may have been the cause: its unit had failed before.
    suspect: bool,
}

/// Recent node failures, oldest first.
#[derive(Debug, Default)]
pub(super) struct Deaths(VecDeque<Death>);

impl Deaths {
    /// Rebuilds the failures before this term from the study's records.
    pub(super) fn of(study: &Study) -> Self {
        let mut deaths = Self::default();
        for Loss { at, node, trial, suspect } in study.losses().copied() {
            match deaths.0.back_mut().filter(|death| (death.at, death.node) == (at, node)) {
                Some(death) => {
                    death.trials.push(trial);
                    death.suspect |= suspect;
                }
                None => deaths.add(Death { at, node, trials: vec![trial], suspect }),
            }
        }
        deaths
    }

    fn add(&mut self, death: Death) {
        if self.0.len() >= DEATHS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(death);
    }

    /// How many nodes have failed since `since` that ran neither `trial` nor any suspect trial.
    fn without(&self, trial: TrialId, since: Moment) -> u32 {
        let lately = self.0.iter().filter(|death| death.at >= since);
        lately.filter(|death| !death.suspect && !death.trials.contains(&trial)).count() as u32
    }

    /// Whether other trials were lost in the same failure as this one.
    fn had_company(&self, trial: TrialId, node: NodeId, now: Moment) -> bool {
        let last = self.0.back().filter(|death| (death.at, death.node) == (now, node));
        last.is_some_and(|death| death.trials.len() > 1 && death.trials.contains(&trial))
    }
}

impl Engine {
    /// Notes that an incarnation of a node has ended. Call it before its units are reclaimed.
    pub(super) fn note_death(&mut self, node: NodeId) {
        let slots = self.running.slots_of(node).into_iter();
        let ran: Vec<_> = slots.filter_map(|slot| self.running.get(slot)).collect();
        let trials = ran.iter().map(|assignment| assignment.attempt.unit.trial).collect();
        let suspect = ran.iter().any(|assignment| assignment.suspect);
        self.deaths.add(Death { at: self.now, node, trials, suspect });
    }

    /// How other nodes fared while this attempt was lost.
    pub(super) fn others_of(&self, attempt: &Try) -> Others {
        let trial = attempt.unit.trial;
        let node = attempt.slot.node;
        let unit_millis = self.costs.on(trial, node) as u64;
        let back = (2 * unit_millis).max(BACK_MILLIS_MIN);
        let lost = self.deaths.without(trial, Moment(self.now.0.saturating_sub(back)));
        let there = self
            .view
            .nodes()
            .filter(|(id, other)| *id != node && other.standing != Standing::Suspected);
        // Another unit that was lost on the same node is an equally likely cause.
        let beside = u32::from(self.deaths.had_company(trial, node, self.now));
        Others { stayed: there.count() as u32 + beside, lost: lost + beside }
    }
}

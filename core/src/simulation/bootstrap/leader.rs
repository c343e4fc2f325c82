//! The leader of a simulated journal: who it is, what it observes, and the voter changes that it
//! applies.

use super::{BootstrapSimulation, Journal};
use crate::cluster::{
    ClusterId, ClusterStatus, Members, NodeObservation, VoterChange, VoterPlanner, forming,
};
use crate::ids::NodeId;
use std::collections::{BTreeMap, BTreeSet};

impl BootstrapSimulation {
    fn is_majority_with(
        &self,
        machine_index: usize,
        cluster: ClusterId,
        voters: &BTreeSet<NodeId>,
    ) -> bool {
        let with = |node: &&NodeId| {
            let place = self.machine_of(**node);
            place.is_some_and(|other| {
                self.machines[other].journal == Some(cluster) && self.can_talk(machine_index, other)
            })
        };
        voters.iter().filter(with).count() * 2 > voters.len()
    }

    pub(super) fn leader_of(&self, cluster: ClusterId) -> Option<usize> {
        let voters = &self.journals.get(&cluster)?.voters;
        let mut candidates = voters.iter().filter_map(|node| self.machine_of(*node));
        candidates.find(|machine_index| {
            self.machines[*machine_index].journal == Some(cluster)
                && self.is_majority_with(*machine_index, cluster, voters)
        })
    }

    /// One step of the leader: completes the bootstrap, or changes the voters.
    pub(super) fn lead(&mut self, machine_index: usize, cluster: ClusterId) {
        let Some(journal) = self.journals.get(&cluster) else { return };
        let keeps = |node: &NodeId| {
            let place = self.machine_of(*node);
            place.filter(|other| {
                self.machines[*other].journal == Some(cluster)
                    && self.can_talk(machine_index, *other)
            })
        };
        let is_settled = journal.voters.iter().all(|node| keeps(node).is_some());
        if !journal.exists && forming::is_complete(journal.voters.len(), self.voters, is_settled) {
            let journal = self.journals.entry(cluster).or_default();
            journal.exists = true;
            let majority = journal.voters.iter().take(journal.voters.len() / 2 + 1);
            journal.record_holders = majority.copied().collect();
            return self.trace(format!("{cluster} exists"));
        }
        let seen = self.observations_from(machine_index, cluster, journal);
        let members = Members::default();
        let planner = VoterPlanner {
            me: self.machines[machine_index].node,
            voters: &journal.voters,
            learners: &journal.learners,
            seen: &seen,
            members: &members,
            wanted: self.voters,
            patience_millis: forming::REPLACE_AFTER_MILLIS,
        };
        let Some(change) = planner.next_change() else { return };
        self.change(machine_index, cluster, change);
    }

    /// The leader's observations of the members of its journal, and of the candidates.
    fn observations_from(
        &self,
        machine_index: usize,
        cluster: ClusterId,
        journal: &Journal,
    ) -> Vec<NodeObservation> {
        let leader = &self.machines[machine_index];
        let members = &journal.voters | &journal.learners;
        let initial_members = if journal.exists { BTreeSet::new() } else { members.clone() };
        let mut live: BTreeMap<NodeId, ClusterStatus> = self.visible_peers(machine_index);
        live.insert(leader.node, leader.status());
        live.retain(|_, status| forming::is_candidate(*status, cluster, &initial_members));
        let observe = |node: NodeId| {
            let heard = leader.gossip.values().find(|heard| heard.node == node);
            let seen_at = heard.map_or(leader.started_at, |heard| heard.at);
            NodeObservation {
                node,
                gone_millis: (!live.contains_key(&node)).then(|| self.now.millis_since(seen_at)),
                replaced: leader.replaced.contains(&node),
                draining: false,
                caught_up: members.contains(&node),
            }
        };
        let all: BTreeSet<NodeId> = live.keys().chain(&members).copied().collect();
        all.into_iter().map(observe).collect()
    }

    fn change(&mut self, machine_index: usize, cluster: ClusterId, change: VoterChange) {
        match change {
            VoterChange::Follow(node) => {
                let Some(place) =
                    self.machine_of(node).filter(|other| self.can_talk(machine_index, *other))
                else {
                    return;
                };
                let place = &mut self.machines[place];
                if place.member.or(place.journal).is_none_or(|other| other == cluster) {
                    place.journal = Some(cluster);
                    self.journals.entry(cluster).or_default().learners.insert(node);
                }
            }
            VoterChange::Forget(node) => {
                self.journals.entry(cluster).or_default().learners.remove(&node);
            }
            VoterChange::Vote(voters) => {
                if self.is_majority_with(machine_index, cluster, &voters) {
                    self.trace(format!("{cluster}: {voters:?} vote"));
                    let journal = self.journals.entry(cluster).or_default();
                    journal.learners.extend(&journal.voters);
                    journal.learners.retain(|node| !voters.contains(node));
                    journal.voters = voters;
                }
            }
            VoterChange::HandOver => {}
        }
    }
}

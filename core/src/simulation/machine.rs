//! A simulated machine: a disk and a node process. The process runs the real [`Node`] state
//! machine, and its trainers only wait instead of computing.

use super::disk::Disk;
use super::scenario::MachineSpec;
use crate::cluster::node::{Node, NodeProperties};
use crate::cluster::{Incarnation, StudyId};
use crate::engine::{Start, UnitAttempt};
use crate::ids::{Digest, NodeId, SlotId, Timestamp, TrialId};
use crate::resources::Capacity;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The numerics class of most machines.
pub(super) const CLASS: Digest = Digest([7; 32]);

/// The label that tells even machines from odd ones.
pub(super) const ZONE: &str = "zone";

/// Small, so that reports are split into several messages.
const BLOBS_PER_MESSAGE: usize = 10;

/// A unit that a trainer computes.
#[derive(Debug, Clone)]
pub(super) struct Job {
    pub(super) study: StudyId,
    pub(super) start: Box<Start>,
    pub(super) started_at: Timestamp,
    /// Distinguishes it from earlier jobs.
    pub(super) number: u64,
    /// It never finishes.
    pub(super) hangs: bool,
    /// If it has a route: the partitions that it will train on after its own.
    pub(super) onward: Option<Vec<crate::ids::PartitionId>>,
}

#[derive(Debug, Clone)]
pub(super) struct Machine {
    pub(super) index: usize,
    name: Arc<str>,
    pub(super) id: NodeId,
    /// The id of its next process, if its disk was lost.
    pub(super) next_id: Option<NodeId>,
    pub(super) incarnation_number: u64,
    pub(super) slots: u32,
    /// The process, while it runs.
    pub(super) node: Option<Node>,
    /// It has left permanently.
    pub(super) gone: bool,
    pub(super) jobs: BTreeMap<SlotId, Job>,
    /// Users' processes that wait between two units.
    pub(super) processes: BTreeMap<SlotId, (StudyId, TrialId)>,
    pub(super) suspended: BTreeSet<(StudyId, TrialId)>,
    pub(super) disk: Disk,
    /// The units that were running when the last process died.
    pub(super) interrupted_units: Vec<(StudyId, UnitAttempt)>,
    pub(super) slowness: f64,
    /// Until then it neither computes nor sends messages.
    pub(super) frozen_until: Timestamp,
    /// Until then its disk is full.
    pub(super) full_until: Timestamp,
    /// When it became unresponsive.
    pub(super) silent_since: Option<Timestamp>,
    /// Until then it is wrongly suspected, or declared dead if the flag is set.
    pub(super) falsely_suspected: Option<(Timestamp, bool)>,
}

impl Machine {
    pub(super) fn new(index: usize, spec: &MachineSpec) -> Self {
        Self {
            index,
            name: format!("machine{index}").into(),
            id: NodeId(index as u64 + 1),
            next_id: None,
            incarnation_number: 0,
            slots: spec.slots,
            node: None,
            gone: false,
            jobs: BTreeMap::new(),
            processes: BTreeMap::new(),
            suspended: BTreeSet::new(),
            disk: Disk::default(),
            interrupted_units: Vec::new(),
            slowness: spec.slowness,
            frozen_until: Timestamp(0),
            full_until: Timestamp(0),
            silent_since: Some(Timestamp(0)),
            falsely_suspected: None,
        }
    }

    pub(super) fn incarnation(&self) -> Incarnation {
        Incarnation { name: Arc::clone(&self.name), incarnation_number: self.incarnation_number }
    }

    pub(super) fn has_name_of(&self, incarnation: &Incarnation) -> bool {
        self.name == incarnation.name
    }

    /// Whether its process runs.
    pub(super) fn is_up(&self) -> bool {
        self.node.is_some()
    }

    /// Whether this incarnation is still running.
    pub(super) fn runs_incarnation(&self, incarnation_number: u64) -> bool {
        self.is_up() && self.incarnation_number == incarnation_number
    }

    pub(super) fn is_draining(&self) -> bool {
        self.node.as_ref().is_some_and(Node::is_draining)
    }

    pub(super) fn is_frozen(&self, now: Timestamp) -> bool {
        self.frozen_until > now
    }

    /// Whether it is running and not frozen.
    pub(super) fn is_healthy(&self, now: Timestamp) -> bool {
        self.is_up() && !self.is_frozen(now)
    }

    /// A process starts.
    pub(super) fn start(&mut self, numerics: Digest) {
        self.incarnation_number += 1;
        self.id = self.next_id.take().unwrap_or(self.id);
        self.silent_since = None;
        let info = NodeProperties {
            node: self.id,
            incarnation: self.incarnation(),
            slots: self.slots,
            numerics,
            device: None,
            labels: [(ZONE.to_owned(), (self.index % 2).to_string())].into(),
            blobs_per_message: BLOBS_PER_MESSAGE,
            capacity: Some(Capacity::new(2, 4, 1 << 30, None)),
        };
        self.node = Some(Node::new(info, self.interrupted_units.clone()));
    }

    /// Kills the process. Its disk survives, with the list of units that were running.
    pub(super) fn die(&mut self, now: Timestamp) {
        let running = self.jobs.values().map(|job| (job.study, job.start.attempt));
        self.interrupted_units = running.collect();
        self.node = None;
        self.jobs.clear();
        self.processes.clear();
        self.suspended.clear();
        self.frozen_until = Timestamp(0);
        self.silent_since.get_or_insert(now);
        self.disk.restart();
    }
}

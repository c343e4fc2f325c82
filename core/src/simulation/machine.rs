//! A simulated machine: a disk and a node process. The process runs the real [`Node`] state
//! machine, and its trainers only wait instead of computing.

use super::disk::Disk;
use super::scenario::MachineSpec;
use crate::cluster::node::{About, Node};
use crate::cluster::{Life, StudyId};
use crate::engine::{Start, Try};
use crate::ids::{Digest, Moment, NodeId, SlotId, TrialId};
use crate::resources::Capacity;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The numerics class of most machines.
pub(super) const CLASS: Digest = Digest([7; 32]);

/// Small, so that reports are split into several messages.
const BLOBS_A_LETTER: usize = 10;

/// A unit that a trainer computes.
#[derive(Debug, Clone)]
pub(super) struct Job {
    pub(super) study: StudyId,
    pub(super) start: Box<Start>,
    pub(super) began: Moment,
    /// Distinguishes it from earlier jobs.
    pub(super) number: u64,
    /// It never finishes.
    pub(super) hangs: bool,
}

#[derive(Debug, Clone)]
pub(super) struct Machine {
    pub(super) index: usize,
    name: Arc<str>,
    pub(super) id: NodeId,
    /// The id of its next process, if its disk was lost.
    pub(super) next_id: Option<NodeId>,
    pub(super) boot: u64,
    pub(super) slots: u32,
    /// The process, while it runs.
    pub(super) node: Option<Node>,
    /// It has left permanently.
    pub(super) gone: bool,
    pub(super) jobs: BTreeMap<SlotId, Job>,
    /// Users' processes that wait between two units.
    pub(super) processes: BTreeMap<SlotId, (StudyId, TrialId)>,
    pub(super) disk: Disk,
    /// The units that were running when the last process died.
    pub(super) died_with: Vec<(StudyId, Try)>,
    pub(super) slowness: f64,
    /// Until then it neither computes nor sends messages.
    pub(super) frozen_until: Moment,
    /// Until then its disk is full.
    pub(super) full_until: Moment,
    /// When it became unresponsive.
    pub(super) silent_since: Option<Moment>,
    /// Until then it is wrongly suspected, or declared dead if the flag is set.
    pub(super) slandered: Option<(Moment, bool)>,
}

impl Machine {
    pub(super) fn new(index: usize, spec: &MachineSpec) -> Self {
        Self {
            index,
            name: format!("machine{index}").into(),
            id: NodeId(index as u64 + 1),
            next_id: None,
            boot: 0,
            slots: spec.slots,
            node: None,
            gone: false,
            jobs: BTreeMap::new(),
            processes: BTreeMap::new(),
            disk: Disk::default(),
            died_with: Vec::new(),
            slowness: spec.slowness,
            frozen_until: Moment(0),
            full_until: Moment(0),
            silent_since: Some(Moment(0)),
            slandered: None,
        }
    }

    pub(super) fn life(&self) -> Life {
        Life { name: Arc::clone(&self.name), boot: self.boot }
    }

    pub(super) fn is_called(&self, life: &Life) -> bool {
        self.name == life.name
    }

    /// Whether its process runs.
    pub(super) fn is_up(&self) -> bool {
        self.node.is_some()
    }

    /// Whether this incarnation is still running.
    pub(super) fn lives(&self, boot: u64) -> bool {
        self.is_up() && self.boot == boot
    }

    pub(super) fn is_draining(&self) -> bool {
        self.node.as_ref().is_some_and(Node::is_draining)
    }

    pub(super) fn is_frozen(&self, now: Moment) -> bool {
        self.frozen_until > now
    }

    /// Whether it is running and not frozen.
    pub(super) fn is_well(&self, now: Moment) -> bool {
        self.is_up() && !self.is_frozen(now)
    }

    /// A process starts.
    pub(super) fn start(&mut self, numerics: Digest) {
        self.boot += 1;
        self.id = self.next_id.take().unwrap_or(self.id);
        self.silent_since = None;
        let about = About {
            node: self.id,
            life: self.life(),
            slots: self.slots,
            numerics,
            device: None,
            blobs_a_letter: BLOBS_A_LETTER,
            capacity: Some(Capacity::new(2, 4, 1 << 30, None)),
        };
        self.node = Some(Node::new(about, self.died_with.clone()));
    }

    /// Kills the process. Its disk survives, with the list of units that were running.
    pub(super) fn die(&mut self, now: Moment) {
        let noted = self.jobs.values().map(|job| (job.study, job.start.attempt));
        self.died_with = noted.collect();
        self.node = None;
        self.jobs.clear();
        self.processes.clear();
        self.frozen_until = Moment(0);
        self.silent_since.get_or_insert(now);
        self.disk.restart();
    }
}

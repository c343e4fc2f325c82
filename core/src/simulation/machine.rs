//! A simulated machine: a disk, and the process of a node that lives on it for a while. What the
//! node does is the product's own [`Node`]; its trainers compute by waiting.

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

/// Few, so that reports come in parts.
const BLOBS_A_LETTER: usize = 10;

/// A unit that a trainer computes.
#[derive(Debug, Clone)]
pub(super) struct Job {
    pub(super) study: StudyId,
    pub(super) start: Box<Start>,
    pub(super) began: Moment,
    /// Tells it from earlier ones.
    pub(super) number: u64,
    /// It will never come to an end.
    pub(super) hangs: bool,
}

/// A machine.
#[derive(Debug, Clone)]
pub(super) struct Machine {
    pub(super) index: usize,
    name: Arc<str>,
    pub(super) id: NodeId,
    /// The number that its next process draws, as its disk is lost.
    pub(super) next_id: Option<NodeId>,
    pub(super) boot: u64,
    pub(super) slots: u32,
    /// The process, while it runs.
    pub(super) node: Option<Node>,
    /// It has left for good.
    pub(super) gone: bool,
    pub(super) jobs: BTreeMap<SlotId, Job>,
    /// Users' processes that wait between two units.
    pub(super) processes: BTreeMap<SlotId, (StudyId, TrialId)>,
    pub(super) disk: Disk,
    /// What was computed when the last process died.
    pub(super) died_with: Vec<(StudyId, Try)>,
    pub(super) slowness: f64,
    /// Until then it neither computes nor says anything.
    pub(super) frozen_until: Moment,
    /// Until then its disk takes nothing.
    pub(super) full_until: Moment,
    /// Since when nobody hears of it.
    pub(super) silent_since: Option<Moment>,
    /// Until then it is wrongly suspected, or even taken for dead.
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

    /// Whether this life of it goes on.
    pub(super) fn lives(&self, boot: u64) -> bool {
        self.is_up() && self.boot == boot
    }

    pub(super) fn is_draining(&self) -> bool {
        self.node.as_ref().is_some_and(Node::is_draining)
    }

    pub(super) fn is_frozen(&self, now: Moment) -> bool {
        self.frozen_until > now
    }

    /// Whether it runs and is heard.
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

    /// The process dies; its disk stays, and the note of what it computed.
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

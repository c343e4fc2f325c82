//! The leader's state for one study: its engine while it is live, and the placement of its data.

use super::cached::Bars;
use super::groups::Groups;
use super::host::Host;
use crate::cluster::label::Label;
use crate::cluster::placement::Placement;
use crate::cluster::record::DesiredState;
use crate::engine::{CheckpointToCopy, Engine, Event};
use crate::ids::{Digest, NodeId, PartitionId, Seq, Term, Timestamp};
use crate::membership::Offer;
use crate::record::{Blob, JournalEntry, Manifest};
use crate::resources::Request;
use crate::study::{Phase, Study};
use crate::trial::Trial;
use crate::unit::UnitStep;
use std::collections::{BTreeMap, BTreeSet};

/// Whether a study currently has an engine.
enum EngineState {
    /// Running or paused.
    Live(Box<Engine>),
    /// Ended, or not activated yet.
    Inactive(Box<Study>),
    /// A placeholder during a transition between the other two.
    Transitioning,
}

/// A study and its cluster-level state.
pub(super) struct ManagedStudy {
    state: EngineState,
    /// How many of its records went to the journal.
    records: u64,
    pub(super) priority: u32,
    pub(super) label: Label,
    pub(super) placement: Placement,
    /// The desired state that users requested.
    pub(super) desired_state: DesiredState,
    /// The nodes already logged as quarantined and, below, as slow.
    pub(super) quarantined: BTreeSet<NodeId>,
    pub(super) slow: BTreeSet<NodeId>,
    /// The nodes that cannot read its shards from their store.
    pub(super) bars: Bars,
    class: Digest,
    /// For each data blob: its size, and the partitions that it belongs to.
    data: BTreeMap<Digest, (u64, Vec<usize>)>,
    /// It has ended, and a user requested more trials or epochs.
    reopened: bool,
}

impl ManagedStudy {
    /// A study of which `records` records are in the journal.
    pub(super) fn new(study: Study, records: u64, priority: u32, placement: Placement) -> Self {
        let manifest = &study.creation.manifest;
        let mut data: BTreeMap<Digest, (u64, Vec<usize>)> = BTreeMap::new();
        for index in 0..manifest.partitions.len() {
            for blob in manifest.partition(index) {
                data.entry(blob.digest).or_insert((blob.bytes, Vec::new())).1.push(index);
            }
        }
        for blob in manifest.shared().chain(study.snapshots()) {
            data.entry(blob.digest).or_insert((blob.bytes, Vec::new()));
        }
        let class = Digest([0; 32]);
        let quarantined = study.health.quarantined().map(|(node, _)| node).collect();
        let state = EngineState::Inactive(Box::new(study));
        let wanted = DesiredState::Running;
        let label = Label::default();
        Self {
            state,
            records,
            priority,
            label,
            placement,
            desired_state: wanted,
            quarantined,
            slow: BTreeSet::new(),
            bars: Bars::default(),
            class,
            data,
            reopened: false,
        }
    }

    /// Adds the code snapshot of a new revision to its data.
    pub(super) fn add_snapshot(&mut self, blob: Blob) {
        self.data.entry(blob.digest).or_insert((blob.bytes, Vec::new()));
    }

    /// Unloads or reloads an ended study as the catalog has, if that has all its records.
    pub(super) fn load_like(&mut self, listed: &crate::cluster::CatalogEntry) {
        if let EngineState::Inactive(study) = &mut self.state
            && study.is_unloaded() != listed.study.is_unloaded()
            && self.records == listed.records
        {
            **study = listed.study.clone();
        }
    }

    /// Applies a record to a study that has no engine.
    pub(super) fn apply_to_ended(&mut self, entry: &JournalEntry) {
        if let EngineState::Inactive(study) = &mut self.state {
            study.apply(entry).expect("the record fits an ended study");
        }
    }

    /// Lets an ended study be activated again.
    pub(super) fn reopen(&mut self) {
        self.reopened = true;
    }

    /// Gives the study an engine, unless it has ended and was not reopened.
    pub(super) fn activate(&mut self, term: Term, class: Digest, now: Timestamp) {
        self.class = class;
        let EngineState::Inactive(study) =
            std::mem::replace(&mut self.state, EngineState::Transitioning)
        else {
            return;
        };
        let has_ended = matches!(study.phase, Phase::Ended(_));
        self.state = if has_ended && !std::mem::take(&mut self.reopened) {
            EngineState::Inactive(study)
        } else {
            // A study's term always increases, even if the same leader activates it twice.
            let term = term.max(Term(study.term.0 + 1));
            let recorded = Seq(self.records.max(1));
            let mut engine = Engine::new(*study, recorded, term, class, now);
            engine.expect_nodes(count_holders(&self.placement));
            engine.require_best_copies();
            EngineState::Live(Box::new(engine))
        };
    }

    pub(super) fn set_placement(&mut self, placement: Placement) {
        let nodes = count_holders(&placement);
        self.placement = placement;
        if let Some(engine) = self.engine_mut() {
            engine.expect_nodes(nodes);
        }
    }

    /// Drops the engine once the study has ended and all its records are durable. Returns whether
    /// it did.
    pub(super) fn retire(&mut self) -> bool {
        let is_finished = |engine: &Engine| {
            matches!(engine.study().phase, Phase::Ended(_)) && engine.is_at_rest()
        };
        let is_over = self.engine().is_some_and(is_finished);
        if is_over {
            self.drop_engine();
        }
        is_over
    }

    pub(super) fn drop_engine(&mut self) {
        self.state = match std::mem::replace(&mut self.state, EngineState::Transitioning) {
            EngineState::Live(engine) => EngineState::Inactive(Box::new(engine.into_study())),
            state => state,
        };
    }

    pub(super) fn engine(&self) -> Option<&Engine> {
        match &self.state {
            EngineState::Live(engine) => Some(engine),
            EngineState::Inactive(_) | EngineState::Transitioning => None,
        }
    }

    pub(super) fn engine_mut(&mut self) -> Option<&mut Engine> {
        match &mut self.state {
            EngineState::Live(engine) => Some(engine),
            EngineState::Inactive(_) | EngineState::Transitioning => None,
        }
    }

    pub(super) fn study(&self) -> &Study {
        match &self.state {
            EngineState::Live(engine) => engine.study(),
            EngineState::Inactive(study) => study,
            EngineState::Transitioning => unreachable!("a transition completes within one call"),
        }
    }

    /// Allocates the sequence number of its next record.
    pub(super) fn next_seq(&mut self) -> Seq {
        self.records += 1;
        Seq(self.records - 1)
    }

    /// The numerics class that it runs in.
    pub(super) fn class(&self) -> Digest {
        self.class
    }

    pub(super) fn manifest(&self) -> &Manifest {
        &self.study().creation.manifest
    }

    pub(super) fn groups(&self) -> Groups<'_> {
        Groups::of(&self.study().creation, self.study().takes_whole_visits)
    }

    /// The blobs of its partitions, each with the nodes that it is placed on.
    pub(super) fn placed(&self) -> impl Iterator<Item = (&Blob, &Vec<NodeId>)> {
        let partitions = self.placement.iter().enumerate();
        partitions.flat_map(|(index, nodes)| {
            self.manifest().partition(index).map(move |blob| (blob, nodes))
        })
    }

    /// The nodes that one of its blobs is placed on, for each partition that has it.
    pub(super) fn holders_of(&self, blob: &Digest) -> impl Iterator<Item = &Vec<NodeId>> {
        let partitions = self.data.get(blob).into_iter().flat_map(|(_, partitions)| partitions);
        partitions.filter_map(|index| self.placement.get(*index))
    }

    /// All its data blobs.
    pub(super) fn data(&self) -> impl Iterator<Item = &Digest> {
        self.data.keys()
    }

    /// Whether this is one of its data blobs.
    pub(super) fn has_data(&self, blob: &Digest) -> bool {
        self.data.contains_key(blob)
    }

    /// How large this blob is, if it is data of the study.
    pub(super) fn bytes_of_data(&self, blob: &Digest) -> Option<u64> {
        self.data.get(blob).map(|(bytes, _)| *bytes)
    }

    /// Whether this is a checkpoint that it needs.
    pub(super) fn needs_checkpoint(&self, state: &Digest) -> bool {
        match &self.state {
            EngineState::Live(engine) => engine.keeps(state),
            _ => self.retained_blobs().any(|blob| blob == *state),
        }
    }

    /// The checkpoints that it needs.
    pub(super) fn needed_checkpoints(&self) -> Vec<Digest> {
        match &self.state {
            EngineState::Live(engine) => engine.kept_states().collect(),
            _ => self.retained_blobs().collect(),
        }
    }

    /// All blobs that it needs.
    pub(super) fn blobs(&self) -> BTreeSet<Digest> {
        self.data.keys().copied().chain(self.needed_checkpoints()).collect()
    }

    /// Whether this is a file of the user's that nodes read where it is.
    pub(super) fn reads_in_place(&self, blob: &Digest) -> bool {
        self.manifest().is_in_place()
            && self.has_data(blob)
            && self.study().snapshots().all(|snapshot| snapshot.digest != *blob)
    }

    /// The checkpoints that should have two replicas.
    pub(super) fn states_to_copy(&self) -> Vec<CheckpointToCopy> {
        match &self.state {
            EngineState::Live(engine) => engine.states_to_copy(),
            _ => self.replicated_blobs().map(CheckpointToCopy::durable).collect(),
        }
    }

    /// The blobs kept after it has ended, including the checkpoints that trials would resume from
    /// if the budget were raised.
    fn retained_blobs(&self) -> impl Iterator<Item = Digest> {
        let trials = self.study().trials.iter().flat_map(Trial::retained_states);
        // A copy of a released checkpoint may have survived until it became the best.
        let best = self.study().best().map(|(_, best)| best.state);
        self.replicated_blobs().chain(best).chain(trials)
    }

    /// The blobs that always have two copies, whatever `replicas` is: the best checkpoints, the test
    /// rows and the code.
    pub(super) fn replicated_blobs(&self) -> impl Iterator<Item = Digest> {
        let study = self.study();
        let manifest = &self.study().creation.manifest;
        // The placeholder for a program's data cannot be recreated from any source.
        let placeholder =
            study.creation.spec.workload().keeps_slots().then_some(&manifest.validation);
        let data = manifest
            .test_blobs()
            .chain(study.snapshots())
            .chain(placeholder)
            .map(|blob| blob.digest);
        self.best().into_iter().chain(data).chain(study.top_states())
    }

    /// The checkpoint of its best epoch.
    pub(super) fn best(&self) -> Option<Digest> {
        self.study().stored_best()
    }

    /// What one of its trials reserves; `None` for built-in models.
    pub(super) fn request(&self) -> Option<Request> {
        self.study().creation.spec.program.as_ref().map(|program| program.resources)
    }

    /// Whether a node could run one of its trials if it ran nothing else.
    pub(super) fn fits_on(&self, host: &Host) -> bool {
        host.has_resources_for(&self.study().creation.spec)
    }

    /// Whether a node's device and numerics class are compatible with it.
    pub(super) fn is_compatible(&self, host: &Host) -> bool {
        host.is_compatible(&self.study().creation.spec, self.class)
    }

    /// The event that offers a node's slots and data to this study; `None` if the node is
    /// incompatible.
    pub(super) fn join_event(&self, node: NodeId, host: &Host) -> Option<Event> {
        if !self.is_compatible(host) {
            return None;
        }
        let manifest = &self.study().creation.manifest;
        // A program's only partition goes to all nodes, so a returning node need not wait for
        // placement.
        let spec = &self.study().creation.spec;
        let is_everywhere =
            spec.workload().keeps_slots() && manifest.partitions.len() == 1 && host.can_run(spec);
        let (groups, can_read) = (self.groups(), !self.bars.has(node));
        let mut partitions = BTreeMap::new();
        for group in (0..groups.len()).filter(|_| can_read) {
            let mut is_complete = None;
            for id in groups.partitions(group) {
                let Some(holders) = self.placement.get(id as usize) else { continue };
                let rank = holders.iter().position(|holder| *holder == node);
                if let Some(rank) = rank.or(is_everywhere.then_some(holders.len()))
                    && *is_complete.get_or_insert_with(|| host.holds_all(groups.blobs(group)))
                {
                    partitions.insert(PartitionId(id), rank as u32);
                }
            }
        }
        let validation = can_read && host.holds_all(manifest.blobs_of(UnitStep::Validate));
        let slots = if self.fits_on(host) { host.slots } else { 0 };
        let offer = Offer { slots, partitions, validation };
        Some(Event::NodeJoined { node, incarnation_number: host.incarnation, offer })
    }
}

/// The number of distinct nodes in a placement.
fn count_holders(placement: &Placement) -> usize {
    placement.iter().flatten().collect::<BTreeSet<_>>().len()
}

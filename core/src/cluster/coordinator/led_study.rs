//! A study as its leader keeps it: its engine while it is under way, and where its data is.

use super::host::Host;
use crate::cluster::label::Label;
use crate::cluster::placement::Placement;
use crate::cluster::record::Wanted;
use crate::engine::{Engine, Event, StateToCopy};
use crate::ids::{Digest, Moment, NodeId, PartitionId, Seq, Term};
use crate::membership::Offer;
use crate::record::{Blob, Manifest};
use crate::resources::Request;
use crate::study::{Phase, Study};
use crate::trial::Trial;
use crate::unit::Step;
use std::collections::{BTreeMap, BTreeSet};

/// A study's state at the leader.
enum State {
    /// Under way, or paused.
    Live(Box<Engine>),
    /// Over, or not led yet.
    Still(Box<Study>),
    /// Between the two.
    Moving,
}

/// A study and what the cluster keeps for it.
pub(super) struct LedStudy {
    state: State,
    /// How many of its records went to the journal.
    records: u64,
    pub(super) priority: u32,
    pub(super) label: Label,
    pub(super) placement: Placement,
    /// What users want of it.
    pub(super) wanted: Wanted,
    /// The nodes that the diary knows to be quarantined, and to be slow.
    pub(super) quarantined: BTreeSet<NodeId>,
    pub(super) slow: BTreeSet<NodeId>,
    class: Digest,
    /// Of each blob: its size, and the partitions that it is part of.
    data: BTreeMap<Digest, (u64, Vec<usize>)>,
    /// It is over, and somebody wants more of it.
    reopened: bool,
}

impl LedStudy {
    /// A study of which `records` records are in the journal.
    pub(super) fn new(study: Study, records: u64, priority: u32, placement: Placement) -> Self {
        let manifest = &study.creation.manifest;
        let mut data: BTreeMap<Digest, (u64, Vec<usize>)> = BTreeMap::new();
        for at in 0..manifest.partitions.len() {
            for blob in manifest.partition(at) {
                data.entry(blob.digest).or_insert((blob.bytes, Vec::new())).1.push(at);
            }
        }
        for blob in manifest.shared() {
            data.entry(blob.digest).or_insert((blob.bytes, Vec::new()));
        }
        let class = Digest([0; 32]);
        let quarantined = study.health.quarantined().map(|(node, _)| node).collect();
        let (state, wanted) = (State::Still(Box::new(study)), Wanted::Running);
        let label = Label::default();
        Self {
            state,
            records,
            priority,
            label,
            placement,
            wanted,
            quarantined,
            slow: BTreeSet::new(),
            class,
            data,
            reopened: false,
        }
    }

    /// Somebody wants more of a study that is over.
    pub(super) fn reopen(&mut self) {
        self.reopened = true;
    }

    /// Gives the study an engine, unless it is over and nobody wants more of it.
    pub(super) fn lead(&mut self, term: Term, class: Digest, now: Moment) {
        self.class = class;
        let State::Still(study) = std::mem::replace(&mut self.state, State::Moving) else { return };
        let is_over = matches!(study.phase, Phase::Ended(_));
        self.state = if is_over && !std::mem::take(&mut self.reopened) {
            State::Still(study)
        } else {
            // Terms of a study rise, also where one leader leads twice.
            let term = term.max(Term(study.term.0 + 1));
            let recorded = Seq(self.records.max(1));
            let mut engine = Engine::new(*study, recorded, term, class, now);
            engine.expect_nodes(placed_on(&self.placement));
            State::Live(Box::new(engine))
        };
    }

    /// Its data is to lie elsewhere now.
    pub(super) fn place(&mut self, placement: Placement) {
        let nodes = placed_on(&placement);
        self.placement = placement;
        if let Some(engine) = self.engine_mut() {
            engine.expect_nodes(nodes);
        }
    }

    /// Lets the engine go when the study is over and everything about it durable; whether it has.
    pub(super) fn retire(&mut self) -> bool {
        let over = |engine: &Engine| {
            matches!(engine.study().phase, Phase::Ended(_)) && engine.is_at_rest()
        };
        let is_over = self.engine().is_some_and(over);
        if is_over {
            self.drop_engine();
        }
        is_over
    }

    pub(super) fn drop_engine(&mut self) {
        self.state = match std::mem::replace(&mut self.state, State::Moving) {
            State::Live(engine) => State::Still(Box::new(engine.into_study())),
            state => state,
        };
    }

    pub(super) fn engine(&self) -> Option<&Engine> {
        match &self.state {
            State::Live(engine) => Some(engine),
            State::Still(_) | State::Moving => None,
        }
    }

    pub(super) fn engine_mut(&mut self) -> Option<&mut Engine> {
        match &mut self.state {
            State::Live(engine) => Some(engine),
            State::Still(_) | State::Moving => None,
        }
    }

    pub(super) fn study(&self) -> &Study {
        match &self.state {
            State::Live(engine) => engine.study(),
            State::Still(study) => study,
            State::Moving => unreachable!("a study moves within one call"),
        }
    }

    /// The number of the next record that goes to the journal.
    pub(super) fn number_next(&mut self) -> Seq {
        self.records += 1;
        Seq(self.records - 1)
    }

    /// The numerics class that computes it.
    pub(super) fn class(&self) -> Digest {
        self.class
    }

    pub(super) fn manifest(&self) -> &Manifest {
        &self.study().creation.manifest
    }

    /// The blobs of its partitions, each with the nodes that it is placed on.
    pub(super) fn placed(&self) -> impl Iterator<Item = (&Blob, &Vec<NodeId>)> {
        let partitions = self.placement.iter().enumerate();
        partitions.flat_map(|(at, nodes)| self.manifest().partition(at).map(move |it| (it, nodes)))
    }

    /// The nodes that one of its blobs is placed on, for each partition that has it.
    pub(super) fn places_of(&self, blob: &Digest) -> impl Iterator<Item = &Vec<NodeId>> {
        let partitions = self.data.get(blob).into_iter().flat_map(|(_, partitions)| partitions);
        partitions.filter_map(|at| self.placement.get(*at))
    }

    /// Its partitions and its validation rows.
    pub(super) fn data(&self) -> impl Iterator<Item = &Digest> {
        self.data.keys()
    }

    /// Whether this is a partition of it, or its validation rows.
    pub(super) fn has_data(&self, blob: &Digest) -> bool {
        self.data.contains_key(blob)
    }

    /// How large this blob is, if it is data of the study.
    pub(super) fn bytes_of_data(&self, blob: &Digest) -> Option<u64> {
        self.data.get(blob).map(|(bytes, _)| *bytes)
    }

    /// Whether this is a checkpoint that it needs.
    pub(super) fn keeps(&self, state: &Digest) -> bool {
        match &self.state {
            State::Live(engine) => engine.keeps(state),
            _ => self.left().any(|blob| blob == *state),
        }
    }

    /// The checkpoints that it needs.
    pub(super) fn kept(&self) -> Vec<Digest> {
        match &self.state {
            State::Live(engine) => engine.kept_states().collect(),
            _ => self.left().collect(),
        }
    }

    /// All blobs that it needs.
    pub(super) fn blobs(&self) -> BTreeSet<Digest> {
        self.data.keys().copied().chain(self.kept()).collect()
    }

    /// The checkpoints that should lie on two nodes.
    pub(super) fn states_to_copy(&self) -> Vec<StateToCopy> {
        match &self.state {
            State::Live(engine) => engine.states_to_copy(),
            _ => self.lasting().map(StateToCopy::lasting).collect(),
        }
    }

    /// What is there when it is over: also the states from which trials would go on with a larger
    /// budget.
    fn left(&self) -> impl Iterator<Item = Digest> {
        let trials = self.study().trials.iter().flat_map(Trial::lasting);
        self.lasting().chain(trials.map(|checkpoint| checkpoint.state))
    }

    /// What must not be lost when it is over: the best states, the test rows and the code.
    fn lasting(&self) -> impl Iterator<Item = Digest> {
        let (study, manifest) = (self.study(), &self.study().creation.manifest);
        // Nobody has a source for the stand-in of a program's data.
        let stand_in = study.creation.spec.workload().keeps_slots().then_some(&manifest.validation);
        let data =
            manifest.test_blobs().chain(&manifest.code).chain(stand_in).map(|blob| blob.digest);
        self.best().into_iter().chain(data).chain(study.top_states())
    }

    /// The state of its best epoch.
    pub(super) fn best(&self) -> Option<Digest> {
        self.study().best().map(|(_, best)| best.state)
    }

    /// What one of its trials reserves; `None` for built-in models.
    pub(super) fn request(&self) -> Option<Request> {
        self.study().creation.spec.program.as_ref().map(|program| program.resources)
    }

    /// Whether a node could run one of its trials if it ran nothing else.
    pub(super) fn fits_on(&self, host: &Host) -> bool {
        host.has_resources_for(&self.study().creation.spec)
    }

    /// Whether a node's arithmetic suits it.
    pub(super) fn suits(&self, host: &Host) -> bool {
        host.suits(&self.study().creation.spec, self.class)
    }

    /// What a node has for this study, as an event; `None` for a node that does not suit it.
    pub(super) fn joined(&self, node: NodeId, host: &Host) -> Option<Event> {
        if !self.suits(host) {
            return None;
        }
        let manifest = &self.study().creation.manifest;
        // A program's one partition goes to all nodes. One that was away need not wait for its place.
        let spec = &self.study().creation.spec;
        let is_everywhere =
            spec.workload().keeps_slots() && manifest.partitions.len() == 1 && host.can_run(spec);
        let held = self.placement.iter().zip(0..).filter_map(|(holders, id)| {
            let rank = holders.iter().position(|holder| *holder == node);
            let rank = rank.or(is_everywhere.then_some(holders.len()))?;
            host.holds_all(manifest.partition(id as usize))
                .then_some((PartitionId(id), rank as u32))
        });
        let partitions = held.collect();
        let validation = host.holds_all(manifest.blobs_of(Step::Validate));
        let slots = if self.fits_on(host) { host.slots } else { 0 };
        let offer = Offer { slots, partitions, validation };
        Some(Event::NodeJoined { node, boot: host.boot, offer })
    }
}

/// On how many nodes data lies.
fn placed_on(placement: &Placement) -> usize {
    placement.iter().flatten().collect::<BTreeSet<_>>().len()
}

//! Released items that something else has superseded. Nothing in Wallaby uses them.

use crate::cluster::{Coordinator, Leader};
use crate::compat::Feature;
use crate::encoding::Format;
use crate::spec::{PolicyKind, Spec};

impl PolicyKind {
    /// The format that it needs, if format 3 cannot express it.
    #[deprecated(since = "0.5.0", note = "`encoding::encode` chooses the format")]
    pub fn required_format(self) -> Option<Format> {
        matches!(self, Self::Auto { .. } | Self::Hyperband { trials: Some(_), .. })
            .then_some(Format::V6)
    }
}

impl Spec {
    /// The first of its settings that needs format 6, as a study file names it.
    #[deprecated(since = "0.5.0", note = "`encoding::encode` chooses the format")]
    pub fn format_6_setting(&self) -> Option<&'static str> {
        Feature::of_spec(self).into_iter().find(|it| it.format() == Format::V6).map(Feature::name)
    }

    /// See [`Workload::keeps_slots`](crate::workload::Workload::keeps_slots).
    #[deprecated(since = "0.4.0", note = "use `workload().keeps_slots()`")]
    pub fn keeps_slots(&self) -> bool {
        self.workload().keeps_slots()
    }
}

impl Coordinator {
    /// Sets whether some nodes read nothing newer than format 3.
    #[deprecated(since = "0.4.0", note = "use `set_record_format`")]
    pub fn set_outdated_nodes(&mut self, has_outdated_nodes: bool) {
        self.set_record_format(if has_outdated_nodes { Format::V3 } else { Format::NEWEST });
    }
}

impl Leader {
    /// Sets whether some nodes read nothing newer than format 3.
    #[deprecated(since = "0.4.0", note = "use `set_record_format`")]
    pub fn set_outdated_nodes(&mut self, has_outdated_nodes: bool) {
        self.set_record_format(if has_outdated_nodes { Format::V3 } else { Format::NEWEST });
    }
}

pub(crate) mod cluster {
    #[deprecated(note = "renamed to `CatalogEntry`")]
    pub type Listed = crate::cluster::CatalogEntry;

    #[deprecated(note = "renamed to `StallCause`")]
    pub use crate::cluster::StallCause as Cause;

    #[deprecated(note = "renamed to `no_quorum_cause`")]
    pub fn want_of_majority(voters: &[(String, bool)]) -> Option<crate::cluster::StallCause> {
        crate::cluster::no_quorum_cause(voters)
    }

    #[deprecated(note = "renamed to `CopyPurpose`")]
    pub use crate::cluster::CopyPurpose as Purpose;

    #[deprecated(note = "renamed to `event_log`")]
    pub use crate::cluster::event_log as diary;

    #[deprecated(note = "renamed to `ClusterStatus`")]
    pub use crate::cluster::ClusterStatus as Belonging;

    #[deprecated(note = "renamed to `Bootstrap`")]
    pub type Founding = crate::cluster::Bootstrap;

    #[deprecated(note = "renamed to `should_abandon_bootstrap`")]
    pub fn is_given_up(
        mine: crate::cluster::ClusterId,
        others: &std::collections::BTreeMap<crate::ids::NodeId, crate::cluster::ClusterStatus>,
    ) -> bool {
        crate::cluster::should_abandon_bootstrap(mine, others)
    }

    #[deprecated(note = "renamed to `TransferredBytes`")]
    pub type Moved = crate::cluster::TransferredBytes;

    #[deprecated(note = "renamed to `Incarnation`")]
    pub type Life = crate::cluster::Incarnation;

    #[deprecated(note = "renamed to `Message`")]
    pub use crate::cluster::Message as Letter;

    #[deprecated(note = "renamed to `LeaderMessage`")]
    pub use crate::cluster::LeaderMessage as Order;

    #[deprecated(note = "renamed to `NodeMessage`")]
    pub use crate::cluster::NodeMessage as News;

    #[deprecated(note = "renamed to `NodeReport`")]
    pub type Report = crate::cluster::NodeReport;

    #[deprecated(note = "renamed to `is_valid_voter_count`")]
    pub fn is_voters(count: u32) -> bool {
        crate::cluster::is_valid_voter_count(count)
    }

    #[deprecated(note = "renamed to `MembershipCommand`")]
    pub use crate::cluster::MembershipCommand as MemberOrder;

    #[deprecated(note = "renamed to `NamedMember`")]
    pub type Named = crate::cluster::NamedMember;

    #[deprecated(note = "renamed to `NodeCapacity`")]
    pub type Room = crate::cluster::NodeCapacity;

    #[deprecated(note = "renamed to `NodeLiveness`")]
    pub use crate::cluster::NodeLiveness as Presence;

    #[deprecated(note = "renamed to `LivenessChange`")]
    pub use crate::cluster::LivenessChange as Sight;

    #[deprecated(note = "renamed to `DEFAULT_PRIORITY`")]
    pub const PRIORITY: u32 = crate::cluster::DEFAULT_PRIORITY;

    #[deprecated(note = "renamed to `DesiredState`")]
    pub use crate::cluster::DesiredState as Wanted;

    #[deprecated(note = "renamed to `NodeObservation`")]
    pub type Seen = crate::cluster::NodeObservation;

    #[deprecated(note = "renamed to `VoterPlanner`")]
    pub use crate::cluster::VoterPlanner as Polls;

    #[deprecated(note = "renamed to `BootstrapAction`")]
    pub use crate::cluster::BootstrapAction as FoundingStep;
}

pub(crate) mod cluster_event_log {
    #[deprecated(note = "renamed to `LeaveReason`")]
    pub use crate::cluster::event_log::LeaveReason as Absence;

    #[deprecated(note = "renamed to `EventKind`")]
    pub use crate::cluster::event_log::EventKind as Happening;

    #[deprecated(note = "renamed to `EventLogEntry`")]
    pub type Entry = crate::cluster::event_log::EventLogEntry;

    #[deprecated(note = "renamed to `EventLog`")]
    pub type Diary = crate::cluster::event_log::EventLog;
}

pub(crate) mod cluster_node {
    #[deprecated(note = "renamed to `NodeProperties`")]
    pub type About = crate::cluster::node::NodeProperties;
}

pub(crate) mod cluster_pace {
    #[deprecated(note = "renamed to `AdaptiveTimeouts`")]
    pub type Pace = crate::cluster::pace::AdaptiveTimeouts;
}

pub(crate) mod cluster_user {
    #[deprecated(note = "renamed to `UserRole`")]
    pub use crate::cluster::user::UserRole as Rights;
}

pub(crate) mod constraint {
    #[deprecated(note = "renamed to `ParseConstraintError`")]
    pub type NoConstraint = crate::constraint::ParseConstraintError;
}

pub(crate) mod engine {
    #[deprecated(note = "renamed to `CheckpointToCopy`")]
    pub type StateToCopy = crate::engine::CheckpointToCopy;

    #[deprecated(note = "renamed to `DecisionMismatch`")]
    pub use crate::engine::DecisionMismatch as Deviation;

    #[deprecated(note = "renamed to `UnitAttempt`")]
    pub type Try = crate::engine::UnitAttempt;
}

pub(crate) mod ids {
    #[deprecated(note = "renamed to `Timestamp`")]
    pub use crate::ids::Timestamp as Moment;
}

pub(crate) mod membership {
    #[deprecated(note = "renamed to `NodeStatus`")]
    pub use crate::membership::NodeStatus as Standing;

    #[deprecated(note = "renamed to `ClusterView`")]
    pub type View = crate::membership::ClusterView;
}

pub(crate) mod record {
    #[deprecated(note = "renamed to `JournalEntry`")]
    pub type Entry = crate::record::JournalEntry;

    #[deprecated(note = "renamed to `TrialEnd`")]
    pub use crate::record::TrialEnd as End;
}

pub(crate) mod search {
    #[deprecated(note = "renamed to `INITIAL_DESIGN_SIZE`")]
    pub const FIRST: usize = crate::search::INITIAL_DESIGN_SIZE;

    #[deprecated(note = "renamed to `TellError`")]
    pub use crate::search::TellError as NotTold;

    #[deprecated(note = "renamed to `TrialOutcome`")]
    pub use crate::search::TrialOutcome as Outcome;

    #[deprecated(note = "renamed to `Measurement`")]
    pub type Measured = crate::search::Measurement;
}

pub(crate) mod simulation {
    #[deprecated(note = "renamed to `SimulationFailure`")]
    pub type Failed = crate::simulation::SimulationFailure;

    #[deprecated(note = "renamed to `SimulationStats`")]
    pub type Outcome = crate::simulation::SimulationStats;

    #[deprecated(note = "renamed to `simulate_with_trace`")]
    pub fn retrace(
        seed: u64,
        trace: &mut crate::simulation::Trace,
    ) -> Result<crate::simulation::SimulationStats, crate::simulation::SimulationFailure> {
        crate::simulation::simulate_with_trace(seed, trace)
    }

    #[deprecated(note = "renamed to `Heterogeneity`")]
    pub type Unequal = crate::simulation::Heterogeneity;
}

pub(crate) mod spec {
    #[deprecated(note = "renamed to `PartitionOrder`")]
    pub use crate::spec::PartitionOrder as Order;
}

pub(crate) mod trouble {
    #[deprecated(note = "renamed to `FailureCounts`")]
    pub type Trouble = crate::trouble::FailureCounts;
}

pub(crate) mod unit {
    #[deprecated(note = "renamed to `UnitStep`")]
    pub use crate::unit::UnitStep as Step;

    #[deprecated(note = "renamed to `UnitOutput`")]
    pub type Output = crate::unit::UnitOutput;
}

impl crate::cluster::Bootstrap {
    #[deprecated(note = "renamed to `poll`")]
    pub fn look(
        &mut self,
        now: crate::ids::Timestamp,
        others: &std::collections::BTreeMap<crate::ids::NodeId, crate::cluster::ClusterStatus>,
        heard_from_seeds: bool,
    ) -> crate::cluster::BootstrapAction {
        self.poll(now, others, heard_from_seeds)
    }
}

impl crate::cluster::Catalog {
    #[deprecated(note = "renamed to `event_log`")]
    pub fn diary(&self) -> &crate::cluster::event_log::EventLog {
        self.event_log()
    }

    #[deprecated(note = "renamed to `study_by_name`")]
    pub fn named(
        &self,
        name: &str,
    ) -> Option<(crate::cluster::StudyId, &crate::cluster::CatalogEntry)> {
        self.study_by_name(name)
    }
}

impl crate::cluster::Coordinator {
    #[deprecated(note = "renamed to `study_by_name`")]
    pub fn named(&self, name: &str) -> Option<(crate::cluster::StudyId, crate::ids::Digest)> {
        self.study_by_name(name)
    }

    #[deprecated(note = "renamed to `accepts_label_change`")]
    pub fn takes_label(
        &self,
        study: crate::cluster::StudyId,
        change: &crate::cluster::label::LabelChange,
    ) -> bool {
        self.accepts_label_change(study, change)
    }

    #[deprecated(note = "renamed to `readable_holders`")]
    pub fn readers(&self, blob: &crate::ids::Digest) -> Vec<crate::ids::NodeId> {
        self.readable_holders(blob)
    }

    #[deprecated(note = "renamed to `missing_replicas`")]
    pub fn data_lacking(&self, id: crate::cluster::StudyId) -> usize {
        self.missing_replicas(id)
    }

    #[deprecated(note = "renamed to `missing_nodes`")]
    pub fn nodes_lacking(&self, id: crate::cluster::StudyId) -> usize {
        self.missing_nodes(id)
    }
}

impl crate::cluster::Leader {
    #[deprecated(note = "renamed to `transferred_bytes`")]
    pub fn moved(
        &self,
    ) -> &std::collections::BTreeMap<crate::cluster::StudyId, crate::cluster::TransferredBytes>
    {
        self.transferred_bytes()
    }

    #[deprecated(note = "renamed to `observe_node`")]
    pub fn look(
        &mut self,
        now: crate::ids::Timestamp,
        node: crate::ids::NodeId,
        incarnation: &crate::cluster::Incarnation,
        gossip: crate::cluster::NodeLiveness,
        has_session: bool,
    ) {
        self.observe_node(now, node, incarnation, gossip, has_session)
    }

    #[deprecated(note = "renamed to `receive`")]
    pub fn hear(
        &mut self,
        now: crate::ids::Timestamp,
        from: &crate::cluster::Incarnation,
        term: crate::ids::Term,
        message: crate::cluster::NodeMessage,
    ) {
        self.receive(now, from, term, message)
    }
}

impl crate::cluster::Members {
    #[deprecated(note = "renamed to `get`")]
    pub fn named(&self, node: crate::ids::NodeId) -> Option<&crate::cluster::NamedMember> {
        self.get(node)
    }
}

impl crate::cluster::Reachability<crate::cluster::Incarnation> {
    #[deprecated(note = "renamed to `other_incarnation`")]
    pub fn other_life(
        &self,
        incarnation: &crate::cluster::Incarnation,
    ) -> Option<(crate::cluster::Incarnation, crate::ids::NodeId)> {
        self.other_incarnation(incarnation)
    }
}

impl crate::cluster::StallCause {
    #[deprecated(note = "renamed to `code`")]
    pub fn word(&self) -> &'static str {
        self.code()
    }
}

impl crate::cluster::Superseded {
    #[deprecated(note = "renamed to `observe`")]
    pub fn note(&mut self, argument1: crate::ids::Seq, record: &crate::cluster::ClusterRecord) {
        self.observe(argument1, record)
    }
}

impl crate::engine::Engine {
    #[deprecated(note = "renamed to `stall_timeout_millis`")]
    pub fn patience_millis(&self, attempt: &crate::engine::UnitAttempt) -> u64 {
        self.stall_timeout_millis(attempt)
    }
}

impl crate::engine::Event {
    #[deprecated(note = "renamed to `may_reopen_study`")]
    pub fn wants_more(&self) -> bool {
        self.may_reopen_study()
    }

    #[deprecated(note = "renamed to `output_checkpoint`")]
    pub fn made(&self) -> Option<crate::ids::Digest> {
        self.output_checkpoint()
    }

    #[deprecated(note = "renamed to `may_be_sent_by`")]
    pub fn is_told_by(&self, node: crate::ids::NodeId) -> bool {
        self.may_be_sent_by(node)
    }
}

impl crate::invariants::Auditor {
    #[deprecated(note = "renamed to `activate_trials`")]
    pub fn trials_go_on(&mut self, study: &crate::study::Study, seq: crate::ids::Seq) {
        self.activate_trials(study, seq)
    }
}

impl crate::membership::ClusterView {
    #[deprecated(note = "renamed to `set_status`")]
    pub fn set_standing(&mut self, id: crate::ids::NodeId, status: crate::membership::NodeStatus) {
        self.set_status(id, status)
    }
}

impl crate::memory::Units {
    #[deprecated(note = "renamed to `enqueue`")]
    pub fn get_in_line(
        &mut self,
        bytes: u64,
    ) -> Result<crate::memory::Ticket, crate::memory::TooLarge> {
        self.enqueue(bytes)
    }

    #[deprecated(note = "renamed to `load_rows`")]
    pub fn bring(
        &mut self,
        rows: crate::ids::Digest,
        bytes: u64,
    ) -> Option<Vec<crate::ids::Digest>> {
        self.load_rows(rows, bytes)
    }
}

impl crate::random::Random {
    #[deprecated(note = "renamed to `bernoulli`")]
    pub fn chance(&mut self, probability: f64) -> bool {
        self.bernoulli(probability)
    }

    #[deprecated(note = "renamed to `uniform`")]
    pub fn real(&mut self) -> f64 {
        self.uniform()
    }
}

impl crate::search::Ask<'_> {
    #[deprecated(note = "renamed to `rng`")]
    pub fn dice(&self, purpose: &str) -> crate::random::Random {
        self.rng(purpose)
    }

    #[deprecated(note = "renamed to `snapped`")]
    pub fn settled(&self, point: &[f64]) -> crate::space::Point {
        self.snapped(point)
    }
}

impl crate::space::Space {
    #[deprecated(note = "renamed to `remove_inactive`")]
    pub fn leave_out(&self, config: &mut crate::value::Config) {
        self.remove_inactive(config)
    }

    #[deprecated(note = "renamed to `find_invalid_condition`")]
    pub fn circle(&self) -> Option<&str> {
        self.find_invalid_condition()
    }
}

impl crate::spec::Search {
    #[deprecated(note = "renamed to `visible_trials`")]
    pub fn rests_on(&self, trial: u32) -> u32 {
        self.visible_trials(trial)
    }
}

impl crate::study::Study {
    #[deprecated(note = "renamed to `progress_units`")]
    pub fn extent(&self) -> (f64, f64) {
        self.progress_units()
    }
}

impl crate::trial::Trial {
    #[deprecated(note = "renamed to `start_epoch`")]
    pub fn born(&self) -> crate::ids::Epoch {
        self.start_epoch()
    }

    #[deprecated(note = "renamed to `rejection_reason`")]
    pub fn objection(&self, unit: &crate::unit::Unit, partitions: u32) -> Option<String> {
        self.rejection_reason(unit, partitions)
    }

    #[deprecated(note = "renamed to `can_extend`")]
    pub fn may_go_on(&self, epochs: u32) -> bool {
        self.can_extend(epochs)
    }
}

impl<L: Clone + Ord> crate::cluster::Reachability<L> {
    #[deprecated(note = "renamed to `incarnation`")]
    pub fn life(&self, node: crate::ids::NodeId) -> Option<&L> {
        self.incarnation(node)
    }

    #[deprecated(note = "renamed to `incarnations`")]
    pub fn lives(&self) -> impl Iterator<Item = &L> {
        self.incarnations()
    }

    #[deprecated(note = "renamed to `next_heartbeat`")]
    pub fn beat(&mut self, now: crate::ids::Timestamp) -> Option<u64> {
        self.next_heartbeat(now)
    }

    #[deprecated(note = "renamed to `acknowledge`")]
    pub fn answered(&mut self, node: crate::ids::NodeId, number: u64) {
        self.acknowledge(node, number)
    }

    #[deprecated(note = "renamed to `observe`")]
    pub fn look(
        &mut self,
        node: crate::ids::NodeId,
        incarnation: &L,
        gossip: crate::cluster::NodeLiveness,
        has_session: bool,
        now: crate::ids::Timestamp,
    ) -> Option<crate::cluster::LivenessChange> {
        self.observe(node, incarnation, gossip, has_session, now)
    }
}

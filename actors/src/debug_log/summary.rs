//! What the debug log shows of an event or a command.
//!
//! Fields are picked one by one, and a variant that is not listed shows only its name. So study files,
//! hyperparameters, tokens, webhook addresses and the output of users' code never reach the log.

use std::fmt::{self, Debug, Display, Write};
use wallaby_core::cluster::event_log::EventKind;
use wallaby_core::cluster::node::{NodeCommand, NodeEvent};
use wallaby_core::cluster::{
    ClusterEvent, ClusterRecord, Incarnation, LeaderMessage, Message, NodeMessage, StudyId, Ticket,
};
use wallaby_core::engine::{Event, UnitAttempt};
use wallaby_core::ids::{Digest, Epoch, Fence, PartitionId, SlotId, Term, TrialId};
use wallaby_core::record::Record;
use wallaby_core::unit::{Failure, Unit, UnitStep};

/// The longest text in a field.
const TEXT_BYTES_MAX: usize = 200;

/// The fields of one line.
#[derive(Debug, Default)]
pub(super) struct Summary {
    /// The variant's name, after those of the variants around it: `Send.Start`.
    pub(super) kind: String,
    pub(super) is_periodic: bool,
    /// The term that a message between nodes carries.
    pub(super) term: Option<Term>,
    pub(super) peer: Option<String>,
    pub(super) study: Option<StudyId>,
    pub(super) trial: Option<TrialId>,
    pub(super) epoch: Option<Epoch>,
    /// `None` for a validation unit.
    pub(super) partition: Option<PartitionId>,
    pub(super) slot: Option<SlotId>,
    /// `TERM.ATTEMPT`, which identifies one attempt at a unit on every node.
    pub(super) fence: Option<String>,
    pub(super) blob: Option<Digest>,
    pub(super) ticket: Option<Ticket>,
    pub(super) detail: Option<String>,
}

impl Summary {
    pub(super) fn of_node_event(event: &NodeEvent) -> Self {
        let summary = Self::of_variant(event);
        match event {
            NodeEvent::Ordered { from, term, order } => {
                Self::of_order(order).within("Ordered").peer(from).term(*term)
            }
            NodeEvent::Prepared(study, attempt, Ok(())) => summary.study(*study).attempt(attempt),
            NodeEvent::Prepared(study, attempt, Err(failure)) => {
                summary.study(*study).attempt(attempt).failure(failure)
            }
            NodeEvent::Ended(study, event, _) => Self::of_study_event(*study, event),
            NodeEvent::TrainerLost(slot) => summary.slot(*slot),
            NodeEvent::Copied(blob, Ok(_)) | NodeEvent::Corrupt(blob) => summary.blob(*blob),
            NodeEvent::Copied(blob, Err(error)) => summary.blob(*blob).detail(error),
            NodeEvent::Listed(_, blobs, free_bytes) => {
                summary.detail(format_args!("{} blobs, {free_bytes} bytes free", blobs.len()))
            }
            NodeEvent::Heartbeat(_) | NodeEvent::Reported(..) => summary.periodic(),
            NodeEvent::DrainRequested => summary,
        }
    }

    pub(super) fn of_node_command(command: &NodeCommand) -> Self {
        let summary = Self::of_variant(command);
        match command {
            NodeCommand::Prepare { study, attempt, .. } => summary.study(*study).attempt(attempt),
            NodeCommand::Run(study, start) => summary.study(*study).attempt(&start.attempt),
            NodeCommand::Stop(slot)
            | NodeCommand::Shorten(slot)
            | NodeCommand::Vacate(slot)
            | NodeCommand::Abandon(slot) => summary.slot(*slot),
            NodeCommand::Suspend(_, study, trial) | NodeCommand::EndSuspended(study, trial) => {
                summary.study(*study).trial(*trial)
            }
            NodeCommand::Copy { blob, .. }
            | NodeCommand::Download(blob, _)
            | NodeCommand::Remove(blob, _) => summary.blob(*blob),
            NodeCommand::Send(to, message) => Self::of_message(message).within("Send").peer(to),
            NodeCommand::List(_) | NodeCommand::Leave => summary,
        }
    }

    pub(super) fn of_cluster_event(event: &ClusterEvent) -> Self {
        let summary = Self::of_variant(event);
        match event {
            ClusterEvent::Asked { event, .. } => Self::of_cluster_event(event),
            ClusterEvent::Study { study, event } => Self::of_study_event(*study, event),
            ClusterEvent::Prioritised { study, .. }
            | ClusterEvent::Labelled { study, .. }
            | ClusterEvent::Notified { study, .. }
            | ClusterEvent::Removed(study) => summary.study(*study),
            ClusterEvent::Arrived { node, blob, .. } => {
                summary.blob(*blob).detail(format_args!("on id {}", node.0))
            }
            ClusterEvent::MembersOrdered(order) => summary.detail(format_args!("{order:?}")),
            ClusterEvent::Voting(voters) => summary.detail(format_args!("{voters:?}")),
            ClusterEvent::Happened(event_kind, _) => Self::of_event_kind(event_kind),
            ClusterEvent::Durable(ticket) => summary.ticket(*ticket),
            ClusterEvent::Ticked => summary.periodic(),
            _ => summary,
        }
    }

    pub(super) fn of_message(message: &Message) -> Self {
        match message {
            Message::FromLeader(term, order) => Self::of_order(order).term(*term),
            Message::FromNode(term, body) => Self::of_node_message(body).term(*term),
            Message::Heartbeat(term, _) => Self::of_variant(message).term(*term).periodic(),
        }
    }

    pub(super) fn of_node_message(body: &NodeMessage) -> Self {
        let summary = Self::of_variant(body);
        match body {
            NodeMessage::Report { report, .. } => summary.detail(format_args!(
                "{} slots, {} blobs, {} units, draining {}",
                report.slots,
                report.held.len(),
                report.told.len(),
                report.draining
            )),
            NodeMessage::Event(study, event, _) => Self::of_study_event(*study, event),
            NodeMessage::Arrived { blob, .. } | NodeMessage::Corrupt(blob) => summary.blob(*blob),
            NodeMessage::Missed { blob, why } => summary.blob(*blob).detail(why),
            NodeMessage::SlotLost(slot) => summary.slot(*slot),
            NodeMessage::Heartbeat(_) => summary.periodic(),
            NodeMessage::Holds { .. } | NodeMessage::WantsToDrain => summary,
        }
    }

    pub(super) fn of_record(record: &ClusterRecord) -> Self {
        let summary = Self::of_variant(record);
        match record {
            ClusterRecord::Study { study, entry } => {
                Self::of_study_record(&entry.record).study(*study)
            }
            ClusterRecord::Placed { study, .. }
            | ClusterRecord::Prioritised { study, .. }
            | ClusterRecord::StateRequested { study, .. }
            | ClusterRecord::Removed { study }
            | ClusterRecord::Labelled { study, .. }
            | ClusterRecord::Notified { study, .. } => summary.study(*study),
            ClusterRecord::Logged(entry) => Self::of_event_kind(&entry.what),
            _ => summary,
        }
    }

    fn of_order(order: &LeaderMessage) -> Self {
        let summary = Self::of_variant(order);
        match order {
            LeaderMessage::Start { study, start, .. } => {
                summary.study(*study).attempt(&start.attempt)
            }
            LeaderMessage::Stop(study, attempt)
            | LeaderMessage::Suspend(study, attempt)
            | LeaderMessage::EndSuspended(study, attempt)
            | LeaderMessage::Shorten(study, attempt) => summary.study(*study).attempt(attempt),
            LeaderMessage::Copy { blob, .. } | LeaderMessage::Release(blob, _) => {
                summary.blob(*blob)
            }
            LeaderMessage::Report | LeaderMessage::Drain | LeaderMessage::Leave => summary,
        }
    }

    fn of_study_event(study: StudyId, event: &Event) -> Self {
        let summary = Self::of_variant(event).study(study);
        match event {
            Event::UnitRunning(attempt)
            | Event::ProcessSuspended(attempt, _)
            | Event::UnitReported(attempt, _) => summary.attempt(attempt),
            Event::UnitFinished(attempt, output) => summary.attempt(attempt).blob(output.state),
            Event::UnitFailed(attempt, failure) => summary.attempt(attempt).failure(failure),
            Event::Once(_, event) => Self::of_study_event(study, event),
            _ => summary,
        }
    }

    fn of_study_record(record: &Record) -> Self {
        let summary = Self::of_variant(record);
        match record {
            Record::TrialProposed { trial, .. }
            | Record::TrialRetried { trial }
            | Record::TrialSteered { trial, .. }
            | Record::TrialAnnotated { trial, .. }
            | Record::TrialRestarted { trial, .. }
            | Record::TrialRevised { trial, .. } => summary.trial(*trial),
            Record::UnitCommitted(commit) => {
                summary.unit(commit.unit, commit.slot, commit.fence).blob(commit.output.state)
            }
            Record::UnitFailed { unit, fence, slot, failure, .. } => {
                summary.unit(*unit, *slot, *fence).failure(failure)
            }
            Record::EpochDecided { trial, epoch, decision, .. } => {
                summary.trial(*trial).epoch(*epoch).detail(variant_name(decision))
            }
            Record::TrialRolledBack { trial, epoch, .. } => summary.trial(*trial).epoch(*epoch),
            Record::TrialEnded { trial, end } => summary.trial(*trial).detail(variant_name(end)),
            Record::StudyPaused { cause } => summary.detail(variant_name(cause)),
            Record::StudyEnded { cause } => summary.detail(variant_name(cause)),
            _ => summary,
        }
    }

    fn of_event_kind(event_kind: &EventKind) -> Self {
        let summary = Self::of_variant(event_kind);
        match event_kind {
            // These quote a webhook's error and the output of user code.
            EventKind::WebhookFailed { study, .. } => summary.detail(study),
            EventKind::NodeQuarantined { name, .. } => summary.detail(name),
            _ => summary.detail(event_kind),
        }
    }

    pub(super) fn named(kind: &str) -> Self {
        Self { kind: kind.to_owned(), ..Self::default() }
    }

    fn of_variant(value: &impl Debug) -> Self {
        Self { kind: variant_name(value), ..Self::default() }
    }

    pub(super) fn within(self, outer: &str) -> Self {
        Self { kind: format!("{outer}.{}", self.kind), ..self }
    }

    pub(super) fn peer(self, peer: &Incarnation) -> Self {
        Self { peer: Some(truncated(&peer.name)), ..self }
    }

    pub(super) fn term(self, term: Term) -> Self {
        Self { term: Some(term), ..self }
    }

    pub(super) fn ticket(self, ticket: Ticket) -> Self {
        Self { ticket: Some(ticket), ..self }
    }

    pub(super) fn detail(self, detail: impl Display) -> Self {
        Self { detail: Some(truncated(&detail.to_string())), ..self }
    }

    fn periodic(self) -> Self {
        Self { is_periodic: true, ..self }
    }

    fn study(self, study: StudyId) -> Self {
        Self { study: Some(study), ..self }
    }

    fn trial(self, trial: TrialId) -> Self {
        Self { trial: Some(trial), ..self }
    }

    fn epoch(self, epoch: Epoch) -> Self {
        Self { epoch: Some(epoch), ..self }
    }

    fn slot(self, slot: SlotId) -> Self {
        Self { slot: Some(slot), ..self }
    }

    fn blob(self, blob: Digest) -> Self {
        Self { blob: Some(blob), ..self }
    }

    /// The blob is the checkpoint that the attempt starts from.
    fn attempt(self, attempt: &UnitAttempt) -> Self {
        Self { blob: attempt.input, ..self.unit(attempt.unit, attempt.slot, attempt.fence) }
    }

    fn unit(self, unit: Unit, slot: SlotId, fence: Fence) -> Self {
        let partition = match unit.step {
            UnitStep::Train(partition) => Some(partition),
            UnitStep::Validate => None,
        };
        let fence = Some(format!("{}.{}", fence.term.0, fence.attempt));
        Self { partition, fence, ..self.trial(unit.trial).epoch(unit.epoch).slot(slot) }
    }

    /// Shows the message only if Wallaby wrote it: the others may quote user code or data.
    fn failure(self, failure: &Failure) -> Self {
        match failure {
            Failure::StorageFull(_) | Failure::StorageBroken(_) | Failure::StateUnusable { .. } => {
                self.detail(failure)
            }
            _ => self.detail(variant_name(failure)),
        }
    }
}

/// The name of an enum's variant, from its derived `Debug`. Formatting stops before the fields.
fn variant_name(value: &impl Debug) -> String {
    struct Identifier(String);

    impl Write for Identifier {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            let end = text.find(|character: char| !character.is_alphanumeric());
            self.0.push_str(&text[..end.unwrap_or(text.len())]);
            if end.is_some() { Err(fmt::Error) } else { Ok(()) }
        }
    }

    let mut name = Identifier(String::new());
    // The error is how the writer stops.
    let _ = write!(name, "{value:?}");
    name.0
}

pub(super) fn truncated(text: &str) -> String {
    if text.len() <= TEXT_BYTES_MAX {
        return text.to_owned();
    }
    format!("{}…", &text[..text.floor_char_boundary(TEXT_BYTES_MAX)])
}

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_core::ids::NodeId;

    fn failed_unit(failure: Failure) -> Summary {
        let attempt = UnitAttempt {
            slot: SlotId { node: NodeId(1), index: 0 },
            unit: Unit { trial: TrialId(7), epoch: Epoch(2), step: UnitStep::Validate },
            fence: Fence { term: Term(3), attempt: 9 },
            input: None,
        };
        let body = NodeMessage::Event(StudyId(4), Event::UnitFailed(attempt, failure), None);
        let command =
            NodeCommand::Send(Incarnation::new("leader", 1), Message::FromNode(Term(3), body));
        Summary::of_node_command(&command)
    }

    #[test]
    fn a_nested_message_shows_its_study_trial_and_fence() {
        let summary = failed_unit(Failure::Stopped);
        assert_eq!(summary.kind, "Send.UnitFailed");
        assert_eq!((summary.study, summary.trial), (Some(StudyId(4)), Some(TrialId(7))));
        assert_eq!(summary.fence.as_deref(), Some("3.9"));
        assert_eq!(summary.peer.as_deref(), Some("leader"));
    }

    #[test]
    fn program_output_and_webhook_errors_are_left_out() {
        let secret = || "hunter2".to_owned();
        let webhook = ClusterEvent::Notified { study: StudyId(0), records: 1, why: Some(secret()) };
        let not_delivered = EventKind::WebhookFailed { study: "study".to_owned(), why: secret() };
        for summary in [
            failed_unit(Failure::Program(secret())),
            Summary::of_cluster_event(&webhook),
            Summary::of_cluster_event(&ClusterEvent::Happened(not_delivered, None)),
        ] {
            assert!(!format!("{summary:?}").contains(&secret()), "{summary:?}");
        }
    }

    #[test]
    fn a_long_message_is_truncated() {
        let detail = failed_unit(Failure::StorageBroken("€".repeat(10_000))).detail.unwrap();
        assert!(detail.len() <= TEXT_BYTES_MAX + '…'.len_utf8());
        assert!(detail.ends_with("€…"), "{detail}");
    }
}

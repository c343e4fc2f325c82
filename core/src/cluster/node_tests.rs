//! Scripted tests of [`Node`]: send one event, and compare the whole list of commands.

use super::*;
use crate::testing::{attempt, fence, output, train};
use crate::value::Config;

const STUDY: StudyId = StudyId(3);
const SECOND: u64 = 1000;

struct Script {
    node: Node,
    leader: Incarnation,
    millis: u64,
}

impl Script {
    /// A node with two slots that follows the leader of term 5.
    fn new() -> Self {
        let info = NodeProperties {
            node: NodeId(1),
            incarnation: Incarnation::new("a", 9),
            slots: 2,
            numerics: Digest([7; 32]),
            blobs_per_message: 2,
            labels: Default::default(),
            capacity: None,
            device: None,
        };
        let mut script = Self {
            node: Node::new(info, Vec::new()),
            leader: Incarnation::new("leader", 1),
            millis: 0,
        };
        assert_eq!(script.command(5, LeaderMessage::Drain), []);
        script.node.draining = false;
        script
    }

    fn handle(&mut self, event: NodeEvent) -> Vec<NodeCommand> {
        self.node.handle(Timestamp(self.millis), event);
        std::iter::from_fn(|| self.node.poll()).collect()
    }

    fn command(&mut self, term: u64, order: LeaderMessage) -> Vec<NodeCommand> {
        self.handle(NodeEvent::Ordered { from: self.leader.clone(), term: Term(term), order })
    }

    fn start(&mut self, attempt: UnitAttempt) -> Vec<NodeCommand> {
        let order = LeaderMessage::Start {
            study: STUDY,
            start: Box::new(start(attempt)),
            sources: vec![NodeId(2)],
            patience_millis: 10 * SECOND,
        };
        self.command(5, order)
    }

    fn heartbeat(&mut self, seconds: u64, batches: u64) -> Vec<NodeCommand> {
        self.millis += seconds * SECOND;
        let slot = SlotId { node: NodeId(1), index: 0 };
        self.handle(NodeEvent::Heartbeat([(slot, batches)].into()))
    }

    fn message(&self, message: NodeMessage) -> NodeCommand {
        NodeCommand::Send(self.leader.clone(), Message::FromNode(Term(5), message))
    }

    fn study_message(&self, event: Event, stamp: Option<Stamp>) -> NodeCommand {
        self.message(NodeMessage::Event(STUDY, event, stamp))
    }
}

fn start(attempt: UnitAttempt) -> Start {
    Start {
        attempt,
        source: None,
        config: Config::new(),
        closes_epoch: false,
        epochs: None,
        history: None,
        revision: None,
    }
}

/// Attempt `number` in slot 0, each of a different trial.
fn unit(number: u32) -> UnitAttempt {
    let slot = SlotId { node: NodeId(1), index: 0 };
    attempt(slot, train(number, 1, 0), fence(5, number.into()), None)
}

fn prepare(attempt: UnitAttempt) -> NodeCommand {
    NodeCommand::Prepare { study: STUDY, attempt, sources: vec![NodeId(2)], revision: 1 }
}

fn run(attempt: UnitAttempt) -> NodeCommand {
    NodeCommand::Run(STUDY, Box::new(start(attempt)))
}

fn ready(attempt: UnitAttempt) -> NodeEvent {
    NodeEvent::Prepared(STUDY, attempt, Ok(()))
}

fn finished(attempt: UnitAttempt) -> Event {
    Event::UnitFinished(attempt, output(Digest([attempt.unit.trial.0 as u8; 32]), 1.0))
}

#[test]
fn unit_is_prepared_run_and_reported_until_a_newer_one_is_assigned() {
    let mut script = Script::new();
    assert_eq!(script.start(unit(1)), [prepare(unit(1))]);
    assert_eq!(script.start(unit(1)), [], "a repetition");
    assert_eq!(script.handle(ready(unit(1))), [run(unit(1))]);
    assert_eq!(script.heartbeat(1, 1), [script.study_message(Event::UnitRunning(unit(1)), None)]);

    let reported = script.study_message(finished(unit(1)), Some(Stamp(4)));
    let ended = NodeEvent::Ended(STUDY, finished(unit(1)), Some(Stamp(4)));
    assert_eq!(script.handle(ended), std::slice::from_ref(&reported));
    assert_eq!(script.heartbeat(1, 0), [reported], "it may not have arrived");
    assert_eq!(script.start(unit(2)), [prepare(unit(2))]);
    assert_eq!(script.heartbeat(1, 0), [script.study_message(Event::UnitRunning(unit(2)), None)]);
}

#[test]
fn newer_unit_waits_for_the_running_one_and_replaces_the_queued_one() {
    let mut script = Script::new();
    script.start(unit(1));
    script.handle(ready(unit(1)));
    script.start(unit(2));
    assert_eq!(script.start(unit(3)), [prepare(unit(3))]);
    assert_eq!(script.handle(ready(unit(2))), [], "it is overtaken");
    assert_eq!(script.handle(ready(unit(3))), [], "the trainer is busy");
    let ended = NodeEvent::Ended(STUDY, finished(unit(1)), None);
    assert_eq!(script.handle(ended), [script.study_message(finished(unit(1)), None), run(unit(3))]);
}

#[test]
fn commands_of_an_earlier_term_are_rejected() {
    let mut script = Script::new();
    assert_eq!(script.command(4, LeaderMessage::Report), []);
    assert_eq!(script.command(6, LeaderMessage::Report), [NodeCommand::List(Term(6))]);
    assert_eq!(script.handle(NodeEvent::Listed(Term(5), Vec::new(), 1)), [], "its term is stale");
}

#[test]
fn only_a_unit_without_progress_is_abandoned() {
    let mut script = Script::new();
    script.start(unit(1));
    script.handle(ready(unit(1)));
    for batches in 1..100 {
        assert_eq!(script.heartbeat(9, batches).len(), 1);
    }
    assert_eq!(script.heartbeat(9, 99).len(), 1);
    let commands = script.heartbeat(2, 99);
    let slot = SlotId { node: NodeId(1), index: 0 };
    assert_eq!(commands[0], NodeCommand::Abandon(slot));
    let hung = Failure::Hung("no batch for 11 s, after 99 batches".to_owned());
    assert_eq!(commands[1], script.study_message(Event::UnitFailed(unit(1), hung), None));
    let late = NodeEvent::Ended(STUDY, finished(unit(1)), None);
    assert_eq!(script.handle(late), [], "the unit was abandoned");
}

#[test]
fn queued_unit_stops_at_once_and_running_unit_between_batches() {
    let mut script = Script::new();
    script.start(unit(1));
    let stopped = |script: &Script, number| {
        script.study_message(Event::UnitFailed(unit(number), Failure::Stopped), None)
    };
    assert_eq!(script.command(5, LeaderMessage::Stop(STUDY, unit(1))), [stopped(&script, 1)]);
    script.start(unit(2));
    script.handle(ready(unit(2)));
    let slot = SlotId { node: NodeId(1), index: 0 };
    assert_eq!(script.command(5, LeaderMessage::Stop(STUDY, unit(1))), [], "it is over");
    assert_eq!(script.command(5, LeaderMessage::Stop(STUDY, unit(2))), [NodeCommand::Stop(slot)]);
}

#[test]
fn report_is_chunked_and_includes_every_result() {
    let mut script = Script::new();
    script.start(unit(1));
    script.handle(ready(unit(1)));
    script.handle(NodeEvent::Ended(STUDY, finished(unit(1)), Some(Stamp(8))));
    let blobs = vec![(Digest([9; 32]), Stamp(1)), (Digest([8; 32]), Stamp(2))];
    let commands = script.handle(NodeEvent::Listed(Term(5), blobs, 77));
    let report = NodeReport {
        node: NodeId(1),
        incarnation_number: 9,
        name: "a".to_owned(),
        slots: 2,
        numerics: Digest([7; 32]),
        free_bytes: 77,
        held: vec![(Digest([1; 32]), Stamp(8)), (Digest([8; 32]), Stamp(2))],
        draining: false,
        told: vec![(STUDY, finished(unit(1)))],
        capacity: None,
        device: None,
        elapsed: None,
        labels: None,
    };
    let first = NodeMessage::Report { report: Box::new(report), more: true };
    let checksum = Some(Digest::of([[1; 32], [8; 32], [9; 32]].as_flattened()));
    let blobs = vec![(Digest([9; 32]), Stamp(1))];
    let second = NodeMessage::Holds { blobs, more: false, checksum };
    assert_eq!(commands, [script.message(first), script.message(second)]);
}

#[test]
fn result_whose_checkpoint_was_removed_is_reported_without_a_stamp() {
    let mut script = Script::new();
    script.start(unit(1));
    script.handle(ready(unit(1)));
    script.handle(NodeEvent::Ended(STUDY, finished(unit(1)), Some(Stamp(8))));
    let state = Digest([1; 32]);
    let removed = script.command(5, LeaderMessage::Release(state, Stamp(8)));
    assert_eq!(removed, [NodeCommand::Remove(state, Stamp(8))]);
    assert_eq!(script.heartbeat(1, 0), [script.study_message(finished(unit(1)), None)]);
}

#[test]
fn repeated_command_starts_no_second_download() {
    let mut script = Script::new();
    let blob = Digest([1; 32]);
    let origin = Origin { pattern: "s3://sets/*".to_owned(), name: "a".to_owned() };
    let download = [NodeCommand::Download(blob, origin.clone())];
    let order = LeaderMessage::Copy {
        blob,
        sources: Vec::new(),
        durable: true,
        data: true,
        origin: Some(origin),
    };
    assert_eq!(script.command(5, order.clone()), download);
    assert_eq!(script.command(5, order.clone()), []);
    let missed = script.message(NodeMessage::Missed { blob, why: "gone".to_owned() });
    assert_eq!(script.handle(NodeEvent::Copied(blob, Err("gone".to_owned()))), [missed]);
    assert_eq!(script.command(5, order), download);
}

#[test]
fn corrupt_copies_are_reported_in_rotation_until_they_are_replaced() {
    let mut script = Script::new();
    let blobs = [1, 2, 3].map(|byte| Digest([byte; 32]));
    let notices = blobs.map(|blob| script.message(NodeMessage::Corrupt(blob)));
    for (blob, notice) in blobs.iter().zip(&notices) {
        assert_eq!(script.handle(NodeEvent::Corrupt(*blob)), std::slice::from_ref(notice));
    }
    for _ in 0..5 {
        assert_eq!(script.heartbeat(1, 0), notices);
    }
    // However long the leader misses them.
    for notice in notices.iter().cycle().take(300) {
        assert_eq!(script.heartbeat(1, 0), std::slice::from_ref(notice));
    }

    // Written again by a unit, fetched again, and found by a listing.
    script.start(unit(1));
    script.handle(ready(unit(1)));
    script.handle(NodeEvent::Ended(STUDY, finished(unit(1)), Some(Stamp(4))));
    script.handle(NodeEvent::Copied(blobs[1], Ok(Copied { stamp: Stamp(5), moved: 1 })));
    script.command(5, LeaderMessage::Report);
    script.handle(NodeEvent::Listed(Term(5), vec![(blobs[2], Stamp(6))], 0));
    for _ in 0..3 {
        let result = script.study_message(finished(unit(1)), Some(Stamp(4)));
        assert_eq!(script.heartbeat(1, 0), [result]);
    }
}

#[test]
fn listing_that_began_before_the_corruption_does_not_end_its_notices() {
    let mut script = Script::new();
    let blob = Digest([1; 32]);
    script.command(5, LeaderMessage::Report);
    script.handle(NodeEvent::Corrupt(blob));
    script.handle(NodeEvent::Listed(Term(5), vec![(blob, Stamp(1))], 0));
    for _ in 0..20 {
        assert_eq!(script.heartbeat(1, 0), [script.message(NodeMessage::Corrupt(blob))]);
    }
}

//! Scripted tests of [`Node`]: send one event, and compare the whole list of commands.

use super::*;
use crate::testing::{attempt, fence, output, train};
use crate::value::Config;

const STUDY: StudyId = StudyId(3);
const SECOND: u64 = 1000;

struct Script {
    node: Node,
    leader: Life,
    millis: u64,
}

impl Script {
    /// A node with two slots that follows the leader of term 5.
    fn new() -> Self {
        let about = About {
            node: NodeId(1),
            life: Life::new("a", 9),
            slots: 2,
            numerics: Digest([7; 32]),
            blobs_a_letter: 2,
            capacity: None,
            device: None,
        };
        let mut script =
            Self { node: Node::new(about, Vec::new()), leader: Life::new("leader", 1), millis: 0 };
        assert_eq!(script.order(5, Order::Drain), []);
        script.node.draining = false;
        script
    }

    fn tell(&mut self, event: NodeEvent) -> Vec<NodeCommand> {
        self.node.handle(Moment(self.millis), event);
        std::iter::from_fn(|| self.node.poll()).collect()
    }

    fn order(&mut self, term: u64, order: Order) -> Vec<NodeCommand> {
        self.tell(NodeEvent::Ordered { from: self.leader.clone(), term: Term(term), order })
    }

    fn start(&mut self, of: Try) -> Vec<NodeCommand> {
        let order = Order::Start {
            study: STUDY,
            start: Box::new(start(of)),
            sources: vec![NodeId(2)],
            patience_millis: 10 * SECOND,
        };
        self.order(5, order)
    }

    fn beat(&mut self, seconds: u64, batches: u64) -> Vec<NodeCommand> {
        self.millis += seconds * SECOND;
        let slot = SlotId { node: NodeId(1), index: 0 };
        self.tell(NodeEvent::Beat([(slot, batches)].into()))
    }

    fn news(&self, news: News) -> NodeCommand {
        NodeCommand::Send(self.leader.clone(), Letter::News(Term(5), news))
    }

    fn told(&self, event: Event, stamp: Option<Stamp>) -> NodeCommand {
        self.news(News::Told(STUDY, event, stamp))
    }
}

fn start(attempt: Try) -> Start {
    Start {
        attempt,
        source: None,
        config: Config::new(),
        closes_epoch: false,
        epochs: None,
        history: None,
    }
}

/// Attempt `number` in slot 0, each of a different trial.
fn unit(number: u32) -> Try {
    let slot = SlotId { node: NodeId(1), index: 0 };
    attempt(slot, train(number, 1, 0), fence(5, number.into()), None)
}

fn prepare(attempt: Try) -> NodeCommand {
    NodeCommand::Prepare { study: STUDY, attempt, sources: vec![NodeId(2)] }
}

fn run(attempt: Try) -> NodeCommand {
    NodeCommand::Run(STUDY, Box::new(start(attempt)))
}

fn ready(attempt: Try) -> NodeEvent {
    NodeEvent::Prepared(STUDY, attempt, Ok(()))
}

fn finished(attempt: Try) -> Event {
    Event::UnitFinished(attempt, output(Digest([attempt.unit.trial.0 as u8; 32]), 1.0))
}

#[test]
fn a_unit_is_prepared_run_and_told_of_until_a_newer_order_comes() {
    let mut script = Script::new();
    assert_eq!(script.start(unit(1)), [prepare(unit(1))]);
    assert_eq!(script.start(unit(1)), [], "a repetition");
    assert_eq!(script.tell(ready(unit(1))), [run(unit(1))]);
    assert_eq!(script.beat(1, 1), [script.told(Event::UnitRunning(unit(1)), None)]);

    let told = script.told(finished(unit(1)), Some(Stamp(4)));
    let ended = NodeEvent::Ended(STUDY, finished(unit(1)), Some(Stamp(4)));
    assert_eq!(script.tell(ended), std::slice::from_ref(&told));
    assert_eq!(script.beat(1, 0), [told], "it may not have arrived");
    assert_eq!(script.start(unit(2)), [prepare(unit(2))]);
    assert_eq!(script.beat(1, 0), [script.told(Event::UnitRunning(unit(2)), None)]);
}

#[test]
fn a_newer_order_waits_for_what_runs_and_takes_the_place_of_what_waits() {
    let mut script = Script::new();
    script.start(unit(1));
    script.tell(ready(unit(1)));
    script.start(unit(2));
    assert_eq!(script.start(unit(3)), [prepare(unit(3))]);
    assert_eq!(script.tell(ready(unit(2))), [], "it is overtaken");
    assert_eq!(script.tell(ready(unit(3))), [], "the trainer is busy");
    let ended = NodeEvent::Ended(STUDY, finished(unit(1)), None);
    assert_eq!(script.tell(ended), [script.told(finished(unit(1)), None), run(unit(3))]);
}

#[test]
fn orders_of_an_earlier_term_are_refused() {
    let mut script = Script::new();
    assert_eq!(script.order(4, Order::Report), []);
    assert_eq!(script.order(6, Order::Report), [NodeCommand::List(Term(6))]);
    assert_eq!(script.tell(NodeEvent::Listed(Term(5), Vec::new(), 1)), [], "its term is stale");
}

#[test]
fn a_unit_without_progress_is_given_up_and_one_that_gets_on_is_not() {
    let mut script = Script::new();
    script.start(unit(1));
    script.tell(ready(unit(1)));
    for batches in 1..100 {
        assert_eq!(script.beat(9, batches).len(), 1);
    }
    assert_eq!(script.beat(9, 99).len(), 1);
    let commands = script.beat(2, 99);
    let slot = SlotId { node: NodeId(1), index: 0 };
    assert_eq!(commands[0], NodeCommand::Abandon(slot));
    let hung = Failure::Hung("no batch for 11 s, after 99 batches".to_owned());
    assert_eq!(commands[1], script.told(Event::UnitFailed(unit(1), hung), None));
    let late = NodeEvent::Ended(STUDY, finished(unit(1)), None);
    assert_eq!(script.tell(late), [], "the unit was abandoned");
}

#[test]
fn what_waits_is_stopped_at_once_and_what_runs_between_two_batches() {
    let mut script = Script::new();
    script.start(unit(1));
    let stopped = |script: &Script, number| {
        script.told(Event::UnitFailed(unit(number), Failure::Stopped), None)
    };
    assert_eq!(script.order(5, Order::Stop(STUDY, unit(1))), [stopped(&script, 1)]);
    script.start(unit(2));
    script.tell(ready(unit(2)));
    let slot = SlotId { node: NodeId(1), index: 0 };
    assert_eq!(script.order(5, Order::Stop(STUDY, unit(1))), [], "it is over");
    assert_eq!(script.order(5, Order::Stop(STUDY, unit(2))), [NodeCommand::Stop(slot)]);
}

#[test]
fn a_report_comes_in_parts_and_forgets_no_result() {
    let mut script = Script::new();
    script.start(unit(1));
    script.tell(ready(unit(1)));
    script.tell(NodeEvent::Ended(STUDY, finished(unit(1)), Some(Stamp(8))));
    let blobs = vec![(Digest([9; 32]), Stamp(1)), (Digest([8; 32]), Stamp(2))];
    let commands = script.tell(NodeEvent::Listed(Term(5), blobs, 77));
    let report = Report {
        node: NodeId(1),
        boot: 9,
        name: "a".to_owned(),
        slots: 2,
        numerics: Digest([7; 32]),
        room: 77,
        held: vec![(Digest([1; 32]), Stamp(8)), (Digest([8; 32]), Stamp(2))],
        draining: false,
        told: vec![(STUDY, finished(unit(1)))],
        capacity: None,
        device: None,
    };
    let first = News::Report { report: Box::new(report), more: true };
    let second = News::Holds { blobs: vec![(Digest([9; 32]), Stamp(1))], more: false };
    assert_eq!(commands, [script.news(first), script.news(second)]);
}

#[test]
fn a_result_whose_state_was_removed_is_told_without_it() {
    let mut script = Script::new();
    script.start(unit(1));
    script.tell(ready(unit(1)));
    script.tell(NodeEvent::Ended(STUDY, finished(unit(1)), Some(Stamp(8))));
    let state = Digest([1; 32]);
    let removed = script.order(5, Order::Release(state, Stamp(8)));
    assert_eq!(removed, [NodeCommand::Remove(state, Stamp(8))]);
    assert_eq!(script.beat(1, 0), [script.told(finished(unit(1)), None)]);
}

#[test]
fn a_repeated_order_starts_no_second_download() {
    let mut script = Script::new();
    let blob = Digest([1; 32]);
    let origin = Origin { pattern: "s3://sets/*".to_owned(), name: "a".to_owned() };
    let download = [NodeCommand::Download(blob, origin.clone())];
    let order =
        Order::Copy { blob, sources: Vec::new(), durable: true, data: true, origin: Some(origin) };
    assert_eq!(script.order(5, order.clone()), download);
    assert_eq!(script.order(5, order.clone()), []);
    let missed = script.news(News::Missed { blob, why: "gone".to_owned() });
    assert_eq!(script.tell(NodeEvent::Copied(blob, Err("gone".to_owned()))), [missed]);
    assert_eq!(script.order(5, order), download);
}

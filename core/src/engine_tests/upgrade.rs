//! A study that an earlier release has started under other rules.

use super::*;

fn converted() -> Leader {
    let mut creation = creation(2, 2, 1);
    creation.spec.converted = true;
    Leader::start(creation).0
}

fn upgrades(leader: &Leader) -> usize {
    leader.journal.iter().filter(|entry| entry.record == Record::StudyUpgraded).count()
}

#[test]
fn it_waits_for_the_last_outdated_node_and_is_upgraded_once() {
    let mut leader = converted();
    leader.engine.set_outdated_nodes(true);
    assert_eq!(leader.settle(joined(1, 1, offer(1, [0]))), []);
    assert_eq!((upgrades(&leader), leader.engine.study().trials.len()), (0, 0));

    leader.engine.set_outdated_nodes(false);
    assert_eq!(leader.settle(Event::Ticked).len(), 1);
    let (mut successor, _) = leader.successor();
    successor.settle(joined(1, 1, offer(1, [0])));
    assert_eq!(upgrades(&successor), 1);
    assert_eq!(successor.engine.study().upgraded_from(), Some(TrialId(0)));
}

#[test]
fn only_the_decisions_after_the_upgrade_are_replayed() {
    let mut leader = converted();
    leader.settle(joined(1, 1, offer(1, [0])));
    let mut journal: Vec<JournalEntry> = leader.journal.clone();
    let is_proposal = |entry: &JournalEntry| matches!(entry.record, Record::TrialProposed { .. });
    let first = journal.iter().position(is_proposal).unwrap();
    let Record::TrialProposed { config, .. } = &mut journal[first].record else { panic!() };
    config.insert("unknown".to_owned(), 1.into());
    assert!(check_decisions(&journal).is_err());

    let upgrade = journal.iter().position(|entry| entry.record == Record::StudyUpgraded).unwrap();
    journal[upgrade..=first].rotate_left(1);
    assert_eq!(check_decisions(&journal), Ok(1));
    let study = Study::replay(&journal).unwrap();
    assert_eq!([0, 1].map(|trial| study.is_replayable(TrialId(trial))), [false, true]);
}

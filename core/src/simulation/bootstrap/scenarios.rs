//! Bootstraps that once stalled, set up by hand. No further faults are injected.

use super::*;

const FIRST: ClusterId = ClusterId(1);
const SECOND: ClusterId = ClusterId(2);

/// A voter whose disk is lost. No running process has seen it.
const LOST: NodeId = NodeId(7);

/// Empty machines that all know each other.
fn machines(count: usize, voters: u32) -> BootstrapSimulation {
    let mut world = BootstrapSimulation::new(Random::new(0), voters);
    world.faults_until = Timestamp(0);
    for _ in 0..count {
        let node = world.new_node_id();
        world.machines.push(BootstrapMachine::new(
            node,
            voters,
            Timestamp(0),
            (0..count).collect(),
        ));
    }
    world
}

/// Makes these machines and the `lost` nodes the voters of a cluster that is still forming.
fn form(world: &mut BootstrapSimulation, cluster: ClusterId, machines: &[usize], lost: &[NodeId]) {
    let mut voters: BTreeSet<NodeId> = lost.iter().copied().collect();
    for index in machines {
        world.machines[*index].journal = Some(cluster);
        voters.insert(world.machines[*index].node);
    }
    world.journals.insert(cluster, Journal { voters, ..Journal::default() });
}

#[track_caller]
fn assert_all_join(mut world: BootstrapSimulation, cluster: ClusterId) {
    assert_eq!(world.run(), Ok(1), "{:#?}", world.lines);
    for machine in &world.machines {
        assert_eq!(machine.member, Some(cluster), "{:#?}", world.lines);
    }
}

#[test]
fn voters_of_an_unfinished_bootstrap_join_the_cluster_that_exists() {
    let mut world = machines(5, 3);
    form(&mut world, FIRST, &[0, 1], &[LOST]);
    form(&mut world, SECOND, &[2, 3, 4], &[]);
    assert_all_join(world, SECOND);
}

#[test]
fn voter_without_a_quorum_joins_the_cluster_that_exists() {
    let mut world = machines(4, 3);
    form(&mut world, FIRST, &[0], &[LOST, NodeId(8)]);
    form(&mut world, SECOND, &[1, 2, 3], &[]);
    assert_all_join(world, SECOND);
}

#[test]
fn two_unfinished_bootstraps_without_a_free_node_become_one_cluster() {
    let mut world = machines(4, 3);
    form(&mut world, FIRST, &[0, 1], &[LOST]);
    form(&mut world, SECOND, &[2, 3], &[NodeId(8)]);
    assert_all_join(world, FIRST);
}

#[test]
fn voter_that_has_stored_a_record_waits_for_its_own_cluster() {
    let mut world = machines(6, 3);
    form(&mut world, FIRST, &[0, 1, 2], &[]);
    form(&mut world, SECOND, &[3, 4, 5], &[]);
    let holders = [0, 1].map(|index| world.machines[index].node);
    let journal = world.journals.get_mut(&FIRST).unwrap();
    (journal.exists, journal.record_holders) = (true, holders.into());
    for index in [1, 2] {
        world.machines[index].restart(3, Timestamp(100_000));
    }
    assert_eq!(world.run(), Ok(2), "{:#?}", world.lines);
    assert_eq!((world.machines[0].node, world.machines[0].member), (holders[0], Some(FIRST)));
}

//! A rolling upgrade from the binary of release 0.6, which `.ci/full upgrade` builds.

use crate::cluster::harness::{Cluster, ClusterLayout};
use crate::cluster::launch::{Launch, Loopback};
use crate::cluster::reference::TestStudy;
use crate::cluster::waiting::{DEADLINE, ensure, poll_until};
use crate::process::Invocation;
use rustix::process::Signal;
use std::cell::Cell;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;
use std::time::Duration;
use wallaby_actors::cluster::api_types::StudyPhase;

const NODES: [&str; 3] = ["node1", "node2", "node3"];
const TABLE: TestStudy = TestStudy { name: "table", trials: 8, epochs: 8, partitions: 6 };
const STUDIES: [&str; 3] = [TABLE.name, "script", "pruned"];
const END_TIMEOUT: Duration = Duration::from_secs(600);

/// Keeps all studies running until the last node is upgraded.
const SLOW_UNITS: &str = "delay:700";

const SCRIPT_STUDY: &str = "study.name = 'script'
objective.metric = 'loss'
model.command = 'python3 train.py {x}'
search.space.x = { low = 0.0, high = 1.0 }
search.sampler = 'random'
search.policy = 'none'
budget.trials = 60
budget.epochs = 3
";

const SCRIPT: &str = "import sys
for epoch in range(1, 4):
    print(f'epoch {epoch} loss: {float(sys.argv[1]) / epoch}', flush=True)
";

/// A new leader promotes other trials, since it expects a pause to be free. Their configurations stay the same.
const PRUNED_STUDY: &str = "edition = 2027
study.name = 'pruned'
objective.metric = 'loss'
model.command = 'python3 resuming.py {x}'
search.space.x = { low = 0.0, high = 1.0 }
search.sampler = 'random'
search.policy = 'auto'
budget.trials = 90
budget.epochs = 9
";

/// Each loss depends on the saved state, so a checkpoint that one release restores wrongly changes the hashes.
const RESUMING_SCRIPT: &str = "import sys, wallaby
file = wallaby.folder() / 'state'
done, loss = map(float, file.read_text().split()) if file.exists() else (0, 1)
for epoch in range(int(done) + 1, 10):
    loss *= 0.5 + abs(float(sys.argv[1]) - 0.3) / 2
    file.write_text(f'{epoch} {loss}')
    wallaby.report(loss=loss, epoch=epoch)
";

/// It leaves everything to today's defaults, whichever release leads the cluster.
const NEW_STUDY: &str = "objective.metric = 'loss'
model.command = 'python3 resuming.py {x}'
search.space.x = { low = 0.0, high = 1.0 }
budget.trainings = 3
";

/// Starts the old binary on the nodes that have not been upgraded.
struct Releases {
    loopback: Loopback,
    old: PathBuf,
    is_upgraded: Rc<[Cell<bool>; 3]>,
}

impl Launch for Releases {
    fn address(&self, node: usize) -> SocketAddr {
        self.loopback.address(node)
    }

    fn command(&self, node: usize, program: &Path) -> Command {
        Command::new(if self.is_upgraded[node].get() { program } else { &self.old })
    }
}

/// Starts a cluster of the old binary, and submits all studies with the old client.
fn start_old(old: &Path, faults: &'static str) -> (Cluster, Rc<[Cell<bool>; 3]>) {
    let is_upgraded = Rc::default();
    let loopback = Loopback::new(NODES.len());
    let releases = Releases { loopback, old: old.to_owned(), is_upgraded: Rc::clone(&is_upgraded) };
    let mut cluster = ClusterLayout::voters(NODES.len(), faults).set_up_with(Box::new(releases));
    cluster.set_variable("WALLABY_NODE_PYTHON", "/usr/bin/python3");
    cluster.set_variable("WALLABY_NODE_USER", &rustix::process::geteuid().as_raw().to_string());
    cluster.start_all();

    TABLE.write(&cluster.sandbox);
    cluster.sandbox.write("code/study.toml", SCRIPT_STUDY);
    cluster.sandbox.write("code/train.py", SCRIPT);
    cluster.sandbox.write("code/pruned.toml", PRUNED_STUDY);
    cluster.sandbox.write("code/new.toml", NEW_STUDY);
    cluster.sandbox.write("code/resuming.py", RESUMING_SCRIPT);
    let table = TABLE.arguments();
    let table: Vec<_> = table.iter().map(String::as_str).collect();
    run_old(&cluster, old, &[&["submit"], &table[..]].concat());
    run_old(&cluster, old, &["submit", "code/study.toml"]);
    run_old(&cluster, old, &["submit", "code/pruned.toml"]);
    (cluster, is_upgraded)
}

#[track_caller]
fn run_old(cluster: &Cluster, old: &Path, arguments: &[&str]) -> String {
    let config = cluster.sandbox.path("cluster.toml");
    let invocation = Invocation::new(old, &cluster.sandbox.path(""), arguments);
    invocation.env("WALLABY_CLUSTER", config.to_str().unwrap()).finish().expect(0).out
}

/// Waits until all studies have made progress, and `node` has taken part.
#[track_caller]
fn await_work_on(cluster: &Cluster, node: &str) {
    poll_until(&format!("{node} runs a unit"), DEADLINE, || {
        let running = STUDIES.iter().map(|study| cluster.running(study));
        let running = running.collect::<Result<Vec<_>, _>>()?.concat();
        ensure(running.iter().any(|unit| unit.node == node), || format!("{running:?}"))
    });
    for study in STUDIES {
        let before = cluster.await_units(study, 0).units_done;
        cluster.await_units(study, before + 2);
    }
}

fn final_hashes(cluster: &Cluster) -> [String; 3] {
    STUDIES.map(|study| {
        cluster.await_phase(study, StudyPhase::Ended, END_TIMEOUT);
        assert_eq!(cluster.study(study).unwrap().trials_failed, 0, "{study}");
        cluster.run_ok(&["hashes", study])
    })
}

/// Compares the trials that have trained equally long in both studies, which most must have.
#[track_caller]
fn assert_same_weights(found: &str, expected: &str) {
    let trial_and_epochs = |line: &str| line.rsplit_once(' ').unwrap().0.to_owned();
    let pairs = found.lines().zip(expected.lines());
    let pairs: Vec<_> = pairs.filter(|(a, b)| trial_and_epochs(a) == trial_and_epochs(b)).collect();
    assert_eq!(found.lines().count(), expected.lines().count());
    assert!(2 * pairs.len() > expected.lines().count(), "{found}\n{expected}");
    assert!(pairs.iter().all(|(a, b)| a == b), "{pairs:?}");
}

#[test]
#[ignore = "needs the binary of release 0.6 in WALLABY_OLD_PROGRAM: run `.ci/full upgrade`"]
fn a_rolling_upgrade_with_a_kill_changes_no_result() {
    let old = PathBuf::from(std::env::var_os("WALLABY_OLD_PROGRAM").expect("WALLABY_OLD_PROGRAM"));
    let expected = final_hashes(&start_old(&old, "").0);
    assert_eq!(expected.each_ref().map(|hashes| hashes.lines().count()), [8, 60, 90]);

    let (mut cluster, is_upgraded) = start_old(&old, SLOW_UNITS);
    await_work_on(&cluster, NODES[0]);
    // A follower first, so that a new node works under an old leader. The leader is killed.
    let followers = cluster.followers();
    let leader = cluster.leader();
    for name in [&followers[0], &leader, &followers[1]] {
        if *name == leader {
            cluster.kill(name);
        } else {
            cluster.node(name).signal(Signal::TERM);
            assert_eq!(cluster.await_exit(name), Some(0));
        }
        is_upgraded[NODES.iter().position(|node| node == name).unwrap()].set(true);
        cluster.start(name);
        cluster.await_ready();
        await_work_on(&cluster, name);
        cluster.run_ok(&["submit", "code/new.toml", "--name", &format!("after-{name}")]);
    }

    let nodes = cluster.seen_by(NODES[0]).unwrap();
    assert!(nodes.iter().all(|node| node.version == env!("CARGO_PKG_VERSION")), "{nodes:#?}");
    let found = final_hashes(&cluster);
    assert_eq!(found[..2], expected[..2]);
    assert_same_weights(&found[2], &expected[2]);
    assert_eq!(STUDIES.map(|study| run_old(&cluster, &old, &["hashes", study])), found);

    let new_hashes = NODES.map(|node| {
        let study = format!("after-{node}");
        assert_eq!(cluster.await_phase(&study, StudyPhase::Ended, END_TIMEOUT).trials_failed, 0);
        cluster.run_ok(&["hashes", &study])
    });
    assert!(new_hashes.iter().all(|hashes| *hashes == new_hashes[0]), "{new_hashes:#?}");
}

//! Heterogeneous clusters: nodes that are broken, slow, frozen, have another CPU or have no slots,
//! running users' programs and built-in models.

use super::harness::{Cluster, ClusterLayout};
use super::launch::{Launch, Loopback};
use super::reference::TestStudy;
use super::waiting::{DEADLINE, ensure, poll_until};
use std::collections::BTreeSet;
use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use wallaby::wallaby_core::record::Record;
use wallaby_actors::cluster::api_types::{NodeState, StudyPhase};

const QEMU: &str = "qemu-x86_64-static";

/// Starts nodes that can run programs. These see their node's name as `$NODE` and a shared folder
/// as `$SHARED`.
pub(super) fn for_programs(mut cluster: Cluster) -> Cluster {
    cluster.set_variable("WALLABY_NODE_PYTHON", "/usr/bin/python3");
    cluster.set_variable("WALLABY_NODE_USER", &rustix::process::geteuid().as_raw().to_string());
    cluster.set_variable("WALLABY_NODE_ENV", "NODE,SHARED");
    cluster.set_variable("SHARED", &cluster.sandbox.path("").display().to_string());
    let names: Vec<String> = cluster.nodes().iter().map(|node| node.name.clone()).collect();
    for name in names.iter() {
        cluster.set_variable_of(name, "NODE", name);
    }
    cluster.start_all();
    cluster
}

pub(super) fn three_nodes() -> Cluster {
    for_programs(ClusterLayout { slots: 2, ..ClusterLayout::voters(3, "") }.set_up())
}

impl Cluster {
    pub(super) fn submit_script(&self, trials: u32, script: &str) {
        self.submit_script_with(trials, script, &[]);
    }

    fn submit_script_with(&self, trials: u32, script: &str, flags: &[&str]) {
        let study = format!(
            "study.name = 'script'\nmodel.command = 'sh train.sh {{x}}'\nobjective.metric = 'loss'\n\
             search.sampler = 'random'\nsearch.space.x = {{ low = 0.0, high = 1.0 }}\n\
             budget.trials = {trials}\nbudget.epochs = 1\n"
        );
        self.sandbox.write("project/study.toml", study);
        self.sandbox.write("project/train.sh", format!("{script}\necho loss: $1\n"));
        self.run_ok(&[&["submit", "project/study.toml"], flags].concat());
    }

    fn await_lines(&self, file: &str, count: usize) -> String {
        poll_until(&format!("{count} lines in {file}"), DEADLINE, || {
            let text = std::fs::read_to_string(self.sandbox.path(file)).unwrap_or_default();
            ensure(text.lines().count() >= count, || text.clone()).map(|()| text)
        })
    }

    /// The nodes that have committed units of a study.
    fn workers_of(&self, study: &str) -> Vec<String> {
        let entries = self.query(|api, node| api.records(node, study)).unwrap();
        let nodes = self.seen_by("node1").unwrap();
        let names = entries.iter().filter_map(|entry| match &entry.record {
            Record::UnitCommitted(commit) => {
                nodes.iter().find(|node| node.id == commit.slot.node.0)
            }
            _ => None,
        });
        names.map(|node| node.name.clone()).collect::<BTreeSet<_>>().into_iter().collect()
    }
}

#[test]
fn a_broken_node_is_quarantined_and_named_and_fails_no_trial() {
    let cluster = three_nodes();
    let script = "[ $NODE != node2 ] || { echo 'ImportError: no tqdm' >&2; exit 1; }; sleep 0.2";
    cluster.submit_script(24, script);
    let study = cluster.await_phase("script", StudyPhase::Ended, DEADLINE);
    assert_eq!((study.trials_done, study.trials_failed), (24, 0));
    for output in [cluster.run_ok(&["status", "script"]), cluster.run_ok(&["events"])] {
        assert!(output.contains("node2 is quarantined") && output.contains("no tqdm"), "{output}");
    }
}

#[test]
fn a_node_that_gives_only_nan_is_quarantined_and_fails_no_trial() {
    let cluster = three_nodes();
    cluster.submit_script(24, "[ $NODE != node2 ] || { echo loss: nan; exit; }; sleep 0.2");
    let study = cluster.await_phase("script", StudyPhase::Ended, DEADLINE);
    assert_eq!((study.trials_done, study.trials_failed), (24, 0));
    let status = cluster.run_ok(&["status", "script"]);
    assert!(status.contains("node2 is quarantined: diverged"), "{status}");
}

#[test]
fn a_script_that_is_broken_everywhere_ends_its_study_early() {
    let cluster = three_nodes();
    cluster.submit_script(500, "echo 'ImportError: no tqdm' >&2; exit 1");
    let ended = cluster.wallaby(&["wait", "script"]).finish();
    assert!(ended.code() == Some(9) && ended.err.contains("no tqdm"), "{ended:?}");
    let study = cluster.study("script").unwrap();
    assert!(study.trials_done <= 24 && study.excluded.is_empty(), "{study:?}");
}

#[test]
fn a_trial_that_is_stuck_on_one_node_is_finished_by_another() {
    let cluster = three_nodes();
    // A program that resumes from its latest save gets no backup attempt.
    let script = "[ $NODE != node2 ] || sleep 1000; sleep 0.2";
    cluster.submit_script_with(12, script, &["--set", "model.resumes=false"]);
    assert_eq!(cluster.await_phase("script", StudyPhase::Ended, DEADLINE).trials_failed, 0);
    assert_eq!(cluster.workers_of("script"), ["node1", "node3"]);
}

#[test]
fn programs_of_a_frozen_node_still_count_if_not_reassigned() {
    let mut cluster = three_nodes();
    let script = "echo $1 >> $SHARED/started; until [ -e $SHARED/go ]; do sleep 0.1; done";
    cluster.submit_script(6, script);
    cluster.await_lines("started", 6);
    let leader = cluster.leader();
    let frozen = cluster.followers().remove(0);
    cluster.freeze(&frozen);
    let running = |cluster: &Cluster, count: usize| {
        poll_until(&format!("{count} units run"), DEADLINE, || {
            let running = cluster.api.running(cluster.node(&leader).address, "script")?;
            ensure(running.len() == count, || format!("{running:?}"))
        });
    };
    running(&cluster, 4);
    cluster.thaw(&frozen);
    running(&cluster, 6);
    cluster.sandbox.write("go", "");
    assert_eq!(cluster.await_phase("script", StudyPhase::Ended, DEADLINE).trials_failed, 0);
    assert_eq!(cluster.sandbox.read("started").lines().count(), 6);
}

#[test]
fn a_program_that_another_node_took_over_is_stopped_when_its_node_thaws() {
    let mut cluster = three_nodes();
    let script = "echo $NODE >> $SHARED/started; trap 'echo $NODE >> $SHARED/stopped; exit 1' TERM\n\
                  until [ -e $SHARED/go ]; do sleep 0.1; done";
    cluster.submit_script(3, script);
    let started = cluster.await_lines("started", 3);
    let frozen = cluster.followers().into_iter().find(|name| started.contains(name)).unwrap();
    cluster.freeze(&frozen);
    cluster.await_lines("started", 4);
    cluster.thaw(&frozen);
    assert!(cluster.await_lines("stopped", 1).starts_with(&frozen));
    cluster.sandbox.write("go", "");
    assert_eq!(cluster.await_phase("script", StudyPhase::Ended, DEADLINE).trials_failed, 0);
}

/// Runs the first node under QEMU with an older CPU.
struct Emulated(Loopback);

impl Launch for Emulated {
    fn address(&self, node: usize) -> SocketAddr {
        self.0.address(node)
    }

    fn command(&self, node: usize, program: &Path) -> Command {
        let mut emulated = Command::new(QEMU);
        emulated.args(["-cpu", "Nehalem"]).arg(program);
        if node == 0 { emulated } else { self.0.command(node, program) }
    }
}

#[test]
fn the_leaders_cpu_does_not_choose_who_works() {
    if !cfg!(target_arch = "x86_64") || Command::new(QEMU).arg("--version").output().is_err() {
        let skipped = format!("SKIPPED: another CPU, which needs x86-64 and {QEMU}\n");
        return std::io::stderr().write_all(skipped.as_bytes()).unwrap();
    }
    let layout = ClusterLayout { nodes: 3, ..ClusterLayout::voters(1, "") };
    let cluster = for_programs(layout.set_up_with(Box::new(Emulated(Loopback::new(3)))));
    let all_start =
        "echo >> $SHARED/started; until [ $(wc -l < $SHARED/started) -ge 3 ]; do sleep 0.1; done";
    cluster.submit_script(3, all_start);
    cluster.await_phase("script", StudyPhase::Ended, DEADLINE);

    let test_study = TestStudy { trials: 3, epochs: 1, partitions: 3, ..TestStudy::default() };
    cluster.submit(&test_study, &["--set", "model.hidden=[8]"]);
    cluster.await_phase(test_study.name, StudyPhase::Ended, DEADLINE);
    assert_eq!(cluster.workers_of(test_study.name), ["node2", "node3"]);

    let mixed = ["--set", "run.numerics=mixed"];
    let test_study = TestStudy { name: "mixed", ..test_study };
    cluster.submit(&test_study, &[&mixed[..], &["--set", "model.hidden=[8]"]].concat());
    cluster.await_phase(test_study.name, StudyPhase::Ended, DEADLINE);
    assert_eq!(cluster.workers_of(test_study.name), ["node1", "node2", "node3"]);
    assert!(cluster.run_ok(&["show", test_study.name]).contains("mixed with class"));
}

#[test]
fn a_node_without_slots_only_coordinates_and_draining_the_last_worker_warns() {
    let mut cluster = ClusterLayout { nodes: 2, ..ClusterLayout::voters(1, "delay:100") }.set_up();
    cluster.set_variable_of("node1", "WALLABY_NODE_SLOTS", "0");
    cluster.start_all();
    let test_study = TestStudy { epochs: 1000, ..TestStudy::default() };
    cluster.submit(&test_study, &[]);
    let on_gpu = ["submit", "digits.toml", "--name", "gpu", "--set", "run.device=cuda"];
    cluster.wallaby(&on_gpu).finish().expect(3).expect_stderr("no node has cuda (node2 has cpu)");
    cluster.await_units(test_study.name, 8);
    assert_eq!(cluster.workers_of(test_study.name), ["node2"]);
    cluster
        .wallaby(&["drain", "node2"])
        .finish()
        .expect(0)
        .expect_stderr("only node2 can run digits");
    cluster.await_state("node1", "node2", &[NodeState::Left]);
}

#[test]
fn nodes_that_disagree_on_the_number_of_voters_name_each_other() {
    let mut cluster = ClusterLayout::voters(2, "").set_up();
    cluster.start_with("node1", &["--voters", "3"]);
    cluster.start_with("node2", &["--voters", "5"]);
    poll_until("node1 names node2", DEADLINE, || {
        let log = cluster.node("node1").log();
        ensure(log.contains("this one has 3, node2 has 5"), || log.clone())
    });
}

//! A test harness for clusters of real processes: set-up, start, fault injection and teardown.
//! Dropping it kills its processes and removes its files; after a failure it prints the tail of
//! each log.

#![allow(clippy::print_stderr, reason = "the test runner shows it when a test fails")]

use super::api::Api;
use super::launch::{Launch, Loopback};
use super::node::{Node, describe_exit};
use super::reference::TestStudy;
use super::waiting::{DEADLINE, ensure, poll_until};
use crate::node_logs;
use crate::process::Invocation;
use crate::sandbox::Sandbox;
use rustix::process::Signal;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use wallaby_actors::cluster::api_types::{
    NodeInfo, NodeState, Role, RunningInfo, StudyInfo, StudyPhase,
};
use wallaby_links::secret::Secret;

/// The name of the file with the secret.
pub(crate) const SECRET: &str = "cluster.secret";

/// The shape of a test cluster. Nodes are named `node1`, `node2`, …; the first ones bootstrap it
/// and vote.
#[derive(Debug, Clone)]
pub(crate) struct ClusterLayout {
    pub(crate) nodes: usize,
    pub(crate) voters: usize,
    /// Slots per node.
    pub(crate) slots: u32,
    /// How many nodes hold each partition.
    pub(crate) replicas: u32,
    /// The initial `WALLABY_FAULTS` of every node; it can be overridden per node.
    pub(crate) faults: &'static str,
}

impl ClusterLayout {
    /// A layout of `nodes` voters, each with these injected `faults`.
    pub(crate) fn voters(nodes: usize, faults: &'static str) -> Self {
        Self { nodes, voters: nodes, slots: 1, replicas: 2, faults }
    }

    /// Writes the configuration, with all nodes on the loopback interface. Starts nothing.
    pub(crate) fn set_up(&self) -> Cluster {
        self.set_up_with(Box::new(Loopback::new(self.nodes)))
    }

    /// Like [`ClusterLayout::set_up`], with another launcher.
    pub(crate) fn set_up_with(&self, launch: Box<dyn Launch>) -> Cluster {
        let sandbox = Sandbox::new();
        Secret::generate().write_new(&sandbox.path(SECRET)).unwrap();
        let addresses: Vec<SocketAddr> = (0..self.nodes).map(|n| launch.address(n)).collect();
        sandbox.write("cluster.toml", self.cluster_section(SECRET, &addresses));
        let node = |(address, number): (&SocketAddr, usize)| {
            let name = format!("node{number}");
            let slots = self.slots;
            let cluster = self.cluster_section(&format!("../{SECRET}"), &addresses);
            let node_section = format!(
                "[node]\nname = {name:?}\ndata = \"data\"\nlisten = \"{address}\"\nslots = {slots}\n"
            );
            sandbox.write(&format!("{name}/node.toml"), cluster + &node_section);
            let mut node = Node::new(name.clone(), *address, sandbox.path(&name));
            node.variables.insert("WALLABY_FAULTS".to_owned(), self.faults.to_owned());
            node.variables.insert("WALLABY_LOG".to_owned(), node_logs::FILTER.to_owned());
            node
        };
        let nodes = addresses.iter().zip(1..).map(node).collect();
        let api = Api::new(&sandbox.path(SECRET));
        let voters = self.voters;
        let replicas = self.replicas as usize;
        Cluster { nodes, voters, launch, api, sandbox, replicas, wiped: 0 }
    }

    /// Starts all nodes and waits until they are alive and have a leader.
    #[track_caller]
    pub(crate) fn start(&self) -> Cluster {
        let mut cluster = self.set_up();
        cluster.start_all();
        cluster
    }

    fn cluster_section(&self, secret: &str, addresses: &[SocketAddr]) -> String {
        let quoted = |text: String| format!("{text:?}");
        let seeds: Vec<String> = addresses.iter().map(|a| quoted(a.to_string())).collect();
        let seeds = seeds.join(", ");
        let voters = self.voters;
        let replicas = self.replicas;
        format!(
            "[cluster]\nsecret_file = \"{secret}\"\nseeds = [{seeds}]\nvoters = {voters}\n\
             replicas = {replicas}\n"
        )
    }
}

/// A test cluster and its sandbox folder.
pub(crate) struct Cluster {
    // Declared first, so that the nodes are dropped before their folder.
    nodes: Vec<Node>,
    voters: usize,
    launch: Box<dyn Launch>,
    pub(crate) api: Api,
    pub(crate) sandbox: Sandbox,
    pub(crate) replicas: usize,
    /// How many nodes have had their data folder wiped.
    pub(crate) wiped: usize,
}

impl Cluster {
    /// The node of this name.
    #[track_caller]
    pub(crate) fn node(&self, name: &str) -> &Node {
        self.nodes.iter().find(|node| node.name == name).expect(name)
    }

    #[track_caller]
    pub(crate) fn node_mut(&mut self, name: &str) -> &mut Node {
        self.nodes.iter_mut().find(|node| node.name == name).expect(name)
    }

    pub(crate) fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// The names of the running nodes.
    pub(crate) fn running_nodes(&self) -> Vec<String> {
        let running_nodes = self.nodes.iter().filter(|node| node.is_running());
        running_nodes.map(|node| node.name.clone()).collect()
    }

    // Node control and fault injection.

    /// Starts a node without waiting for it to become ready.
    #[track_caller]
    pub(crate) fn start(&mut self, name: &str) {
        self.start_with(name, &[]);
    }

    /// Starts a node with more arguments.
    #[track_caller]
    pub(crate) fn start_with(&mut self, name: &str, arguments: &[&str]) {
        let index = self.nodes.iter().position(|node| node.name == name).expect(name);
        let command = self.launch.command(index, Path::new(env!("CARGO_BIN_EXE_wallaby")));
        self.nodes[index].start(command, arguments);
    }

    /// Starts all nodes, voters first, and waits until they are alive and have a leader.
    #[track_caller]
    pub(crate) fn start_all(&mut self) {
        let names: Vec<String> = self.nodes.iter().map(|node| node.name.clone()).collect();
        let (first, others) = names.split_at(self.voters.min(names.len()));
        for name in first.iter() {
            self.start(name);
        }
        self.await_ready();
        if !others.is_empty() {
            for name in others.iter() {
                self.start(name);
            }
            self.await_ready();
        }
    }

    /// `kill -9`.
    pub(crate) fn kill(&mut self, name: &str) {
        self.node_mut(name).kill();
    }

    /// SIGSTOP.
    #[track_caller]
    pub(crate) fn freeze(&mut self, name: &str) {
        self.node_mut(name).freeze();
    }

    /// SIGCONT.
    #[track_caller]
    pub(crate) fn thaw(&mut self, name: &str) {
        self.node_mut(name).thaw();
    }

    /// Sets whether [`Cluster::query`] may query this node. A partitioned node sees only part of the
    /// cluster.
    #[track_caller]
    pub(crate) fn set_trusted(&mut self, name: &str, trusted: bool) {
        self.node_mut(name).trusted = trusted;
    }

    /// Deletes a stopped node's data folder.
    #[track_caller]
    pub(crate) fn wipe(&mut self, name: &str) {
        assert!(!self.node(name).has_process(), "{name} runs");
        fs::remove_dir_all(self.node(name).data()).unwrap();
        self.wiped += 1;
    }

    /// Sets a node's `WALLABY_FAULTS` from its next start on.
    pub(crate) fn set_faults(&mut self, name: &str, faults: &str) {
        self.set_variable_of(name, "WALLABY_FAULTS", faults);
    }

    /// Sets an environment variable of a node from its next start on.
    pub(crate) fn set_variable_of(&mut self, name: &str, variable: &str, value: &str) {
        self.node_mut(name).variables.insert(variable.to_owned(), value.to_owned());
    }

    /// Waits until a node exits on its own, and returns its exit code.
    #[track_caller]
    pub(crate) fn await_exit(&mut self, name: &str) -> Option<i32> {
        let what = format!("{name} ends by itself");
        let ended = poll_until(&what, DEADLINE, || {
            self.node_mut(name).try_wait().ok_or_else(|| "it runs".to_owned())
        });
        ended.code()
    }

    /// Sends SIGTERM to all nodes, and asserts that each exits with code 0.
    #[track_caller]
    pub(crate) fn stop_all(&mut self) {
        let running_nodes = self.running_nodes();
        for name in running_nodes.iter() {
            self.node(name).signal(Signal::TERM);
        }
        for name in running_nodes {
            let what = format!("{name} ends when it is asked to");
            let status = poll_until(&what, DEADLINE, || {
                self.node_mut(&name).try_wait().ok_or_else(|| "it runs".to_owned())
            });
            assert_eq!(status.code(), Some(0), "{name} ended with {}", describe_exit(status));
        }
    }

    /// Has the nodes log as they do for users, from their next start on.
    pub(crate) fn use_default_log_filter(&mut self) {
        for node in &mut self.nodes {
            node.variables.remove("WALLABY_LOG");
        }
    }

    /// Sets an environment variable of all nodes from their next start on.
    pub(crate) fn set_variable(&mut self, name: &str, value: &str) {
        for node in &mut self.nodes {
            node.variables.insert(name.to_owned(), value.to_owned());
        }
    }

    // Observation.

    /// Returns the first successful response from a running, trusted node.
    pub(crate) fn query<T>(
        &self,
        request: impl Fn(&Api, SocketAddr) -> Result<T, String>,
    ) -> Result<T, String> {
        let mut last_error = "no node is there".to_owned();
        for node in self.nodes.iter().filter(|node| node.is_running() && node.trusted) {
            match request(&self.api, node.address) {
                Ok(response) => return Ok(response),
                Err(error) => last_error = format!("{}: {error}", node.name),
            }
        }
        Err(last_error)
    }

    /// The nodes as `observer` sees them.
    pub(crate) fn seen_by(&self, observer: &str) -> Result<Vec<NodeInfo>, String> {
        self.api.nodes(self.node(observer).address)
    }

    /// How `observer` sees a node.
    pub(crate) fn state_seen_by(&self, observer: &str, name: &str) -> Result<NodeInfo, String> {
        let mut nodes = self.seen_by(observer)?.into_iter();
        nodes.find(|node| node.name == name).ok_or_else(|| format!("{observer} knows no {name}"))
    }

    /// Waits until `observer` sees a node in one of `states`.
    #[track_caller]
    pub(crate) fn await_state(&self, observer: &str, name: &str, states: &[NodeState]) -> NodeInfo {
        poll_until(&format!("{observer} sees {name} {states:?}"), DEADLINE, || {
            let node = self.state_seen_by(observer, name)?;
            ensure(states.contains(&node.state), || format!("{:?}", node.state)).map(|()| node)
        })
    }

    /// Waits until a node reports a leader that is not in `excluded`, and returns its name.
    #[track_caller]
    pub(crate) fn await_leader_except(&self, excluded: &[&str]) -> String {
        poll_until(&format!("a leader other than {excluded:?}"), DEADLINE, || {
            let nodes = self.query(Api::nodes)?;
            let is_new_leader =
                |n: &&NodeInfo| n.role == Role::Leader && !excluded.contains(&n.name.as_str());
            let leader = nodes.iter().find(is_new_leader).ok_or_else(|| format!("{nodes:#?}"))?;
            Ok(leader.name.clone())
        })
    }

    /// Waits for a leader and returns its name.
    #[track_caller]
    pub(crate) fn leader(&self) -> String {
        self.await_leader_except(&[])
    }

    /// The names of the running nodes other than the leader.
    #[track_caller]
    pub(crate) fn followers(&self) -> Vec<String> {
        let leader = self.leader();
        self.running_nodes().into_iter().filter(|name| *name != leader).collect()
    }

    /// Waits until every running node sees a leader, and sees all the others as alive.
    #[track_caller]
    pub(crate) fn await_ready(&mut self) {
        self.await_ready_within(DEADLINE);
    }

    /// [`Cluster::await_ready`] with a custom timeout.
    #[track_caller]
    pub(crate) fn await_ready_within(&mut self, timeout: Duration) {
        let running_nodes = self.running_nodes();
        poll_until("the nodes see each other alive, and a leader", timeout, || {
            for name in &running_nodes {
                if let Some(status) = self.node_mut(name).try_wait() {
                    panic!("{name} did not start: {}", describe_exit(status));
                }
                let nodes = self.seen_by(name)?;
                let alive = |name: &&String| {
                    let alive = |n: &NodeInfo| n.name == **name && n.state == NodeState::Alive;
                    nodes.iter().any(alive)
                };
                let has_leader = nodes.iter().any(|node| node.role == Role::Leader);
                if let Some(absent) = running_nodes.iter().find(|name| !alive(name)) {
                    return Err(format!("{name} sees no {absent} alive"));
                }
                ensure(has_leader, || format!("{name} sees no leader"))?;
            }
            Ok(())
        });
    }

    // Client commands.

    /// A `wallaby` invocation configured for this cluster.
    pub(crate) fn wallaby(&self, arguments: &[&str]) -> Invocation {
        let config = self.sandbox.path("cluster.toml");
        let invocation = self.sandbox.wallaby(arguments);
        invocation.env("WALLABY_CLUSTER", config.to_str().unwrap())
    }

    /// Runs a client command, asserts that it succeeds, and returns its standard output.
    #[track_caller]
    pub(crate) fn run_ok(&self, arguments: &[&str]) -> String {
        self.wallaby(arguments).finish().expect(0).out
    }

    /// Submits a study, with extra arguments.
    #[track_caller]
    pub(crate) fn submit(&self, test_study: &TestStudy, extra: &[&str]) {
        self.submission(test_study, extra).finish().expect(0);
    }

    /// Writes a study's files, and returns the command that submits it.
    pub(crate) fn submission(&self, test_study: &TestStudy, extra: &[&str]) -> Invocation {
        test_study.write(&self.sandbox);
        let arguments = test_study.arguments();
        let mut all = vec!["submit"];
        all.extend(arguments.iter().map(String::as_str));
        all.extend(extra);
        self.wallaby(&all)
    }

    /// The status of a study, from any node.
    pub(crate) fn study(&self, study: &str) -> Result<StudyInfo, String> {
        self.query(|api, node| api.study(node, study))
    }

    /// The status of all studies in one snapshot, from any node.
    pub(crate) fn studies(&self) -> Result<Vec<StudyInfo>, String> {
        self.query(|api, node| api.studies(node))
    }

    /// The running units of a study.
    pub(crate) fn running(&self, study: &str) -> Result<Vec<RunningInfo>, String> {
        self.query(|api, node| api.running(node, study))
    }

    /// Waits until at least `units` units of a study are committed.
    #[track_caller]
    pub(crate) fn await_units(&self, study: &str, units: u64) -> StudyInfo {
        poll_until(&format!("{units} units of {study}"), DEADLINE, || {
            let info = self.study(study)?;
            ensure(info.units_done >= units, || format!("{info:?}")).map(|()| info)
        })
    }

    /// Waits until a study is in a phase.
    #[track_caller]
    pub(crate) fn await_phase(
        &self,
        study: &str,
        phase: StudyPhase,
        timeout: Duration,
    ) -> StudyInfo {
        poll_until(&format!("{study} is {phase:?}"), timeout, || {
            let info = self.study(study)?;
            ensure(info.phase == phase, || format!("{info:?}")).map(|()| info)
        })
    }

    /// Waits until a node runs a unit of a study. Fails if the study ends first.
    #[track_caller]
    pub(crate) fn await_unit_on(&self, study: &str, node: &str) -> RunningInfo {
        poll_until(&format!("{node} runs a unit of {study}"), DEADLINE, || {
            let running = self.running(study)?;
            if let Some(here) = running.iter().find(|unit| unit.node == node) {
                return Ok(here.clone());
            }
            let info = self.study(study)?;
            assert!(info.phase != StudyPhase::Ended, "{study} ended without {node}: {info:?}");
            Err(format!("{running:?}, {info:?}"))
        })
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.nodes.iter_mut().for_each(Node::kill);
        if std::thread::panicking() {
            for node in &self.nodes {
                eprint!("{}", node.tail());
            }
        }
    }
}

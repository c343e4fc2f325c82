//! A test harness for clusters of real processes: set-up, start, fault injection and teardown.
//! Dropping it kills its processes and removes its files; after a failure it prints the tail of
//! each log.

#![allow(clippy::print_stderr, reason = "the test runner shows it when a test fails")]

use super::api::Api;
use super::launch::{Launch, Loopback};
use super::node::{Node, ending};
use super::reference::Plot;
use super::waiting::{DEADLINE, await_some, holds};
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
pub(crate) struct Layout {
    pub(crate) nodes: usize,
    pub(crate) voters: usize,
    /// Slots per node.
    pub(crate) slots: u32,
    /// How many nodes hold each partition.
    pub(crate) replicas: u32,
    /// The initial `WALLABY_FAULTS` of every node; it can be overridden per node.
    pub(crate) faults: &'static str,
}

impl Layout {
    /// A layout of `nodes` voters, each with these injected `faults`.
    pub(crate) fn voters(nodes: usize, faults: &'static str) -> Self {
        Self { nodes, voters: nodes, slots: 1, replicas: 2, faults }
    }

    /// Writes the configuration, with all nodes on the loopback interface. Starts nothing.
    pub(crate) fn set_up(&self) -> Cluster {
        self.set_up_with(Box::new(Loopback::of(self.nodes)))
    }

    /// Like [`Layout::set_up`], with another launcher.
    pub(crate) fn set_up_with(&self, launch: Box<dyn Launch>) -> Cluster {
        let sandbox = Sandbox::new();
        Secret::generate().write_new(&sandbox.path(SECRET)).unwrap();
        let addresses: Vec<SocketAddr> = (0..self.nodes).map(|n| launch.address(n)).collect();
        sandbox.write("cluster.toml", self.cluster_section(SECRET, &addresses));
        let node = |(address, number): (&SocketAddr, usize)| {
            let name = format!("node{number}");
            let slots = self.slots;
            let cluster = self.cluster_section(&format!("../{SECRET}"), &addresses);
            let own = format!(
                "[node]\nname = {name:?}\ndata = \"data\"\nlisten = \"{address}\"\nslots = {slots}\n"
            );
            sandbox.write(&format!("{name}/node.toml"), cluster + &own);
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
    pub(crate) fn there(&self) -> Vec<String> {
        let there = self.nodes.iter().filter(|node| node.runs());
        there.map(|node| node.name.clone()).collect()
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

    /// Sets whether [`Cluster::ask`] may query this node. A partitioned node sees only part of the
    /// cluster.
    #[track_caller]
    pub(crate) fn believe(&mut self, name: &str, believed: bool) {
        self.node_mut(name).believed = believed;
    }

    /// Deletes a stopped node's data folder.
    #[track_caller]
    pub(crate) fn wipe(&mut self, name: &str) {
        assert!(!self.node(name).is_there(), "{name} runs");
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
    pub(crate) fn await_end(&mut self, name: &str) -> Option<i32> {
        let what = format!("{name} ends by itself");
        let ended = await_some(&what, DEADLINE, || {
            self.node_mut(name).ended().ok_or_else(|| "it runs".to_owned())
        });
        ended.code()
    }

    /// Sends SIGTERM to all nodes, and asserts that each exits with code 0.
    #[track_caller]
    pub(crate) fn stop_all(&mut self) {
        let there = self.there();
        for name in there.iter() {
            self.node(name).signal(Signal::TERM);
        }
        for name in there {
            let what = format!("{name} ends when it is asked to");
            let status = await_some(&what, DEADLINE, || {
                self.node_mut(&name).ended().ok_or_else(|| "it runs".to_owned())
            });
            assert_eq!(status.code(), Some(0), "{name} ended with {}", ending(status));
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
    pub(crate) fn ask<T>(
        &self,
        question: impl Fn(&Api, SocketAddr) -> Result<T, String>,
    ) -> Result<T, String> {
        let mut last = "no node is there".to_owned();
        for node in self.nodes.iter().filter(|node| node.runs() && node.believed) {
            match question(&self.api, node.address) {
                Ok(answer) => return Ok(answer),
                Err(error) => last = format!("{}: {error}", node.name),
            }
        }
        Err(last)
    }

    /// The nodes as `witness` sees them.
    pub(crate) fn seen_by(&self, witness: &str) -> Result<Vec<NodeInfo>, String> {
        self.api.nodes(self.node(witness).address)
    }

    /// How `witness` sees a node.
    pub(crate) fn state_seen_by(&self, witness: &str, name: &str) -> Result<NodeInfo, String> {
        let mut nodes = self.seen_by(witness)?.into_iter();
        nodes.find(|node| node.name == name).ok_or_else(|| format!("{witness} knows no {name}"))
    }

    /// Waits until `witness` sees a node in one of `states`.
    #[track_caller]
    pub(crate) fn await_state(&self, witness: &str, name: &str, states: &[NodeState]) -> NodeInfo {
        await_some(&format!("{witness} sees {name} {states:?}"), DEADLINE, || {
            let node = self.state_seen_by(witness, name)?;
            holds(states.contains(&node.state), || format!("{:?}", node.state)).map(|()| node)
        })
    }

    /// Waits until a node reports a leader that is not in `not`, and returns its name.
    #[track_caller]
    pub(crate) fn await_leader_but(&self, not: &[&str]) -> String {
        await_some(&format!("a leader other than {not:?}"), DEADLINE, || {
            let nodes = self.ask(Api::nodes)?;
            let leads = |n: &&NodeInfo| n.role == Role::Leader && !not.contains(&n.name.as_str());
            let leader = nodes.iter().find(leads).ok_or_else(|| format!("{nodes:#?}"))?;
            Ok(leader.name.clone())
        })
    }

    /// Waits for a leader and returns its name.
    #[track_caller]
    pub(crate) fn leader(&self) -> String {
        self.await_leader_but(&[])
    }

    /// The names of the running nodes other than the leader.
    #[track_caller]
    pub(crate) fn followers(&self) -> Vec<String> {
        let leader = self.leader();
        self.there().into_iter().filter(|name| *name != leader).collect()
    }

    /// Waits until every running node sees a leader, and sees all the others as alive.
    #[track_caller]
    pub(crate) fn await_ready(&mut self) {
        let there = self.there();
        await_some("the nodes see each other alive, and a leader", DEADLINE, || {
            for name in &there {
                if let Some(status) = self.node_mut(name).ended() {
                    panic!("{name} did not start: {}", ending(status));
                }
                let nodes = self.seen_by(name)?;
                let alive = |name: &&String| {
                    let alive = |n: &NodeInfo| n.name == **name && n.state == NodeState::Alive;
                    nodes.iter().any(alive)
                };
                let led = nodes.iter().any(|node| node.role == Role::Leader);
                if let Some(absent) = there.iter().find(|name| !alive(name)) {
                    return Err(format!("{name} sees no {absent} alive"));
                }
                holds(led, || format!("{name} sees no leader"))?;
            }
            Ok(())
        });
    }

    // Client commands.

    /// A `wallaby` invocation configured for this cluster.
    pub(crate) fn wallaby(&self, arguments: &[&str]) -> Invocation {
        let config = self.sandbox.path("cluster.toml");
        let invocation = self.sandbox.wallaby(arguments);
        invocation.variable("WALLABY_CLUSTER", config.to_str().unwrap())
    }

    /// Runs a client command, asserts that it succeeds, and returns its standard output.
    #[track_caller]
    pub(crate) fn said(&self, arguments: &[&str]) -> String {
        self.wallaby(arguments).finish().expect(0).out
    }

    /// Submits a study, with extra arguments.
    #[track_caller]
    pub(crate) fn submit(&self, plot: &Plot, more: &[&str]) {
        plot.write(&self.sandbox);
        let arguments = plot.arguments();
        let mut all = vec!["submit"];
        all.extend(arguments.iter().map(String::as_str));
        all.extend(more);
        self.said(&all);
    }

    /// The status of a study, from any node.
    pub(crate) fn study(&self, study: &str) -> Result<StudyInfo, String> {
        self.ask(|api, node| api.study(node, study))
    }

    /// The status of all studies in one snapshot, from any node.
    pub(crate) fn studies(&self) -> Result<Vec<StudyInfo>, String> {
        self.ask(|api, node| api.studies(node))
    }

    /// The running units of a study.
    pub(crate) fn running(&self, study: &str) -> Result<Vec<RunningInfo>, String> {
        self.ask(|api, node| api.running(node, study))
    }

    /// Waits until at least `units` units of a study are committed.
    #[track_caller]
    pub(crate) fn await_units(&self, study: &str, units: u64) -> StudyInfo {
        await_some(&format!("{units} units of {study}"), DEADLINE, || {
            let seen = self.study(study)?;
            holds(seen.units_done >= units, || format!("{seen:?}")).map(|()| seen)
        })
    }

    /// Waits until a study is in a phase.
    #[track_caller]
    pub(crate) fn await_phase(
        &self,
        study: &str,
        phase: StudyPhase,
        within: Duration,
    ) -> StudyInfo {
        await_some(&format!("{study} is {phase:?}"), within, || {
            let seen = self.study(study)?;
            holds(seen.phase == phase, || format!("{seen:?}")).map(|()| seen)
        })
    }

    /// Waits until a node runs a unit of a study. Fails if the study ends first.
    #[track_caller]
    pub(crate) fn await_unit_on(&self, study: &str, node: &str) -> RunningInfo {
        await_some(&format!("{node} runs a unit of {study}"), DEADLINE, || {
            let running = self.running(study)?;
            if let Some(here) = running.iter().find(|unit| unit.node == node) {
                return Ok(here.clone());
            }
            let seen = self.study(study)?;
            assert!(seen.phase != StudyPhase::Ended, "{study} ended without {node}: {seen:?}");
            Err(format!("{running:?}, {seen:?}"))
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

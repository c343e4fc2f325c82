//! Local clusters run by `wallaby dev`: real processes that are killed and restarted.

use crate::node_logs;
use crate::process::{Finished, Invocation, Process};
use crate::sandbox::Sandbox;
use serde_json::Value as Json;
use std::process::Command;
use std::time::{Duration, Instant};

/// The timeout for cluster conditions.
const DEADLINE: Duration = Duration::from_secs(60);

/// Slows units down, so that a study is still running when a fault is injected.
const SLOW: &str = "delay:30";

/// A cluster in the folder `c`, in the foreground.
pub(crate) struct DevCluster<'a> {
    sandbox: &'a Sandbox,
    process: Option<Process>,
}

impl<'a> DevCluster<'a> {
    pub(crate) fn start(sandbox: &'a Sandbox, nodes: &str, faults: &str) -> Self {
        Self::start_with(sandbox, nodes, |dev| dev.faults(faults))
    }

    pub(crate) fn start_with(
        sandbox: &'a Sandbox,
        nodes: &str,
        adjust: impl FnOnce(Invocation) -> Invocation,
    ) -> Self {
        let dev = sandbox.wallaby(&["dev", "--nodes", nodes, "--dir", "c"]);
        let mut process = adjust(dev.env("WALLABY_LOG", node_logs::FILTER)).start();
        while !process.next_line().expect("it becomes a cluster").starts_with("Ctrl-C") {}
        Self { sandbox, process: Some(process) }
    }

    pub(crate) fn wallaby(&self, arguments: &[&str]) -> Invocation {
        self.sandbox.wallaby(arguments).env("WALLABY_CLUSTER", "c")
    }

    #[track_caller]
    pub(crate) fn run_ok(&self, arguments: &[&str]) -> String {
        self.wallaby(arguments).finish().expect(0).out
    }

    #[track_caller]
    pub(crate) fn json(&self, arguments: &[&str]) -> Json {
        serde_json::from_str(&self.run_ok(arguments)).unwrap()
    }

    fn nodes(&self) -> Vec<Json> {
        self.json(&["nodes", "--json"]).as_array().unwrap().clone()
    }

    /// Waits for a leader other than the node called `name`.
    fn leader_except(&self, name: &str) -> Json {
        let started = Instant::now();
        while started.elapsed() < DEADLINE {
            let is_new_leader = |node: &Json| node["role"] == "leader" && node["name"] != name;
            if let Some(leader) = self.nodes().into_iter().find(is_new_leader) {
                return leader;
            }
        }
        panic!("there is no leader: {:#?}", self.nodes());
    }

    /// Stops the cluster with SIGINT, as Ctrl-C does.
    #[track_caller]
    pub(crate) fn stop(mut self) -> Finished {
        let process = self.process.take().expect("it ends once");
        process.signal("INT");
        process.finish().expect(0)
    }

    /// Waits until standard error contains this text.
    #[track_caller]
    fn await_stderr(&mut self, message: &str) {
        self.process.as_mut().expect("it has not ended").await_stderr(message);
    }
}

impl Drop for DevCluster<'_> {
    #[allow(clippy::print_stderr, reason = "a failing test prints the logs")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            for entry in std::fs::read_dir(self.sandbox.path("c")).into_iter().flatten().flatten() {
                if let Ok(log) = std::fs::read(entry.path().join("log")) {
                    let node = entry.file_name();
                    eprint!(
                        "{}",
                        node_logs::tail(&node.to_string_lossy(), &String::from_utf8_lossy(&log))
                    );
                }
            }
        }
        // Stop the nodes even after a failure, so that none outlives the test.
        self.sandbox.wallaby(&["dev", "stop", "--dir", "c"]).finish();
    }
}

fn kill(node: &Json) {
    let pid = node["pid"].as_u64().unwrap();
    assert!(Command::new("kill").args(["-9", &pid.to_string()]).status().unwrap().success());
}

fn pids(sandbox: &Sandbox) -> Vec<Option<u64>> {
    let status = sandbox.wallaby(&["dev", "status", "--json"]).env("WALLABY_CLUSTER", "c");
    let status = status.finish().expect(0);
    let nodes: Json = serde_json::from_str(&status.out).unwrap();
    nodes.as_array().unwrap().iter().map(|node| node["pid"].as_u64()).collect()
}

#[test]
fn three_nodes_survive_their_leader_and_match_a_single_process() {
    let sandbox = Sandbox::new();
    let expected = sandbox.baseline_hashes(&[]);
    let mut dev = DevCluster::start(&sandbox, "3", SLOW);
    let nodes = dev.nodes();
    let names: Vec<&str> = nodes.iter().map(|node| node["name"].as_str().unwrap()).collect();
    assert_eq!(names, ["node1", "node2", "node3"]);
    let leader = dev.leader_except("");
    let name = leader["name"].as_str().unwrap().to_owned();
    dev.run_ok(&["submit", "study.toml"]);
    // The data must be fully replicated, or it would be lost with the leader.
    assert_eq!(dev.json(&["status", "small", "--json"])["data_lacking"], 0);
    std::fs::remove_file(sandbox.path("classes.csv")).unwrap();
    kill(&leader);
    dev.await_stderr(&format!("{name} (process {}) is gone", leader["pid"]));
    dev.leader_except(&name);
    dev.run_ok(&["wait", "small", "--timeout", "60"]);
    assert_eq!(dev.run_ok(&["hashes", "small"]), expected);
    let back = sandbox.wallaby(&["dev", "start", &name, "--dir", "c"]).finish().expect(0);
    assert!(back.out.starts_with(&format!("{name} is back, as process ")), "{}", back.out);
    let again = sandbox.wallaby(&["dev", "start", &name, "--dir", "c"]).finish().expect(2);
    again.expect_stderr(&format!("{name} runs already"));
    dev.run_ok(&["fetch", "small", "fetched"]);
    assert_eq!(sandbox.hashes("fetched"), expected);
    assert!(pids(&sandbox).iter().all(Option::is_some));
    dev.stop();
    assert_eq!(pids(&sandbox), [None, None, None]);
}

#[test]
fn restarted_cluster_resumes_its_study() {
    let sandbox = Sandbox::new();
    let expected = sandbox.baseline_hashes(&[]);
    let dev = DevCluster::start(&sandbox, "1", SLOW);
    dev.run_ok(&["submit", "study.toml", "--name", "mine"]);
    dev.run_ok(&["pause", "mine"]);
    dev.wallaby(&["wait", "mine", "--timeout", "60"]).finish().expect(12);
    dev.stop();
    let other = sandbox.wallaby(&["dev", "--nodes", "2", "--dir", "c"]).finish().expect(2);
    other.expect_stderr("c holds a cluster of 1 nodes, expected one of 2");
    let dev = DevCluster::start(&sandbox, "1", SLOW);
    dev.run_ok(&["resume", "mine"]);
    dev.run_ok(&["wait", "mine", "--timeout", "60"]);
    assert_eq!(dev.run_ok(&["hashes", "mine"]), expected);
    dev.stop();
}

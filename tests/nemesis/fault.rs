//! The faults that can be injected into a cluster of containers, and how each is healed.

use crate::compose::{ComposeCluster, Container, VOTERS, wait_until};
use crate::docker::{docker, run, try_run};
use std::collections::BTreeSet;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The node that a fault targets, resolved at injection time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    /// The current leader.
    Leader,
    /// The first voter other than the leader.
    Follower,
    /// The last voter other than the leader.
    OtherFollower,
    /// The first non-voter.
    Trainer,
    /// The node with this name.
    Named(&'static str),
}

/// A kind of fault, with its targets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The process dies; the restart policy brings it back.
    Kill(&'static [Target]),
    /// Every process dies at once.
    KillAll,
    /// The container is killed and stays down for the fault's duration.
    Down(Target),
    /// The container is frozen.
    Pause(Target),
    /// The container is disconnected from the network.
    Disconnect(Target),
    /// Packets between two nodes are dropped in both directions.
    Cut(Target, Target),
    /// Packets from the first node to the second are dropped.
    OneWay(Target, Target),
    /// 20% of the node's incoming packets are dropped.
    Loss(Target),
    /// The node's outgoing bandwidth is limited to 1 Mbit/s, with a 100 ms queue.
    SlowLink(Target),
    /// The node is limited to 5% of a core.
    Throttle(Target),
    /// The node's disk is filled completely.
    DiskFull(Target),
    /// The nodes are restarted one at a time.
    RollingRestart,
    /// Scales to the first number of trainers, and then to the second.
    Scale(u32, u32),
    /// The whole Compose project is stopped and started.
    RestartProject,
    /// All containers are removed and recreated; the volumes are kept.
    RecreateProject,
    /// The node is replaced by one with an empty disk and a new id.
    Wipe(Target),
}

impl Fault {
    /// A description for reports.
    pub(crate) fn name(&self) -> String {
        let target = |target: &Target| match target {
            Target::Leader => "leader".to_owned(),
            Target::Follower | Target::OtherFollower => "voter".to_owned(),
            Target::Trainer => "trainer".to_owned(),
            Target::Named(name) => (*name).to_owned(),
        };
        match self {
            Fault::Kill(targets) => {
                let all: Vec<String> = targets.iter().map(target).collect();
                format!("kill {}", all.join(" + "))
            }
            Fault::KillAll => "kill all nodes".to_owned(),
            Fault::Down(node) => format!("{} stays down", target(node)),
            Fault::Pause(node) => format!("freeze {}", target(node)),
            Fault::Disconnect(node) => format!("{} off the network", target(node)),
            Fault::Cut(a, b) => format!("cut between {} and {}", target(a), target(b)),
            Fault::OneWay(a, b) => format!("one-way cut, {} to {}", target(a), target(b)),
            Fault::Loss(node) => format!("20 % of packets to {} lost", target(node)),
            Fault::SlowLink(node) => format!("1 Mbit/s from {}", target(node)),
            Fault::Throttle(node) => format!("{} at 5 % of a core", target(node)),
            Fault::DiskFull(node) => format!("disk of {} full", target(node)),
            Fault::RollingRestart => "rolling restart".to_owned(),
            Fault::Scale(up, down) => format!("{up} trainers, then {down}"),
            Fault::RestartProject => "restart of the project".to_owned(),
            Fault::RecreateProject => "project down and up".to_owned(),
            Fault::Wipe(node) => format!("volume of {} wiped", target(node)),
        }
    }

    /// Whether the fault has no duration: the restart policy brings the victims back.
    pub(crate) fn is_instant(&self) -> bool {
        matches!(self, Fault::Kill(_) | Fault::KillAll)
    }

    /// Whether the victims keep their processes during the fault, but cannot work.
    pub(crate) fn blocks_work(&self) -> bool {
        matches!(self, Fault::Pause(_) | Fault::Disconnect(_) | Fault::DiskFull(_))
    }
}

/// An injected fault that has not been healed yet.
pub(crate) struct ActiveFault<'a> {
    cluster: &'a ComposeCluster,
    fault: Fault,
    pub(crate) victims: Vec<Container>,
    /// Whether every step of the injection succeeded.
    pub(crate) succeeded: bool,
}

/// The names of the leader and of the voters.
pub(crate) type Roles<'a> = (&'a str, &'a BTreeSet<String>);

/// Injects a fault. Returns `None` if no node currently matches its target.
pub(crate) fn inject_fault<'a>(
    cluster: &'a ComposeCluster,
    fault: Fault,
    roles: Roles<'_>,
    lasts: Duration,
) -> Option<ActiveFault<'a>> {
    let all = cluster.containers();
    let victims = select_victims(fault, &all, roles)?;
    let mut active = ActiveFault { cluster, fault, victims, succeeded: false };
    active.succeeded = active.apply(roles.0, lasts);
    Some(active)
}

fn select_victims(fault: Fault, all: &[Container], roles: Roles<'_>) -> Option<Vec<Container>> {
    let one = |target: &Target| find(target, all, roles);
    match fault {
        Fault::Kill(targets) => targets.iter().map(one).collect(),
        Fault::KillAll | Fault::RollingRestart | Fault::RestartProject | Fault::RecreateProject => {
            Some(all.iter().filter(|container| container.pid != 0).cloned().collect())
        }
        Fault::Scale(..) => Some(Vec::new()),
        Fault::Cut(a, b) | Fault::OneWay(a, b) => {
            let a = one(&a)?;
            let b = one(&b)?;
            (a.address.is_some() && b.address.is_some()).then(|| vec![a, b])
        }
        Fault::Down(target)
        | Fault::Pause(target)
        | Fault::Disconnect(target)
        | Fault::Loss(target)
        | Fault::SlowLink(target)
        | Fault::Throttle(target)
        | Fault::DiskFull(target)
        | Fault::Wipe(target) => one(&target).map(|container| vec![container]),
    }
}

fn find(target: &Target, all: &[Container], (leader, voters): Roles<'_>) -> Option<Container> {
    // Skip disconnected nodes: another fault has already hit them.
    let runs: Vec<&Container> =
        all.iter().filter(|container| container.pid != 0 && container.address.is_some()).collect();
    let voting = || runs.iter().filter(|container| voters.contains(&container.node));
    let found = match target {
        Target::Leader => voting().find(|container| container.node == leader),
        Target::Follower => voting().find(|container| container.node != leader),
        Target::OtherFollower => voting().rfind(|container| container.node != leader),
        Target::Trainer => runs.iter().find(|container| !voters.contains(&container.node)),
        Target::Named(name) => runs.iter().find(|container| container.node == *name),
    };
    found.map(|container| (*container).clone())
}

impl ActiveFault<'_> {
    /// Injects the fault. Returns whether every step succeeded.
    fn apply(&self, leader: &str, lasts: Duration) -> bool {
        match self.fault {
            Fault::Kill(_) | Fault::KillAll => kill(&self.victims),
            Fault::Down(_) => each(&self.victims, |container| {
                try_run(&mut docker(&["kill", "-s", "KILL", &container.id]))
            }),
            Fault::Pause(_) => {
                each(&self.victims, |container| try_run(&mut docker(&["pause", &container.id])))
            }
            Fault::Disconnect(_) => {
                let network = self.cluster.network();
                each(&self.victims, |container| {
                    try_run(&mut docker(&["network", "disconnect", &network, &container.id]))
                })
            }
            Fault::Cut(..) => self.drop_rule("-I", 0, 1) & self.drop_rule("-I", 1, 0),
            Fault::OneWay(..) => self.drop_rule("-I", 0, 1),
            Fault::Loss(_) => each(&self.victims, |container| packet_loss_rule(container, "-I")),
            Fault::SlowLink(_) => each(&self.victims, |container| {
                let device = device(container);
                let shape = "root tbf rate 1mbit burst 32kbit latency 100ms";
                run_in_netns(container, &format!("tc qdisc add dev {device} {shape}"))
            }),
            Fault::Throttle(_) => each(&self.victims, |container| {
                try_run(&mut docker(&["update", "--cpus", "0.05", &container.id]))
            }),
            Fault::DiskFull(_) => fill(&self.filler()),
            Fault::RollingRestart => self.rolling_restart(leader),
            Fault::Scale(up, down) => {
                let scaled = self.scale(up);
                // Stay scaled up for the fault's duration.
                wait_until(lasts, || false);
                scaled & self.scale(down)
            }
            Fault::RestartProject => self.compose(&["stop"]) & self.compose(&["start"]),
            Fault::RecreateProject => {
                self.compose(&["down"]) & self.scale(self.victims.len() as u32 - VOTERS)
            }
            Fault::Wipe(_) => {
                for container in &self.victims {
                    self.wipe(container);
                }
                true
            }
        }
    }

    /// Heals the fault. Ignores steps that another fault has already undone.
    pub(crate) fn heal(self) {
        // A container that was restarted meanwhile has a new process, and no firewall rules.
        // It is found by its id, because another container may have taken over its node.
        let all = self.cluster.containers();
        let fresh = |victim: &Container| {
            let same = all.iter().find(|container| container.id == victim.id).cloned();
            same.or_else(|| self.cluster.container(&victim.node)).unwrap_or_else(|| victim.clone())
        };
        let hit: Vec<Container> = self.victims.iter().map(fresh).collect();
        let _ = match self.fault {
            Fault::Down(_) => {
                each(&hit, |container| try_run(&mut docker(&["start", &container.id])))
            }
            Fault::Pause(_) => {
                each(&hit, |container| try_run(&mut docker(&["unpause", &container.id])))
            }
            Fault::Disconnect(_) => {
                let network = self.cluster.network();
                each(&hit, |container| {
                    let mut connect = docker(&["network", "connect"]);
                    connect.args(["--alias", "node", "--alias", &container.host]);
                    try_run(connect.args([&network, &container.id]))
                })
            }
            Fault::Cut(..) => self.drop_rule("-D", 0, 1) & self.drop_rule("-D", 1, 0),
            Fault::OneWay(..) => self.drop_rule("-D", 0, 1),
            Fault::Loss(_) => each(&hit, |container| packet_loss_rule(container, "-D")),
            Fault::SlowLink(_) => each(&hit, |container| {
                run_in_netns(container, &format!("tc qdisc del dev {} root", device(container)))
            }),
            Fault::Throttle(_) => each(&hit, |container| {
                try_run(&mut docker(&["update", "--cpus", "1.0", &container.id]))
            }),
            Fault::DiskFull(_) => std::fs::remove_file(self.filler()).is_ok(),
            Fault::Kill(_)
            | Fault::KillAll
            | Fault::RollingRestart
            | Fault::Scale(..)
            | Fault::RestartProject
            | Fault::RecreateProject
            | Fault::Wipe(_) => true,
        };
    }

    /// Adds or removes the rule that drops packets from victim `from` to victim `to`.
    fn drop_rule(&self, action: &str, from: usize, to: usize) -> bool {
        let (Some(from), Some(to)) = (self.victims.get(from), self.victims.get(to)) else {
            return false;
        };
        let Some(address) = &from.address else { return false };
        run_in_netns(to, &format!("iptables -w {action} INPUT -s {address} -j DROP"))
    }

    fn rolling_restart(&self, leader: &str) -> bool {
        // Restart the leader last, as an operator would.
        let mut all = self.victims.clone();
        all.sort_by_key(|container| container.node == leader);
        each(&all, |container| {
            let restarted = try_run(&mut docker(&["restart", "-t", "10", &container.id]));
            self.await_healthy(&container.id);
            restarted
        })
    }

    /// Waits until a container's node has rejoined the cluster, or another fault has removed it. The
    /// node's name would not do: a restarted container takes the first free folder, and its name.
    fn await_healthy(&self, id: &str) {
        let probe = ["exec", id, "wallaby", "nodes", "--cluster", "/etc/wallaby/self.toml"];
        let is_removed = || self.cluster.containers().iter().all(|container| container.id != id);
        let healthy = || try_run(&mut docker(&probe)) || is_removed();
        assert!(wait_until(Duration::from_secs(60), healthy), "container {id} does not come back");
    }

    fn scale(&self, trainers: u32) -> bool {
        let scale = format!("node={}", VOTERS + trainers);
        self.compose(&["up", "-d", "--no-recreate", "--scale", &scale])
    }

    /// The path of the file that fills the small disk.
    fn filler(&self) -> PathBuf {
        self.cluster.small_disk().join("filler")
    }

    fn compose(&self, arguments: &[&str]) -> bool {
        try_run(&mut self.cluster.command(arguments))
    }

    /// Removes a node's container and data folder, and starts a replacement.
    fn wipe(&self, container: &Container) {
        let nodes = self.cluster.containers().len() as u32;
        run(&mut docker(&["rm", "-f", &container.id]));
        let folder = self.cluster.data_folders().remove(&container.node).expect("it had a folder");
        std::fs::remove_dir_all(folder).unwrap();
        assert!(self.scale(nodes - VOTERS), "a container comes in its place");
    }
}

/// Applies `act` to every container, without short-circuiting. Returns whether all succeeded.
fn each(all: &[Container], act: impl Fn(&Container) -> bool) -> bool {
    all.iter().map(act).fold(true, |all, one| all & one)
}

/// Kills the processes behind Docker's back, so that the restart policy applies.
fn kill(all: &[Container]) -> bool {
    let pids: Vec<String> = all
        .iter()
        .filter(|container| container.pid != 0)
        .map(|container| container.pid.to_string())
        .collect();
    try_run(Command::new("kill").arg("-9").args(pids))
}

/// Runs a command in the container's network namespace.
fn run_in_netns(container: &Container, command: &str) -> bool {
    let pid = container.pid.to_string();
    let mut enter = Command::new("nsenter");
    enter.args(["-t", &pid, "-n", "--"]).args(command.split(' '));
    container.pid != 0 && try_run(&mut enter)
}

fn packet_loss_rule(container: &Container, action: &str) -> bool {
    let odds = "-m statistic --mode random --probability 0.2";
    run_in_netns(container, &format!("iptables -w {action} INPUT {odds} -j DROP"))
}

/// The container's network interface, which changes after a reconnection.
fn device(container: &Container) -> String {
    let pid = container.pid.to_string();
    let mut list = Command::new("nsenter");
    list.args(["-t", &pid, "-n", "--", "ip", "-o", "-4", "addr", "show", "scope", "global"]);
    let listed = list.output().map(|done| done.stdout).unwrap_or_default();
    let listed = String::from_utf8_lossy(&listed).into_owned();
    listed.split_whitespace().nth(1).unwrap_or("eth0").to_owned()
}

/// Writes until the disk is full. Use only on the dedicated small volume.
fn fill(filler: &Path) -> bool {
    let Ok(mut file) = std::fs::File::create(filler) else { return false };
    let block = vec![0_u8; 1 << 16];
    for size in [block.len(), 512] {
        while file.write_all(&block[..size]).is_ok() {}
    }
    true
}

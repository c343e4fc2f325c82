//! The faults that can be injected into a cluster of containers, and how each is healed.

use crate::docker::{docker, run, try_run};
use crate::stand::{Container, Stand, VOTERS, await_that};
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
            Fault::Down(it) => format!("{} stays down", target(it)),
            Fault::Pause(it) => format!("freeze {}", target(it)),
            Fault::Disconnect(it) => format!("{} off the network", target(it)),
            Fault::Cut(a, b) => format!("cut between {} and {}", target(a), target(b)),
            Fault::OneWay(a, b) => format!("one-way cut, {} to {}", target(a), target(b)),
            Fault::Loss(it) => format!("20 % of packets to {} lost", target(it)),
            Fault::SlowLink(it) => format!("1 Mbit/s from {}", target(it)),
            Fault::Throttle(it) => format!("{} at 5 % of a core", target(it)),
            Fault::DiskFull(it) => format!("disk of {} full", target(it)),
            Fault::RollingRestart => "rolling restart".to_owned(),
            Fault::Scale(up, down) => format!("{up} trainers, then {down}"),
            Fault::RestartProject => "restart of the project".to_owned(),
            Fault::RecreateProject => "project down and up".to_owned(),
            Fault::Wipe(it) => format!("volume of {} wiped", target(it)),
        }
    }

    /// Whether the fault has no duration: the restart policy brings the victims back.
    pub(crate) fn is_instant(&self) -> bool {
        matches!(self, Fault::Kill(_) | Fault::KillAll)
    }

    /// Whether the victims keep their processes during the fault, but cannot work.
    pub(crate) fn holds_back(&self) -> bool {
        matches!(self, Fault::Pause(_) | Fault::Disconnect(_) | Fault::DiskFull(_))
    }
}

/// An injected fault that has not been healed yet.
pub(crate) struct Active<'a> {
    stand: &'a Stand,
    fault: Fault,
    pub(crate) hit: Vec<Container>,
    /// Whether every step of the injection succeeded.
    pub(crate) done: bool,
}

/// The names of the leader and of the voters.
pub(crate) type Roles<'a> = (&'a str, &'a BTreeSet<String>);

/// Injects a fault. Returns `None` if no node currently matches its target.
pub(crate) fn strike<'a>(
    stand: &'a Stand,
    fault: Fault,
    roles: Roles<'_>,
    lasts: Duration,
) -> Option<Active<'a>> {
    let all = stand.containers();
    let hit = hit(fault, &all, roles)?;
    let mut active = Active { stand, fault, hit, done: false };
    active.done = active.begin(roles.0, lasts);
    Some(active)
}

fn hit(fault: Fault, all: &[Container], roles: Roles<'_>) -> Option<Vec<Container>> {
    let one = |target: &Target| find(target, all, roles);
    match fault {
        Fault::Kill(targets) => targets.iter().map(one).collect(),
        Fault::KillAll | Fault::RollingRestart | Fault::RestartProject | Fault::RecreateProject => {
            Some(all.iter().filter(|it| it.pid != 0).cloned().collect())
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
        all.iter().filter(|it| it.pid != 0 && it.address.is_some()).collect();
    let voting = || runs.iter().filter(|it| voters.contains(&it.node));
    let found = match target {
        Target::Leader => voting().find(|it| it.node == leader),
        Target::Follower => voting().find(|it| it.node != leader),
        Target::OtherFollower => voting().rfind(|it| it.node != leader),
        Target::Trainer => runs.iter().find(|it| !voters.contains(&it.node)),
        Target::Named(name) => runs.iter().find(|it| it.node == *name),
    };
    found.map(|it| (*it).clone())
}

impl Active<'_> {
    /// Injects the fault. Returns whether every step succeeded.
    fn begin(&self, leader: &str, lasts: Duration) -> bool {
        match self.fault {
            Fault::Kill(_) | Fault::KillAll => kill(&self.hit),
            Fault::Down(_) => {
                each(&self.hit, |it| try_run(&mut docker(&["kill", "-s", "KILL", &it.id])))
            }
            Fault::Pause(_) => each(&self.hit, |it| try_run(&mut docker(&["pause", &it.id]))),
            Fault::Disconnect(_) => {
                let network = self.stand.network();
                each(&self.hit, |it| {
                    try_run(&mut docker(&["network", "disconnect", &network, &it.id]))
                })
            }
            Fault::Cut(..) => self.between("-I", 0, 1) & self.between("-I", 1, 0),
            Fault::OneWay(..) => self.between("-I", 0, 1),
            Fault::Loss(_) => each(&self.hit, |it| lose(it, "-I")),
            Fault::SlowLink(_) => each(&self.hit, |it| {
                let device = device(it);
                let shape = "root tbf rate 1mbit burst 32kbit latency 100ms";
                inside(it, &format!("tc qdisc add dev {device} {shape}"))
            }),
            Fault::Throttle(_) => {
                each(&self.hit, |it| try_run(&mut docker(&["update", "--cpus", "0.05", &it.id])))
            }
            Fault::DiskFull(_) => fill(&self.filler()),
            Fault::RollingRestart => self.roll(leader),
            Fault::Scale(up, down) => {
                let scaled = self.scale(up);
                // Stay scaled up for the fault's duration.
                await_that(lasts, || false);
                scaled & self.scale(down)
            }
            Fault::RestartProject => self.compose(&["stop"]) & self.compose(&["start"]),
            Fault::RecreateProject => {
                self.compose(&["down"]) & self.scale(self.hit.len() as u32 - VOTERS)
            }
            Fault::Wipe(_) => {
                for it in &self.hit {
                    self.wipe(it);
                }
                true
            }
        }
    }

    /// Heals the fault. Ignores steps that another fault has already undone.
    pub(crate) fn heal(self) {
        // A container that was restarted meanwhile has a new process, and no firewall rules.
        let fresh = |it: &Container| self.stand.container(&it.node).unwrap_or_else(|| it.clone());
        let hit: Vec<Container> = self.hit.iter().map(fresh).collect();
        let _ = match self.fault {
            Fault::Down(_) => each(&hit, |it| try_run(&mut docker(&["start", &it.id]))),
            Fault::Pause(_) => each(&hit, |it| try_run(&mut docker(&["unpause", &it.id]))),
            Fault::Disconnect(_) => {
                let network = self.stand.network();
                each(&hit, |it| {
                    let mut connect = docker(&["network", "connect"]);
                    connect.args(["--alias", "node", "--alias", &it.host]);
                    try_run(connect.args([&network, &it.id]))
                })
            }
            Fault::Cut(..) => self.between("-D", 0, 1) & self.between("-D", 1, 0),
            Fault::OneWay(..) => self.between("-D", 0, 1),
            Fault::Loss(_) => each(&hit, |it| lose(it, "-D")),
            Fault::SlowLink(_) => {
                each(&hit, |it| inside(it, &format!("tc qdisc del dev {} root", device(it))))
            }
            Fault::Throttle(_) => {
                each(&hit, |it| try_run(&mut docker(&["update", "--cpus", "1.0", &it.id])))
            }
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
    fn between(&self, action: &str, from: usize, to: usize) -> bool {
        let (Some(from), Some(to)) = (self.hit.get(from), self.hit.get(to)) else { return false };
        let Some(address) = &from.address else { return false };
        inside(to, &format!("iptables -w {action} INPUT -s {address} -j DROP"))
    }

    fn roll(&self, leader: &str) -> bool {
        // Restart the leader last, as an operator would.
        let mut all = self.hit.clone();
        all.sort_by_key(|it| it.node == leader);
        each(&all, |it| {
            let restarted = try_run(&mut docker(&["restart", "-t", "10", &it.id]));
            self.await_healthy(&it.node);
            restarted
        })
    }

    /// Waits until a node has rejoined the cluster.
    fn await_healthy(&self, node: &str) {
        let healthy = || {
            let Some(it) = self.stand.container(node).filter(|it| it.pid != 0) else {
                return false;
            };
            let ask = ["exec", &it.id, "wallaby", "nodes", "--cluster", "/etc/wallaby/self.toml"];
            try_run(&mut docker(&ask))
        };
        assert!(await_that(Duration::from_secs(60), healthy), "{node} does not come back");
    }

    fn scale(&self, trainers: u32) -> bool {
        let scale = format!("node={}", VOTERS + trainers);
        self.compose(&["up", "-d", "--no-recreate", "--scale", &scale])
    }

    /// The path of the file that fills the small disk.
    fn filler(&self) -> PathBuf {
        self.stand.small_disk().join("filler")
    }

    fn compose(&self, arguments: &[&str]) -> bool {
        try_run(&mut self.stand.command(arguments))
    }

    /// Removes a node's container and data folder, and starts a replacement.
    fn wipe(&self, it: &Container) {
        let nodes = self.stand.containers().len() as u32;
        run(&mut docker(&["rm", "-f", &it.id]));
        let folder = self.stand.data_folders().remove(&it.node).expect("it had a folder");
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
    let pids: Vec<String> =
        all.iter().filter(|it| it.pid != 0).map(|it| it.pid.to_string()).collect();
    try_run(Command::new("kill").arg("-9").args(pids))
}

/// Runs a command in the container's network namespace.
fn inside(it: &Container, command: &str) -> bool {
    let pid = it.pid.to_string();
    let mut enter = Command::new("nsenter");
    enter.args(["-t", &pid, "-n", "--"]).args(command.split(' '));
    it.pid != 0 && try_run(&mut enter)
}

fn lose(it: &Container, action: &str) -> bool {
    let odds = "-m statistic --mode random --probability 0.2";
    inside(it, &format!("iptables -w {action} INPUT {odds} -j DROP"))
}

/// The container's network interface, which changes after a reconnection.
fn device(it: &Container) -> String {
    let pid = it.pid.to_string();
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

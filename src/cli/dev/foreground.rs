//! `wallaby dev` on Unix: starts the nodes, reports those that exit or restart, and stops them.

use super::DevArgs;
use crate::cli::{CommandResult, report, show};
use crate::error::{Code, Error};
use crate::format::table::aligned;
use crate::node::dev::{
    DevClusterSpec, DevFolder, NodeProcess, SharedSettings, describe_exit, stop as stop_nodes,
    wait_until_ready,
};
use crate::system::signals::Signals;
use serde_json::{Value as Json, json};
use std::path::Path;
use std::process::Child;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use wallaby_actors::cluster::api_types::NodeInfo;

/// How often the node processes are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

type Children = Vec<(NodeProcess, Child)>;

pub(super) async fn run(args: &DevArgs) -> CommandResult {
    let plan = DevClusterSpec {
        nodes: args.nodes.unwrap_or(3),
        voters: args.voters,
        slots: args.slots,
        replicas: args.replicas,
    };
    let variables = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let settings = SharedSettings::new(&args.settings, variables)?;
    let folder = DevFolder::open_or_create(&args.dir, plan, args.nodes.is_some())?;
    if !settings.ignored.is_empty() {
        let (names, dir) = (settings.ignored.join(", "), folder.path().display());
        report(&format!("ignoring {names}; set that for each node, in {dir}/NODE/node.toml"));
    }
    for node in folder.configure(&settings)? {
        report(&format!("{node} is running, and gets the new settings when it is restarted"));
    }
    let nodes = folder.nodes()?;
    // Install the handlers before the first node starts, so that no node is orphaned.
    let mut signals = Signals::listen().map_err(|error| Error::Unexpected(error.to_string()))?;
    let mut children = Children::new();
    let timeout = Duration::from_secs(args.timeout);
    let startup = tokio::select! {
        started = start_cluster(&folder, &nodes, &mut children, timeout) => started.map(Some),
        () = signals.next() => Ok(None),
    };
    let members = match startup {
        Ok(Some(members)) => members,
        not_started => {
            stop_started(&mut children).await?;
            not_started?;
            return Ok(Code::Done);
        }
    };
    print_nodes(&folder, &nodes, &members);
    if args.detach {
        let dir = folder.path().display();
        show(&format!("\n`wallaby dev stop --dir {dir}` stops all of them\n"));
        return Ok(Code::Done);
    }
    show("\nCtrl-C stops all of them\n");
    monitor(&folder, &nodes, &mut children, &mut signals).await?;
    stop_nodes(&nodes).await?;
    reap(&mut children);
    Ok(Code::Done)
}

/// Starts the nodes that are not running, and waits until they form a cluster.
async fn start_cluster(
    folder: &DevFolder,
    nodes: &[NodeProcess],
    children: &mut Children,
    timeout: Duration,
) -> Result<Vec<NodeInfo>, Error> {
    for node in nodes {
        if node.running_pid()?.is_none() {
            children.push((node.clone(), node.start()?));
        }
    }
    wait_until_ready(folder, nodes, children, timeout).await
}

async fn stop_started(children: &mut Children) -> Result<(), Error> {
    let started: Vec<NodeProcess> = children.iter().map(|(node, _)| node.clone()).collect();
    let stopped = stop_nodes(&started).await;
    reap(children);
    stopped.map(|_| ())
}

/// Reaps exited children. Returns each one's node name and a description of its exit status.
fn reap(children: &mut Children) -> Vec<(String, String)> {
    let mut ended = Vec::new();
    children.retain_mut(|(node, child)| match child.try_wait() {
        Ok(Some(status)) => {
            ended.push((node.name().to_owned(), describe_exit(status)));
            false
        }
        _ => true,
    });
    ended
}

fn print_nodes(folder: &DevFolder, nodes: &[NodeProcess], members: &[NodeInfo]) {
    let mut rows =
        vec![["node", "role", "slots", "address", "pid", "log"].map(str::to_owned).to_vec()];
    for node in nodes {
        let Some(info) = members.iter().find(|info| info.name == node.name()) else { continue };
        rows.push(vec![
            info.name.clone(),
            info.role.to_string(),
            info.slots.to_string(),
            info.api.clone(),
            info.pid.to_string(),
            node.log().display().to_string(),
        ]);
    }
    let dir = folder.path().display();
    show(&aligned(&rows));
    show(&format!(
        "\nready; now, in another terminal:\n  export WALLABY_CLUSTER={dir}\n  \
         wallaby submit examples/digits.toml && wallaby watch digits\n"
    ));
}

/// Reports every node that exits or restarts, until a signal arrives.
async fn monitor(
    folder: &DevFolder,
    nodes: &[NodeProcess],
    children: &mut Children,
    signals: &mut Signals,
) -> Result<(), Error> {
    let hang_up = signal(SignalKind::hangup());
    let mut hang_up = hang_up.map_err(|error| Error::Unexpected(error.to_string()))?;
    let mut last_pids: Vec<Option<u32>> =
        nodes.iter().map(NodeProcess::running_pid).collect::<Result<_, _>>()?;
    let mut ticks = tokio::time::interval(POLL_INTERVAL);
    loop {
        tokio::select! {
            () = signals.next() => return Ok(()),
            // Closing the terminal must not orphan the nodes.
            _ = hang_up.recv() => return Ok(()),
            _ = ticks.tick() => {}
        }
        let ended = reap(children);
        for (node, last_pid) in nodes.iter().zip(&mut last_pids) {
            let pid = node.running_pid()?;
            if *last_pid != pid {
                report_change(folder, node.name(), *last_pid, pid, &ended);
                *last_pid = pid;
            }
        }
    }
}

fn report_change(
    folder: &DevFolder,
    name: &str,
    before: Option<u32>,
    now: Option<u32>,
    ended: &[(String, String)],
) {
    let how = ended.iter().find(|(ended, _)| ended == name);
    let how = how.map_or("it ended", |(_, how)| how.as_str());
    let dir = folder.path().display();
    match (before, now) {
        (Some(pid), None) => report(&format!(
            "{name} (process {pid}) is gone: {how}; `wallaby dev start {name} --dir {dir}` brings \
             it back"
        )),
        (_, Some(pid)) => show(&format!("{name} is back, as process {pid}\n")),
        (None, None) => {}
    }
}

pub(super) async fn start(name: &str, dir: &Path) -> CommandResult {
    let folder = DevFolder::open(dir)?;
    let node = folder.node(name)?;
    let child = node.start()?;
    let pid = child.id();
    // The other nodes may be down, so a timeout is not an error; only this node's exit is.
    let mut children = vec![(node.clone(), child)];
    let nodes = std::slice::from_ref(&node);
    match wait_until_ready(&folder, nodes, &mut children, JOIN_TIMEOUT).await {
        Ok(_) => show(&format!("{name} is back, as process {pid}\n")),
        Err(Error::TimedOut(reason)) => {
            show(&format!("{name} runs as process {pid}\n"));
            report(&format!("{name} is not in its cluster yet: {reason}"));
        }
        Err(error) => return Err(error),
    }
    Ok(Code::Done)
}

/// How long to wait for a started node to appear in its cluster.
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) async fn stop(name: Option<&str>, dir: &Path) -> CommandResult {
    let folder = DevFolder::open(dir)?;
    let nodes = match name {
        Some(name) => vec![folder.node(name)?],
        None => folder.nodes()?,
    };
    let stopped = stop_nodes(&nodes).await?;
    if stopped.is_empty() {
        report(&format!("{} does not run", name.unwrap_or("the cluster")));
    }
    for name in stopped {
        show(&format!("{name} stopped\n"));
    }
    Ok(Code::Done)
}

pub(super) fn status(dir: &Path, json: bool) -> CommandResult {
    let nodes = DevFolder::open(dir)?.nodes()?;
    let mut lines = Vec::new();
    let mut rows = vec![["node", "pid", "log"].map(str::to_owned).to_vec()];
    for node in &nodes {
        let pid = node.running_pid()?;
        let log = node.log().display().to_string();
        lines.push(json!({"name": node.name(), "pid": pid, "log": log}));
        let pid = pid.map_or_else(|| "-".to_owned(), |pid| pid.to_string());
        rows.push(vec![node.name().to_owned(), pid, log]);
    }
    show(&if json { format!("{:#}\n", Json::Array(lines)) } else { aligned(&rows) });
    Ok(Code::Done)
}

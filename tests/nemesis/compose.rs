//! A cluster of containers from `docker-compose.yml`, with its own Compose project, secret and
//! volumes. Nothing outlives the test.

use crate::docker::{IMAGE, compose_program, docker, image, repository, run, try_run};
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tempfile::TempDir;
use wallaby_links::secret::Secret;

/// The prefix of all Compose project names, which is followed by the test's process id.
const PROJECT_PREFIX: &str = "wallaby-nemesis-";

/// How many nodes vote.
pub(crate) const VOTERS: u32 = 3;

/// The name of the file with the secret.
const SECRET: &str = "cluster.secret";

/// A snapshot of one container's state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Container {
    /// The Docker container id.
    pub(crate) id: String,
    pub(crate) host: String,
    /// The name of its node, such as `node1`; the last known one if it is not running.
    pub(crate) node: String,
    /// Its process id on the host; 0 if it is not running.
    pub(crate) pid: u32,
    /// Its IP address; `None` if it is not running or is disconnected.
    pub(crate) address: Option<String>,
}

impl Container {
    /// The API address, if the container is running and connected.
    pub(crate) fn api(&self) -> Option<String> {
        if self.pid == 0 {
            return None;
        }
        let address = self.address.as_ref()?;
        Some(format!("{address}:7701"))
    }
}

/// The options for starting a cluster.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClusterOptions {
    /// The delay injected into each unit, in milliseconds.
    pub(crate) delay_ms: u64,
    /// The number of nodes in addition to the three voters.
    pub(crate) trainers: u32,
    /// If set, the third node's disk has this many megabytes.
    pub(crate) small_disk_mb: Option<u32>,
}

/// A running cluster.
pub(crate) struct ComposeCluster {
    project: String,
    folder: TempDir,
    /// The node name last seen in each container, by container id.
    nodes: Mutex<BTreeMap<String, String>>,
    has_small_disk: bool,
    /// When Compose was started, in milliseconds since the Unix epoch.
    pub(crate) began: u64,
    /// The size of its image in bytes.
    pub(crate) image_bytes: u64,
}

impl ComposeCluster {
    /// Starts a cluster; returns as soon as its containers run.
    pub(crate) fn up(setting: ClusterOptions) -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        if count == 0 {
            remove_leftovers();
        }
        let folder = TempDir::with_prefix("wallaby-nemesis-").unwrap();
        let secret = folder.path().join(SECRET);
        Secret::generate().write_new(&secret).unwrap();
        // Readable by the containers' user; the folder's permissions keep other users out.
        fs::set_permissions(&secret, fs::Permissions::from_mode(0o444)).unwrap();
        let image_bytes = image(&secret);
        let project = format!("{PROJECT_PREFIX}{}-{count}", std::process::id());
        fs::write(folder.path().join("nemesis.yml"), overlay(setting)).unwrap();
        let nodes = Mutex::default();
        let has_small_disk = setting.small_disk_mb.is_some();
        let cluster = Self { project, folder, nodes, has_small_disk, began: now(), image_bytes };
        let scale = format!("node={}", VOTERS + setting.trainers);
        cluster.compose(&["up", "-d", "--scale", &scale]);
        if setting.small_disk_mb.is_some() {
            cluster.hold_small_disk();
        }
        cluster
    }

    /// Keeps the small tmpfs volume mounted while its node restarts, using a container whose node
    /// waits forever for voters.
    fn hold_small_disk(&self) {
        let secret = self.secret();
        let volume = self.volume("small");
        let mounts = [format!("{}:/secret:ro", secret.display()), format!("{volume}:/held")];
        let mut hold = docker(&["run", "-d", "--network", "none", "--name", &self.holder()]);
        for mount in &mounts {
            hold.args(["-v", mount]);
        }
        hold.args([IMAGE, "node", "--name=a", "--voters=3", "--data=/tmp/a"]);
        run(hold.args([
            "--listen=127.0.0.1:1025",
            "--seeds=127.0.0.1:1026",
            "--secret-file=/secret",
        ]));
    }

    /// The small disk's path on the host, valid even while its node is down.
    pub(crate) fn small_disk(&self) -> PathBuf {
        let process = run(&mut docker(&["inspect", "-f", "{{.State.Pid}}", &self.holder()]));
        Path::new("/proc").join(process).join("root/held")
    }

    fn holder(&self) -> String {
        format!("{}-holder", self.project)
    }

    /// The file with the cluster's secret.
    pub(crate) fn secret(&self) -> PathBuf {
        self.folder.path().join(SECRET)
    }

    /// A Compose command on this cluster.
    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let words = compose_program().expect("present() has looked");
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).current_dir(repository());
        command.args(["-p", &self.project, "-f", "docker-compose.yml", "-f"]);
        command.arg(self.folder.path().join("nemesis.yml")).args(arguments);
        command.env("WALLABY_IMAGE", IMAGE).env("WALLABY_SECRET_FILE", self.secret());
        // Any ports that are free.
        command.env("WALLABY_PORTS", "0").env("WALLABY_WEB_PORTS", "0");
        command
    }

    /// Runs a Compose command and returns its output.
    #[track_caller]
    pub(crate) fn compose(&self, arguments: &[&str]) -> String {
        run(&mut self.command(arguments))
    }

    /// `wallaby` in the first container.
    #[track_caller]
    pub(crate) fn wallaby(&self, arguments: &[&str]) -> String {
        self.compose(&[&["exec", "-T", "node", "wallaby"], arguments].concat())
    }

    /// All containers, including stopped ones, sorted by node name.
    pub(crate) fn containers(&self) -> Vec<Container> {
        let filter = format!("label=com.docker.compose.project={}", self.project);
        let listed = run(&mut docker(&["ps", "-aq", "--no-trunc", "--filter", &filter]));
        let ids: Vec<&str> = listed.lines().collect();
        if ids.is_empty() {
            return Vec::new();
        }
        // A container may be removed between the two commands, so ignore the exit status.
        let output = docker(&[&["inspect"], ids.as_slice()].concat()).output().unwrap();
        let all: Vec<Json> = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let mut nodes = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
        let mut all: Vec<Container> =
            all.iter().map(|inspected| container(inspected, &mut nodes)).collect();
        all.sort_by_key(|container| container.node.clone());
        all
    }

    /// The container of a node.
    pub(crate) fn container(&self, node: &str) -> Option<Container> {
        let mut all = self.containers();
        // A node that is being replaced has two containers; prefer the running one.
        all.sort_by_key(|container| container.pid == 0);
        all.into_iter().find(|container| container.node == node)
    }

    /// The name of the cluster's network.
    pub(crate) fn network(&self) -> String {
        format!("{}_cluster", self.project)
    }

    /// The name of a volume.
    pub(crate) fn volume(&self, name: &str) -> String {
        format!("{}_{name}", self.project)
    }

    /// Stops all nodes gracefully, and keeps their containers.
    pub(crate) fn stop(&self) {
        let filter = format!("label=com.docker.compose.project={}", self.project);
        let listed = run(&mut docker(&["ps", "-q", "--filter", &filter]));
        let ids: Vec<&str> = listed.lines().collect();
        run(&mut docker(&[&["stop", "-t", "20"], ids.as_slice()].concat()));
    }

    /// The host paths of all nodes' data folders, past and present, by node name.
    pub(crate) fn data_folders(&self) -> BTreeMap<String, PathBuf> {
        let volume = self.volume("nodes");
        let root = run(&mut docker(&["volume", "inspect", "-f", "{{.Mountpoint}}", &volume]));
        let entries = fs::read_dir(root).into_iter().flatten().flatten();
        let small = self.has_small_disk.then(|| self.small_disk());
        let folders = entries.map(|entry| entry.path()).chain(small);
        folders.filter_map(|folder| Some((node_of(&folder)?, folder))).collect()
    }

    /// The last log lines of each node, for diagnosing failures.
    pub(crate) fn logs(&self) -> String {
        let output = self.command(&["logs", "--no-color", "--tail", "60"]).output().unwrap();
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}

impl Drop for ComposeCluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.logs());
        }
        let filter = format!("label=com.docker.compose.project={}", self.project);
        for container in run(&mut docker(&["ps", "-q", "--filter", &filter])).lines() {
            // A paused container cannot be stopped.
            try_run(&mut docker(&["unpause", container]));
        }
        try_run(&mut docker(&["rm", "-fv", &self.holder()]));
        try_run(&mut self.command(&["down", "-v", "-t", "1", "--remove-orphans"]));
        for container in run(&mut docker(&["ps", "-aq", "--filter", &filter])).lines() {
            try_run(&mut docker(&["rm", "-fv", container]));
        }
    }
}

/// Removes the clusters left behind by interrupted test processes.
fn remove_leftovers() {
    let format = "{{.Label \"com.docker.compose.project\"}} {{.Names}}";
    let listed = run(&mut docker(&["ps", "-a", "--format", format]));
    for line in listed.lines() {
        let Some((project, container)) = line.split_once(' ') else { continue };
        let holder = container.strip_suffix("-holder").filter(|_| project.is_empty());
        let name = holder.unwrap_or(project).strip_prefix(PROJECT_PREFIX).unwrap_or_default();
        let process = name.split('-').next().filter(|process| !process.is_empty());
        if process.is_some_and(|process| !Path::new("/proc").join(process).exists()) {
            try_run(&mut docker(&["rm", "-fv", container]));
        }
    }
    let listed =
        run(&mut docker(&["volume", "ls", "-q", "--filter", &format!("name={PROJECT_PREFIX}")]));
    for volume in listed.lines() {
        // Docker rejects this for a volume in use.
        try_run(&mut docker(&["volume", "rm", volume]));
    }
}

/// The Compose overrides on top of the file that users run.
fn overlay(setting: ClusterOptions) -> String {
    let mut text = "services:\n".to_owned();
    let delay = setting.delay_ms;
    text += &format!("  node:\n    environment:\n      WALLABY_FAULTS: \"delay:{delay}\"\n");
    if setting.small_disk_mb.is_some() {
        text += "    volumes: [\"small:/data/3\"]\n";
    }
    if let Some(size) = setting.small_disk_mb {
        let options = format!("size={size}m,uid=10001,gid=10001,mode=0700");
        text += "volumes:\n  small:\n    driver_opts:\n      type: tmpfs\n      device: tmpfs\n";
        text += &format!("      o: \"{options}\"\n");
    }
    text
}

/// The host path of a node process's data folder, found through its open lock file.
pub(crate) fn data_folder(pid: u32) -> Option<PathBuf> {
    let process = Path::new("/proc").join(pid.to_string());
    let files = fs::read_dir(process.join("fd")).into_iter().flatten().flatten();
    let mut opened = files.filter_map(|file| fs::read_link(file.path()).ok());
    let lock = opened.find(|path| path.ends_with("node.lock"))?;
    Some(process.join("root").join(lock.parent()?.strip_prefix("/").ok()?))
}

/// The name of the node whose data folder this is.
fn node_of(folder: &Path) -> Option<String> {
    let text = fs::read_to_string(folder.join("node.json")).ok()?;
    let info: Json = serde_json::from_str(&text).ok()?;
    Some(info["name"].as_str()?.to_owned())
}

fn container(inspected: &Json, nodes: &mut BTreeMap<String, String>) -> Container {
    let text = |value: &Json| value.as_str().unwrap_or_default().to_owned();
    let networks = inspected["NetworkSettings"]["Networks"].as_object();
    let addresses = networks.into_iter().flat_map(|all| all.values());
    let address = addresses.map(|network| text(&network["IPAddress"])).find(|ip| !ip.is_empty());
    let id = text(&inspected["Id"]);
    let host = text(&inspected["Config"]["Hostname"]);
    let pid = inspected["State"]["Pid"].as_u64().unwrap_or_default() as u32;
    if let Some(node) = data_folder(pid).and_then(|folder| node_of(&folder)) {
        nodes.insert(id.clone(), node);
    }
    let node = nodes.get(&id).unwrap_or(&host).clone();
    Container { id, host, node, pid, address }
}

/// Milliseconds since the Unix epoch, the clock of all reports.
pub(crate) fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

/// Polls until the condition holds. Returns `false` if it does not within `limit`.
pub(crate) fn wait_until(limit: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let until = Instant::now() + limit;
    loop {
        if condition() {
            return true;
        }
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return false;
        }
        std::thread::park_timeout(left.min(Duration::from_millis(25)));
    }
}

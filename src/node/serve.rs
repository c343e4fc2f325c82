//! Runs a cluster node from its configuration, until it is signalled or fails.

use super::data_roots::DataRoots;
use super::gpu_share::GpuShare;
use super::programs::ProgramHost;
use super::webhooks;
use crate::cluster::config::{ClusterConfig, NodeConfig};
use crate::cluster::{Client, ClusterError};
use crate::error::{Code, Error};
use crate::run::launch::ExecutionHost;
use crate::run::recorded::metadata_of;
use crate::system::reexec;
use crate::system::signals::Signals;
use crate::system::version;
use crate::web::{NodeBackend, NodeDashboard};
use rustix::process::geteuid;
use std::io::ErrorKind;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;
use wallaby_actors::MakeExecutor;
use wallaby_actors::cluster::api_types::NodeState;
use wallaby_actors::cluster::node::{ClusterNode, ClusterNodeArgs, ClusterNodeError};
use wallaby_actors::memory::granted;
use wallaby_actors::trainer::quiet_panics_of_trainers;
use wallaby_core::resources::GPU_LABEL;
use wallaby_data::shards::cache::ShardCache;
use wallaby_links::gossip::GossipError;
use wallaby_links::port::PortError;
use wallaby_links::secret::Secret;
use wallaby_programs::Machine;
use wallaby_train::executor::Memory;
use wallaby_train::{DeviceKind, Devices, Registry, canary};
use wallaby_util::gpus::Gpus;

/// How long a node may take to hand over its work at shutdown. Docker kills after ten seconds.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(8);
/// The same after the grace period, for storing and sending what programs save on SIGTERM.
const SAVE_HANDOVER_TIMEOUT: Duration = Duration::from_secs(300);

/// Marks the line that a node prints once it is ready. Released Python packages wait for it, so it is
/// never reworded.
pub(super) const READY_MARKER: &str = "takes part";
/// Marks the line from which the Python package learns that a node has got SIGTERM.
const HANDOVER_MARKER: &str = "hands over";
/// Marks the line after which the Python package lets a node finish its handover.
const SAVES_MARKER: &str = "waits for the saves";

/// Runs a node. Status lines, such as when it looks for its cluster and when it joins, go to `print_status`.
///
/// # Errors
/// The node fails to start, or fails while running.
pub(crate) fn serve(
    config: &NodeConfig,
    registry: &Registry,
    print_status: impl Fn(&str),
) -> Result<Code, Error> {
    let memory = config.memory.unwrap_or_else(granted);
    let share = config.gpu_locks.as_deref().map(GpuShare::claim).transpose()?;
    let mut devices = crate::run::device::open(config.device, None)?;
    let mut gpus = Gpus::discover();
    if let Some(share) = &share {
        devices = devices.only(share.index);
        gpus = gpus.only(share.index as usize);
    }
    if config.slots != Some(0)
        && let Some(warning) = devices.unused_gpus(&gpus, config.device, "node.device")
    {
        print_status(&format!("{warning}\n"));
    }
    let machine = config.python.as_ref().map(|_| {
        Machine::with_cpus(config.cpus, gpus, memory, config.slots.map(|slots| slots.max(1)))
    });
    let args = node_args(config, devices, machine.clone(), registry)?;
    let pages = dashboard(config)?;
    quiet_panics_of_trainers();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Error::Unexpected(error.to_string()))?;
    let code =
        runtime.block_on(run(config, args, machine.as_deref(), pages, registry, &print_status));
    machine.inspect(|machine| machine.shut_down());
    if let Err(Error::ClusterNode(
        error @ (ClusterNodeError::TooManyHungUnits | ClusterNodeError::MustRestart(_)),
    )) = &code
    {
        print_status(&format!("{error}\n"));
        return Err(reexec::start(std::env::args_os().skip(1)));
    }
    // Trainer threads may still be running. Their units are retried elsewhere.
    runtime.shutdown_background();
    code
}

async fn run(
    config: &NodeConfig,
    args: ClusterNodeArgs,
    machine: Option<&Machine>,
    pages: Option<NodeDashboard>,
    registry: &Registry,
    print_status: impl Fn(&str),
) -> Result<Code, Error> {
    let mut signals =
        Signals::listen_for(machine).map_err(|error| Error::Unexpected(error.to_string()))?;
    config.notice.into_iter().for_each(crate::run::notice::watch);
    if let Some(mirror) =
        config.cluster.mirror.as_ref().filter(|it| it.shares_disk_with(&config.data))
    {
        tracing::warn!(
            "cluster.mirror: {mirror} is on the disk of node.data, and would be lost with it; if it is \
             meant to be on another volume, that is not mounted"
        );
    }
    print_status(&format!("{} looks for its cluster from {}\n", config.name, config.listen));
    let start = ClusterNode::start(args);
    let mut node = tokio::select! {
        node = start => node.map_err(|error| explain_bind_error(config, error))?,
        () = signals.next() => return Ok(Code::Done),
    };
    let name = node.name().to_owned();
    tokio::select! {
        ready = node.ready() => {
            ready?;
            let dashboard_backend = dashboard_backend(config)?;
            tokio::spawn(webhooks::deliver_while_leader(Arc::new(dashboard_backend.client.clone()), name.clone()));
            pages.map_or(Ok(()), |pages| pages.serve(dashboard_backend, &node.folder().join("web"), registry))?;
            print_status(&format!("{name} {READY_MARKER} as node {} at {}\n", node.id().0, config.advertise));
        }
        () = signals.next() => return Ok(Code::Done),
    }
    let handed_over = tokio::select! {
        ended = node.ended() => ended.map(|()| true)?,
        // The node may never return, so it hands over. An archive node need not: its folder
        // outlasts the others.
        () = signals.next() => if config.archive {
            print_status(&format!("{name} {SAVES_MARKER} of the nodes that leave with it\n"));
            let client = dashboard_backend(config)?.client;
            tokio::select! {
                _ = tokio::time::timeout(SAVE_HANDOVER_TIMEOUT, await_drains(&client)) => false,
                () = signals.next() => false,
            }
        } else {
            print_status(&format!("{name} {HANDOVER_MARKER}; on a second signal, it exits immediately\n"));
            let grace = machine.and_then(Machine::grace_for_saves);
            if grace.is_some() {
                print_status(&format!("{name} {SAVES_MARKER} of its trials\n"));
            }
            let limit = grace.map_or(HANDOVER_TIMEOUT, |grace| grace + SAVE_HANDOVER_TIMEOUT);
            tokio::select! {
                done = node.hand_over(limit) => done,
                () = signals.next() => false,
            }
        },
    };
    if config.cluster.mirror.is_some() {
        tokio::select! {
            state = node.flush_mirror(SAVE_HANDOVER_TIMEOUT) => print_status(&format!("{state}\n")),
            () = signals.next() => {}
        }
    }
    if handed_over {
        print_status(&format!("{name} has handed over and leaves\n"));
    } else if !config.archive {
        let folder = node.folder().display();
        print_status(&format!(
            "{name} leaves before it has handed over; keep its folder {folder}, or start it again and run `wallaby drain {name}`\n"
        ));
    }
    tokio::select! {
        () = node.stop() => Ok(Code::Done),
        () = signals.next() => std::process::exit(130),
    }
}

/// Returns when no node is draining. Those that got the same signal take a moment to say so.
async fn await_drains(client: &Client) {
    loop {
        tokio::time::sleep(Duration::from_secs(2)).await;
        if !client
            .nodes()
            .await
            .is_ok_and(|all| all.iter().any(|node| node.state == NodeState::Draining))
        {
            return;
        }
    }
}

/// The dashboard server, if `node.web` is set.
fn dashboard(config: &NodeConfig) -> Result<Option<NodeDashboard>, Error> {
    let Some(web) = &config.web else { return Ok(None) };
    let keys = config.web_tls.as_ref().map(|(certificate, key)| (&**certificate, &**key));
    NodeDashboard::bind(resolve("web", web)?, keys).map(Some)
}

/// The cluster client and settings that the dashboard needs.
fn dashboard_backend(config: &NodeConfig) -> Result<NodeBackend, Error> {
    let secret = &config.cluster.secret_file;
    let secret = std::path::absolute(secret).map_err(|source| Error::file(secret, source))?;
    // This node is always reachable, so it is the first seed.
    let seeds = std::iter::once(&config.advertise).chain(&config.cluster.seeds);
    let seeds: Vec<String> = seeds.cloned().collect();
    let session_key = Secret::read(&secret).map_err(ClusterError::from)?.derive("browser sessions");
    let client = Client::new(ClusterConfig { seeds, secret_file: secret, mirror: None })?;
    let isolates_programs = geteuid().is_root() && config.user != Some(0);
    Ok(NodeBackend { client, session_key, isolates_programs })
}

/// Turns a TCP or UDP bind failure into an error that names the configuration key.
fn explain_bind_error(config: &NodeConfig, error: ClusterNodeError) -> Error {
    let source = match &error {
        ClusterNodeError::Port(PortError { source, .. })
        | ClusterNodeError::Gossip(GossipError::Listen { source, .. }) => source,
        _ => return error.into(),
    };
    let why = match source.kind() {
        ErrorKind::AddrInUse => "is in use by another process, expected a free port".to_owned(),
        ErrorKind::AddrNotAvailable => "expected an address of this host".to_owned(),
        ErrorKind::PermissionDenied => {
            "permission is denied, expected a port above 1023".to_owned()
        }
        _ => source.to_string(),
    };
    let is_metrics_port = matches!((&error, &config.metrics), (ClusterNodeError::Port(error), Some(address))
        if resolve("metrics", address).is_ok_and(|resolved| resolved == error.listen));
    let (key, address) = match &config.metrics {
        Some(metrics) if is_metrics_port => ("metrics", metrics),
        _ => ("listen", &config.listen),
    };
    Error::Usage(format!("node.{key} = {address:?}: {why}; choose another with --{key} HOST:PORT"))
}

fn node_args(
    config: &NodeConfig,
    devices: Devices,
    machine: Option<Arc<Machine>>,
    registry: &Registry,
) -> Result<ClusterNodeArgs, Error> {
    let secret = Secret::read(&config.cluster.secret_file).map_err(ClusterError::from)?;
    let numerics = canary(devices.first()).map_err(|error| Error::Unexpected(error.to_string()))?;
    let device = devices.kind().to_string();
    let capacity = machine.as_ref().map(|machine| machine.capacity());
    let device_slots =
        config.cpus.filter(|_| devices.kind() == DeviceKind::Cpu).unwrap_or(devices.slots());
    let slots =
        config.slots.unwrap_or(device_slots.max(capacity.map_or(0, |capacity| capacity.gpus)));
    let memory = Memory::new(config.memory.unwrap_or_else(granted), slots.max(1));
    let programs = ProgramHost::from_config(config, secret.clone())?;
    crate::system::scratch::remove_stale_temporary_folders();
    if let Some(programs) = &programs {
        programs.remove_leftovers(&config.data);
    }
    let versions = programs.as_ref().map(|programs| programs.versions.clone());
    let shares_account = programs.as_ref().is_some_and(ProgramHost::shares_account);
    let mut labels = config.labels.clone();
    let models = machine.as_ref().map_or_else(|| Gpus::discover().models(), |it| it.gpu_models());
    if !models.is_empty() {
        labels.entry(GPU_LABEL.to_owned()).or_insert(models.join(", "));
    }
    let shards = ShardCache::new(config.data.join("shard-cache"), Some(config.data_roots.clone()));
    let site = ExecutionHost {
        shards: Arc::clone(&shards),
        devices,
        memory: Arc::clone(&memory),
        slots: slots.max(1),
        machine,
        projects: std::env::temp_dir(),
    };
    Ok(ClusterNodeArgs {
        name: config.name.clone(),
        data: config.data.clone(),
        listen: resolve("listen", &config.listen)?,
        metrics: config
            .metrics
            .as_deref()
            .map(|address| resolve("metrics", address))
            .transpose()?,
        advertise: config.advertise.clone(),
        seeds: config.cluster.seeds.clone(),
        known_members: crate::cluster::client::remembered_members(&config.cluster),
        mirror: config.cluster.mirror.clone(),
        recover_after: config.recover_after,
        voters: config.voters,
        replace_after: config.replace_after,
        replicas: config.replicas,
        is_archive: config.archive,
        housekeeping: config.housekeeping,
        labels,
        shares_account,
        slots,
        numerics,
        device,
        secret,
        version: version::VERSION.to_owned(),
        commit: version::COMMIT.to_owned(),
        make_executor: executor_factory(site, registry.clone(), programs),
        data_roots: Arc::new(DataRoots(config.data_roots.clone(), shards)),
        capacity,
        programs: versions,
        web: config.web_advertise.clone(),
        memory: memory.shares(),
    })
}

/// Resolves the value of `node.{key}` to a socket address.
fn resolve(key: &str, address: &str) -> Result<SocketAddr, Error> {
    let invalid = |why: String| {
        Error::Usage(format!("node.{key} = {address:?}: {why}, expected an address of this host"))
    };
    let mut addresses = address.to_socket_addrs().map_err(|error| invalid(error.to_string()))?;
    addresses.next().ok_or_else(|| invalid("the name has no address".to_owned()))
}

/// Builds executors on this node's devices, whichever device the study file names.
fn executor_factory(
    site: ExecutionHost,
    registry: Registry,
    programs: Option<ProgramHost>,
) -> Arc<MakeExecutor> {
    // Missing data comes from other nodes, never from the paths in the study.
    Arc::new(move |creation, blobs, peers| {
        let executor = if creation.spec.workload().is_user_code() {
            programs.as_ref().ok_or(NO_PROGRAMS)?.execution(
                site.clone(),
                creation,
                blobs,
                peers,
                &registry,
            )
        } else {
            metadata_of(creation)
                .and_then(|facts| site.execution(creation, &facts, blobs, peers, &registry))
        };
        executor.map(|execution| execution.executor()).map_err(|error| error.to_string())
    })
}

const NO_PROGRAMS: &str = "this node does not run user code: `node.python` is not set";

//! `GET /metrics`: a node's Prometheus metrics, from counters, gossip and the journal. Served on
//! the node's port and, if configured, on a separate unencrypted one.

use super::super::exposition::{CONTENT_TYPE, MetricKind, Page};
use super::context::ApiContext;
use crate::counters::{self as count, HTTP_RESPONSES};
use crate::directory::{NodeLiveness, keys};
use crate::scheduler::LeaderRequest;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::header;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use std::net::SocketAddr;
use tokio::net::TcpListener;
use wallaby_core::cluster::{CatalogEntry, StudyId};
use wallaby_core::study::Phase;
use wallaby_links::port::PortError;

/// Counts HTTP responses by status class.
pub(super) async fn count_response(request: Request, next: Next) -> Response {
    let response = next.run(request).await;
    if let Some(counter) = HTTP_RESPONSES.get(usize::from(response.status().as_u16() / 100)) {
        counter.add(1);
    }
    response
}

/// Serves only the metrics on `address`, without encryption, for as long as the node runs.
///
/// # Errors
/// The address cannot be bound.
pub(crate) async fn listen(address: SocketAddr, context: ApiContext) -> Result<(), PortError> {
    let listener = TcpListener::bind(address).await;
    let listener = listener.map_err(|source| PortError { listen: address, source })?;
    let router = Router::new().route("/metrics", get(page)).with_state(context);
    // It never ends by itself.
    tokio::spawn(async move { axum::serve(listener, router).await });
    Ok(())
}

pub(super) async fn page(State(context): State<ApiContext>) -> Response {
    let mut page = Page::default();
    add_node(&mut page, &context);
    add_work(&mut page);
    add_traffic(&mut page);
    add_cluster(&mut page, &context);
    add_links(&mut page, &context);
    add_mirror(&mut page, &context);
    add_journal(&mut page, &context).await;
    add_studies(&mut page, &context).await;
    ([(header::CONTENT_TYPE, CONTENT_TYPE)], page.into_text()).into_response()
}

fn add_node(page: &mut Page, context: &ApiContext) {
    let build = [(context.version(), 1.0)];
    page.family(MetricKind::Gauge, "wallaby_build_info", "The running version.", "version", build);
    let start = context.incarnation_number() as f64 / 1e9;
    page.add(MetricKind::Gauge, "process_start_time_seconds", "Start time of the process.", start);
    if let Some(bytes) = resident_bytes() {
        let name = "process_resident_memory_bytes";
        let help = "Memory used by the process.";
        page.add(MetricKind::Gauge, name, help, bytes as f64);
    }
    // Reuse the values that the node gossips.
    let own_listing = context.directory().by_name(context.name());
    let number = |key| {
        own_listing.as_ref().and_then(|listing| listing.number::<f64>(key)).unwrap_or_default()
    };
    let slots = number(keys::SLOTS);
    let busy = number(keys::RUNNING);
    let states = [("busy", busy), ("idle", (slots - busy).max(0.0))];
    page.family(MetricKind::Gauge, "wallaby_slots", "Slots of this node.", "state", states);
    let bytes = number(keys::BYTES);
    let partitions = number(keys::PARTITIONS);
    page.add(
        MetricKind::Gauge,
        "wallaby_blob_bytes",
        "Partitions and checkpoints stored on this node.",
        bytes,
    );
    page.add(
        MetricKind::Gauge,
        "wallaby_partitions",
        "Data partitions stored on this node.",
        partitions,
    );
}

fn add_work(page: &mut Page) {
    let mut add = |name, help, value: f64| page.add(MetricKind::Counter, name, help, value);
    let finished = count::UNITS_FINISHED.get();
    let failed = count::UNITS_FAILED.get();
    add("wallaby_units_finished_total", "Units that ended with a result.", finished as f64);
    add("wallaby_units_failed_total", "Units that ended without a result.", failed as f64);
    let seconds = count::UNIT_MILLIS.get() as f64 / 1e3;
    add("wallaby_unit_seconds_total", "Time spent running units.", seconds);
}

fn add_traffic(page: &mut Page) {
    let hops = count::HOPS.get() as f64;
    let hop_bytes = count::HOP_BYTES.get() as f64;
    let copies = count::COPIES.get() as f64;
    let copy_bytes = count::COPY_BYTES.get() as f64;
    let mut add = |name, help, value| page.add(MetricKind::Counter, name, help, value);
    add("wallaby_hops_total", "Trials that hopped to this node from another.", hops);
    add("wallaby_hop_bytes_total", "Checkpoint bytes received for hops.", hop_bytes);
    add("wallaby_copies_total", "Blobs copied to this node as replicas or as data.", copies);
    add("wallaby_copy_bytes_total", "Bytes of blobs copied to this node.", copy_bytes);
    let classes = ["1xx", "2xx", "3xx", "4xx", "5xx"].into_iter().zip(&HTTP_RESPONSES[1..]);
    let responses = classes.map(|(class, counter)| (class, counter.get() as f64));
    let name = "wallaby_http_answers_total";
    let help = "HTTP responses.";
    page.family(MetricKind::Counter, name, help, "status", responses);
}

fn add_cluster(page: &mut Page, context: &ApiContext) {
    let all = context.directory().all();
    let number =
        |presence| all.iter().filter(|listing| listing.liveness == presence).count() as f64;
    let alive = number(NodeLiveness::Alive);
    let suspected = number(NodeLiveness::Suspected);
    let states = [("alive", alive), ("suspected", suspected), ("left", number(NodeLiveness::Left))];
    page.family(
        MetricKind::Gauge,
        "wallaby_nodes",
        "Nodes in this node's gossip view.",
        "state",
        states,
    );
    let leads = f64::from(u8::from(context.is_leader()));
    page.add(MetricKind::Gauge, "wallaby_leader", "Whether this node is the leader.", leads);
    let name = "wallaby_elections_won_total";
    let won = count::ELECTIONS_WON.get() as f64;
    page.add(MetricKind::Counter, name, "Number of times this node became the leader.", won);
}

/// Only failed links have a sample, so that the series do not grow with the square of the nodes.
fn add_links(page: &mut Page, context: &ApiContext) {
    let connectivity = context.directory().connectivity();
    let mut add = |name, help, label, nodes: Vec<&str>| {
        page.family(
            MetricKind::Gauge,
            name,
            help,
            label,
            nodes.into_iter().map(|node| (node, 1.0)),
        );
    };
    let help = "Live nodes whose TCP port this node cannot reach.";
    add("wallaby_tcp_unreachable", help, "peer", connectivity.no_tcp_to(context.id()));
    let help = "Live nodes whose gossip does not reach this node by UDP.";
    add("wallaby_udp_unheard", help, "peer", connectivity.no_udp_from(context.id()));
    if context.is_leader() {
        let mut unusable = context.directory().all();
        unusable.retain(|listing| !context.directory().is_usable(&listing.incarnation()));
        let names = unusable.iter().map(|listing| listing.member.name.as_str()).collect();
        add("wallaby_node_cut_off", "Live nodes that get no work for lack of TCP.", "node", names);
    }
}

/// Only the leader of a cluster with a mirror has these.
fn add_mirror(page: &mut Page, context: &ApiContext) {
    let Some(info) = super::mirror::info(context) else { return };
    let mut add = |name, help, value| page.add(MetricKind::Gauge, name, help, value);
    let is_failing = f64::from(u8::from(info.error.is_some()));
    add("wallaby_mirror_failing", "Whether the last update of the mirror has failed.", is_failing);
    let help = "Data files and best checkpoints that the mirror lacks, because no node has them.";
    add("wallaby_mirror_missing_blobs", help, info.missing as f64);
    if let Some(mirror) = &*context.mirror().borrow() {
        let help = "The mirror has everything that is older than this.";
        add("wallaby_mirror_lag_seconds", help, mirror.lag().as_secs_f64());
    }
}

/// Only nodes that vote keep a journal.
async fn add_journal(page: &mut Page, context: &ApiContext) {
    let Some(journal) = context.journal() else { return };
    let mut add = |name, help, value| page.add(MetricKind::Gauge, name, help, value);
    add("wallaby_journal_term", "The latest term known to this node.", journal.term().0 as f64);
    if let Ok(size) = journal.size().await {
        add("wallaby_journal_entries", "Entries currently in the journal.", size.records as f64);
        add("wallaby_journal_bytes", "Size of the journal file.", size.bytes as f64);
        let name = "wallaby_journal_records_total";
        let help = "Entries ever appended to the journal.";
        page.add(MetricKind::Counter, name, help, *journal.applied().borrow() as f64);
    }
}

async fn add_studies(page: &mut Page, context: &ApiContext) {
    let Some(voter) = context.voter() else { return };
    let (phases, open) = voter.history.read(|catalog| {
        let mut phases = [0_u64; 3];
        let mut open = 0;
        for (_, listed) in catalog.studies() {
            let phase = match listed.study.phase {
                Phase::Running => {
                    open += listed.study.active().count();
                    0
                }
                Phase::Paused(_) => 1,
                Phase::Ended(_) => 2,
            };
            phases[phase] += 1;
        }
        (phases, open)
    });
    let studies = ["running", "paused", "ended"].into_iter().zip(phases.map(|count| count as f64));
    page.family(MetricKind::Gauge, "wallaby_studies", "Studies of the cluster.", "phase", studies);
    // Only the leader knows what runs.
    if let Ok(running) = context.query(LeaderRequest::Running).await {
        let waiting = open.saturating_sub(running.len()) as f64;
        let name = "wallaby_queue_trials";
        let help = "Trials that have started and wait for a slot.";
        page.add(MetricKind::Gauge, name, help, waiting);
    }
    if let Ok(replicas) = context.query(LeaderRequest::MissingReplicas).await {
        let copies: Vec<(String, f64)> = voter.history.read(|catalog| {
            let of_study = |(id, listed): (StudyId, &CatalogEntry)| {
                Some((listed.study.creation.spec.name.clone(), replicas.get(&id)?.intact? as f64))
            };
            catalog.studies().filter_map(of_study).collect()
        });
        let help = "The fewest intact copies of a study's data, code and best checkpoints.";
        let samples = copies.iter().map(|(study, copies)| (study.as_str(), *copies));
        page.family(MetricKind::Gauge, "wallaby_study_intact_copies", help, "study", samples);
    }
    if let Ok(problems) = context.query(LeaderRequest::NodeProblems).await {
        let nodes: Vec<(String, f64)> =
            problems.iter().map(|(node, why)| (context.name_of(*node), why.len() as f64)).collect();
        let help = "Studies that do not use a live node, or that keep it from leaving.";
        let samples = nodes.iter().map(|(node, count)| (node.as_str(), *count));
        page.family(MetricKind::Gauge, "wallaby_node_problems", help, "node", samples);
    }
}

/// The process's resident memory, from Linux's `/proc`.
fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()? * 1024)
}

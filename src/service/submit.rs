//! Submits a study file to a cluster, after checking that its nodes can run it.

use super::cluster_study::with_snapshot;
use super::eligibility::{check_nodes, free_bytes, idle_slots, live_slots, selected_nodes};
use super::shards::trains;
use super::submission::SubmissionOutcome;
use super::{Service, Submission, UploadProgress};
use crate::api::responses::Submitted;
use crate::api::roles::Operation;
use crate::cluster::{Client, ClusterError, block_on};
use crate::error::Error;
use crate::report::hopping::Forecast;
use crate::report::idle_slots::forecast;
use crate::report::request;
use crate::run::advice::study_warnings;
use crate::run::code::resources;
use crate::run::launch::PreparedStudy;
use crate::run::memory_check::first_oversized_trial;
use crate::run::revision::Differences;
use crate::run::same_study::{adopt, match_data};
use crate::run::shards;
use crate::study_file::StudyFile;
use std::time::{Duration, Instant};
use wallaby_actors::cluster::api_types::{NodeInfo, NodeState};
use wallaby_core::ids::Digest;
use wallaby_core::record::{JournalEntry, Record};
use wallaby_core::resources::{Capacity, Request};
use wallaby_core::study::{Phase, Study};
use wallaby_data::ProgressCallback;
use wallaby_programs::project::archive;
use wallaby_train::DeviceKind;

/// How long to retry a cluster that may still be starting.
const STARTUP_GRACE: Duration = Duration::from_secs(3);

/// How long to wait for a node with slots if all have left. Gossip also lists a stalled node as gone.
const RETURN_GRACE: Duration = Duration::from_secs(10);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(crate) struct SubmitOptions {
    /// Default: the name in the study file.
    pub(crate) name: Option<String>,
    pub(crate) priority: Option<u32>,
    /// The cluster study whose data is reused.
    pub(crate) data_of: Option<String>,
    /// The study of this name is known to be the same one, so only its data is compared.
    pub(crate) restores: bool,
    /// It preempts even the studies that do not allow that.
    pub(crate) preempts_all: bool,
}

impl Service {
    /// Idempotent. `on_rows` receives row counts while the data is read, and `progress` follows the
    /// upload.
    pub(crate) fn submit(
        &self,
        file: StudyFile,
        options: SubmitOptions,
        on_rows: ProgressCallback,
        progress: impl Fn(UploadProgress),
    ) -> Result<Submitted, Error> {
        let client = self.client(Operation::BeginStudy)?;
        // Before the data is read, which takes longer than noticing that there is no cluster.
        let nodes = block_on(nodes_after_startup(client))?;
        let nodes = selected_nodes(&file, nodes)?;
        if let Some(program) = file.program.as_ref()
            && self.caller.confinement().is_none()
        {
            check_program_nodes(&nodes, &program.spec.resources, &*self.warnings)?;
        }
        let device = check_nodes(&file, &nodes, &*self.warnings)?;
        let name = options.name.clone().unwrap_or_else(|| file.name.clone());
        let stored =
            block_on(stored_records(&*self.records_client(Operation::BeginStudy)?, &name))?;
        let current = Study::replay(&stored).ok();
        let manifest = current.as_ref().map(|study| &study.creation.manifest);
        let find_shards = |file: &StudyFile| self.find_shards(file, manifest);
        let inspection = self.analyse(file, options.data_of.as_deref(), on_rows, &find_shards)?;
        let mut inspection = with_snapshot(inspection, client)?;
        if let Some(study) = current.as_ref()
            && !options.restores
        {
            self.keep_snapshot(&mut inspection.archive, study)?;
        }
        // Whatever device computes there, this much is in the node's memory.
        if let Some(node) = smallest_worker(&nodes)
            && let Some(why) =
                first_oversized_trial(&inspection, node.memory, DeviceKind::Cuda, &self.registry)
        {
            return Err(Error::Unfit(format!("{}: {why}, or a node that has more", node.name)));
        }
        if inspection.file.run.notice.is_some() {
            self.warn(
                "run.notice is for local runs; a cluster's nodes watch theirs with node.notice",
            );
        }
        if inspection.file.run.mirror.is_some() {
            self.warn("run.mirror is for local runs; a cluster is mirrored by cluster.mirror on its nodes");
        }
        for warning in study_warnings(&inspection).iter() {
            self.warn(warning);
        }
        let trainers =
            nodes.iter().filter(|node| node.state != NodeState::Left).filter(trains).count();
        if let Some(forecast) = Forecast::of(&inspection, Some(trainers as u64))
            .filter(|_| stored.is_empty() && inspection.file.data.replicas.is_none())
        {
            self.warn(&forecast.text());
        }
        let request = stored
            .is_empty()
            .then(|| request::text(&inspection.spec, &inspection.file, &inspection.file.stated));
        let mut prepared = self.add_variables(inspection.prepare(&std::env::temp_dir())?)?;
        if let Some(device) = device {
            prepared.creation.spec.scheduling.get_or_insert_default().device =
                Some(device.to_string());
        }
        if options.preempts_all {
            prepared.creation.spec.scheduling.get_or_insert_default().preempts_all = Some(true);
        }
        prepared.creation.spec.search.fit_lag(live_slots(&nodes));
        let search = &mut prepared.creation.spec.search;
        match free_bytes(&nodes) {
            Some(free) => search.fit_paused_bytes(free),
            None if search.promotion.is_some() && stored.is_empty() => self.warn(
                "no node that trains has reported its free disk space, so only the cohort of search.policy \
                 limits the checkpoints of paused trials; lower it if they are large",
            ),
            None => {}
        }
        if stored.is_empty()
            && let Some(forecast) =
                forecast(&prepared.creation.spec, &prepared.file.stated, live_slots(&nodes))
        {
            self.warn(&forecast);
        }
        self.recognise(&name, &mut prepared, &stored, current.as_ref(), options.restores)?;
        let sent = block_on(
            Submission::new(&prepared, options.name, options.priority).send(client, progress),
        )?;
        self.warn_of_missing_replicas(&sent);
        let info = block_on(client.study(&name)).ok();
        if let Some(info) = info.as_ref().filter(|info| info.is_foreign) {
            self.warn(&format!(
                "{} has submitted this same study; --name gives you one of your own",
                info.label.owner()
            ));
        }
        if let Some(advice) = info.and_then(|info| idle_slots(&info, &nodes)) {
            self.warn(&advice);
        }
        if let Some(warning) = self.quorum_warning() {
            self.warn(&warning);
        }
        let study = sent.study;
        let UploadProgress { blobs, bytes, .. } = sent.upload;
        Ok(Submitted {
            study: study.name,
            id: study.id,
            blobs,
            bytes,
            data_lacking: sent.missing_replicas,
            existed: current.is_some(),
            request,
            finished: current.is_some_and(|study| matches!(study.phase, Phase::Ended(_))),
        })
    }

    /// Replaces the definition in `prepared` by the stored one, if they are the same study.
    fn recognise(
        &self,
        name: &str,
        prepared: &mut PreparedStudy,
        stored: &[JournalEntry],
        current: Option<&Study>,
        restores: bool,
    ) -> Result<(), Error> {
        let original = match (current, stored.first().map(|entry| &entry.record)) {
            (Some(study), _) if study.revision() > 1 => Some(&study.creation),
            (_, Some(Record::StudyCreated(creation))) => Some(&**creation),
            _ => None,
        };
        if let Some(original) =
            original.filter(|original| restores && match_data(prepared, original))
        {
            prepared.creation = original.clone();
        } else if let Some(study) = current
            && !adopt(prepared, stored, Some(study))
        {
            self.explain_rejection(name, study, prepared)?;
        }
        Ok(())
    }

    fn warn_of_missing_replicas(&self, sent: &SubmissionOutcome) {
        if sent.missing_replicas != Some(0) {
            let copies =
                sent.missing_replicas.map_or("some".to_owned(), |copies| copies.to_string());
            self.warn(&format!(
                "{copies} replicas of its data are still missing: until they exist, the loss of one node \
                 can pause it; `wallaby nodes` shows their free disk space"
            ));
        }
        if sent.missing_nodes > 0 {
            self.warn(&format!(
                "its data is on fewer nodes than `replicas`: until {} more join, the loss of a disk can \
                 lose it",
                sent.missing_nodes
            ));
        }
    }

    /// Says how a study differs from the one that has its name. The cluster then rejects it, unless
    /// it is an earlier revision, which has the same fingerprint.
    fn explain_rejection(
        &self,
        name: &str,
        study: &Study,
        prepared: &mut PreparedStudy,
    ) -> Result<(), Error> {
        let client = self.client(Operation::BeginStudy)?;
        let is_same = prepared.creation.fingerprint == study.creation.fingerprint;
        // The differences from another user's study are of no interest, and the cluster says whose it is.
        if !is_same && block_on(client.study(name))?.is_foreign {
            return Ok(());
        }
        if let Some(shards) =
            shards::differences(&study.creation.manifest, &prepared.creation.manifest)
        {
            return Err(Error::Unfit(format!(
                "the shards differ from those that {name:?} started with ({shards}); restore them, or choose \
                 another name with --name"
            )));
        }
        let snapshot =
            study.creation.manifest.code.and_then(|code| block_on(client.blob(code.digest)).ok());
        let differences = Differences::of(study, prepared, snapshot.as_deref());
        if differences.is_empty() {
            return Ok(());
        }
        let mut text = format!(
            "{name} has changed since it was submitted:\n  {}",
            differences.lines().join("\n  ")
        );
        if let Some(remedy) = differences.remedy(study, name, "") {
            text += &format!("\n{remedy}");
        }
        if is_same {
            return Err(Error::Unfit(text));
        }
        self.warn(&text);
        Ok(())
    }

    /// Keeps a study's original snapshot if only comments have changed since, or files were added, such
    /// as its own output.
    fn keep_snapshot(&self, snapshot: &mut Option<Vec<u8>>, study: &Study) -> Result<(), Error> {
        let name = &study.creation.spec.name;
        let code = study.creation.manifest.code;
        let Some((new, code)) = snapshot.as_ref().zip(code) else { return Ok(()) };
        let has_failed = matches!(study.phase, Phase::Ended(_)) && !study.has_values();
        if has_failed || Digest::of(new) == code.digest {
            return Ok(());
        }
        let Ok(old) = block_on(self.client(Operation::BeginStudy)?.blob(code.digest)) else {
            return Ok(());
        };
        let Ok((old_files, new_files)) =
            archive::digests(&old).and_then(|digests| Ok((digests, archive::digests(new)?)))
        else {
            return Ok(());
        };
        if old_files.iter().all(|(file, digest)| new_files.get(file) == Some(digest)) {
            if new_files.len() > old_files.len() {
                self.warn(&format!(
                    "{name} keeps the code snapshot that it started with, without the new files"
                ));
            }
            *snapshot = Some(old);
        }
        Ok(())
    }
}

/// The worker with the least memory, which any trial may be scheduled on.
fn smallest_worker(nodes: &[NodeInfo]) -> Option<&NodeInfo> {
    let is_leaving = |node: &&NodeInfo| matches!(node.state, NodeState::Left | NodeState::Draining);
    nodes
        .iter()
        .filter(|node| !is_leaving(node) && node.slots > 0 && node.memory > 0)
        .min_by_key(|node| node.memory)
}

/// Fails if no node can run the study's program, and warns about the nodes that will not.
fn check_program_nodes(
    nodes: &[NodeInfo],
    request: &Request,
    warn: &dyn Fn(&str),
) -> Result<(), Error> {
    let workers = nodes.iter().filter(|node| node.state != NodeState::Left && node.slots > 0);
    let (capable, others): (Vec<_>, Vec<_>) = workers.partition(|node| node.programs.is_some());
    let Some(first) = capable.first() else {
        let why = match others.is_empty() {
            true => "no live node has a slot: start one and submit again",
            false => "no node runs user code: set `node.python` on a node",
        };
        return Err(Error::Usage(format!("{why}, or run this study locally with `wallaby run`")));
    };
    let capacities = capable.iter().filter_map(|node| {
        Some((
            node.name.as_str(),
            Capacity::new(node.gpus? as u32, node.cpus? as u32, node.memory, None),
        ))
    });
    let capacities: Vec<_> = capacities.collect();
    resources::require(request, &capacities)?;
    let names = |nodes: &[&NodeInfo]| {
        nodes.iter().map(|node| node.name.as_str()).collect::<Vec<_>>().join(", ")
    };
    if !others.is_empty() {
        let others = names(&others);
        warn(&format!("{others} will not run this study: `node.python` is not set there"));
    }
    if let Some(other) = capable.iter().find(|node| node.programs != first.programs) {
        let versions = |node: &NodeInfo| node.programs.clone().unwrap_or_default();
        warn(&format!(
            "results may differ from run to run: {} has {}, {} has {}",
            first.name,
            versions(first),
            other.name,
            versions(other)
        ));
    }
    Ok(())
}

fn have_all_workers_left(nodes: &[NodeInfo]) -> bool {
    let mut workers = nodes.iter().filter(|node| node.slots > 0).peekable();
    workers.peek().is_some() && workers.all(|node| node.state == NodeState::Left)
}

/// Lists the nodes, retrying briefly in case the cluster is still starting, or its workers return.
async fn nodes_after_startup(client: &Client) -> Result<Vec<NodeInfo>, ClusterError> {
    let started_at = Instant::now();
    loop {
        match client.nodes().await {
            Err(error) if error.is_outage() && started_at.elapsed() < STARTUP_GRACE => {}
            Ok(nodes) if have_all_workers_left(&nodes) && started_at.elapsed() < RETURN_GRACE => {}
            result => return result,
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The records of the study with this name. Usually there is none.
pub(super) async fn stored_records(
    client: &Client,
    name: &str,
) -> Result<Vec<JournalEntry>, ClusterError> {
    let mut stored = Vec::new();
    loop {
        match client.records(name, stored.len() as u64, Duration::ZERO).await {
            Ok(page) if !page.is_empty() => stored.extend(page),
            Err(error) if error.is_outage() => return Err(error),
            // Any other error recurs in the submission.
            _ => return Ok(stored),
        }
    }
}

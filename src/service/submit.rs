//! Submits a study file to a cluster, after checking that its nodes can run it.

use super::cluster_study::require_protocol;
use super::eligibility::{check_nodes, idle_slots, live_slots};
use super::{Service, Submission, Upload};
use crate::api::responses::Submitted;
use crate::api::roles::Operation;
use crate::cluster::{Client, ClusterError, block_on};
use crate::error::Error;
use crate::format::text::listed;
use crate::run::advice::doubts;
use crate::run::code::resources;
use crate::run::same_study::{adopt, match_data};
use crate::run::shards;
use crate::run::too_large::too_large;
use crate::study_file::StudyFile;
use std::path::Path;
use std::time::{Duration, Instant};
use wallaby_actors::cluster::api_types::{NodeInfo, NodeState};
use wallaby_core::ids::Digest;
use wallaby_core::record::Record;
use wallaby_core::resources::{Capacity, Request};
use wallaby_core::spec::PolicyKind;
use wallaby_core::study::{Phase, Study};
use wallaby_data::Tell;
use wallaby_programs::project::archive;
use wallaby_programs::{NESTED, own_name};
use wallaby_train::DeviceKind;

/// How long to retry a cluster that may still be starting.
const STARTING: Duration = Duration::from_secs(3);

const LOOK: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(crate) struct SubmitOptions {
    /// Default: the name in the study file.
    pub(crate) name: Option<String>,
    pub(crate) priority: Option<u32>,
    /// The cluster study whose data is reused.
    pub(crate) data_of: Option<String>,
    /// The study of this name is known to be the same one, so only its data is compared.
    pub(crate) restores: bool,
}

impl Service {
    /// Idempotent. `tell` receives row counts while the data is read, and `progress` follows the
    /// upload.
    pub(crate) fn submit(
        &self,
        file: StudyFile,
        options: SubmitOptions,
        tell: Tell,
        progress: impl Fn(Upload),
    ) -> Result<Submitted, Error> {
        let client = self.client(Operation::BeginStudy)?;
        // Before the data is read, which takes longer than noticing that there is no cluster.
        let nodes = block_on(answers(client))?;
        if let Some(program) = file.program.as_ref().filter(|_| self.caller.confinement().is_none())
        {
            look_for_programs(&nodes, &program.spec.resources, &*self.warnings)?;
        }
        let device = check_nodes(&file, &nodes, &*self.warnings)?;
        let name = options.name.clone().unwrap_or_else(|| file.name.clone());
        // Usually there is no such study. Any other error recurs below.
        let stored = block_on(client.records(&name, 0, Duration::ZERO)).unwrap_or_default();
        let is_population = matches!(file.search.policy, PolicyKind::Population { .. });
        let is_new_kind =
            file.workload().uses_workers() || is_population && file.workload().is_user_code();
        if is_new_kind && stored.is_empty() {
            require_protocol(client, "a class, a worker or a population of functions", 3)?;
        }
        let find_shards = |file: &StudyFile| self.find_shards(file, !stored.is_empty());
        let understood = self.analyse(file, options.data_of.as_deref(), tell, &find_shards)?;
        let spec = &understood.spec;
        let has_folds = understood.problem.folds.is_some();
        let is_nested = spec.models.0.iter().any(|model| model.contains_key(NESTED));
        let is_renamed = spec.search.space.domains.keys().any(|name| own_name(name) != name);
        let is_new = has_folds || spec.average.is_some() || spec.search.prunes_by_front.is_some();
        if (is_new || is_nested || is_renamed || understood.file.is_dynamic()) && stored.is_empty()
        {
            let feature = "a study with folds, an ensemble, pruning by several objectives, or a \
                           nested or dynamic space";
            require_protocol(client, feature, 3)?;
        }
        // The request would be encoded in format 2, which drops these before the leader sees them.
        // Programs and `objective.epoch` imply `keep`.
        let needs_format_3 = spec.keep.is_some() || spec.budget.trial_timeout_seconds.is_some();
        if needs_format_3 && stored.is_empty() {
            let feature = "a study with a program, objective.epoch, objective.keep or \
                           budget.trial_timeout";
            require_protocol(client, feature, 2)?;
        }
        // A log of this very command would differ each time.
        let private =
            [&*client.config().secret_file, Path::new("/dev/stdout"), Path::new("/dev/stderr")];
        let mut understood = understood.with_snapshot(&private)?;
        let current = Study::replay(&stored).ok();
        if let Some(study) = current.as_ref().filter(|_| !options.restores) {
            self.keep_snapshot(&mut understood.archive, study)?;
        }
        // Whatever device computes there, this much is in the node's memory.
        if let Some(node) = smallest(&nodes)
            && let Some(why) = too_large(&understood, node.memory, DeviceKind::Cuda, &self.registry)
        {
            return Err(Error::Unfit(format!("{}: {why}, or a node that has more", node.name)));
        }
        for doubt in doubts(&understood).iter() {
            self.warn(doubt);
        }
        let mut prepared = understood.prepare(&std::env::temp_dir())?;
        if let Some(device) = device {
            prepared.creation.spec.scheduling.get_or_insert_default().device =
                Some(device.to_string());
        }
        let search = &mut prepared.creation.spec.search;
        let slots = live_slots(&nodes);
        search.fit_lag(slots);
        if search.adaptation.is_some()
            && stored.is_empty()
            && let Some(why) = block_on(client.missing_upgrade("the default lag rule", 3))?
        {
            self.warn(&format!("{why}; this study gets a fixed lag and the earlier sampler"));
            search.adaptation = None;
        }
        let then = stored.first().and_then(|entry| match &entry.record {
            Record::StudyCreated(then) => Some(&**then),
            _ => None,
        });
        if let Some(then) = then.filter(|then| options.restores && match_data(&mut prepared, then))
        {
            prepared.creation = then.clone();
        } else if let Some(then) = then
            && !adopt(&mut prepared, &stored, current.as_ref())
            && let Some(what) = shards::differences(&then.manifest, &prepared.creation.manifest)
        {
            return Err(Error::Unfit(format!(
                "the shards differ from those that {name:?} started with ({what}); restore them, or \
                 choose another name with --name"
            )));
        }
        let sent = block_on(
            Submission::new(prepared, options.name, options.priority).send(client, progress),
        )?;
        if sent.lacking != Some(0) {
            let copies = sent.lacking.map_or("some".to_owned(), |copies| copies.to_string());
            self.warn(&format!(
                "{copies} replicas of its data are still missing: until they exist, the loss of one node \
                 can pause it; `wallaby nodes` shows their free disk space"
            ));
        }
        if sent.nodes_lacking > 0 {
            self.warn(&format!(
                "its data is on fewer nodes than `replicas`: until {} more join, the loss of a disk can \
                 lose it",
                sent.nodes_lacking
            ));
        }
        if let Some(advice) =
            block_on(client.study(&name)).ok().and_then(|it| idle_slots(&it, &nodes))
        {
            self.warn(&advice);
        }
        let study = sent.study;
        let Upload { blobs, bytes, .. } = sent.upload;
        Ok(Submitted { study: study.name, id: study.id, blobs, bytes, data_lacking: sent.lacking })
    }
}

impl Service {
    /// Keeps a study's original snapshot if files were only added since, such as its own output.
    fn keep_snapshot(&self, snapshot: &mut Option<Vec<u8>>, study: &Study) -> Result<(), Error> {
        let name = &study.creation.spec.name;
        let code = study.creation.manifest.code;
        let Some((new, code)) = snapshot.as_ref().zip(code) else { return Ok(()) };
        let has_failed = matches!(study.phase, Phase::Ended(_)) && study.best().is_none();
        if has_failed || Digest::of(new) == code.digest {
            return Ok(());
        }
        let Ok(old) = block_on(self.client(Operation::BeginStudy)?.blob(code.digest)) else {
            return Ok(());
        };
        let Ok((then, now)) =
            archive::digests(&old).and_then(|it| Ok((it, archive::digests(new)?)))
        else {
            return Ok(());
        };
        let changed: Vec<&String> =
            then.keys().filter(|file| now.get(*file) != then.get(*file)).collect();
        if changed.is_empty() {
            self.warn(&format!(
                "{name} keeps the code snapshot that it started with, without the new files"
            ));
            *snapshot = Some(old);
        } else {
            self.warn(&format!("changed or removed since {name} started: {}", listed(changed)));
        }
        Ok(())
    }
}

/// The worker with the least memory, which any trial may be scheduled on.
fn smallest(nodes: &[NodeInfo]) -> Option<&NodeInfo> {
    let leaves = |node: &&NodeInfo| matches!(node.state, NodeState::Left | NodeState::Draining);
    nodes
        .iter()
        .filter(|node| !leaves(node) && node.slots > 0 && node.memory > 0)
        .min_by_key(|node| node.memory)
}

/// Fails if no node can run the study's program, and warns about the nodes that will not.
fn look_for_programs(
    nodes: &[NodeInfo],
    request: &Request,
    warn: &dyn Fn(&str),
) -> Result<(), Error> {
    let there = nodes.iter().filter(|node| node.state != NodeState::Left && node.slots > 0);
    let (able, others): (Vec<_>, Vec<_>) = there.partition(|node| node.programs.is_some());
    let Some(first) = able.first() else {
        let why = "no node runs user code: set `node.python` on a node, or run this study locally with \
                   `wallaby run`";
        return Err(Error::Usage(why.to_owned()));
    };
    let capacities = able.iter().filter_map(|node| {
        Some((
            node.name.as_str(),
            Capacity::new(node.gpus? as u32, node.cpus? as u32, node.memory, None),
        ))
    });
    let capacities: Vec<_> = capacities.collect();
    if capacities.is_empty() {
        return Err(Error::Usage(
            "the nodes run an older release, which cannot take code as a blob: upgrade them"
                .to_owned(),
        ));
    }
    resources::require(request, &capacities)?;
    let names = |nodes: &[&NodeInfo]| {
        nodes.iter().map(|node| node.name.as_str()).collect::<Vec<_>>().join(", ")
    };
    if !others.is_empty() {
        let others = names(&others);
        warn(&format!("{others} will not run this study: `node.python` is not set there"));
    }
    if let Some(other) = able.iter().find(|node| node.programs != first.programs) {
        let told = |node: &NodeInfo| node.programs.clone().unwrap_or_default();
        warn(&format!(
            "results may differ from run to run: {} has {}, {} has {}",
            first.name,
            told(first),
            other.name,
            told(other)
        ));
    }
    Ok(())
}

/// Lists the nodes, retrying briefly in case the cluster is still starting.
async fn answers(client: &Client) -> Result<Vec<NodeInfo>, ClusterError> {
    let began = Instant::now();
    loop {
        match client.nodes().await {
            Err(error) if error.is_outage() && began.elapsed() < STARTING => {}
            answered => return answered,
        }
        tokio::time::sleep(LOOK).await;
    }
}

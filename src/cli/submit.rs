//! `wallaby submit FILE`.

use super::reading::reading;
use super::{Outcome, Overrides, report, show};
use crate::advice::doubts;
use crate::cluster::{Client, ClusterArgs, ClusterError, Submission, Upload, block_on};
use crate::code::resources;
use crate::description::bytes_text;
use crate::error::{Code, Error};
use crate::launch::{Understood, read_study, understand, understand_with};
use crate::same_study::adopt;
use crate::study_file::StudyFile;
use crate::too_large::too_large;
use clap::Args;
use console::Term;
use serde_json::json;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use wallaby_actors::cluster::api_types::{NodeInfo, NodeState, Role};
use wallaby_core::record::Record;
use wallaby_core::resources::{Capacity, Request};
use wallaby_core::spec::{NAME_MAX, is_name};
use wallaby_train::{DeviceKind, Registry};

/// For how long the nodes of a cluster that is being started may not answer yet.
const STARTING: Duration = Duration::from_secs(3);

/// Between two looks whether they do.
const LOOK: Duration = Duration::from_millis(100);

/// Submit a study and its data to a cluster
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby submit examples/digits.toml --cluster my-cluster
  wallaby submit examples/digits.toml --name digits-2 --priority 40 --set budget.trials=64
  wallaby submit examples/digits.toml --name digits-3 --data-of digits --set search.sampler=tpe

The command is idempotent: the cluster does not create the same study twice. Slots and devices \
come from the nodes' configuration, not from the study file.")]
pub(super) struct SubmitArgs {
    /// The study file (TOML, or JSON if it ends in .json), or - for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// The study's name in the cluster [default: the name in the file]
    #[arg(long, value_name = "STUDY", value_parser = study_name)]
    name: Option<String>,
    /// From 1 to 100: studies share the slots in proportion to their priorities [default: 10]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100))]
    priority: Option<u32>,
    /// Reuse the data of this cluster study instead of reading it again; the `data` sections must
    /// match
    #[arg(long, value_name = "STUDY")]
    data_of: Option<String>,
    #[command(flatten)]
    overrides: Overrides,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Print a JSON object: study, id, blobs, bytes, data_lacking
    #[arg(long)]
    json: bool,
}

/// As in a study file.
fn study_name(text: &str) -> Result<String, String> {
    let expected = || format!("expected a name of at most {NAME_MAX} letters, digits, - and _");
    is_name(text).then(|| text.to_owned()).ok_or_else(expected)
}

pub(super) fn submit(args: &SubmitArgs, registry: &Registry) -> Outcome {
    // Before the data is read: that takes longer than to see that there is no cluster.
    let client = Arc::new(args.cluster.client()?);
    let file = read_study(&args.file, &args.overrides.to_list(), registry)?;
    let nodes = block_on(async { Ok(answers(&client).await?) })?;
    if let Some(program) = &file.program {
        look_for_programs(&nodes, &program.spec.resources)?;
    }
    let understood = match &args.data_of {
        Some(other) => with_data_of(file, other, &client, registry)?,
        None => understand(file, reading())?,
    };
    let understood = understood
        .with_fitting(registry)?
        .with_known()?
        .with_snapshot(&[&client.config().secret_file])?;
    if let Some(why) = smallest(&nodes).and_then(|node| {
        // Whatever computes there, this much is in the memory of the node.
        let why = too_large(&understood, node.memory, DeviceKind::Cuda, registry)?;
        Some(format!("{}: {why}, or a node that has more", node.name))
    }) {
        return Err(Error::Unfit(why));
    }
    doubts(&understood).iter().for_each(|doubt| report(doubt));
    if let Some(others) = of_other_numerics(&nodes) {
        report(&format!(
            "{others} will do no unit of this study: results there differ from the leader's in their last \
             bits, because the device or the CPU differs"
        ));
    }
    let mut prepared = understood.prepare(&std::env::temp_dir())?;
    let name = args.name.as_ref().unwrap_or(&prepared.creation.spec.name);
    let client = args.cluster.client()?;
    // Usually there is no such study. Any other error recurs below.
    if let Ok(stored) = block_on(async { Ok(client.records(name, 0, Duration::ZERO).await?) }) {
        adopt(&mut prepared, &stored, None);
    }
    let submission = Submission::new(prepared, args.name.clone(), args.priority);
    let client = Arc::new(args.cluster.client()?);
    let line = Line::new();
    let submitted = block_on(async {
        let sent = submission.send(&client, |upload| line.show(upload)).await;
        line.erase();
        sent
    })?;
    let (study, upload) = (submitted.study, submitted.upload);
    if submitted.lacking != Some(0) {
        let copies = submitted.lacking.map_or("some".to_owned(), |copies| copies.to_string());
        report(&format!(
            "{copies} copies of its data are still to be made: until then the loss of one node can \
             pause it; `wallaby nodes` shows their free disk space"
        ));
    }
    if submitted.nodes_lacking > 0 {
        report(&format!(
            "its data lies on fewer nodes than it should (`replicas`): until {} more are there, the \
             loss of a disk can lose it",
            submitted.nodes_lacking
        ));
    }
    if args.json {
        let told = json!({"study": study.name, "id": study.id, "blobs": upload.blobs, "bytes": upload.bytes, "data_lacking": submitted.lacking});
        show(&format!("{told:#}\n"));
    } else {
        let (name, bytes) = (&study.name, bytes_text(upload.bytes));
        show(&format!("{name}: {} blobs, {bytes} sent\n", upload.blobs));
        report(&format!("`wallaby watch {name}` shows it, `wallaby fetch {name} DIR` fetches it"));
    }
    Ok(Code::Done)
}

/// A study with the data of another one of the cluster.
pub(super) fn with_data_of(
    file: StudyFile,
    other: &str,
    client: &Client,
    registry: &Registry,
) -> Result<Understood, Error> {
    let records = block_on(async { Ok(client.records(other, 0, Duration::ZERO).await?) })?;
    match records.first().map(|entry| &entry.record) {
        Some(Record::StudyCreated(creation)) => understand_with(file, creation, registry),
        _ => Err(Error::Unexpected(format!("{other} does not begin with its description"))),
    }
}

/// The node with the least memory of those that run units: any trial may come to it.
fn smallest(nodes: &[NodeInfo]) -> Option<&NodeInfo> {
    let leaves = |node: &&NodeInfo| matches!(node.state, NodeState::Left | NodeState::Draining);
    nodes.iter().filter(|node| !leaves(node) && node.memory > 0).min_by_key(|node| node.memory)
}

/// The nodes of another numerics class than the leader's, which becomes that of the study.
fn of_other_numerics(nodes: &[NodeInfo]) -> Option<String> {
    let class = &nodes.iter().find(|node| node.role == Role::Leader)?.numerics;
    let others = nodes.iter().filter(|it| it.state == NodeState::Alive && it.numerics != *class);
    let names: Vec<&str> = others.map(|node| node.name.as_str()).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

/// Refuses a study that no node can run, and tells who will not.
fn look_for_programs(nodes: &[NodeInfo], request: &Request) -> Result<(), Error> {
    let there = nodes.iter().filter(|node| node.state != NodeState::Left);
    let (able, others): (Vec<_>, Vec<_>) = there.partition(|node| node.programs.is_some());
    let Some(first) = able.first() else {
        let why = "no node runs programs of users: `node.python` in the configuration of a node names the \
                   interpreter for them; `wallaby run` runs this study here";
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
        report(&format!("{others} will do no unit of this study: `node.python` is not set there"));
    }
    if let Some(other) = able.iter().find(|node| node.programs != first.programs) {
        let told = |node: &NodeInfo| node.programs.clone().unwrap_or_default();
        report(&format!(
            "results may differ from run to run: {} has {}, {} has {}",
            first.name,
            told(first),
            other.name,
            told(other)
        ));
    }
    Ok(())
}

/// Waits a moment for a cluster that is just being started.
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

/// How far the data is, on one line of a terminal; nowhere else.
struct Line(Option<Term>);

impl Line {
    fn new() -> Self {
        let term = Term::stderr();
        Self(term.is_term().then_some(term))
    }

    fn show(&self, upload: Upload) {
        let Some(term) = &self.0 else { return };
        let (bytes, all) = (bytes_text(upload.bytes), bytes_text(upload.bytes_max));
        let text = format!("{} of {} blobs, {bytes} of {all}", upload.blobs, upload.blobs_max);
        // Progress that cannot be shown is no reason to stop.
        let _ = term.clear_line().and_then(|()| term.write_str(&text));
    }

    fn erase(&self) {
        if let Some(term) = &self.0 {
            let _ = term.clear_line();
        }
    }
}

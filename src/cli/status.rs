//! `wallaby status [STUDY]`.

use super::nodes::problem_lines;
use super::{CommandResult, connect, report, show};
use crate::api::responses::Running;
use crate::cluster::{ClusterArgs, LEADERLESS, has_quorum};
use crate::error::folder::shell_word;
use crate::error::{ClusterError, Code, Error};
use crate::format::table::aligned;
use crate::format::text::{bytes_text, number};
use crate::format::{json, timestamp};
use crate::report::progress::failure_lines;
use crate::service::{Service, idle_slots};
use clap::Args;
use wallaby_actors::cluster::api_types::{Role, RunningInfo, StudyInfo, StudyPhase, WantedPhase};
use wallaby_core::ids::Timestamp;
use wallaby_data::diagnostic::counted;
use wallaby_train::Registry;

/// Show the status of a cluster's studies, or of one
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby status --cluster my-cluster
  wallaby status digits --json | jq .trials_done
  wallaby status --units

A blocked study shows what it is waiting for and how to unblock it.")]
pub(super) struct StatusArgs {
    /// Show only this study, in detail
    #[arg(value_name = "STUDY")]
    study: Option<String>,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Show the running units and their nodes
    #[arg(long)]
    units: bool,
    /// Print a JSON array of objects, or one object: name, phase, cause, causes, trials_done, best and
    /// more
    #[arg(long)]
    json: bool,
}

const NO_VOTER: &str = "no voter responds. If all nodes are new, they restore the mirror, or start \
    an empty cluster, once as many run as cluster.voters. If one has kept its data folder, they \
    wait for the earlier voters\n";

/// The command that recovers a cluster with a mirror, if its nodes respond and have no quorum.
fn recovery_advice(service: &Service, cluster: &ClusterArgs) -> Option<String> {
    let mirror = cluster.config().ok()??.mirror?;
    let nodes = service.nodes().ok().filter(|nodes| !has_quorum(nodes))?;
    // A node that has kept its data folder looks like a new one, unless it votes.
    let has_voter = nodes.iter().any(|node| matches!(node.role, Role::Leader | Role::Voter));
    let without_voters = if has_voter { "" } else { NO_VOTER };
    let config = cluster.path().map(|path| format!(" --config {}", shell_word(path)));
    let command = format!("wallaby recover --from-mirror{}", config.unwrap_or_default());
    Some(format!(
        "{without_voters}if the missing voters do not return, `{command}` continues from {mirror}; \
         with cluster.recover_after, the nodes do that by themselves. Either needs as many live \
         nodes as cluster.voters"
    ))
}

pub(super) fn status(args: &StatusArgs, registry: &Registry) -> CommandResult {
    let service = connect(&args.cluster, registry)?;
    if args.units {
        let units = service.units(args.study.as_deref())?;
        show(&if args.json { json::text(&units) } else { table_of_units(&units) });
        return Ok(Code::Done);
    }
    let studies = service.status(args.study.as_deref()).inspect_err(|error| {
        if matches!(error, Error::Cluster(ClusterError::NoLeader { .. })) {
            recovery_advice(&service, &args.cluster).inspect(|advice| report(advice));
        }
    })?;
    show(&match (&args.study, studies.as_slice()) {
        (Some(_), [study]) if args.json => json::text(study),
        (Some(_), [study]) => details(study),
        (_, studies) if args.json => json::text(studies),
        (_, []) => "no studies; `wallaby submit FILE` starts one\n".to_owned(),
        (_, studies) => table(studies),
    });
    if !args.json {
        // Ignore errors: the nodes are needed only for advice.
        let nodes = service.nodes().unwrap_or_default();
        for study in studies.iter().filter(|study| !study.idle_reasons.is_empty()) {
            let slots = counted(study.idle_slots.into(), "slot", "slots");
            show(&format!(
                "{} leaves {slots} idle: {}\n",
                study.name,
                study.idle_reasons.join("; ")
            ));
        }
        if let Some(mirror) = studies.first().and_then(|study| study.mirror.as_ref()) {
            show(&format!("{mirror}\n"));
        }
        show(&problem_lines(&nodes));
        if !has_quorum(&nodes) {
            recovery_advice(&service, &args.cluster).inspect(|advice| show(&format!("{advice}\n")));
        }
        if let Some(warning) = service.quorum_warning() {
            show(&format!("{warning}\n"));
        }
        for study in studies.iter().filter(|study| study.lag_limit.is_some()) {
            idle_slots(study, &nodes)
                .inspect(|advice| show(&format!("{}: {advice}\n", study.name)));
        }
    }
    Ok(Code::Done)
}

fn table_of_units(units: &[Running]) -> String {
    let head = ["node", "slot", "study", "trial", "epoch", "partition"].map(str::to_owned);
    let row = |Running { study, unit: RunningInfo { slot, node, unit, .. } }: &Running| {
        let partition = unit.partition.map_or("validation".to_owned(), |id| id.0.to_string());
        let trial = unit.trial.0.to_string();
        let epoch = unit.epoch.0.to_string();
        vec![node.clone(), slot.index.to_string(), study.clone(), trial, epoch, partition]
    };
    aligned(&std::iter::once(head.to_vec()).chain(units.iter().map(row)).collect::<Vec<_>>())
}

fn best(study: &StudyInfo) -> String {
    let best = study.best.map(|best| format!("{} (trial {})", number(best.objective), best.trial));
    best.unwrap_or_else(|| "-".to_owned())
}

fn phase(study: &StudyInfo) -> String {
    let pending = match study.wanted {
        _ if study.phase != StudyPhase::Running => None,
        WantedPhase::Running => None,
        WantedPhase::Paused => Some("pauses after its running units"),
        WantedPhase::Cancelled => Some("ends after its running units"),
    };
    match study.cause.as_deref().or(pending) {
        Some(note) => format!("{} ({note})", study.phase),
        None => study.phase.to_string(),
    }
}

/// One line for each reason why a study is blocked.
fn blocked_reasons(study: &StudyInfo) -> impl Iterator<Item = String> {
    study.causes.iter().map(|cause| format!("{}; {}", cause.words, cause.help))
}

fn replication_status(study: &StudyInfo) -> String {
    let intact = match study.intact_copies {
        None => None,
        Some(0) => Some("some of it is on no live node".to_owned()),
        Some(1) => Some("some of it has only 1 intact copy".to_owned()),
        Some(copies) => Some(format!("at least {copies} intact copies")),
    };
    match intact {
        // `data_lacking` is always 0 after the end.
        Some(intact) if study.phase == StudyPhase::Ended => intact,
        Some(intact) => format!("{}; {intact}", data_status(study)),
        None if study.phase == StudyPhase::Ended && study.data_lacking.is_some() => {
            "the leader has not counted its copies".to_owned()
        }
        None => data_status(study),
    }
}

fn data_status(study: &StudyInfo) -> String {
    match study.data_lacking {
        None => "unknown without a leader".to_owned(),
        Some(0) if study.nodes_lacking.is_some_and(|nodes| nodes > 0) => {
            "on all nodes, which are fewer than `replicas`".to_owned()
        }
        Some(0) => "fully replicated".to_owned(),
        Some(copies) => format!("{copies} replicas are missing"),
    }
}

fn table(studies: &[StudyInfo]) -> String {
    let head =
        ["study", "phase", "trials", "units", "best", "slots", "priority", "hopped", "copied"];
    let row = |study: &StudyInfo| {
        vec![
            study.name.clone(),
            phase(study),
            format!("{}/{}", study.trials_done, study.trials_max),
            study.units_done.to_string(),
            best(study),
            study.slots_in_use.to_string(),
            study.priority.to_string(),
            bytes_text(study.bytes_hopped),
            bytes_text(study.bytes_copied),
        ]
    };
    let head = head.map(str::to_owned).to_vec();
    let mut table =
        aligned(&std::iter::once(head).chain(studies.iter().map(row)).collect::<Vec<_>>());
    for study in studies {
        for line in failure_lines(&study.failures, &study.name).iter() {
            table += &format!("{}: {line}\n", study.name);
        }
        for line in excluded(study) {
            table += &format!("{}: {line}\n", study.name);
        }
        if study.intact_copies == Some(0) && study.phase == StudyPhase::Ended {
            table += &format!("{}: some data or checkpoints are on no live node\n", study.name);
        }
        for why in blocked_reasons(study) {
            table += &format!("{} waits: {why}\n", study.name);
        }
    }
    let leaderless =
        |study: &StudyInfo| study.phase != StudyPhase::Ended && study.data_lacking.is_none();
    if studies.iter().any(leaderless) { table + LEADERLESS } else { table }
}

fn excluded(study: &StudyInfo) -> impl Iterator<Item = String> {
    study.excluded.iter().map(|exclusion| {
        format!("{} is {}: {}", exclusion.node, exclusion.reason, exclusion.detail)
    })
}

fn details(study: &StudyInfo) -> String {
    let mut facts = vec![
        ("study", study.name.clone()),
        ("phase", phase(study)),
        ("trials", format!("{} of {} ended", study.trials_done, study.trials_max)),
        ("units", study.units_done.to_string()),
        ("best", best(study)),
        ("slots", format!("{} in use, priority {}", study.slots_in_use, study.priority)),
        (
            "moved",
            format!(
                "{} by hops, {} by replication",
                bytes_text(study.bytes_hopped),
                bytes_text(study.bytes_copied)
            ),
        ),
        ("data", replication_status(study)),
        ("started", format!("{} (UTC)", timestamp::minute(Timestamp(study.created_at)))),
    ];
    facts.extend(
        failure_lines(&study.failures, &study.name).into_iter().map(|line| ("failed", line)),
    );
    facts.extend(excluded(study).map(|line| ("excluded", line)));
    facts.extend(blocked_reasons(study).map(|why| ("waits", why)));
    let rows = facts.into_iter().map(|(name, fact)| vec![name.to_owned(), fact]);
    aligned(&rows.collect::<Vec<_>>())
}

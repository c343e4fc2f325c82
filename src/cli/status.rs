//! `wallaby status [STUDY]`.

use super::{Outcome, show};
use crate::cluster::{Client, ClusterArgs, LEADERLESS, block_on};
use crate::description::bytes_text;
use crate::error::{Code, Error};
use crate::json;
use crate::moment;
use crate::printed::Running;
use crate::progress::{failure_lines, number};
use crate::table::aligned;
use clap::Args;
use wallaby_actors::cluster::api_types::{RunningInfo, StudyInfo, StudyPhase, WantedPhase};
use wallaby_core::ids::Moment;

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

pub(super) fn status(args: &StatusArgs) -> Outcome {
    let client = args.cluster.client()?;
    if args.units {
        let units = block_on(units(&client, args.study.as_deref()))?;
        show(&if args.json { json::text(&units) } else { table_of_units(&units) });
        return Ok(Code::Done);
    }
    let text = match &args.study {
        Some(name) => {
            let study = block_on(async { Ok(client.study(name).await?) })?;
            if args.json { json::text(&study) } else { facts(&study) }
        }
        None => {
            let studies = block_on(async { Ok(client.studies().await?) })?;
            match studies.as_slice() {
                _ if args.json => json::text(&studies),
                [] => "no studies; `wallaby submit FILE` hands one in\n".to_owned(),
                studies => table(studies),
            }
        }
    };
    show(&text);
    Ok(Code::Done)
}

/// Of one study, or of all.
async fn units(client: &Client, study: Option<&str>) -> Result<Vec<Running>, Error> {
    let studies = match study {
        Some(name) => vec![client.study(name).await?],
        None => client.studies().await?,
    };
    let mut all = Vec::new();
    for StudyInfo { name, .. } in studies.into_iter().filter(|study| study.slots_in_use > 0) {
        let units = client.running(&name).await?.into_iter();
        all.extend(units.map(|unit| Running { study: name.clone(), unit }));
    }
    Ok(all)
}

fn table_of_units(units: &[Running]) -> String {
    let head = ["node", "slot", "study", "trial", "epoch", "partition"].map(str::to_owned);
    let row = |Running { study, unit: RunningInfo { slot, node, unit, .. } }: &Running| {
        let partition = unit.partition.map_or("validation".to_owned(), |it| it.0.to_string());
        let (trial, epoch) = (unit.trial.0.to_string(), unit.epoch.0.to_string());
        vec![node.clone(), slot.index.to_string(), study.clone(), trial, epoch, partition]
    };
    aligned(&std::iter::once(head.to_vec()).chain(units.iter().map(row)).collect::<Vec<_>>())
}

fn best(study: &StudyInfo) -> String {
    let best = study.best.map(|best| format!("{} (trial {})", number(best.objective), best.trial));
    best.unwrap_or_else(|| "-".to_owned())
}

fn phase(study: &StudyInfo) -> String {
    let soon = match study.wanted {
        _ if study.phase != StudyPhase::Running => None,
        WantedPhase::Running => None,
        WantedPhase::Paused => Some("pauses after its running units"),
        WantedPhase::Cancelled => Some("ends after its running units"),
    };
    match study.cause.as_deref().or(soon) {
        Some(words) => format!("{} ({words})", study.phase),
        None => study.phase.to_string(),
    }
}

/// A line for each reason why a study gets no further.
fn waits(study: &StudyInfo) -> impl Iterator<Item = String> {
    study.causes.iter().map(|cause| format!("{}; {}", cause.words, cause.help))
}

fn data(study: &StudyInfo) -> String {
    match study.data_lacking {
        None => "unknown without a leader".to_owned(),
        Some(0) if study.nodes_lacking.is_some_and(|nodes| nodes > 0) => {
            "every part lies on all nodes, and they are fewer than `replicas`".to_owned()
        }
        Some(0) => "every part lies on as many nodes as it should".to_owned(),
        Some(copies) => format!("{copies} copies are still to be made"),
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
        failure_lines(&study.failures, &study.name)
            .iter()
            .for_each(|line| table += &format!("{}: {line}\n", study.name));
        waits(study).for_each(|why| table += &format!("{} waits: {why}\n", study.name));
    }
    let leaderless =
        |study: &StudyInfo| study.phase != StudyPhase::Ended && study.data_lacking.is_none();
    if studies.iter().any(leaderless) { table + LEADERLESS } else { table }
}

fn facts(study: &StudyInfo) -> String {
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
                "{} with hops, {} for safety",
                bytes_text(study.bytes_hopped),
                bytes_text(study.bytes_copied)
            ),
        ),
        ("data", data(study)),
        ("began", format!("{} (UTC)", moment::minute(Moment(study.created_at)))),
    ];
    facts.extend(
        failure_lines(&study.failures, &study.name).into_iter().map(|line| ("failed", line)),
    );
    facts.extend(waits(study).map(|why| ("waits", why)));
    let rows = facts.into_iter().map(|(name, fact)| vec![name.to_owned(), fact]);
    aligned(&rows.collect::<Vec<_>>())
}

//! `wallaby watch STUDY`.

use super::conclusion::no_result_reason;
use super::foreground::Terminal;
use super::{CommandResult, OutputMode, connect, report, show, terminal_width};
use crate::cluster::{ClusterArgs, block_on};
use crate::error::{Code, Error};
use crate::report::progress::{SlotActivity, event_now, problem_lines};
use crate::report::ranking;
use crate::service::training::Frontend;
use clap::Args;
use tokio::sync::watch::channel;
use wallaby_core::record::Conclusion;
use wallaby_core::study::{Phase, Study};
use wallaby_train::Registry;

/// Show a cluster study's live progress, as `wallaby run` does
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby watch digits --cluster my-cluster
  wallaby watch digits --json | jq -c 'select(.event == \"trial_ended\")'

Ctrl-C stops watching, not the study. The command exits when the study ends: with code 0, with 9 \
if no trial has a result, or with 16 if the study was cancelled.")]
pub(super) struct WatchArgs {
    /// The study
    #[arg(value_name = "STUDY")]
    study: String,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    output_mode: OutputMode,
}

pub(super) fn watch(args: &WatchArgs, registry: &Registry) -> CommandResult {
    let service = connect(&args.cluster, registry)?;
    let mut watching = block_on(service.watch(&args.study))?;
    if let Phase::Paused(_) = watching.study().phase {
        report("the study is paused; `wallaby resume` resumes it");
    }
    block_on(async {
        let view = Terminal::new(args.output_mode);
        // Only the live view polls the nodes.
        let idle = || SlotActivity::single_node(channel(Vec::new()).1, channel(false).1);
        let surroundings = if view.is_live() { watching.slot_activity() } else { idle() };
        let mut progress = view.progress(watching.study(), 0, surroundings);
        let ended = |phase: &Phase| matches!(phase, Phase::Ended(_));
        watching.follow(&mut *progress, ended, |warning| view.suspend(&|| report(warning))).await
    })?;
    let name = crate::api::requests::StudyRef::Cluster(args.study.clone());
    super::conclusion::Traceback::new(service, name, args.output_mode).show(watching.study());
    conclude(&args.study, watching.study(), args.output_mode)
}

fn conclude(name: &str, study: &Study, output_mode: OutputMode) -> CommandResult {
    let summary = crate::report::summary::Summary::of(study, None, name).text();
    if output_mode.json {
        let best = study.best().map(|(id, best)| {
            serde_json::json!({"trial": id.0, "epoch": best.epoch.0, "objective": best.value})
        });
        let event = serde_json::json!({"event": "run_finished", "study": name, "phase": "ended",
            "seconds": study.active_millis as f64 / 1000.0, "best": best, "summary": summary});
        show(&event_now(event));
    } else if !output_mode.quiet {
        show(&format!("\n{}\n", ranking::table(study, terminal_width())));
        show(&(summary + &crate::report::hopping::slot_time_line(study)));
    }
    exit_code(name, study)
}

/// The exit code of a study that has ended.
pub(super) fn exit_code(name: &str, study: &Study) -> CommandResult {
    report(&problem_lines(study, name, None).join("\n"));
    if study.phase == Phase::Ended(Conclusion::Cancelled) {
        report(&format!("{name} was cancelled"));
        return Ok(Code::Cancelled);
    }
    match study.best() {
        Some(_) => Ok(super::conclusion::code_with_result(study)),
        None => Err(Error::NoResult { run: name.into(), why: no_result_reason(study) }),
    }
}

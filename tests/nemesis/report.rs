//! Reports of a run: a Markdown table of the faults and their cost, and all measurements as JSON.

use crate::docker::reports;
use crate::drive::NemesisResult;
use crate::measure::{FaultCost, FaultRecord, cost, duration, goodput, lost};
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

/// Writes the run's timeline page and JSON to the reports folder.
pub(crate) fn write(outcome: &NemesisResult, page: &str) {
    let folder = reports();
    let name = &outcome.plan.name;
    std::fs::write(folder.join(format!("{name}.html")), page).unwrap();
    let figures = format!("{:#}\n", figures(outcome));
    std::fs::write(folder.join(format!("{name}.json")), figures).unwrap();
}

/// Writes the nodes' logs of a failed run.
pub(crate) fn write_logs(name: &str, logs: &str) {
    std::fs::write(reports().join(format!("{name}.log")), logs).unwrap();
}

/// One table of all runs' faults, with the extra time over the baseline.
pub(crate) fn table(outcomes: &[(NemesisResult, u64)]) -> String {
    let mut text =
        "| Run | Fault | Detected after | Running again after | Units redone | Extra time \
                    | Verdict |\n|---|---|---|---|---|---|---|\n"
            .to_owned();
    for (outcome, baseline) in outcomes {
        let extra = duration(&outcome.observed) as f64 / 1e3 - *baseline as f64 / 1e3;
        let verdict = if outcome.verdict.is_ok() { "kept" } else { "**broken**" };
        for (index, injected) in outcome.faults.iter().enumerate() {
            let FaultCost { detected, running, redone } = cost(&outcome.observed, injected);
            let run = if index == 0 { outcome.plan.name.as_str() } else { "" };
            let last = match index {
                0 => format!("{extra:+.1} s | {verdict}"),
                _ => " | ".to_owned(),
            };
            let detected = time(detected);
            let running = time(running);
            let fault = describe_fault(injected);
            let _ =
                writeln!(text, "| {run} | {fault} | {detected} | {running} | {redone} | {last} |");
        }
    }
    text
}

/// Describes a fault, its victims and its duration.
pub(crate) fn describe_fault(injected: &FaultRecord) -> String {
    let hit = &injected.nodes;
    let lasted = injected.healed.saturating_sub(injected.began) as f64 / 1e3;
    let victim = match hit.len() {
        0 => String::new(),
        1 | 2 => format!(" ({})", hit.join(", ")),
        many => format!(" ({many} nodes)"),
    };
    format!("{}{victim}, {lasted:.1} s", injected.fault.name())
}

/// Formats an optional duration.
pub(crate) fn time(millis: Option<u64>) -> String {
    millis.map_or_else(|| "–".to_owned(), |millis| format!("{:.1} s", millis as f64 / 1e3))
}

/// All measurements as JSON.
pub(crate) fn figures(outcome: &NemesisResult) -> Json {
    let lost = lost(&outcome.observed, &outcome.faults);
    let faults = outcome.faults.iter().zip(lost).map(|(injected, lost)| {
        let cost = cost(&outcome.observed, injected);
        json!({"fault": describe_fault(injected), "began": injected.began,
            "healed": injected.healed, "detected_ms": cost.detected, "running_ms": cost.running,
            "redone": cost.redone, "lost_ms": lost})
    });
    let goodput = goodput(&outcome.observed, &outcome.faults);
    let (checked, violations) = match &outcome.verdict {
        Ok(checked) => (Some(format!("{checked:?}")), Vec::new()),
        Err(violations) => (None, violations.clone()),
    };
    json!({"run": outcome.plan.name, "faults": faults.collect::<Vec<_>>(),
        "seconds": duration(&outcome.observed) as f64 / 1e3, "first_unit_ms": outcome.first_unit,
        "image_bytes": outcome.image_bytes, "goodput": goodput.ratio(), "useful_ms": goodput.useful,
        "capacity_ms": goodput.capacity, "commits": outcome.observed.commits(), "checked": checked,
        "wrong": violations, "memory": memory(outcome)})
}

/// The shortest lifetime in which a process's memory can show a trend.
pub(crate) const MEMORY_LIFETIME_MIN: Duration = Duration::from_secs(300);

/// The mean memory, in MiB, of each process that lived at least [`MEMORY_LIFETIME_MIN`], over the
/// second and the last quarter of its lifetime.
pub(crate) fn memory(outcome: &NemesisResult) -> Vec<Json> {
    let mut samples: BTreeMap<(&str, u32), Vec<(u64, u64)>> = BTreeMap::new();
    for (at, node, process, size) in &outcome.observed.memory {
        samples.entry((node, *process)).or_default().push((*at, *size));
    }
    let summaries = samples.into_iter().filter_map(|((node, _), sizes)| {
        let seconds = (sizes.last()?.0 - sizes.first()?.0) / 1000;
        let quarter = sizes.len() / 4;
        if quarter == 0 || seconds < MEMORY_LIFETIME_MIN.as_secs() {
            return None;
        }
        let mean = |part: &[(u64, u64)]| {
            let mib = part.iter().map(|(_, size)| *size).sum::<u64>() as f64 / 1024.0;
            (mib / part.len() as f64 * 10.0).round() / 10.0
        };
        let most = sizes.iter().map(|(_, size)| *size).max()? / 1024;
        let early = mean(&sizes[quarter..2 * quarter]);
        let late = mean(&sizes[3 * quarter..]);
        Some(json!({"node": node, "seconds": seconds, "second_quarter_mib": early,
            "last_quarter_mib": late, "most_mib": most}))
    });
    summaries.collect()
}

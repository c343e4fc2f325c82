//! `wallaby bench schedule --draws`: the makespan of simulated studies, compared with Cerebro's
//! scheduler.

use serde::Serialize;
use wallaby_core::hop::makespan::{Costs, Scheduler, ratio};
use wallaby_core::spec::PartitionOrder;

const SIZES: [(u32, u32); 5] = [(8, 8), (16, 8), (16, 16), (32, 8), (64, 16)];
const COSTS: [(&str, Costs); 3] =
    [("equal", Costs::Equal), ("models", Costs::Models), ("nodes", Costs::Nodes)];
const SCHEDULERS: [(&str, Scheduler); 4] = [
    ("rotation", Scheduler::Planner(PartitionOrder::Rotation)),
    ("free", Scheduler::Planner(PartitionOrder::Free)),
    ("cerebro", Scheduler::Cerebro),
    ("shuffled", Scheduler::Shuffled),
];

/// One case under one scheduler.
#[derive(Serialize)]
struct Row {
    trials: u32,
    nodes: u32,
    costs: &'static str,
    order: &'static str,
    mean: f64,
    max: f64,
}

/// Measures every case `draws` times, and returns the output.
pub(super) fn makespans(draws: u64, json: bool) -> String {
    let mut rows = Vec::new();
    for (trials, nodes) in SIZES {
        for (costs, kind) in COSTS {
            rows.extend(SCHEDULERS.map(|(order, scheduler)| {
                let ratios = (0..draws).map(|seed| ratio(scheduler, kind, (trials, nodes), seed));
                let (sum, max) =
                    ratios.fold((0.0, 1.0), |(sum, max), sample| (sum + sample, sample.max(max)));
                Row { trials, nodes, costs, order, mean: sum / draws as f64, max }
            }));
        }
    }
    if json { format!("{:#}\n", serde_json::json!(rows)) } else { table(&rows) }
}

fn table(rows: &[Row]) -> String {
    let heads = SCHEDULERS.map(|(order, _)| format!("{order:>10}    max"));
    let mut text = format!("trials × nodes  costs  {}\n", heads.join(" "));
    for case in rows.chunks(SCHEDULERS.len()) {
        let cells: Vec<String> =
            case.iter().map(|row| format!("{:>10.3}  {:>5.3}", row.mean, row.max)).collect();
        let Row { trials, nodes, costs, .. } = &case[0];
        text += &format!("{trials:>6} × {nodes:<5}  {costs:<6} {}\n", cells.join(" "));
    }
    text
}

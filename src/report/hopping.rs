//! Whether hopping pays: how often a study's trials will hop, and where the time of its slots went.

use crate::api::responses;
use crate::format::text::bytes_text;
use crate::run::launch::{InspectedData, InspectedStudy};
use wallaby_core::study::{SlotTime, Study};
use wallaby_data::diagnostic::counted;
use wallaby_data::shards::Visits;

/// `check` knows no cluster, and computes for one of this size.
const EXAMPLE_NODES: u64 = 4;

/// Below this share of training, a study of some length is told how to hop less.
const TRAINING_SHARE_MIN: f64 = 0.8;
const ADVICE_MILLIS_MIN: u64 = 30_000;

/// The traffic that a study of shards will cause.
pub(crate) struct Forecast {
    nodes: u64,
    /// In an epoch.
    pub(crate) hops: u64,
    visits: Option<Visits>,
    data_bytes: u64,
    /// With a larger checkpoint, hopping moves more bytes than copying the data to every node.
    pub(crate) break_even: u64,
}

impl Forecast {
    /// For a cluster of `nodes` that has arranged the shards, or else for an example. `None` if no trial
    /// would hop.
    pub(crate) fn of(inspection: &InspectedStudy, nodes: Option<u64>) -> Option<Self> {
        let InspectedData::Files(files) = &inspection.data else { return None };
        let (spec, visits) = (&inspection.spec, inspection.file.data.visits);
        let partitions = files.shards.partitions.len() as u64;
        let planned = files.visits.as_ref().map(|shares| shares.len() as u64);
        let per_pass = match (visits, nodes) {
            (Some(Visits::Auto), None) => EXAMPLE_NODES.min(partitions),
            _ => planned.unwrap_or(partitions),
        };
        let nodes = Some(nodes.unwrap_or(EXAMPLE_NODES)).filter(|nodes| *nodes > 1)?;
        let per_epoch = spec.partitions_per_epoch.map_or(partitions, u64::from).min(partitions);
        let hops = (per_pass * per_epoch).div_ceil(partitions);
        if files.replicas.is_some_and(|replicas| u64::from(replicas) >= nodes) {
            return None;
        }
        let data_bytes: u64 =
            files.shards.partitions.iter().flatten().map(|it| it.matched.bytes).sum();
        let all_hops =
            spec.trainings_max().saturating_mul(spec.budget.epochs.into()).saturating_mul(hops);
        let break_even = data_bytes.saturating_mul(nodes - 1) / all_hops.max(1);
        Some(Self { nodes, hops, visits, data_bytes, break_even })
    }

    pub(crate) fn text(&self) -> String {
        let (nodes, hops) = (self.nodes, counted(self.hops, "hop", "hops"));
        let hops = match self.visits {
            Some(Visits::Auto) => format!("{hops} per epoch on {nodes} nodes, one for each node"),
            Some(Visits::Count(_)) => format!("up to {hops} per epoch, one for each visit"),
            None => format!("up to {hops} per epoch, one for each partition"),
        };
        format!(
            "{hops}\ncopying the {} of shards to all {nodes} nodes (data.replicas = {nodes}) is quicker than \
             hopping if a checkpoint is larger than {}",
            bytes_text(self.data_bytes),
            bytes_text(self.break_even)
        )
    }

    /// Which is quicker, now that a checkpoint has been measured.
    pub(crate) fn verdict(&self, checkpoint_bytes: u64) -> String {
        let quicker =
            if checkpoint_bytes > self.break_even { "copying the shards" } else { "hopping" };
        format!("a checkpoint has {}, so {quicker} is quicker", bytes_text(checkpoint_bytes))
    }
}

/// In seconds; `None` unless user code has trained on the study's partitions.
pub(crate) fn slot_time(study: &Study) -> Option<responses::SlotTime> {
    let SlotTime { units, hopping, available, .. } = study.slot_time;
    let busy = [
        units.training,
        units.validating,
        units.loading,
        units.saving,
        hopping,
        units.awaiting_data,
    ];
    let total = Some(busy.iter().sum::<u64>().max(available)).filter(|total| *total > 0)?;
    let idle = (total - busy.iter().sum::<u64>()) as f64 / 1000.0;
    let [training, validating, loading, saving, hopping, awaiting_data] =
        busy.map(|it| it as f64 / 1000.0);
    let total = total as f64 / 1000.0;
    Some(responses::SlotTime {
        total,
        training,
        validating,
        loading,
        saving,
        hopping,
        awaiting_data,
        idle,
    })
}

/// "93 % training, 4 % saving, 3 % idle".
pub(crate) fn slot_time_text(study: &Study) -> Option<String> {
    let time = slot_time(study)?;
    let mut others = [
        (time.validating, "validating"),
        (time.loading, "starting and loading"),
        (time.saving, "saving"),
        (time.hopping, "hopping"),
        (time.awaiting_data, "waiting for data"),
        (time.idle, "idle or lost"),
    ];
    others.sort_by(|a, b| b.0.total_cmp(&a.0));
    let percent = |seconds: f64| (100.0 * seconds / time.total).round();
    let others = others.into_iter().filter(|(seconds, _)| percent(*seconds) > 0.0);
    let parts = std::iter::once((time.training, "training")).chain(others);
    let parts: Vec<String> =
        parts.map(|(seconds, what)| format!("{} % {what}", percent(seconds))).collect();
    let shards = study.creation.manifest.shards.as_ref();
    let has_no_visits = shards.is_some_and(|it| it.visits.is_none())
        && study.creation.manifest.validation.rows == 0;
    let hops_much = time.training
        < TRAINING_SHARE_MIN * (time.training + time.loading + time.saving + time.hopping);
    let advice = match has_no_visits && hops_much && study.active_millis >= ADVICE_MILLIS_MIN {
        true => "; with data.visits = \"auto\", a new study hops once for each node",
        false => "",
    };
    Some(parts.join(", ") + advice)
}

/// The line of a study's summary, or nothing.
pub(crate) fn slot_time_line(study: &Study) -> String {
    slot_time_text(study).map_or(String::new(), |text| format!("slot time: {text}\n"))
}

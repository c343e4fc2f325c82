//! Trials' learning curves, on their programs' own epochs or steps.

use crate::format::data_frame::DataFrame;
use std::collections::BTreeSet;
use wallaby_core::curve::Position;
use wallaby_core::study::Study;
use wallaby_core::trial::Trial;
use wallaby_core::unit::Metrics;
use wallaby_core::value::Value;

/// The name of the table in a run folder.
pub(crate) const FILE: &str = "curves.csv";

/// Whether a trial is one epoch, whose last value ranks it.
pub(crate) fn has_one_epoch(study: &Study) -> bool {
    let spec = &study.creation.spec;
    spec.workload().keeps_slots() && spec.budget.epochs == 1 && spec.progress().is_none()
}

/// All reports of a trial that are recorded, in order.
pub(crate) fn reports<'a>(study: &Study, trial: &'a Trial) -> Vec<(Position, &'a Metrics)> {
    let points = trial.curve.points();
    // The result of a single epoch repeats its last point.
    let results = trial.results.iter().filter(|_| points.is_empty() || !has_one_epoch(study));
    let results = results.map(|it| (it.epoch, trial.curve.position_of(it.epoch), &it.metrics));
    let points = points.iter().map(|(epoch, point)| (*epoch, point.position, &point.metrics));
    let mut all: Vec<_> = points.chain(results).collect();
    all.sort_by_key(|(epoch, ..)| *epoch);
    let mut all: Vec<_> =
        all.into_iter().map(|(_, position, metrics)| (position, metrics)).collect();
    all.dedup_by(|a, b| a == b && a.0.is_known());
    all
}

/// The counter against which curves are drawn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Counter {
    Epoch,
    Step,
    Report,
}

impl Counter {
    /// The epoch, unless most have several reports; else the step, if every report has one.
    pub(crate) fn of(curves: &[Vec<(Position, &Metrics)>]) -> Self {
        let all = || curves.iter().flatten().map(|(position, _)| position);
        let pairs =
            || curves.iter().flat_map(|curve| curve.windows(2)).map(|it| (it[0].0, it[1].0));
        let rises = |counter: fn(Position) -> Option<f64>| {
            all().all(|it| counter(*it).is_some())
                && 4 * pairs().filter(|(a, b)| counter(*a) >= counter(*b)).count()
                    <= pairs().count()
        };
        match () {
            () if rises(|it| it.epoch) => Self::Epoch,
            () if rises(|it| it.step) => Self::Step,
            () => Self::Report,
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Epoch => "epoch",
            Self::Step => "step",
            Self::Report => "report",
        }
    }

    /// Where the report with this index is drawn.
    pub(crate) fn place(self, index: usize, position: Position) -> f64 {
        let own = match self {
            Self::Epoch => position.epoch,
            Self::Step => position.step,
            Self::Report => None,
        };
        own.unwrap_or((index + 1) as f64)
    }
}

/// One row for each report of each trial.
pub(crate) fn table(study: &Study) -> DataFrame {
    let curves: Vec<_> =
        study.trials.iter().map(|trial| (trial.id, reports(study, trial))).collect();
    let mut names = BTreeSet::new();
    names
        .extend(curves.iter().flat_map(|(_, curve)| curve).flat_map(|(_, metrics)| metrics.keys()));
    let own = ["trial", "report", "epoch", "step"];
    names.retain(|name| !own.contains(&name.as_str()));
    let counter =
        |it: f64| if it.fract() == 0.0 { Value::Int(it as i64) } else { Value::Float(it) };
    let mut rows = Vec::new();
    for (trial, curve) in &curves {
        for (report, (position, metrics)) in (1..).zip(curve) {
            let place =
                [Some(trial.0.into()), Some(f64::from(report)), position.epoch, position.step];
            let values = names.iter().map(|name| metrics.get(*name).copied().map(Value::Float));
            rows.push(place.into_iter().map(|it| it.map(counter)).chain(values).collect());
        }
    }
    let columns = own.into_iter().map(str::to_owned).chain(names.into_iter().cloned()).collect();
    DataFrame { columns, rows }
}

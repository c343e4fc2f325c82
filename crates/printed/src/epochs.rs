//! Groups values into epochs. An epoch is complete when it has every metric that the study needs.

use crate::Metrics;
use crate::Options;
use std::collections::{BTreeSet, VecDeque};

/// Bounds the journal's records.
const METRICS_MAX: usize = 1000;

/// How far the program had come when it printed its objective, by that line or those above it.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Counters {
    pub epoch: Option<f64>,
    pub step: Option<f64>,
    /// The values so far may be folds, instead of a curve.
    pub may_be_folds: bool,
}

/// A warning if `values` are given up with some of the `required` metrics, but not all.
pub fn unpaired(required: &[String], values: &Metrics) -> Option<String> {
    let given = required.iter().find(|name| values.contains_key(*name))?;
    let missing = required.iter().find(|name| !values.contains_key(*name))?;
    Some(format!(
        "some values of {given:?} came without {missing:?}, and do not count: an epoch needs all the metrics \
         of the objectives and limits; give {missing:?} in every epoch"
    ))
}

#[derive(Debug, Default)]
pub struct Epochs {
    required: Vec<String>,
    /// Only the last value of each metric counts.
    is_single: bool,
    /// The metrics of the first epoch, which are known to come before the objective.
    leading: BTreeSet<String>,
    pub current: Metrics,
    pub ready: VecDeque<Metrics>,
    /// The program's own epoch number for `current`, and for each of `ready`.
    pub number: Option<f64>,
    pub numbers: VecDeque<Option<f64>>,
    /// The printed line that gave the objective of `current`, and of each of `ready`.
    pub line: Option<String>,
    pub lines: VecDeque<Option<String>>,
    /// The counters of `current`, and of each of `ready`.
    pub counters: Counters,
    pub ready_counters: VecDeque<Counters>,
    pub count: u32,
    /// The first metric that came between two epochs, and may belong to either.
    pub dropped: Option<String>,
    /// See [`unpaired`].
    pub unpaired: Option<String>,
}

impl Epochs {
    pub fn new(options: &Options) -> Self {
        Self {
            required: options.metrics.clone(),
            is_single: options.single_epoch,
            ..Self::default()
        }
    }

    /// Removes the first of the epochs that are ready.
    pub fn discard_first(&mut self) {
        self.ready.pop_front();
        self.numbers.pop_front();
        self.lines.pop_front();
        self.ready_counters.pop_front();
    }

    /// Adds the values of one line or report.
    pub fn add(&mut self, values: Metrics) {
        let is_placed =
            self.count == 0 || self.required.iter().any(|name| values.contains_key(name));
        let is_replaced = |name: &String| {
            self.current.get(name).zip(values.get(name)).is_some_and(|(old, new)| old != new)
        };
        if !self.is_single && self.unpaired.is_none() && self.required.iter().any(is_replaced) {
            self.unpaired = unpaired(&self.required, &self.current);
        }
        for (name, value) in values {
            let fits = self.current.len() < METRICS_MAX || self.required.contains(&name);
            if self.current.contains_key(&name)
                || fits && (is_placed || self.leading.contains(&name))
            {
                self.current.insert(name, value);
            } else {
                self.dropped.get_or_insert(name);
            }
        }
        if !self.is_single && self.required.iter().all(|name| self.current.contains_key(name)) {
            if self.count == 0 {
                self.leading = self.current.keys().cloned().collect();
            }
            self.count += 1;
            let number = self.number.take().or(self.current.get("epoch").copied());
            self.numbers.push_back(number);
            self.ready_counters.push_back(std::mem::take(&mut self.counters));
            self.lines.push_back(self.line.take());
            self.ready.push_back(std::mem::take(&mut self.current));
        }
    }
}

//! A trial's learning curve, on its program's own epochs or steps. Besides the epochs, it has the
//! reports that end none. Those are only shown: no decision depends on them.

use crate::ids::{Epoch, Fence};
use crate::unit::Metrics;
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;

/// A program's own counters at one report.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize, Encode, Decode)]
pub struct Position {
    /// As the program numbers it, so it may start at 0 or be fractional.
    #[n(0)]
    pub epoch: Option<f64>,
    /// It may start over in each epoch.
    #[n(1)]
    pub step: Option<f64>,
}

impl Position {
    /// Whether the report had any counter.
    pub fn is_known(&self) -> bool {
        self.epoch.is_some() || self.step.is_some()
    }

    /// By epoch, then by step. `None` if they have no counter in common.
    pub fn compare(&self, other: &Self) -> Option<Ordering> {
        let by = |ours: Option<f64>, theirs: Option<f64>| ours?.partial_cmp(&theirs?);
        match by(self.epoch, other.epoch) {
            None => by(self.step, other.step),
            Some(order) => Some(order.then(by(self.step, other.step).unwrap_or(order))),
        }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Fractional epochs come with sixteen digits.
        let epoch = self.epoch.map(|epoch| format!("epoch {}", (epoch * 1e3).round() / 1e3));
        let step = self.step.map(|step| format!("step {step}"));
        f.write_str(&epoch.into_iter().chain(step).collect::<Vec<_>>().join(", "))
    }
}

/// A report that ends no epoch.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, Encode, Decode)]
pub struct Point {
    #[n(0)]
    pub position: Position,
    /// All are finite.
    #[n(1)]
    pub metrics: Metrics,
    /// A restarted program continues here, so this replaces the points that are not before it.
    #[n(2)]
    pub is_restart: bool,
}

/// Consecutive points of one attempt. Parts may overlap, and may be lost.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, Encode, Decode)]
pub struct CurvePart {
    /// How many points of the attempt precede these.
    #[n(0)]
    pub first: u32,
    #[n(1)]
    pub points: Vec<Point>,
}

/// What a trial has of its curve besides the results of its epochs.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Curve {
    /// Each with the epoch in which it was reported.
    points: Vec<(Epoch, Point)>,
    positions: BTreeMap<Epoch, Position>,
    /// The attempt that has sent points last, and how many.
    received: Option<(Fence, u32)>,
}

impl Curve {
    /// The reports that have ended no epoch, in order, each with the epoch that it was made in.
    pub fn points(&self) -> &[(Epoch, Point)] {
        &self.points
    }

    /// The program's counters at the end of an epoch.
    pub fn position_of(&self, epoch: Epoch) -> Position {
        self.positions.get(&epoch).copied().unwrap_or_default()
    }

    /// `part` without the points that are recorded; `None` if it has no others.
    pub(crate) fn unknown_part(&self, fence: Fence, mut part: CurvePart) -> Option<CurvePart> {
        let received = self.received.filter(|(known, _)| *known == fence).map_or(0, |it| it.1);
        let known = part.points.len().min(received.saturating_sub(part.first) as usize);
        part.points.drain(..known);
        part.first += known as u32;
        (!part.points.is_empty()).then_some(part)
    }

    pub(crate) fn extend(&mut self, epoch: Epoch, fence: Fence, part: &CurvePart) {
        self.received = Some((fence, part.first.saturating_add(part.points.len() as u32)));
        for point in &part.points {
            if point.is_restart {
                let is_earlier = |old: &Point| old.position.compare(&point.position);
                self.points.retain(|(_, old)| is_earlier(old) == Some(Ordering::Less));
            }
            self.points.push((epoch, point.clone()));
        }
    }

    pub(crate) fn end_epoch(&mut self, epoch: Epoch, position: Option<Position>) {
        match position {
            Some(position) => self.positions.insert(epoch, position),
            None => self.positions.remove(&epoch),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Term;

    fn part(first: u32, steps: &[u32], is_restart: bool) -> CurvePart {
        let point = |(index, step): (usize, &u32)| Point {
            position: Position { epoch: None, step: Some(f64::from(*step)) },
            is_restart: is_restart && index == 0,
            ..Point::default()
        };
        CurvePart { first, points: steps.iter().enumerate().map(point).collect() }
    }

    #[test]
    fn repeated_parts_count_once_and_a_restart_replaces_what_it_repeats() {
        let mut curve = Curve::default();
        for (attempt, part) in [
            (1, part(0, &[10, 20], false)),
            (1, part(0, &[10, 20, 30], false)),
            (1, part(1, &[20], false)),
            (2, part(0, &[20, 25], true)),
            (2, part(0, &[20, 25], true)),
        ] {
            let fence = Fence { term: Term(1), attempt };
            if let Some(part) = curve.unknown_part(fence, part) {
                curve.extend(Epoch(1), fence, &part);
            }
        }
        let steps: Vec<_> = curve.points().iter().map(|it| it.1.position.step.unwrap()).collect();
        assert_eq!(steps, [10.0, 20.0, 25.0]);
    }

    #[test]
    fn steps_that_start_over_in_each_epoch_still_rise() {
        let at = |epoch, step| Position { epoch, step };
        let compare = |a: Position, b: Position| a.compare(&b);
        let less = Some(Ordering::Less);
        assert_eq!(compare(at(Some(1.0), Some(90.0)), at(Some(2.0), Some(10.0))), less);
        assert_eq!(compare(at(Some(1.0), Some(10.0)), at(Some(1.0), Some(90.0))), less);
        assert_eq!(compare(at(Some(1.0), None), at(None, Some(2.0))), None);
    }
}

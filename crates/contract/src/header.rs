//! What a program's checkpoint holds besides the contents of its files. Stored hashes cover its JSON,
//! so the fields keep their names and their order.

use crate::{Ahead, Layout, Report};
use serde::{Deserialize, Serialize};
use wallaby_core::curve::Position;
use wallaby_core::unit::Metrics;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Header {
    /// Epochs reported so far.
    pub reports: u32,
    /// Whether the program has exited.
    pub has_ended: bool,
    /// The last report.
    pub metrics: Metrics,
    /// What the program calls its first epoch, 0 or 1, as long as it numbers them consecutively.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) first_number: Option<u32>,
    /// The files may not be those of the last report.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_inexact: bool,
    /// The program resumes from its latest save, and has not said that these files are complete.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_unannounced: bool,
    /// The step counters that every report so far has raised.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) counters: Vec<Counter>,
    #[serde(default, skip_serializing_if = "Layout::is_empty")]
    pub layout: Layout,
    /// Set in a snapshot, which is taken between two epochs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub occasion: Option<Occasion>,
    /// In a snapshot, the last report that has not ended an epoch.
    #[serde(default, skip_serializing_if = "Metrics::is_empty")]
    pub pending: Metrics,
    /// The number of reports, if not each is an epoch and the program may resume by it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) evaluations: Option<u32>,
    /// In a trial of open length: its first and its latest epochs, by which a repeat is recognised.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) trail: Vec<Recorded>,
    /// This is the last epoch, and the program has failed after it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_exit: bool,
    /// Set in a trial of open length if the program had run ahead when these files were captured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ahead: Option<Ahead>,
}

impl Header {
    /// Whether the program had reported or saved anything.
    pub(crate) fn has_progress(&self) -> bool {
        self.reports > 0 || self.occasion.is_some()
    }

    /// The reports of [`Self::ahead`], as a new process gets them.
    pub fn carried(&self) -> impl Iterator<Item = Report> {
        let carry = |it: &Report| Report { is_recovered: true, is_carried: true, ..it.clone() };
        self.ahead.iter().flat_map(|it| &it.reports).map(carry)
    }

    /// Whether the trial is of open length, and its last epoch has come with a counter.
    pub fn is_numbered(&self) -> bool {
        self.last_position().is_some_and(|it| it.is_known())
    }

    /// In a trial of open length, the counters of its last epoch.
    pub fn last_position(&self) -> Option<Position> {
        self.trail.last().map(|it| it.position)
    }

    /// Whether its reports state their epochs themselves.
    pub fn has_own_numbers(&self) -> bool {
        self.first_number.is_some()
    }

    /// Whether it has reports whose numbers may not show where a restarted program resumes.
    pub fn is_unnumbered(&self) -> bool {
        self.reports > 0
            && self.first_number.is_none()
            && self.trail.iter().all(|it| !it.position.is_known())
    }
}

/// Why a snapshot was taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Occasion {
    Report,
    /// `wallaby.checkpoint()`.
    Request,
    /// The folder had changed. The program has not said that its save is complete.
    Change,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Counter {
    pub(crate) name: String,
    /// The step and the objective of the first report.
    pub(crate) first: (f64, f64),
    pub(crate) last: f64,
}

/// An epoch that has been recorded.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct Recorded {
    pub(crate) epoch: u32,
    pub(crate) position: Position,
    pub(crate) objective: f64,
}

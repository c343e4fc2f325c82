//! The part of a record that says how far `auto` lets a trial train.

use minicbor::{Decode, Encode};

/// A stretch of one trial's training, which `auto` decides at once. Its times are on the study's logical
/// clock, which counts the epochs that were handed out.
#[derive(Debug, Clone, Copy, PartialEq, Encode, Decode)]
pub struct Leg {
    /// The epochs that the trial had before.
    #[n(0)]
    pub from: u32,
    /// The rung at which it pauses; `None` to train to its end.
    #[n(1)]
    pub until: Option<u32>,
    /// Its expected cost in epochs, a restart included.
    #[n(2)]
    pub epochs: u32,
    /// When it was decided.
    #[n(3)]
    pub start: u64,
    /// From when on deterministic decisions use its results. `None` if it finds out how long a training
    /// is: its epochs then count one by one.
    #[n(4)]
    pub due: Option<u64>,
    /// If the rungs are on the program's own epoch or step, the value from which it has reached `until`.
    #[n(5)]
    pub counter: Option<f64>,
    /// An earlier rung and a cost. The trial pauses there if its own cost is higher, and else keeps its process.
    #[n(6)]
    pub gate: Option<(u32, f64)>,
}

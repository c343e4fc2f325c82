//! A generated training program, as steps between which anything may happen to it.

use crate::folder::{Entry, Listing};
use crate::{Report, Source};
use proptest::prelude::*;
use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, SystemTime};
use wallaby_core::curve::Position;

const WHOLE: u64 = 2_000_000;
pub(super) const FINAL: &str = "final.bin";

#[derive(Debug, Clone)]
pub(super) struct Script {
    pub(super) epochs: u32,
    pub(super) saves_every: u32,
    /// It saves before it reports.
    pub(super) saves_first: bool,
    /// All saves go to one file.
    pub(super) overwrites: bool,
    /// It continues from its newest save, and fails if that is torn.
    pub(super) loads: bool,
    pub(super) source: Source,
    /// Each process computes slightly different values.
    pub(super) is_noisy: bool,
}

pub(super) fn scripts() -> impl Strategy<Value = Script> {
    let source = prop_oneof![Just(Source::Call), Just(Source::Print)];
    (1..8u32, 1..4u32, any::<[bool; 4]>(), source).prop_map(
        |(epochs, saves_every, flags, source)| {
            let [saves_first, overwrites, loads, is_noisy] = flags;
            Script { epochs, saves_every, saves_first, overwrites, loads, source, is_noisy }
        },
    )
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Step {
    /// A tenth of an epoch.
    Train,
    Open(u32),
    Close(u32),
    Report(u32),
    SaveFinal,
}

/// The epoch of a save that is whole. Its size holds that.
pub(super) fn epoch_of(entry: &Entry) -> Option<u32> {
    entry.bytes.checked_sub(WHOLE).map(|epoch| epoch as u32)
}

/// The epoch of the newest save: `Some(0)` without any, and `None` if it is torn.
pub(super) fn newest_save(folder: &Listing) -> Option<u32> {
    let saves = folder.0.iter().filter(|(path, _)| *path != FINAL);
    saves.max_by_key(|(_, entry)| entry.modified).map_or(Some(0), |(_, entry)| epoch_of(entry))
}

#[derive(Debug)]
pub(super) struct Program {
    script: Script,
    noise: f64,
    pub(super) steps: VecDeque<Step>,
    pub(super) open: BTreeSet<String>,
}

impl Program {
    /// The process with this number, which continues after the epoch `done`.
    pub(super) fn new(script: &Script, number: usize, done: u32) -> Self {
        let mut steps = VecDeque::new();
        for epoch in done + 1..=script.epochs {
            let saves = epoch % script.saves_every == 0;
            let save = [Step::Open(epoch), Step::Close(epoch)].into_iter().filter(|_| saves);
            steps.extend([Step::Train; 10]);
            match script.saves_first {
                true => steps.extend(save.chain([Step::Report(epoch)])),
                false => steps.extend([Step::Report(epoch)].into_iter().chain(save)),
            }
        }
        steps.push_back(Step::SaveFinal);
        let noise = if script.is_noisy { number as f64 / 1000.0 } else { 0.0 };
        Self { script: script.clone(), noise, steps, open: BTreeSet::new() }
    }

    pub(super) fn duration(step: Step) -> Duration {
        Duration::from_millis(if step == Step::Train { 1000 } else { 50 })
    }

    pub(super) fn take(
        &mut self,
        step: Step,
        folder: &mut Listing,
        modified: SystemTime,
    ) -> Option<Report> {
        let name = |epoch| {
            if self.script.overwrites { "last.pt".to_owned() } else { format!("{epoch}.pt") }
        };
        let (path, bytes) = match step {
            Step::Train => return None,
            Step::Open(epoch) => (name(epoch), WHOLE / 2),
            Step::Close(epoch) => (name(epoch), WHOLE + u64::from(epoch)),
            Step::SaveFinal => (FINAL.to_owned(), WHOLE),
            Step::Report(epoch) => {
                let number = Some(f64::from(epoch));
                return Some(Report {
                    metrics: [("loss".to_owned(), f64::from(epoch * 5 % 7) + self.noise)].into(),
                    source: self.script.source,
                    number,
                    position: Position { epoch: number, step: None },
                    is_blocking: self.script.source == Source::Call,
                    ..Report::default()
                });
            }
        };
        self.open = matches!(step, Step::Open(_)).then(|| path.clone()).into_iter().collect();
        folder.0.insert(path, Entry { bytes, modified });
        None
    }
}

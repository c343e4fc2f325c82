//! Leads one training unit along its route: opens each partition in turn, decides when the code saves,
//! and times what the unit does.

use crate::executor::{Dataset, UnitData};
use crate::{Error, Hosting};
use serde::Deserialize;
use serde_json::Value as Json;
use std::time::{Duration, Instant};
use wallaby_core::ids::PartitionId;
use wallaby_core::seed::Seed;
use wallaby_core::unit::{Failure, Metrics, UnitStep};
use wallaby_core::visit::{Pass, Route, TimeSpent, VisitOutput};
use wallaby_executor::UnitContext;

/// A trial that stays on its node trains this many times as long as a save takes, before it saves again.
pub(crate) const TRAINING_PER_SAVE: u32 = 40;

/// However quick its saves are, it trains at least this long between two.
pub(crate) const SAVE_INTERVAL_MIN: Duration = Duration::from_secs(10);

/// What a unit is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Phase {
    Loading,
    Training,
    Validating,
    Saving,
    /// Testing a checkpoint. It counts as saving, but a routine save does not pay for it.
    Checking,
    AwaitingData,
}

/// Code that has trained on a partition asks for the next.
#[derive(Debug, Clone, Copy, Deserialize)]
pub(crate) struct Want {
    /// It takes all shards of a visit at once, and has not trained on those that it has.
    pub(crate) joins: bool,
    /// It has nothing in a buffer, so it may save here.
    pub(crate) can_save: bool,
}

/// The answer to a [`Want`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Next {
    /// [`Visit::current`] is the next partition.
    Train,
    /// The trial is likely to go on here.
    Save,
    Leave,
}

/// An opened partition.
pub(crate) struct Stop {
    /// Names its files.
    pub(crate) hosting: Hosting,
    pub(crate) description: Json,
    pub(crate) seed: Seed,
    /// It is the last of a recorded visit.
    pub(crate) ends_visit: bool,
}

/// One training unit on its way.
pub(crate) struct Visit<'a> {
    context: &'a UnitContext<'a>,
    dataset: &'a dyn Dataset,
    study_seed: u64,
    /// `None` in a study whose units are single partitions.
    route: Option<&'a Route>,
    /// Each with whether it ends a visit.
    partitions: Vec<(PartitionId, bool)>,
    /// Of each partition that was opened: its number of rows, and the metrics of its pass.
    passes: Vec<(usize, Metrics)>,
    /// The data that the code may still read.
    open: Vec<Box<dyn UnitData + 'a>>,
    validation: Option<Box<dyn UnitData + 'a>>,
    current: Stop,
    save_interval: Duration,
    checkpoint_bytes: u64,
    is_whole: bool,
    /// The unit ends although its route goes on.
    is_cut: bool,
    phase: (Phase, Instant),
    spent: [Duration; 6],
}

impl<'a> Visit<'a> {
    /// Opens the unit's own partition. `save_time` is what the last save on this slot took.
    pub(crate) fn begin(
        context: &'a UnitContext<'a>,
        dataset: &'a dyn Dataset,
        (study_seed, first): (u64, PartitionId),
        hosting: Hosting,
        (save_time, checkpoint_bytes): (Duration, u64),
    ) -> Result<Self, Failure> {
        let route = context.start.history.as_ref().and_then(|history| history.route.as_deref());
        let visits = route.map_or(vec![vec![first]], |route| route.visits.clone());
        let flagged = |visit: &Vec<PartitionId>| -> Vec<_> {
            visit.iter().map(|partition| (*partition, Some(partition) == visit.last())).collect()
        };
        let seed = context.unit_seed(study_seed);
        let mut visit = Self {
            context,
            dataset,
            study_seed,
            route,
            partitions: visits.iter().flat_map(flagged).collect(),
            passes: Vec::new(),
            open: Vec::new(),
            validation: None,
            current: Stop { hosting, description: Json::Null, seed, ends_visit: true },
            save_interval: (TRAINING_PER_SAVE * save_time).max(SAVE_INTERVAL_MIN),
            checkpoint_bytes,
            is_whole: false,
            is_cut: false,
            phase: (Phase::Loading, Instant::now()),
            spent: Default::default(),
        };
        visit.open_next()?;
        Ok(visit)
    }

    /// Goes back to the unit's own partition, for another attempt.
    pub(crate) fn restart(&mut self) -> Result<(), Error> {
        self.enter(Phase::Loading);
        if self.passes.len() > 1 {
            self.release().map_err(Error::Storage)?;
            self.passes.clear();
            self.open_next().map_err(Error::Storage)?;
        }
        Ok(())
    }

    /// The partition that was opened last.
    pub(crate) fn current(&self) -> &Stop {
        &self.current
    }

    /// How many partitions have been opened.
    pub(crate) fn len(&self) -> usize {
        self.passes.len()
    }

    /// Whether the unit may train on several partitions, or leave some out.
    pub(crate) fn has_route(&self) -> bool {
        self.route.is_some()
    }

    /// See [`Route::is_replay`].
    pub(crate) fn is_replay(&self) -> bool {
        self.route.is_some_and(|route| route.is_replay)
    }

    /// Whether the files of earlier partitions must stay.
    pub(crate) fn holds_earlier(&self) -> bool {
        self.open.len() > 1
    }

    pub(crate) fn is_cut(&self) -> bool {
        self.is_cut
    }

    /// Returns the phase that ends.
    pub(crate) fn enter(&mut self, phase: Phase) -> Phase {
        let (ended, since) = std::mem::replace(&mut self.phase, (phase, Instant::now()));
        self.spent[ended as usize] += since.elapsed();
        ended
    }

    pub(crate) fn spent(&self, phase: Phase) -> Duration {
        let (running, since) = self.phase;
        self.spent[phase as usize] + if running == phase { since.elapsed() } else { Duration::ZERO }
    }

    /// Notes the metrics of the pass over the current partition.
    pub(crate) fn note_pass(&mut self, mut metrics: Metrics) {
        if let (Some((rows, noted)), Some(data)) = (self.passes.last_mut(), self.open.last()) {
            add_rows(&mut metrics, *rows);
            data.restore_metrics(&mut metrics);
            *noted = metrics;
        }
    }

    /// Opens the next partition, unless the code is to save first.
    pub(crate) fn advance(&mut self, want: Want) -> Result<Next, Error> {
        let joins = want.joins && !self.current.ends_visit;
        self.is_whole |= joins;
        let placed = self.route.map_or(1, |route| route.placed as usize);
        if !joins {
            if self.len() >= placed.min(self.partitions.len()) {
                return Ok(Next::Leave);
            }
            let is_shortened = self.context.progress.is_shortened();
            if want.can_save && (is_shortened || !self.is_replay() && self.is_save_due(placed)) {
                self.is_cut = true;
                self.dataset.reserve_space(self.checkpoint_bytes);
                return Ok(if is_shortened { Next::Leave } else { Next::Save });
            }
        }
        // Code that reads ahead may open a file late, but a cache needs the space.
        if !joins && (want.can_save || self.dataset.is_cached()) {
            self.release().map_err(Error::Storage)?;
        }
        match self.open_next() {
            Ok(()) => Ok(Next::Train),
            // The next unit starts with that partition, and reports what is wrong with it.
            Err(failure) if !joins && want.can_save && failure != Failure::Stopped => {
                Ok(Next::Leave)
            }
            Err(failure) => Err(Error::Storage(failure)),
        }
    }

    /// A save is not worth it shortly before the one that ends the route.
    fn is_save_due(&self, placed: usize) -> bool {
        let trained = self.spent(Phase::Training);
        let rest = trained.mul_f64((placed - self.len()) as f64 / self.len() as f64);
        trained >= self.save_interval && rest >= self.save_interval / 2
    }

    fn open_next(&mut self) -> Result<(), Failure> {
        let at = self.len();
        let (partition, ends_visit) = self.partitions[at];
        if let Some(route) = self.route {
            // Other nodes have the rest of a split visit, unless the code takes it at once.
            let end = if self.is_whole { self.partitions.len() } else { route.placed as usize };
            let here = self.partitions[at..end.max(at + 1)].iter().map(|it| it.0);
            let coming = here.chain(route.later.iter().copied());
            let closes_epoch = end == route.left_in_epoch as usize;
            let mut coming =
                coming.map(UnitStep::Train).chain(closes_epoch.then_some(UnitStep::Validate));
            self.dataset.expect(self.current.hosting.slot, &mut coming);
            if at + 1 == route.placed as usize {
                self.dataset.reserve_space(self.checkpoint_bytes);
            }
        }
        let data = self.open_step(UnitStep::Train(partition))?;
        let hosting = &mut self.current.hosting;
        let mut located = Hosting { history: None, ..hosting.clone() };
        data.locate(&mut located);
        let (description, count) =
            data.worker_rows(&located).map(|it| (it.description, it.count))?;
        (hosting.rows, hosting.shards) = (located.rows, located.shards);
        if let Some(route) = self.route {
            hosting.closes_epoch = at + 1 == route.left_in_epoch as usize;
        }
        let unit = self.context.start.attempt.unit;
        self.current.seed = Seed::of_unit(self.study_seed, unit.trial, unit.epoch, partition);
        self.current.ends_visit = ends_visit;
        self.current.description = description;
        self.passes.push((count, Metrics::new()));
        self.open.push(data);
        Ok(())
    }

    fn open_step(&mut self, step: UnitStep) -> Result<Box<dyn UnitData + 'a>, Failure> {
        let phase = self.enter(Phase::AwaitingData);
        let data = self.dataset.open(step, self.context.progress);
        self.enter(phase);
        data
    }

    /// The names and files of the validation data, for code that validates by itself.
    pub(crate) fn validation(&mut self) -> Result<Vec<(String, std::path::PathBuf)>, Error> {
        let data = self.validation.take().map_or_else(|| self.open_step(UnitStep::Validate), Ok);
        let mut located = Hosting::default();
        self.validation.insert(data.map_err(Error::Storage)?).locate(&mut located);
        let table = located.rows.map(|rows| ("rows".to_owned(), rows));
        Ok(located.shards.into_iter().flatten().chain(table).collect())
    }

    fn release(&mut self) -> Result<(), Failure> {
        self.open.drain(..).try_for_each(|data| data.check_unchanged())
    }

    /// See [`UnitData::check_unchanged`].
    pub(crate) fn check_unchanged(&self) -> Result<(), Failure> {
        self.open.iter().chain(&self.validation).try_for_each(|data| data.check_unchanged())
    }

    /// See [`UnitData::restore_metrics`].
    pub(crate) fn restore_metrics(&self, metrics: &mut Metrics) {
        self.open.last().inspect(|data| data.restore_metrics(metrics));
    }

    /// The metrics of the first pass, and all else that the leader records.
    pub(crate) fn finish(self, skips_rest: bool) -> (Metrics, Option<VisitOutput>) {
        let millis = |phase| self.spent(phase).as_millis() as u64;
        let time = TimeSpent {
            training: millis(Phase::Training),
            validating: millis(Phase::Validating),
            loading: millis(Phase::Loading),
            saving: millis(Phase::Saving) + millis(Phase::Checking),
            awaiting_data: millis(Phase::AwaitingData),
        };
        let passes = self.partitions.into_iter().zip(self.passes);
        let mut passes = passes.map(|((partition, _), (_, metrics))| Pass { partition, metrics });
        let first = passes.next().map(|pass| pass.metrics).unwrap_or_default();
        let onward = passes.collect();
        let output = VisitOutput { onward, skips_rest, is_whole: self.is_whole, time, slots: 0 };
        (first, self.route.map(|_| output))
    }
}

/// Adds the weight of a pass's loss. `count` is 0 if only the code knows how many rows its files have.
pub(crate) fn add_rows(metrics: &mut Metrics, count: usize) {
    if metrics.contains_key("loss") {
        let rows = match count {
            0 => metrics.get("samples").copied().filter(|rows| *rows > 0.0).unwrap_or(1.0),
            count => count as f64,
        };
        metrics.insert("rows".to_owned(), rows);
    }
}

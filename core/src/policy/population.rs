//! Population based training, PBT (Jaderberg et al., "Population Based Training of Neural
//! Networks", 2017). Every `interval` epochs the worst quarter of the population ends, and as many
//! new trials start from the checkpoints of the best quarter, with changed hyperparameters.
//!
//! Members are ranked one epoch before the replacement takes effect. So no trial waits at a
//! boundary for the slowest member, and the ranking depends on a fixed set of results: it is the
//! same on any number of machines.

use super::explore::Explorer;
use super::{Boundary, Policy};
use crate::ids::{Epoch, TrialId};
use crate::random::Random;
use crate::record::Decision;
use crate::search::{IntervalStart, Pb2Bandit};
use crate::seed::Seed;
use crate::spec::{Explore, PolicyKind, Spec};
use crate::study::Study;
use crate::value::Config;

/// One member in this many is replaced at each comparison (truncation selection).
const TRUNCATION_DIVISOR: u32 = 4;

/// A population of trials.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Population {
    /// How many trials train at a time.
    pub size: u32,
    /// Epochs between two comparisons.
    pub interval: u32,
    /// How new hyperparameters are chosen.
    pub explore: Explore,
}

/// A trial that starts from another trial's checkpoint.
#[derive(Debug, Clone, PartialEq)]
pub struct Successor {
    /// The trial whose checkpoint it takes, which has finished `epoch`.
    pub donor: TrialId,
    /// The epoch of that checkpoint.
    pub epoch: Epoch,
    /// The new trial's full configuration.
    pub config: Config,
}

/// The result of one comparison.
struct Generation {
    /// The members that end, the worst first.
    losers: Vec<TrialId>,
    /// The others, the best first.
    winners: Vec<TrialId>,
}

impl Population {
    /// The population of a study, if it has one.
    pub fn of(spec: &Spec) -> Option<Self> {
        match spec.search.policy {
            PolicyKind::Population { size, interval, explore } => {
                Some(Self { size: size.max(1), interval: interval.max(1), explore })
            }
            _ => None,
        }
        .filter(|population| population.comparisons(spec) > 0)
    }

    /// How many trials are replaced at each comparison; none if there is only one member.
    fn replaced(&self) -> u32 {
        if self.size < 2 { 0 } else { (self.size / TRUNCATION_DIVISOR).max(1) }
    }

    /// The number of comparisons. There is none after the last epoch.
    fn comparisons(&self, spec: &Spec) -> u32 {
        spec.budget.epochs.saturating_sub(1) / self.interval
    }

    /// The total number of successors.
    pub(crate) fn successors_len(&self, spec: &Spec) -> u64 {
        u64::from(self.replaced()) * u64::from(self.comparisons(spec))
    }

    /// The epoch whose results decide comparison `number`.
    fn ranking_epoch(&self, number: u32) -> Epoch {
        let boundary = number * self.interval;
        Epoch(if self.interval > 1 { boundary - 1 } else { boundary })
    }

    /// Whether successors may start from checkpoints of this epoch.
    pub fn pins(&self, epoch: Epoch) -> bool {
        epoch.0.is_multiple_of(self.interval)
    }

    /// The last epoch whose checkpoints no future successor needs, once there are `trials` trials.
    pub fn settled(&self, trials: u32) -> Epoch {
        let successors = trials.saturating_sub(self.size);
        Epoch(successors / self.replaced().max(1) * self.interval)
    }

    /// The result of comparison `number`, counted from 1; `None` while results are missing.
    fn generation(&self, study: &Study, number: u32) -> Option<Generation> {
        let mut members: Vec<TrialId> = (0..self.size).map(TrialId).collect();
        let mut next = self.size;
        for round in 1.. {
            let generation = self.compare(study, members, self.ranking_epoch(round))?;
            if round == number {
                return Some(generation);
            }
            members = generation.winners;
            let successors = next..next + self.replaced();
            next = successors.end;
            members.extend(successors.map(TrialId));
        }
        None
    }

    fn compare(&self, study: &Study, members: Vec<TrialId>, epoch: Epoch) -> Option<Generation> {
        let direction = study.creation.spec.objective.direction;
        let mut ranked = Vec::with_capacity(members.len());
        for member in members {
            let trial = study.trial(member)?;
            let value = trial.standing_at(epoch).map(|standing| standing.objective);
            // A failed trial ranks last.
            if value.is_none() && trial.end.is_none() {
                return None;
            }
            ranked.push((member, value));
        }
        ranked.sort_by(|(a, x), (b, y)| match (x, y) {
            (Some(x), Some(y)) => direction.compare(*x, *y).then(a.cmp(b)),
            _ => y.is_some().cmp(&x.is_some()).then(a.cmp(b)),
        });
        let mut winners: Vec<TrialId> = ranked.into_iter().map(|(member, _)| member).collect();
        let mut losers = winners.split_off(winners.len() - self.replaced() as usize);
        losers.reverse();
        Some(Generation { losers, winners })
    }

    /// The next trial, number `study.trials.len()`; `None` until its donor is known and has reached
    /// the epoch. `Err` if all possible donors have failed, so that it starts untrained.
    pub fn successor(&self, study: &Study) -> Option<Result<Successor, ()>> {
        let next = study.trials.len() as u32;
        let number = (next - self.size) / self.replaced().max(1) + 1;
        let generation = self.generation(study, number)?;
        let epoch = Epoch(number * self.interval);
        let mut rng: Random =
            Seed::of_trial_number(study.creation.spec.seed, next).child("donor").into();
        let first = rng.from(0..=u64::from(self.replaced()) - 1) as usize;
        // The drawn donor, or the next one if it has failed since.
        let order = generation.winners.iter().cycle().skip(first).take(generation.winners.len());
        for donor in order {
            let trial = study.trial(*donor)?;
            if trial.can_donate(epoch) {
                let settings = Explorer::of(study, &trial.config);
                let config = match self.explore {
                    Explore::Perturb => settings.perturbed(&mut rng),
                    Explore::Bandit => {
                        let judged = self.ranking_epoch(number);
                        let cost = cost_at(study, *donor, judged);
                        let cost = cost.filter(|cost| cost.is_finite()).unwrap_or_default();
                        let from = IntervalStart { epoch: judged, cost };
                        let siblings = (number - 1) * self.replaced() + self.size..next;
                        let progress = self.progress(study, number);
                        settings.most_promising(&progress, from, siblings, &mut rng)
                    }
                };
                return Some(Ok(Successor { donor: *donor, epoch, config }));
            }
            trial.end.as_ref()?;
        }
        Some(Err(()))
    }

    /// PB2's training data: each trial's improvement between consecutive comparisons, up to
    /// comparison `through`.
    fn progress(&self, study: &Study, through: u32) -> Pb2Bandit {
        let space = &study.creation.spec.search.space;
        let mut progress = Pb2Bandit::default();
        for number in 1..=through {
            let Some(generation) = self.generation(study, number) else { break };
            let until = self.ranking_epoch(number);
            let since = if number > 1 { self.ranking_epoch(number - 1) } else { Epoch(1) };
            let epochs = f64::from(until.0.saturating_sub(since.0));
            let members = generation.winners.iter().chain(&generation.losers);
            for member in members.filter(|_| epochs > 0.0) {
                let before = cost_at(study, *member, since).filter(|cost| cost.is_finite());
                let Some(before) = before else { continue };
                // A failed trial counts as the worst change.
                let after = cost_at(study, *member, until).unwrap_or(f64::INFINITY);
                let settings = space.point_of(&study.trials[member.0 as usize].config);
                let from = IntervalStart { epoch: since, cost: before };
                progress.add(&settings, from, (after - before) / epochs);
            }
        }
        progress
    }
}

/// A trial's cost at an epoch, or its donor's for epochs before its start. Lower is better.
fn cost_at(study: &Study, trial: TrialId, epoch: Epoch) -> Option<f64> {
    let trial = study.trial(trial)?;
    match trial.from {
        Some((donor, born)) if epoch <= born => cost_at(study, donor, epoch),
        _ => {
            let value = trial.standing_at(epoch)?.objective;
            Some(study.creation.spec.objective.direction.cost(value))
        }
    }
}

impl Policy for Population {
    fn decide(&self, at: &Boundary<'_>) -> Option<Decision> {
        let last = at.epoch.0 >= at.study.creation.spec.budget.epochs;
        if !at.epoch.0.is_multiple_of(self.interval) || last || self.replaced() == 0 {
            return Some(Decision::Continue);
        }
        let generation = self.generation(at.study, at.epoch.0 / self.interval)?;
        let loses = generation.losers.contains(&at.trial);
        Some(if loses { Decision::Stop } else { Decision::Continue })
    }
}

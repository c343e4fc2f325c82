//! Population based training (Jaderberg et al., "Population Based Training of Neural Networks",
//! 2017). Every `interval` epochs the worst quarter of the population ends, and as many new trials go
//! on from the states of the best quarter, with changed settings.
//!
//! Who is worst and who is best is judged one epoch earlier than it takes effect. So nobody waits at
//! a boundary for the slowest member, and the judgement rests on results that a fixed rule names: it
//! is the same on any number of machines.

use super::explore::Settings;
use super::{Boundary, Policy};
use crate::ids::{Epoch, TrialId};
use crate::random::Random;
use crate::record::Decision;
use crate::search::{Progress, Standpoint};
use crate::seed::Seed;
use crate::spec::{Explore, PolicyKind, Spec};
use crate::study::Study;
use crate::value::Config;

/// How many members are replaced at a time: one in so many.
const REPLACED: u32 = 4;

/// A population of trials.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Population {
    /// How many trials train at a time.
    pub size: u32,
    /// Epochs between two comparisons.
    pub interval: u32,
    /// How new settings are found.
    pub explore: Explore,
}

/// A trial that goes on from the state of another one.
#[derive(Debug, Clone, PartialEq)]
pub struct Successor {
    /// The other one, which has come to the end of `epoch`.
    pub donor: TrialId,
    /// From when its state is.
    pub epoch: Epoch,
    /// The new settings, complete.
    pub config: Config,
}

/// What a comparison comes to.
struct Generation {
    /// The members that end, the worst first.
    losers: Vec<TrialId>,
    /// The others, the best first.
    winners: Vec<TrialId>,
}

impl Population {
    /// That of a study, if it has one.
    pub fn of(spec: &Spec) -> Option<Self> {
        match spec.search.policy {
            PolicyKind::Population { size, interval, explore } => {
                Some(Self { size: size.max(1), interval: interval.max(1), explore })
            }
            _ => None,
        }
        .filter(|population| population.comparisons(spec) > 0)
    }

    /// How many trials are replaced at each comparison. Of a single member none.
    fn replaced(&self) -> u32 {
        if self.size < 2 { 0 } else { (self.size / REPLACED).max(1) }
    }

    /// How often the population compares: after the last epoch there is nothing to decide.
    fn comparisons(&self, spec: &Spec) -> u32 {
        spec.budget.epochs.saturating_sub(1) / self.interval
    }

    /// How many trials there will be that go on from others.
    pub fn successors_len(&self, spec: &Spec) -> u64 {
        u64::from(self.replaced()) * u64::from(self.comparisons(spec))
    }

    /// The epoch whose results decide what happens at the end of comparison `number`.
    fn judged(&self, number: u32) -> Epoch {
        let boundary = number * self.interval;
        Epoch(if self.interval > 1 { boundary - 1 } else { boundary })
    }

    /// Whether the states of this epoch may be gone on from.
    pub fn pins(&self, epoch: Epoch) -> bool {
        epoch.0.is_multiple_of(self.interval)
    }

    /// The last epoch whose states nobody will go on from any more, now that there are so many
    /// trials.
    pub fn settled(&self, trials: u32) -> Epoch {
        let successors = trials.saturating_sub(self.size);
        Epoch(successors / self.replaced().max(1) * self.interval)
    }

    /// What the comparison of this number, from 1, comes to; `None` as long as results are missing.
    fn generation(&self, study: &Study, number: u32) -> Option<Generation> {
        let mut members: Vec<TrialId> = (0..self.size).map(TrialId).collect();
        let mut next = self.size;
        for at in 1.. {
            let generation = self.compare(study, members, self.judged(at))?;
            if at == number {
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
        let mut judged = Vec::with_capacity(members.len());
        for member in members {
            let trial = study.trial(member)?;
            let value = trial.standing_at(epoch).map(|it| it.objective);
            // Who has failed is worse than everybody else.
            if value.is_none() && trial.end.is_none() {
                return None;
            }
            judged.push((member, value));
        }
        judged.sort_by(|(a, x), (b, y)| match (x, y) {
            (Some(x), Some(y)) => direction.compare(*x, *y).then(a.cmp(b)),
            _ => y.is_some().cmp(&x.is_some()).then(a.cmp(b)),
        });
        let mut winners: Vec<TrialId> = judged.into_iter().map(|(member, _)| member).collect();
        let mut losers = winners.split_off(winners.len() - self.replaced() as usize);
        losers.reverse();
        Some(Generation { losers, winners })
    }

    /// The next trial, number `study.trials.len()`, once it is known from whom it goes on and that
    /// one has come so far. `Err` if all who could be gone on from have failed: it begins anew.
    pub fn successor(&self, study: &Study) -> Option<Result<Successor, ()>> {
        let next = study.trials.len() as u32;
        let number = (next - self.size) / self.replaced().max(1) + 1;
        let generation = self.generation(study, number)?;
        let epoch = Epoch(number * self.interval);
        let mut dice: Random =
            Seed::of_trial_number(study.creation.spec.seed, next).child("donor").into();
        let first = dice.from(0..=u64::from(self.replaced()) - 1) as usize;
        // The chosen one, or whoever follows if it has failed since.
        let order = generation.winners.iter().cycle().skip(first).take(generation.winners.len());
        for donor in order {
            let trial = study.trial(*donor)?;
            if trial.can_donate(epoch) {
                let settings = Settings::of(study, &trial.config);
                let config = match self.explore {
                    Explore::Perturb => settings.perturbed(&mut dice),
                    Explore::Bandit => {
                        let judged = self.judged(number);
                        let cost = cost_at(study, *donor, judged);
                        let cost = cost.filter(|cost| cost.is_finite()).unwrap_or_default();
                        let from = Standpoint { epoch: judged, cost };
                        let siblings = (number - 1) * self.replaced() + self.size..next;
                        let progress = self.progress(study, number);
                        settings.most_promising(&progress, from, siblings, &mut dice)
                    }
                };
                return Some(Ok(Successor { donor: *donor, epoch, config }));
            }
            trial.end.as_ref()?;
        }
        Some(Err(()))
    }

    /// How much trials gained with which settings from one comparison to the next, up to this one.
    fn progress(&self, study: &Study, through: u32) -> Progress {
        let space = &study.creation.spec.search.space;
        let mut progress = Progress::default();
        for number in 1..=through {
            let Some(generation) = self.generation(study, number) else { break };
            let until = self.judged(number);
            let since = if number > 1 { self.judged(number - 1) } else { Epoch(1) };
            let epochs = f64::from(until.0.saturating_sub(since.0));
            let members = generation.winners.iter().chain(&generation.losers);
            for member in members.filter(|_| epochs > 0.0) {
                let before = cost_at(study, *member, since).filter(|cost| cost.is_finite());
                let Some(before) = before else { continue };
                // Who has failed lost more than everybody else.
                let after = cost_at(study, *member, until).unwrap_or(f64::INFINITY);
                let settings = space.point_of(&study.trials[member.0 as usize].config);
                let from = Standpoint { epoch: since, cost: before };
                progress.add(&settings, from, (after - before) / epochs);
            }
        }
        progress
    }
}

/// What a trial came to at an epoch, or the one whose state it has from then; less is better.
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

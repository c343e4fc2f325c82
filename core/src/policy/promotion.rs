//! The `auto` policy: asynchronous successive halving in its promotion form (Li et al., MLSys 2020).
//!
//! Every trial pauses at each rung. A free slot resumes a paused trial that is within its rung's quota,
//! and otherwise starts a new one. The last part of the budget goes to the best paused trials. Each such
//! step depends on a [`View`] alone, so one policy serves the arrival order and the deterministic one.

mod blind;
mod ledger;
mod opening;
mod rungs;

pub(super) use rungs::ladder;
pub use rungs::rungs_of;

use super::{Auto, Boundary, Policy};
use crate::ids::{Epoch, TrialId};
use crate::record::{Decision, Leg};
use crate::study::Study;
use crate::study::view::{State, View};
use ledger::Ledger;
use rungs::{Paused, Rungs};
use std::collections::BTreeSet;

/// With less than this share of a training left in a time budget, free slots resume trials instead of
/// starting any.
const FINAL_STRETCH: f64 = 0.5;

/// The leader resumes when the time left is this many times what it needs to finish.
const LEADER_MARGIN: f64 = 1.25;

/// A leg's results are due later than on equal slots, by this share of a training. Short legs are the most
/// numerous, and without the delay each slow one would hold up the study.
const SLACK: f64 = 0.06;

/// However large checkpoints are, this many trials may have one.
const CAPACITY_MIN: usize = 4;

/// The default width of a deterministic study with this many trainings. Twelve suit the default budget on
/// eight slots whose trials differ in speed.
pub fn default_width(trainings: u32) -> u32 {
    libm::round(12.0 * libm::sqrt(f64::from(trainings) / 20.0)) as u32
}

/// What `auto` does next.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Step {
    Start(Leg),
    Resume(TrialId, Leg),
    Prune(TrialId),
    /// See [`crate::record::Record::PruningDropped`].
    DropPruning,
    /// No trial runs or is paused, and none can start.
    End,
}

/// What the engine knows beyond the study.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Offer {
    /// The trial budget and the sampler have another trial.
    pub(crate) has_trials_left: bool,
    /// The slot would otherwise stay idle, and costs nothing.
    pub(crate) is_spare: bool,
}

/// The next step and the view that it follows from; `None` while it depends on a missing result.
pub(crate) fn next_step(study: &Study, offer: Offer) -> Option<(Step, View)> {
    let auto = Auto::of(study.creation.spec.search.policy)?;
    let mut clock = if opening::is_first_wave(study) { 0 } else { study.legs.clock };
    loop {
        let view = View::at(study, clock)?;
        let ledger = Ledger::of(study, &view);
        let step = Planner { study, view: &view, ledger, auto, clock, offer }.step();
        if let Some(step) = step {
            return Some((step, view));
        }
        // Nothing can be done before the next result, so the clock skips to it.
        clock = view.next_due?;
    }
}

/// The rungs, each with the share of its trials that the results so far would let pass.
pub(crate) fn expected_shares(study: &Study) -> Vec<(u32, f64)> {
    let Some(auto) = Auto::of(study.creation.spec.search.policy) else { return Vec::new() };
    let view = View::through(study, &vec![Epoch(u32::MAX); study.trials.len()]);
    let has_trials_left = (study.trials.len() as u64) < study.search_end();
    let (offer, ledger) = (Offer { has_trials_left, is_spare: false }, Ledger::of(study, &view));
    let rungs = Rungs::of(&Planner { study, view: &view, ledger, auto, clock: 0, offer });
    rungs.epochs.into_iter().zip(rungs.shares).collect()
}

/// Chooses a step at one time.
struct Planner<'a> {
    study: &'a Study,
    view: &'a View,
    ledger: Ledger,
    auto: Auto,
    clock: u64,
    offer: Offer,
}

impl Planner<'_> {
    fn step(&self) -> Option<Step> {
        if let Some(step) = self.opening_step() {
            return step;
        }
        let rungs = Rungs::of(self);
        self.prune_surplus(&rungs)
            .or_else(|| self.hand_out(&rungs))
            .or_else(|| (self.view.running() == 0).then(|| self.conclude(&rungs)))
    }

    fn hand_out(&self, rungs: &Rungs) -> Option<Step> {
        let resume = |paused: &Paused| {
            let until = rungs.next_pause(paused.mark, self);
            let gated = self.gated_leg(rungs, Some(paused.trial), until);
            let mut legs = gated.into_iter().chain([self.leg(Some(paused.trial), until)]);
            let leg = legs.find(|leg| self.ledger.affords(leg, paused.mark))?;
            Some(Step::Resume(paused.trial, leg))
        };
        let affordable = || rungs.paused.iter().filter_map(|it| Some((it, resume(it)?)));
        let start = || self.start(rungs);
        if !self.study.enqueued.is_empty()
            && let Some(step) = start()
        {
            return Some(step);
        }
        let best = || affordable().min_by_key(|(it, _)| it.rank).map(|(_, step)| step);
        if self.ledger.is_in_final_stretch {
            // Without a rung, a new trial can still finish.
            return best().or_else(|| rungs.epochs.is_empty().then(start)?);
        }
        if let Some(step) = self.leader_at_deadline(rungs).and_then(resume) {
            return Some(step);
        }
        if self.study.width().is_none()
            && self.study.trainings_left().is_some_and(|left| left < FINAL_STRETCH)
        {
            return best().or_else(start);
        }
        let mut promoted = affordable().filter(|(it, _)| it.is_promoted);
        // Once all trials have started, a rung fills up before the next one spends more on its leaders.
        let promoted = match self.offer.has_trials_left {
            true => promoted.next(),
            false => promoted.min_by_key(|(it, _)| (it.level, it.turn)),
        };
        promoted.map(|(_, step)| step).or_else(start).or_else(|| {
            // Trials that train ahead must not keep each other going.
            let trains_ahead = self.offer.is_spare && self.view.running() > rungs.running_ahead;
            let nearest = affordable().min_by(|a, b| a.0.distance().total_cmp(&b.0.distance()));
            nearest.filter(|_| trains_ahead).map(|(_, step)| step)
        })
    }

    /// The paused leader, if it still improves and must resume now to finish within a time budget.
    fn leader_at_deadline<'a>(&self, rungs: &'a Rungs) -> Option<&'a Paused> {
        let (millis_left, share_left) =
            self.study.time_left().filter(|_| self.study.width().is_none())?;
        let leader = rungs::leader(self.study, self.view)?;
        let (paused, trial) =
            (rungs.paused.iter().find(|it| it.trial == leader)?, self.study.trial(leader)?);
        let needed = f64::from(self.leg(Some(leader), None).epochs) * trial.epoch_millis()?;
        let improves = trial.peak?.epoch.0 > self.view.trials[leader.0 as usize].epoch / 2;
        (improves && share_left < FINAL_STRETCH && millis_left < LEADER_MARGIN * needed)
            .then_some(paused)
    }

    fn start(&self, rungs: &Rungs) -> Option<Step> {
        if !self.offer.has_trials_left || self.is_full(rungs) && self.view.running() > 0 {
            return None;
        }
        let trainings = self.study.creation.spec.budget.search_trials();
        let failed = self.view.trials.iter().filter(|it| it.state == State::Failed).count();
        // Trials that fail at once cost next to nothing, and must not go on for the whole budget.
        if self.view.trials.iter().all(|it| it.epoch == 0)
            && trainings.is_some_and(|it| failed >= it as usize)
        {
            return None;
        }
        if trainings == Some(1) {
            return self.ledger.owes_a_start.then(|| Step::Start(self.first_leg(None)));
        }
        let leg = self.first_leg(rungs.next_pause(0, self));
        let shortest = self.first_leg(rungs.epochs.first().copied());
        let is_owed = self.ledger.owes_a_start;
        let gated = self.gated_leg(rungs, None, leg.until);
        let leg = gated.into_iter().chain([leg, shortest]).find(|leg| self.ledger.affords(leg, 0));
        leg.or(is_owed.then_some(shortest)).map(Step::Start)
    }

    /// A new trial trains to its end if the study needs to find out how long that is.
    fn first_leg(&self, until: Option<u32>) -> Leg {
        match self.view.length.is_known || self.view.is_probing {
            true => self.leg(None, until),
            false => Leg { until: None, due: None, counter: None, ..self.leg(None, until) },
        }
    }

    /// The next leg of a paused trial, or else of a new one.
    fn leg(&self, paused: Option<TrialId>, until: Option<u32>) -> Leg {
        let seen = paused.map(|it| self.view.trials[it.0 as usize]);
        let (from, mark) = seen.map_or((0, 0), |it| (it.epoch, it.mark));
        let trained = until.unwrap_or(self.view.length.epochs).saturating_sub(mark);
        let trained = trained.max(if paused.is_none() { self.longest_first_report() } else { 1 });
        let epochs = trained.saturating_add(libm::round(self.ledger.start_cost(mark)) as u32);
        let width = u64::from(self.study.width().unwrap_or(1));
        let slack = ((width - 1) as f64 * SLACK * f64::from(self.view.length.epochs)) as u64;
        let due = self.clock + width * u64::from(epochs) + slack;
        let counter = self.view.axis.zip(until).map(|(axis, until)| axis.threshold(until));
        Leg { from, until, epochs, start: self.clock, due: Some(due), counter, gate: None }
    }

    /// In marks. A new trial cannot pause before its first report.
    fn longest_first_report(&self) -> u32 {
        let Some(axis) = self.view.axis else { return 1 };
        let seen = self.study.trials.iter().zip(&self.view.trials).filter(|it| it.1.epoch > 0);
        seen.map(|(trial, _)| axis.mark(trial, 1)).fold(1, u32::max)
    }

    /// Where a pause costs a restart, a trial that would be promoted at `rung` trains on to the one after it.
    fn gated_leg(&self, rungs: &Rungs, paused: Option<TrialId>, rung: Option<u32>) -> Option<Leg> {
        let gate = rungs.gates.iter().copied().find(|(at, _)| Some(*at) == rung)?;
        Some(Leg { gate: Some(gate), ..self.leg(paused, rungs.next_pause(gate.0, self)) })
    }

    fn first_rung(&self) -> u32 {
        rungs::first_rung(self.study, self.auto, self.view.length.epochs, self.ledger.start_cost(0))
    }

    /// How many trials may have checkpoints, if that is limited. A trial whose results are not due yet may
    /// be paused on the disk already, so the first size must be known before many have started.
    fn capacity(&self, rungs: &Rungs) -> Option<usize> {
        let bytes = |it: &Paused| self.study.trial(it.trial)?.newest().map(|newest| newest.bytes);
        if self.view.trials.iter().all(|it| it.epoch == 0) {
            return self.study.width().map(|width| width as usize);
        }
        let mean = rungs
            .paused
            .iter()
            .filter_map(bytes)
            .sum::<u64>()
            .checked_div(rungs.paused.len() as u64)?;
        let count = self.study.creation.spec.search.promotion?.paused_bytes?.checked_div(mean)?;
        Some(usize::try_from(count).unwrap_or(usize::MAX).max(CAPACITY_MIN))
    }

    /// Whether there is no disk space for a further trial. Those that really run have a slot, and are not
    /// charged for it.
    fn is_full(&self, rungs: &Rungs) -> bool {
        let undue = if self.study.width().is_some() { self.view.running() } else { 0 };
        self.capacity(rungs).is_some_and(|capacity| rungs.paused.len() + undue >= capacity)
    }

    /// Prunes the worst paused trial if there are too many, or their checkpoints are too large.
    fn prune_surplus(&self, rungs: &Rungs) -> Option<Step> {
        let count = rungs.paused.len();
        let takes_half = self.capacity(rungs).is_some_and(|capacity| 2 * count > capacity);
        if count <= self.auto.cohort as usize && !(takes_half && self.is_full(rungs)) {
            return None;
        }
        let leader = rungs::leader(self.study, self.view);
        let behind = rungs.paused.iter().filter(|it| !it.is_promoted && Some(it.trial) != leader);
        // A checkpoint at a higher rung has cost more.
        let badness = |it: &Paused| it.distance() / (it.level + 1) as f64;
        behind.max_by(|a, b| badness(a).total_cmp(&badness(b))).map(|it| Step::Prune(it.trial))
    }

    /// When nothing is left to hand out: trains the winner to its end, and prunes the others.
    fn conclude(&self, rungs: &Rungs) -> Step {
        let leader = rungs::leader(self.study, self.view);
        let has_finished = self.view.trials.iter().any(|it| it.state == State::Finished);
        if let Some(paused) = rungs.paused.iter().find(|it| Some(it.trial) == leader) {
            let leg = self.leg(Some(paused.trial), None);
            if self.ledger.affords_winner(&leg) || !has_finished {
                return Step::Resume(paused.trial, leg);
            }
        }
        let challenges = |it: &&Paused| leader.is_some_and(|leader| self.is_ahead(it, leader));
        let mut legs = rungs
            .paused
            .iter()
            .filter(challenges)
            .map(|it| (it.trial, self.leg(Some(it.trial), None)));
        if let Some((trial, leg)) = legs.find(|(_, leg)| self.ledger.affords_winner(leg)) {
            return Step::Resume(trial, leg);
        }
        rungs.paused.last().map_or(Step::End, |it| Step::Prune(it.trial))
    }

    /// Whether a paused trial beats the leader at equal progress. A leader with few reports may have finished before
    /// the axis was known, without passing any rung.
    fn is_ahead(&self, paused: &Paused, leader: TrialId) -> bool {
        let cost =
            |id| Some(self.view.costs(self.study, self.study.trial(id)?, paused.mark)?.latest);
        let costs = self.view.axis.and(cost(paused.trial)).zip(cost(leader));
        costs.is_some_and(|(own, leaders)| own < leaders)
    }
}

/// The part of `auto` that acts at an epoch boundary: it lets a trial train to the end of its leg.
pub(super) struct PauseAtRungs {
    pub(super) min_epochs: u32,
}

impl PauseAtRungs {
    fn pauses(study: &Study, trial: TrialId, epoch: Epoch) -> bool {
        let both = study.legs.of(trial).zip(study.trial(trial));
        both.is_some_and(|(legs, trial)| legs.pauses_at(study, trial, epoch.0))
    }
}

impl Policy for PauseAtRungs {
    fn has_chosen(&self, _: TrialId, done: Epoch) -> bool {
        done.0 >= self.min_epochs
    }

    fn decide(&self, at: &Boundary<'_>) -> Option<Decision> {
        (!Self::pauses(at.study, at.trial, at.epoch)).then_some(Decision::Continue)
    }

    fn decidable(&self, study: &Study, _: u32, waiting: &BTreeSet<TrialId>) -> Vec<TrialId> {
        let trials = waiting.iter().filter_map(|id| study.trial(*id));
        let free =
            trials.filter(|it| it.own_epochs.is_some() || !Self::pauses(study, it.id, it.epoch));
        free.map(|it| it.id).collect()
    }
}

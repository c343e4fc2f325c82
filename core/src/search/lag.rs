//! Which results a proposal waits for. The rule depends on trial numbers alone, so a study gives the
//! same trials on any number of slots.

use super::INITIAL_DESIGN_SIZE;
use crate::spec::{Inputs, LAG, LAGS, SamplerKind, Search};
use minicbor::{Decode, Encode};

/// The minimum default lag: four trials run at once.
const LAG_MIN: u32 = 3;

/// How many trials of a study with a guess wait for no result.
const GUESS_DESIGN_SIZE: usize = 4;

/// The default lag is the trial budget divided by this.
const BUDGET_DIVISOR: u32 = 16;

/// A growing lag is at least the trial's number divided by this.
const TRIAL_DIVISOR: u32 = 8;

/// How an adaptive sampler is fed. Without it, the lag is fixed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Adaptation {
    /// The size of the initial design: space-filling trials, which wait for nothing.
    #[n(0)]
    pub design: u32,
    /// How the lag is determined.
    #[n(1)]
    pub rule: LagRule,
}

/// How a study's lag is determined.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum LagRule {
    /// It is constant.
    #[n(0)]
    Fixed,
    /// It grows with the trial's number, and proposals wait for the whole initial design.
    #[n(1)]
    Growing,
    /// It is constant, and was fitted to the slots when the study started.
    #[n(2)]
    Slots,
}

/// The lag that keeps this many slots busy, even if trial durations differ.
pub fn lag_for_slots(slots: u32) -> u32 {
    (slots.saturating_sub(1).saturating_mul(3) / 2).min(*LAGS.end())
}

impl Search {
    /// The initial lag of a study with this many trials that does not set one.
    pub fn default_lag(&self, trials: u32) -> u32 {
        // Such a study starts many short trials.
        let lag_min = if self.policy.pauses_trials() { LAG } else { LAG_MIN };
        (trials / BUDGET_DIVISOR).clamp(lag_min, *LAGS.end())
    }

    /// Makes a new study follow `rule`, if its sampler is adaptive.
    pub fn adapt(&mut self, rule: LagRule) {
        let design = match (rule, self.inputs) {
            (LagRule::Growing, Inputs::Named { lag }) => {
                let for_space = match self.sampler {
                    // The first results show whether to follow the guess.
                    SamplerKind::Gp if self.guess.is_some() => GUESS_DESIGN_SIZE,
                    SamplerKind::Gp => self.space.len().next_multiple_of(4).clamp(8, 16),
                    _ => INITIAL_DESIGN_SIZE,
                };
                (for_space as u32).max(lag + 1)
            }
            _ => INITIAL_DESIGN_SIZE as u32,
        };
        self.adaptation = self.sampler.learns().then_some(Adaptation { design, rule });
    }

    /// Sets the lag of a new study whose lag depends on the number of slots.
    pub fn fit_lag(&mut self, slots: u32) {
        if let (Inputs::Named { lag }, LagRule::Slots) = (self.inputs, self.lag_rule()) {
            self.inputs = Inputs::Named { lag: lag.max(lag_for_slots(slots)) };
            if let Some(unpruned) =
                self.promotion.as_mut().and_then(|it| it.without_curves.as_mut())
            {
                unpruned.inputs = self.inputs;
            }
        }
    }

    /// How its lag is determined.
    pub fn lag_rule(&self) -> LagRule {
        self.adaptation.map_or(LagRule::Fixed, |adaptation| adaptation.rule)
    }

    /// The size of the initial design.
    pub fn design(&self) -> usize {
        self.adaptation.map_or(INITIAL_DESIGN_SIZE, |adaptation| adaptation.design as usize)
    }

    /// How many of the latest trials the proposal of `trial` does not wait for; `None` if it waits for
    /// none.
    pub(crate) fn lag_at(&self, trial: u32) -> Option<u32> {
        match (self.inputs, self.lag_rule()) {
            _ if !self.sampler.learns() => None,
            (Inputs::Arrived, _) => None,
            (Inputs::Named { lag }, LagRule::Growing) => Some(lag.max(trial / TRIAL_DIVISOR)),
            (Inputs::Named { lag }, _) => Some(lag),
        }
    }

    /// How many of the first trials the proposal of `trial` depends on.
    pub(crate) fn visible_trials(&self, trial: u32) -> u32 {
        let designed = self.design().saturating_sub(self.trusted_known().len()) as u32;
        let lagged = trial.saturating_sub(self.lag_at(trial).unwrap_or(0));
        match self.lag_rule() {
            _ if trial < designed => 0,
            LagRule::Growing => lagged.max(designed),
            _ => lagged,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::space::{Domain, Space};

    fn search(parameters: usize, trials: u32, rule: LagRule) -> Search {
        let domain = Domain::Choice(vec!["a".into(), "b".into()]);
        let space: Space = (0..parameters).map(|at| (format!("x{at}"), domain.clone())).collect();
        let mut search = Search { sampler: SamplerKind::Gp, ..Search::new(space) };
        let lag = if rule == LagRule::Growing { search.default_lag(trials) } else { LAG };
        search.inputs = Inputs::Named { lag };
        search.adapt(rule);
        search
    }

    /// The makespan of trials that take one unit of time each.
    fn rounds(search: &Search, trials: u32, slots: u32) -> u32 {
        let mut done = 0;
        let mut rounds = 0;
        while done < trials {
            let may_start = |trial: &u32| search.visible_trials(*trial) <= done;
            done += (done..trials.min(done + slots)).take_while(may_start).count() as u32;
            rounds += 1;
        }
        rounds
    }

    #[test]
    fn the_first_proposal_sees_the_whole_design_and_visibility_never_shrinks() {
        for (parameters, trials, design) in [(2, 20, 8), (9, 50, 12), (20, 100, 16), (5, 200, 13)] {
            let search = search(parameters, trials, LagRule::Growing);
            assert_eq!((search.design(), search.visible_trials(design)), (design as usize, design));
            assert!((0..2 * trials).map(|trial| search.visible_trials(trial)).is_sorted());
        }
    }

    /// docs/benchmarks.md has this table.
    #[test]
    fn makespans_on_1_4_8_and_64_slots() {
        let makespans = |trials, rule| {
            [1, 4, 8, 64].map(|slots| {
                let mut search = search(5, trials, rule);
                if rule == LagRule::Slots {
                    search.inputs = Inputs::Named { lag: 0 };
                    search.fit_lag(slots);
                }
                rounds(&search, trials, slots)
            })
        };
        let rules = [LagRule::Growing, LagRule::Fixed, LagRule::Slots];
        let found = [20, 50, 200].map(|trials| rules.map(|rule| makespans(trials, rule)));
        assert_eq!(found[0], [[20, 5, 4, 4], [20, 5, 3, 3], [20, 5, 3, 1]]);
        assert_eq!(found[1], [[50, 13, 10, 10], [50, 13, 7, 6], [50, 13, 7, 1]]);
        assert_eq!(found[2], [[200, 51, 26, 13], [200, 50, 25, 23], [200, 50, 25, 4]]);
    }
}

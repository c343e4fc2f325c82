//! The ask-and-tell interface: a sampler without actors, data or a study. Ask for a configuration,
//! evaluate it yourself, and tell the result.

use super::{Ask, History, Measurement, Sampler, TrialOutcome, sampler};
use crate::models::Models;
use crate::space::Space;
use crate::spec::{Direction, SamplerKind, Search};
use crate::value::Config;
use thiserror::Error;

/// A search whose trials the caller evaluates.
///
/// ```
/// use wallaby_core::search::AskAndTell;
/// use wallaby_core::space::{Domain, Scale, Space};
/// use wallaby_core::spec::{Direction, SamplerKind};
///
/// let rate = Domain::Float { low: 1e-4, high: 1.0, scale: Scale::Log, points: None };
/// let mut search = AskAndTell::new(Space::from([("rate", rate)]), SamplerKind::Tpe, &[Direction::Minimize], 7);
/// for _ in 0..30 {
///     let Some((trial, config)) = search.ask() else { break };
///     let rate = config["rate"].as_f64().expect("a rate is a number");
///     search.tell(trial, &[(rate.log10() + 2.0).powi(2)])?;
/// }
/// let (_, best) = search.best().expect("thirty trials were measured");
/// assert!((1e-3..1e-1).contains(&best["rate"].as_f64().unwrap()));
/// # Ok::<(), wallaby_core::search::TellError>(())
/// ```
pub struct AskAndTell {
    space: Space,
    sampler: Box<dyn Sampler>,
    directions: Vec<Direction>,
    seed: u64,
    planned: u32,
    history: History,
    configs: Vec<Config>,
}

/// Why a result was rejected.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum TellError {
    /// No such trial has been asked for.
    #[error("there is no trial {0}: its configuration has not been asked for")]
    Unknown(usize),
    /// The number of values differs from the number of objectives.
    #[error("got {found} values, expected {expected}, one for each objective")]
    Values {
        /// How many values were given.
        found: usize,
        /// How many objectives there are.
        expected: usize,
    },
}

impl AskAndTell {
    /// A search of `space`, with one direction for each objective.
    pub fn new(
        space: Space,
        sampler_kind: SamplerKind,
        directions: &[Direction],
        seed: u64,
    ) -> Self {
        Self {
            space,
            sampler: sampler(sampler_kind),
            directions: directions.to_vec(),
            seed,
            planned: 100,
            history: History::new(),
            configs: Vec::new(),
        }
    }

    /// Sets the total number of trials, which some samplers plan for. The default is 100.
    pub fn planned(self, trials: u32) -> Self {
        Self { planned: trials, ..self }
    }

    /// Uses the initial design of a study's search.
    pub(super) fn with_design_of(self, search: &Search) -> Self {
        Self { history: History::of(search), ..self }
    }

    /// The next trial's number and configuration; `None` if the space is exhausted. May be called
    /// repeatedly before any result is told: pending trials are taken into account.
    pub fn ask(&mut self) -> Option<(usize, Config)> {
        let ask = Ask {
            space: &self.space,
            models: &Models::default(),
            history: &self.history,
            seed: self.seed,
            trial: self.configs.len() as u32,
            planned: self.planned,
        };
        let config = ask.near_guess().or_else(|| self.sampler.propose(&ask))?;
        let trial = self.history.push(&self.space, &config, TrialOutcome::Pending);
        self.configs.push(config.clone());
        Some((trial, config))
    }

    /// Reports a trial's result: one value for each objective. NaN means that it failed.
    ///
    /// # Errors
    /// There is no such trial, or the number of values is wrong.
    pub fn tell(&mut self, trial: usize, values: &[f64]) -> Result<(), TellError> {
        let found = values.len();
        let expected = self.directions.len();
        if trial >= self.configs.len() {
            return Err(TellError::Unknown(trial));
        }
        if found != expected {
            return Err(TellError::Values { found, expected });
        }
        let costs =
            self.directions.iter().zip(values).map(|(direction, value)| direction.cost(*value));
        let measured = Measurement { values: costs.collect(), violation: 0.0, epochs: 1 };
        let failed = values.iter().any(|value| value.is_nan());
        self.history.set(
            trial,
            if failed { TrialOutcome::Failed } else { TrialOutcome::Measured(measured) },
        );
        Ok(())
    }

    /// The trial that is best by the first objective, and its configuration.
    pub fn best(&self) -> Option<(usize, &Config)> {
        let cost = |outcome: &TrialOutcome| match outcome {
            TrialOutcome::Measured(measured) => measured.values.first().copied(),
            _ => None,
        };
        let all = self.history.all().map(|(_, outcome)| cost(outcome)).enumerate();
        let best = all.filter_map(|(trial, cost)| Some((trial, cost?)));
        let (trial, _) = best.min_by(|(_, a), (_, b)| a.total_cmp(b))?;
        Some((trial, &self.configs[trial]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_results_are_rejected() {
        let mut search =
            AskAndTell::new(Space::default(), SamplerKind::Random, &[Direction::Maximize], 1);
        assert_eq!(search.tell(0, &[1.0]), Err(TellError::Unknown(0)));
        let (trial, _) = search.ask().unwrap();
        assert_eq!(search.tell(trial, &[]), Err(TellError::Values { found: 0, expected: 1 }));
        assert_eq!(search.tell(trial, &[f64::NAN]), Ok(()));
        assert_eq!(search.best(), None, "it failed");
        let (trial, _) = search.ask().unwrap();
        search.tell(trial, &[3.0]).unwrap();
        assert_eq!(search.best().map(|(trial, _)| trial), Some(1));
    }
}

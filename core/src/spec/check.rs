//! Validates a study's specification, whatever its source. Study files are checked earlier, with
//! line numbers and hints; this guards against specifications that arrive over the network. One
//! that passes may still fail its trials, but cannot crash a leader or use more memory than a large
//! study.

use super::{Budget, Inputs, PolicyKind, SamplerKind, Search, Spec};
use crate::policy::Halving;
use crate::record::Creation;
use crate::search::MAX_DIMENSIONS;
use crate::space::{Domain, DomainError, POINTS_MAX, Space};
use crate::value::DEPTH_MAX;
use std::ops::RangeInclusive;
use thiserror::Error;

/// The maximum length of a study's name, in characters.
pub const NAME_MAX: usize = 64;
/// Epochs of a trial: rungs at powers of `eta` stay far from overflow.
pub const EPOCHS: RangeInclusive<u32> = 1..=1_000_000;
/// The stall timeout, in seconds.
pub(super) const STALL_SECONDS: RangeInclusive<u32> = 1..=86_400;
/// Partitions of a study.
pub const PARTITIONS: RangeInclusive<u32> = 1..=65_536;
/// Concurrently active trials.
pub const CONCURRENCY: RangeInclusive<u32> = 1..=65_536;
/// Points of a whole grid.
pub const GRID_MAX: u64 = 1 << 32;
/// The factor between two rungs.
pub const ETA: RangeInclusive<u32> = 2..=16;
/// Trials that are compared with each other.
pub const COHORT: RangeInclusive<u32> = 2..=100_000;
/// The trials of a cohort of the `auto` policy, whose decisions take quadratic time in it.
pub const AUTO_COHORT: RangeInclusive<u32> = 2..=256;
/// Members of a population.
pub(crate) const POPULATION: RangeInclusive<u32> = 2..=10_000;
/// The lag: how many of the newest trials a proposal ignores.
pub const LAGS: RangeInclusive<u32> = 0..=1_000_000;
/// Trials that repeat the top configurations.
pub const REPEATS: RangeInclusive<u32> = 4..=10_000;
/// A budget in full trainings.
pub const TRAININGS: RangeInclusive<u32> = 1..=1_000_000;
/// Searched parameters.
pub(super) const PARAMETERS_MAX: u64 = 4096;
/// Objectives of a study.
pub const OBJECTIVES_MAX: u32 = 8;
/// Trials that the median waits for.
pub const MIN_TRIALS: RangeInclusive<u32> = 1..=1_000_000;

/// Why a study cannot be run.
#[derive(Debug, Clone, PartialEq, Error)]
pub enum SpecError {
    /// The name is not safe to use in a path.
    #[error("the name {0:?}: expected at most {NAME_MAX} letters, digits, - and _")]
    Name(String),
    /// A number is out of range.
    #[error("{what} = {found}: expected {} to {}", .expected.start(), .expected.end())]
    Number {
        /// The setting's name.
        what: &'static str,
        /// Its value.
        found: u64,
        /// The allowed range.
        expected: RangeInclusive<u32>,
    },
    /// A parameter's domain is invalid.
    #[error("parameter {name:?} {error}")]
    Domain {
        /// Its name.
        name: String,
        error: DomainError,
    },
    /// The space is too large for its sampler.
    #[error("the space has {found} {what}, expected at most {expected}")]
    Space {
        /// What is counted.
        what: &'static str,
        /// How many there are.
        found: u64,
        /// The limit.
        expected: u64,
    },
    /// A parameter's conditions are cyclic, or refer to an unknown parameter.
    #[error(
        "the conditions of parameter {name:?} are cyclic, or refer to a parameter that is not \
         searched"
    )]
    Condition {
        /// Its name.
        name: String,
    },
    /// A population cannot use this sampler: its members would wait for each other.
    #[error(
        "a population cannot start from a grid or a model-based sampler, expected random or sobol"
    )]
    Population,
    /// A warm-start result does not have one value for each objective.
    #[error(
        "a warm-start result has the wrong number of values, expected {0}, one for each objective"
    )]
    Known(usize),
    /// The target is not finite.
    #[error("the target is not a number")]
    Target,
    /// The number of trials is not set.
    #[error("the number of trials is missing; only a grid search can omit it")]
    NoTrials,
    /// The repeats leave no trial for the search.
    #[error("{repeats} repeats, expected fewer than the {trials} trials that they are part of")]
    Repeats {
        /// `budget.repeats`.
        repeats: u32,
        /// `budget.trials`.
        trials: u32,
    },
    /// The trials of a population do not start from scratch.
    #[error("a population's trials continue from each other, and cannot be repeated")]
    RepeatedPopulation,
    /// The journal could not read this setting back.
    #[error("{0}: lists are nested more than {DEPTH_MAX} deep, which is the limit")]
    Nested(String),
}

/// Whether this is a valid study name. Names appear in paths, URLs and log lines.
#[must_use]
pub fn is_name(name: &str) -> bool {
    let is_allowed =
        |character: char| character.is_ascii_alphanumeric() || matches!(character, '-' | '_');
    (1..=NAME_MAX).contains(&name.len()) && name.chars().all(is_allowed)
}

impl Creation {
    /// Whether the study can be run.
    ///
    /// # Errors
    /// The first reason why it cannot.
    pub fn check(&self) -> Result<(), SpecError> {
        check_within("partitions", self.manifest.partitions.len() as u64, PARTITIONS)?;
        if let Some(shards) = &self.manifest.shards {
            let partitions = self.manifest.partitions.len() as u32;
            check_within(
                "partitions of shards",
                shards.partitions.len() as u64,
                partitions..=partitions,
            )?;
            if let Some(shares) = &shards.visits {
                for share in shares {
                    check_within("visits of a node", share.len() as u64, PARTITIONS)?;
                    for length in share {
                        check_within("partitions of a visit", (*length).into(), PARTITIONS)?;
                    }
                }
                let all = shares.iter().flatten().map(|length| u64::from(*length)).sum();
                check_within("partitions of all visits", all, partitions..=partitions)?;
            }
        }
        self.spec.check()
    }
}

impl Spec {
    /// Whether the search can be run.
    ///
    /// # Errors
    /// The first reason why it cannot.
    pub fn check(&self) -> Result<(), SpecError> {
        if !is_name(&self.name) {
            return Err(SpecError::Name(self.name.chars().take(2 * NAME_MAX).collect()));
        }
        let Budget { trainings, epochs, stall_seconds, target, .. } = self.budget;
        let trials = self.budget.full_trials();
        if let Some(trainings) = trainings {
            check_within("trainings", trainings.into(), TRAININGS)?;
        }
        check_within("epochs", epochs.into(), EPOCHS)?;
        check_within("stall_seconds", stall_seconds.into(), STALL_SECONDS)?;
        match trials {
            Some(trials) => check_within("trials", trials.into(), 1..=u32::MAX)?,
            None if self.search.sampler == SamplerKind::Grid => {}
            None => return Err(SpecError::NoTrials),
        }
        if target.is_some_and(|target| !target.is_finite()) {
            return Err(SpecError::Target);
        }
        if let Some(repeats) = self.budget.repeats {
            check_within("repeats", repeats.into(), REPEATS)?;
            if let Some(trials) = trials.filter(|trials| *trials <= repeats) {
                return Err(SpecError::Repeats { repeats, trials });
            }
            if matches!(self.search.policy, PolicyKind::Population { .. }) {
                return Err(SpecError::RepeatedPopulation);
            }
        }
        if let Some(partitions) = self.partitions_per_epoch {
            check_within("partitions_per_epoch", partitions.into(), PARTITIONS)?;
        }
        check_within("objectives", self.objectives().count() as u64, 1..=OBJECTIVES_MAX)?;
        self.check_nesting()?;
        self.search.check(epochs, self.objectives().count())
    }

    fn check_nesting(&self) -> Result<(), SpecError> {
        let Search { space, first, known, .. } = &self.search;
        let configs =
            self.models.0.iter().chain(first).chain(known.iter().map(|known| &known.config));
        let choices = space.domains.iter().flat_map(|(name, domain)| {
            let values = if let Domain::Choice(values) = domain { &values[..] } else { &[] };
            values.iter().map(move |value| (name, value))
        });
        let mut values = configs.flatten().chain(choices);
        let nested = values.find(|(_, value)| value.depth() > DEPTH_MAX.into());
        nested.map_or(Ok(()), |(name, _)| Err(SpecError::Nested(name.clone())))
    }
}

impl Search {
    fn check(&self, epochs: u32, objectives: usize) -> Result<(), SpecError> {
        if let Some(concurrency) = self.concurrency {
            check_within("concurrency", concurrency.into(), CONCURRENCY)?;
        }
        if let Some(patience) = self.patience {
            check_within("patience", patience.into(), EPOCHS)?;
        }
        if let Inputs::Named { lag } = self.inputs {
            check_within("lag", lag.into(), LAGS)?;
        }
        if let Some(adaptation) = self.adaptation {
            check_within("initial design", adaptation.design.into(), 1..=LAGS.end() + 1)?;
        }
        self.check_policy(epochs)?;
        if self.known.iter().any(|known| known.values.len() != objectives) {
            return Err(SpecError::Known(objectives));
        }
        let mut indices = self.known_order.iter().flatten().flatten();
        if indices.any(|index| *index as usize >= self.known.len()) {
            return Err(SpecError::Known(objectives));
        }
        check_space(&self.space, self.sampler)
    }

    fn check_policy(&self, budget: u32) -> Result<(), SpecError> {
        match self.policy {
            PolicyKind::None => {}
            PolicyKind::Median { grace_epochs, min_trials } => {
                check_within("grace_epochs", grace_epochs.into(), 1..=budget)?;
                check_within("min_trials", min_trials.into(), MIN_TRIALS)?;
            }
            PolicyKind::Halving { min_epochs, eta, cohort } => {
                check_within("min_epochs", min_epochs.into(), 1..=budget)?;
                check_within("eta", eta.into(), ETA)?;
                check_within("cohort", cohort.into(), COHORT)?;
            }
            PolicyKind::Asha { min_epochs, eta } => {
                check_within("min_epochs", min_epochs.into(), 1..=budget)?;
                check_within("eta", eta.into(), ETA)?;
            }
            PolicyKind::Hyperband { min_epochs, eta, epochs, trials } => {
                check_within("min_epochs", min_epochs.into(), 1..=budget)?;
                check_within("eta", eta.into(), ETA)?;
                check_within("epochs", epochs.into(), EPOCHS)?;
                let cohort = Halving::hyperband(min_epochs, eta, epochs).cohort_max();
                check_within("trials of a cohort", cohort.into(), COHORT)?;
                if let Some(trials) = trials {
                    check_within("trials of a round", trials.into(), 1..=1_000_000)?;
                }
            }
            PolicyKind::Auto { min_epochs, cohort } => {
                check_within("min_epochs", min_epochs.into(), 1..=budget)?;
                check_within("cohort", cohort.into(), AUTO_COHORT)?;
            }
            PolicyKind::Population { size, interval, explore: _ } => {
                if self.sampler.learns() || self.sampler == SamplerKind::Grid {
                    return Err(SpecError::Population);
                }
                check_within("size", size.into(), POPULATION)?;
                check_within("interval", interval.into(), 1..=budget)?;
            }
        }
        Ok(())
    }
}

fn check_space(space: &Space, sampler: SamplerKind) -> Result<(), SpecError> {
    let grid = sampler == SamplerKind::Grid;
    for (name, domain) in &space.domains {
        let checked = if grid { domain.check_for_grid() } else { domain.check() };
        checked.map_err(|error| SpecError::Domain { name: name.clone(), error })?;
    }
    if let Some(name) = space.find_invalid_condition() {
        return Err(SpecError::Condition { name: name.to_owned() });
    }
    let found = space.len() as u64;
    let (what, found, expected) = match sampler {
        SamplerKind::Grid if space.conditions.is_empty() && space.constraints.is_empty() => {
            ("points", space.grid_len().unwrap_or(0), GRID_MAX)
        }
        // All of them are enumerated.
        SamplerKind::Grid => ("points with conditions", space.grid_len().unwrap_or(0), POINTS_MAX),
        SamplerKind::Sobol => ("parameters for a Sobol sequence", found, MAX_DIMENSIONS as u64),
        _ => ("parameters", found, PARAMETERS_MAX),
    };
    if found > expected { Err(SpecError::Space { what, found, expected }) } else { Ok(()) }
}

fn check_within(
    what: &'static str,
    found: u64,
    expected: RangeInclusive<u32>,
) -> Result<(), SpecError> {
    if u32::try_from(found).is_ok_and(|found| expected.contains(&found)) {
        return Ok(());
    }
    Err(SpecError::Number { what, found, expected })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::space::{Domain, Scale};
    use crate::testing::creation;

    fn rejection(change: impl FnOnce(&mut Creation)) -> String {
        let mut creation = creation(4, 2, 3);
        assert_eq!(creation.check(), Ok(()));
        change(&mut creation);
        creation.check().unwrap_err().to_string()
    }

    fn domain_rejection(domain: Domain, sampler: SamplerKind) -> String {
        rejection(|creation| {
            creation.spec.search.sampler = sampler;
            creation.spec.search.space.domains.insert("rate".to_owned(), domain);
        })
    }

    #[test]
    fn a_study_without_partitions_trials_epochs_or_a_name_is_rejected() {
        let no_partitions = rejection(|creation| creation.manifest.partitions.clear());
        assert_eq!(no_partitions, "partitions = 0: expected 1 to 65536");
        assert_eq!(
            rejection(|creation| creation.spec.budget.epochs = 0),
            "epochs = 0: expected 1 to 1000000"
        );
        assert_eq!(
            rejection(|creation| creation.spec.budget.epochs = u32::MAX),
            "epochs = 4294967295: expected 1 to 1000000"
        );
        let no_trials = rejection(|creation| creation.spec.budget.trials = None);
        assert!(no_trials.starts_with("the number of trials is missing"), "{no_trials}");
        for name in ["", "a/b", "../x", "a b", "a\nb", "é", &"x".repeat(65)] {
            let error = rejection(|creation| creation.spec.name = name.to_owned());
            assert!(error.starts_with("the name "), "{error}");
        }
    }

    #[test]
    fn an_empty_or_oversized_domain_is_rejected() {
        let empty = domain_rejection(Domain::Choice(vec![]), SamplerKind::Random);
        assert_eq!(empty, "parameter \"rate\" has no values, expected at least one");
        let float = |low, high, points| Domain::Float { low, high, scale: Scale::Linear, points };
        for (low, high) in [(f64::NAN, 1.0), (2.0, 1.0), (0.0, f64::INFINITY)] {
            domain_rejection(float(low, high, None), SamplerKind::Random);
        }
        let cut = domain_rejection(float(0.0, 1.0, Some(u32::MAX)), SamplerKind::Grid);
        assert_eq!(cut, "parameter \"rate\" has 4294967295 values, expected at most 65536");
        domain_rejection(float(0.0, 1.0, None), SamplerKind::Grid);
        let all = Domain::Int { low: i64::MIN, high: i64::MAX, scale: Scale::Linear, points: None };
        let endless = domain_rejection(all, SamplerKind::Grid);
        assert!(endless.ends_with("values, expected at most 65536"), "{endless}");
        let wide = rejection(|creation| {
            creation.spec.search.sampler = SamplerKind::Grid;
            for name in ["a", "b", "c"] {
                let domain = Domain::Int { low: 1, high: 2000, scale: Scale::Linear, points: None };
                creation.spec.search.space.domains.insert(name.to_owned(), domain);
            }
        });
        assert_eq!(wide, "the space has 8000000000 points, expected at most 4294967296");
    }

    #[test]
    fn invalid_policy_settings_are_rejected() {
        let with = |policy| rejection(|creation| creation.spec.search.policy = policy);
        assert_eq!(with(PolicyKind::Asha { min_epochs: 1, eta: 0 }), "eta = 0: expected 2 to 16");
        assert_eq!(
            with(PolicyKind::Median { grace_epochs: 3, min_trials: 1 }),
            "grace_epochs = 3: expected 1 to 2"
        );
        let many = rejection(|creation| creation.spec.search.concurrency = Some(0));
        assert_eq!(many, "concurrency = 0: expected 1 to 65536");
    }
}

//! A conformance suite for the contract of [`Family`], for authors of their own families. Needs no
//! test framework and no files.

use crate::family::{Family, Trained, Unit};
use crate::{Device, Progress, UnitError, Workers, synthetic};
use thiserror::Error;
use wallaby_core::parameter::{Parameter, complete};
use wallaby_core::seed::Seed;
use wallaby_core::value::{Config, Value};
use wallaby_data::{ImageSize, Partition, Problem};

/// How a family breaks its contract.
#[derive(Debug, Clone, PartialEq, Error)]
pub enum ConformanceError {
    /// A unit failed that should not.
    #[error("a unit failed: {0}")]
    Unit(#[from] UnitError),
    /// A default is not a value that the parameter accepts.
    #[error("parameter {0} does not accept its own default")]
    Default(&'static str),
    /// The default search domain has no grid, or has values that the parameter does not accept.
    #[error("parameter {0} does not accept all that is searched by default, or that has no grid")]
    Search(&'static str),
    /// The family is not deterministic: equal units gave different checkpoints or metrics.
    #[error("{0} twice gave two results, expected one")]
    Nondeterministic(&'static str),
    /// Validation does not report the metrics of the problem.
    #[error("validation reports {found:?}, expected {expected:?}, all finite")]
    Metrics {
        /// Names and values as reported.
        found: crate::Metrics,
        /// The names of the problem's metrics.
        expected: Vec<&'static str>,
    },
    /// Training does not lower the loss.
    #[error("the loss went from {first} to {last}, expected it to fall by a tenth")]
    NothingLearned {
        /// Loss of the untrained model.
        first: f64,
        /// Loss after training.
        last: f64,
    },
    /// A corrupt checkpoint was accepted.
    #[error("a state corrupted at byte {0} was restored, expected UnitError::BadState")]
    CorruptionAccepted(usize),
    /// Not every batch was reported.
    #[error("{step} told of {done} batches of {expected}, expected batch_done after each of them")]
    BatchesUnreported {
        /// Training or validation.
        step: &'static str,
        /// The number of batches reported.
        done: usize,
        /// The number of batches announced.
        expected: usize,
    },
    /// A unit continued after it was asked to stop.
    #[error("{0} went on when it was told to stop, expected UnitError::Stopped from batch_done")]
    StopIgnored(&'static str),
}

/// Checks `family` with its default parameters on small problems: classification and regression on
/// a numeric table, categorical sequences, and images. It may reject some of them with
/// [`UnitError::UnfitInputs`], but not all.
///
/// # Errors
/// The first clause of the contract that does not hold.
pub fn check(family: &dyn Family, device: &Device) -> Result<(), ConformanceError> {
    check_with(family, Config::new(), device)
}

/// The same for a worker program (see `docs/worker.md`), with some of its parameters set. It gets
/// only numeric tables, and no corrupt checkpoints, since those are detected before they reach it.
///
/// # Errors
/// As [`check`].
pub fn check_worker(command: &str, mut config: Config) -> Result<(), ConformanceError> {
    config.insert("worker".to_owned(), command.into());
    check_with(&Workers::worker(), config, &Device::cpu())
}

fn check_with(
    family: &dyn Family,
    config: Config,
    device: &Device,
) -> Result<(), ConformanceError> {
    check_parameters(&family.parameters())?;
    let size = ImageSize { height: 4, width: 3, channels: 2 };
    let mut any_accepted = false;
    let mut rejection = Ok(());
    for (problem, all_rows) in [
        synthetic::classification(1, 192, 5, 3),
        synthetic::regression(1, 192, 5),
        synthetic::categories(1, 192, 2),
        synthetic::images(1, 192, size, 3),
    ]
    .into_iter()
    .take(if family.program().is_some() { 2 } else { 4 })
    {
        match check_problem(family, &config, device, &problem, &all_rows) {
            Err(error @ ConformanceError::Unit(UnitError::UnfitInputs { .. })) => {
                rejection = Err(error);
            }
            result => {
                result?;
                any_accepted = true;
            }
        }
    }
    if any_accepted { Ok(()) } else { rejection }
}

/// A parameter must accept its default and its default search domain.
fn check_parameters(parameters: &[Parameter]) -> Result<(), ConformanceError> {
    for parameter in parameters {
        // A parameter that names a program has no default, and rejects the empty string.
        let has_no_default = parameter.default == "".into();
        if !has_no_default && !parameter.accepts.contains(&parameter.default) {
            return Err(ConformanceError::Default(parameter.name));
        }
        let Some(domain) = &parameter.search else { continue };
        let accepts =
            |values: Vec<Value>| values.iter().all(|value| parameter.accepts.contains(value));
        // A grid includes both ends of the domain.
        if !domain.check_for_grid().and_then(|()| domain.grid()).is_ok_and(accepts) {
            return Err(ConformanceError::Search(parameter.name));
        }
    }
    Ok(())
}

fn check_problem(
    family: &dyn Family,
    config: &Config,
    device: &Device,
    problem: &Problem,
    all_rows: &Partition,
) -> Result<(), ConformanceError> {
    let config = complete(&family.parameters(), config);
    let partitions = synthetic::cut(all_rows, 3);
    let progress = Progress::default();
    let trial = Trial { family, device, config, problem, partitions, progress };
    trial.check_determinism()?;
    trial.check_learning(all_rows)?;
    if family.program().is_none() {
        trial.check_corruption_is_rejected()?;
    }
    let rows = &trial.partitions[1];
    trial.check_stopping("training", |unit| family.train(unit, rows))?;
    trial.check_stopping("validation", |unit| family.validate(unit, rows))
}

struct Trial<'a> {
    family: &'a dyn Family,
    device: &'a Device,
    config: Config,
    problem: &'a Problem,
    partitions: Vec<Partition>,
    /// For units whose progress is not checked.
    progress: Progress,
}

/// Enough passes over a small problem for any model that learns at all.
const EPOCHS: usize = 40;

impl Trial<'_> {
    fn unit<'a>(&'a self, number: usize, state: Option<&'a [u8]>) -> Unit<'a> {
        let seed = Seed::of_study(1);
        let first = Unit::first(&self.config, self.problem, seed, self.device, &self.progress);
        Unit { unit_seed: seed.child(&number.to_string()), state, ..first }
    }

    fn train(&self, number: usize, state: Option<&[u8]>) -> Result<Trained, UnitError> {
        let partition = &self.partitions[number % self.partitions.len()];
        self.family.train(&self.unit(number, state), partition)
    }

    /// Equal units give equal results, one after the other and at the same time.
    fn check_determinism(&self) -> Result<(), ConformanceError> {
        let start = self.train(0, None)?;
        let next = || self.train(1, Some(&start.state));
        let alone = next()?;
        let together: Vec<_> = std::thread::scope(|scope| {
            let threads: Vec<_> = (0..4).map(|_| scope.spawn(next)).collect();
            threads.into_iter().map(|thread| thread.join()).collect()
        });
        if together.iter().any(|result| !matches!(result, Ok(Ok(state)) if *state == alone)) {
            return Err(ConformanceError::Nondeterministic("training"));
        }
        let unit = self.unit(2, Some(&alone.state));
        let validate = || self.family.validate(&unit, &self.partitions[0]);
        if validate()? != validate()? {
            return Err(ConformanceError::Nondeterministic("validation"));
        }
        Ok(())
    }

    /// The loss falls, and validation reports the metrics of the problem.
    fn check_learning(&self, all_rows: &Partition) -> Result<(), ConformanceError> {
        let first = self.loss(None, all_rows)?;
        let mut state = self.train(0, None)?.state;
        for number in 1..EPOCHS * self.partitions.len() {
            state = self.train(number, Some(&state))?.state;
        }
        let last = self.loss(Some(&state), all_rows)?;
        if last > 0.9 * first {
            return Err(ConformanceError::NothingLearned { first, last });
        }
        Ok(())
    }

    fn loss(&self, state: Option<&[u8]>, all_rows: &Partition) -> Result<f64, ConformanceError> {
        let metrics = self.family.validate(&self.unit(0, state), all_rows)?;
        let expected = self.problem.metrics();
        if !metrics.keys().eq(&expected) || metrics.values().any(|value| !value.is_finite()) {
            return Err(ConformanceError::Metrics { found: metrics, expected });
        }
        Ok(metrics["loss"])
    }

    /// A truncated or modified checkpoint is rejected, without a panic.
    fn check_corruption_is_rejected(&self) -> Result<(), ConformanceError> {
        let state = self.train(0, None)?.state;
        let offsets = (0..16).map(|part| part * state.len() / 16);
        for offset in offsets {
            let mut changed = state.clone();
            changed[offset] ^= 0x55;
            for corrupt in [&state[..offset], &changed] {
                let result = self.train(1, Some(corrupt));
                if !matches!(result, Err(UnitError::BadState { .. })) {
                    return Err(ConformanceError::CorruptionAccepted(offset));
                }
            }
        }
        Ok(())
    }

    /// Every batch is reported, a stop takes effect within one batch, and a stopped unit gives the
    /// usual result when it is run again.
    fn check_stopping<T: PartialEq>(
        &self,
        step: &'static str,
        run: impl Fn(&Unit<'_>) -> Result<T, UnitError>,
    ) -> Result<(), ConformanceError> {
        let state = self.train(0, None)?.state;
        let unit = self.unit(1, Some(&state));
        let [completed, stopped] = [Progress::default(), Progress::default()];
        let result = run(&Unit { progress: &completed, ..unit })?;
        let done = completed.done();
        let expected = completed.expected();
        if done == 0 || done != expected {
            return Err(ConformanceError::BatchesUnreported { step, done, expected });
        }
        stopped.stop();
        let ended = run(&Unit { progress: &stopped, ..unit });
        // A program may report several batches at once.
        let continued = stopped.done() != 1 && self.family.program().is_none();
        if !matches!(ended, Err(UnitError::Stopped)) || continued {
            return Err(ConformanceError::StopIgnored(step));
        }
        if run(&unit)? != result {
            return Err(ConformanceError::Nondeterministic(step));
        }
        Ok(())
    }
}

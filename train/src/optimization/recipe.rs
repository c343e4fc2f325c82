//! The training recipe: the hyperparameters that all neural families share. Knows no network.

use crate::UnitError;
use crate::optimization::loss::Criterion;
use crate::optimization::rule::UpdateRule;
use crate::optimization::schedule::{SCHEDULE_SHAPES, Schedule, ScheduleShape};
use crate::settings::Settings;
use wallaby_core::parameter::{Accepts, Parameter};
use wallaby_core::space::{Domain, Scale};
use wallaby_core::value::{Config, Value};

/// The parameter for the length of the learning-rate schedule. It defaults to the number of epochs
/// of a whole trial.
pub const SCHEDULE_EPOCHS: &str = "schedule_epochs";

/// How one trial is trained.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Recipe {
    /// The optimizer with its settings.
    pub(crate) rule: UpdateRule,
    pub(crate) schedule: Schedule,
    /// Rows of a mini-batch; the last one of a pass may be smaller.
    pub(crate) batch_rows: usize,
    pub(crate) criterion: Criterion,
    /// Whether class weights are inverse to class frequency.
    pub(crate) balances_classes: bool,
    /// The maximum gradient norm.
    pub(crate) clip: Option<f64>,
    /// The decay of the weights' moving average, which then makes the predictions.
    pub(crate) average: Option<f64>,
}

impl Recipe {
    /// The hyperparameters that it is read from. Few are searched by default: each one costs
    /// trials, and the learning rate matters most (Goodfellow et al., Deep Learning, 2016, section
    /// 11.4.1). Weight decay is not searched, since dropout already regularises.
    pub(crate) fn parameters() -> Vec<Parameter> {
        let rates = Domain::Float { low: 1e-4, high: 3e-2, scale: Scale::Log, points: Some(6) };
        let sizes = Domain::of([16, 32, 64, 128].map(Value::Int).into());
        let float = |low, high| Accepts::Float { low, high, open: false };
        let rate = float(SINGLE_MIN, SINGLE_MAX);
        let fraction = float(0.0, ALMOST_ONE);
        let shapes = Accepts::Words(SCHEDULE_SHAPES.iter().map(|(name, _)| *name).collect());
        let weights = Accepts::Words(vec!["equal", "balanced"]);
        let epochs = Accepts::Int { low: 1, high: 1_000_000 };
        vec![
            Parameter::new("optimizer", Accepts::Words(OPTIMIZERS.to_vec()), "adam", OPTIMIZER)
                .shaping(),
            Parameter::new("learning_rate", rate, 1e-3, "Learning rate of the optimizer.")
                .searched(rates),
            Parameter::new("schedule", shapes, "constant", SCHEDULE),
            Parameter::new(SCHEDULE_EPOCHS, epochs, 10, SCHEDULE_LENGTH).of_whole_trial(),
            Parameter::new("warmup", float(0.0, 1.0), 0.0, WARMUP),
            Parameter::new("momentum", fraction.clone(), 0.9, "Momentum of sgd and rmsprop."),
            Parameter::new("weight_decay", float(0.0, SINGLE_MAX), 0.0, WEIGHT_DECAY),
            Parameter::new("beta1", fraction.clone(), 0.9, BETA1),
            Parameter::new("beta2", fraction.clone(), 0.999, BETA2),
            Parameter::new("epsilon", float(EPSILON_MIN, 1.0), 1e-8, EPSILON),
            Parameter::new("clip", float(0.0, SINGLE_MAX), 0.0, CLIP),
            Parameter::new("average", fraction, 0.0, AVERAGE).shaping(),
            Parameter::new("batch_size", SIZES, 32, "Rows per mini-batch.").searched(sizes),
            Parameter::new("class_weights", weights, "equal", CLASS_WEIGHTS),
            Parameter::new("label_smoothing", float(0.0, 0.9), 0.0, LABEL_SMOOTHING),
            Parameter::new("huber", float(0.0, SINGLE_MAX), 0.0, HUBER),
        ]
    }

    /// Reads it from a completed configuration.
    pub(crate) fn read(config: &Config) -> Result<Self, UnitError> {
        let settings = Settings(config);
        settings.check(&Self::parameters())?;
        let positive =
            |name| Ok::<_, UnitError>(Some(settings.number(name)?).filter(|value| *value > 0.0));
        let shape = settings.string("schedule")?;
        let shape = SCHEDULE_SHAPES.iter().find(|(name, _)| *name == shape);
        Ok(Self {
            rule: rule(settings)?,
            schedule: Schedule {
                shape: shape.map_or(ScheduleShape::Constant, |(_, shape)| *shape),
                warmup: settings.number("warmup")?,
                epochs: settings.number(SCHEDULE_EPOCHS)?,
            },
            batch_rows: settings.count("batch_size")?,
            criterion: Criterion {
                weights: Vec::new(),
                smoothing: settings.number("label_smoothing")? as f32,
                huber: settings.number("huber")?,
            },
            balances_classes: settings.string("class_weights")? == "balanced",
            clip: positive("clip")?,
            average: positive("average")?,
        })
    }
}

fn rule(settings: Settings<'_>) -> Result<UpdateRule, UnitError> {
    let number = |name| settings.number(name);
    let learning_rate = number("learning_rate")?;
    let weight_decay = number("weight_decay")?;
    let momentum = number("momentum")?;
    let epsilon = number("epsilon")?;
    let beta1 = number("beta1")?;
    let beta2 = number("beta2")?;
    Ok(match settings.string("optimizer")? {
        "sgd" => UpdateRule::Sgd { learning_rate, weight_decay, momentum },
        "rmsprop" => UpdateRule::Rmsprop { learning_rate, weight_decay, momentum, beta2, epsilon },
        "lion" => UpdateRule::Lion { learning_rate, weight_decay, beta1, beta2 },
        adam => {
            let decoupled = adam == "adamw";
            UpdateRule::Adam { learning_rate, weight_decay, decoupled, beta1, beta2, epsilon }
        }
    })
}

const OPTIMIZERS: &[&str] = &["sgd", "adam", "adamw", "rmsprop", "lion"];
const SIZES: Accepts = Accepts::Int { low: 1, high: 65_536 };

const OPTIMIZER: &str = "Optimizer; lion needs a third of adam's learning rate or less.";
const SCHEDULE: &str =
    "Learning rate schedule; step divides the rate by 10 at 50 % and again at 75 %.";
const SCHEDULE_LENGTH: &str =
    "Length of the schedule in epochs; default: `budget.epochs` at the study's start.";
const WARMUP: &str = "Fraction of the schedule spent on linear warmup from 0.";
const WEIGHT_DECAY: &str =
    "L2 penalty in the gradient (sgd, adam, rmsprop), decoupled decay (adamw, lion).";
const BETA1: &str = "First-moment decay of adam, adamw and lion.";
const BETA2: &str = "Second-moment decay of adam, adamw and rmsprop; momentum decay of lion.";
const EPSILON: &str = "Added to the denominator of adam, adamw and rmsprop.";
const CLIP: &str = "Maximum gradient norm; 0 disables clipping.";
const AVERAGE: &str = "Per-step decay, such as 0.99, of an exponential moving average (EMA) of the weights, used \
     for validation and prediction; 0 disables it.";
const CLASS_WEIGHTS: &str =
    "Class weights in the training loss; balanced is inverse to class frequency.";
const LABEL_SMOOTHING: &str =
    "Label smoothing: the probability mass spread evenly over all classes.";
const HUBER: &str = "Huber loss threshold for regression, in standard deviations of the target; 0 uses squared \
     error.";

/// About the smallest normal `f32`, rounded up to a power of ten. Smaller values lose precision,
/// then underflow.
const SINGLE_MIN: f64 = 1e-37;

/// The largest power of ten that an `f32` holds.
const SINGLE_MAX: f64 = 1e38;

/// A smaller epsilon may underflow in single precision and leave 0 / 0.
const EPSILON_MIN: f64 = 1e-30;

/// Below one in single precision too.
const ALMOST_ONE: f64 = 0.999_999;

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_core::parameter::complete;

    #[test]
    fn the_defaults_are_accepted() {
        let config = complete(&Recipe::parameters(), &Config::new());
        let recipe = Recipe::read(&config).unwrap();
        assert_eq!(recipe.batch_rows, 32);
        assert_eq!(recipe.rule.name(), "adam");
    }

    fn error_for(name: &str, value: f64) -> String {
        let overrides = Config::from([(name.to_owned(), Value::Float(value))]);
        Recipe::read(&complete(&Recipe::parameters(), &overrides)).unwrap_err().to_string()
    }

    #[test]
    fn zero_learning_rate_is_rejected() {
        let expected = "parameter learning_rate is 0, expected a number from 1e-37 to 1e38";
        assert_eq!(error_for("learning_rate", 0.0), expected);
    }

    #[test]
    fn rates_outside_single_precision_are_rejected() {
        assert!(error_for("learning_rate", 1e39).contains("expected a number from 1e-37 to 1e38"));
        assert!(error_for("learning_rate", 1e-50).contains("expected a number from 1e-37 to 1e38"));
        assert!(error_for("weight_decay", 1e39).contains("expected a number from 0 to 1e38"));
        assert!((SINGLE_MIN as f32).is_normal() && (SINGLE_MAX as f32).is_finite());
    }
}

//! `search.policy`: a name, or a table with a name and settings.

use super::field::{EnumNames, Field};
use super::section::Section;
use super::sink::DiagnosticSink;
use super::tree::NodeValue;
use serde_json::{Map, Value as Json};
use std::ops::RangeInclusive;
use wallaby_core::policy::{Auto, Halving};
use wallaby_core::spec::{AUTO_COHORT, COHORT, ETA, Explore, MIN_TRIALS, PolicyKind};

/// The policies by name, with their default settings. Settings that are 0 here are derived from the
/// budget.
const POLICIES: &EnumNames<PolicyKind> = &[
    ("none", PolicyKind::None),
    ("auto", PolicyKind::Auto { min_epochs: 0, cohort: 0 }),
    ("median", PolicyKind::Median { grace_epochs: 0, min_trials: 5 }),
    ("halving", PolicyKind::Halving { min_epochs: 0, eta: 3, cohort: 0 }),
    ("hyperband", PolicyKind::Hyperband { min_epochs: 0, eta: 3, epochs: 0, trials: None }),
    ("asha", PolicyKind::Asha { min_epochs: 0, eta: 3 }),
    ("pbt", PolicyKind::Population { size: 0, interval: 0, explore: Explore::Perturb }),
    ("pb2", PolicyKind::Population { size: 0, interval: 0, explore: Explore::Bandit }),
];

/// The default number of exploit/explore rounds of a population, if there are enough epochs.
const DEFAULT_ROUNDS: u32 = 10;

/// The parts of the budget that a policy's settings depend on.
#[derive(Clone, Copy)]
pub(super) struct PolicyBudget {
    pub(super) trials: Option<u32>,
    /// The number of trials, which is that of a grid's points if there is no smaller budget.
    pub(super) planned_trials: u32,
    pub(super) epochs: u32,
    /// The default for the first epoch after which a trial may be pruned.
    pub(super) first_rung: u32,
}

/// Parses the policy in `field`. No setting may exceed a trial's epochs.
pub(super) fn check(
    field: &Field<'_>,
    policy_budget: PolicyBudget,
    report: &mut DiagnosticSink,
) -> Option<PolicyKind> {
    let section = match &field.node.content {
        NodeValue::Table(_) => Some(Section::from_field(field, report)),
        _ => None,
    };
    let kind = match &section {
        None => field.enum_value(POLICIES, report),
        Some(section) => {
            let names: Vec<&str> = POLICIES.iter().map(|(name, _)| *name).collect();
            let expected = format!("one of {}", names.join(", "));
            let name = section.require("name", &expected, report)?;
            name.enum_value(POLICIES, report)
        }
    }?;
    let mut known = vec!["name"];
    let mut setting = |key, range: RangeInclusive<u32>, default: u32| {
        known.push(key);
        let field = section.as_ref().and_then(|section| section.get(key));
        field.and_then(|field| field.integer(range, report)).unwrap_or(default)
    };
    let PolicyBudget { trials, planned_trials, epochs, first_rung } = policy_budget;
    let kind = match kind {
        PolicyKind::None => PolicyKind::None,
        PolicyKind::Auto { .. } => {
            let min_epochs = setting("min_epochs", 1..=epochs, first_rung_of_auto(policy_budget));
            let cohort = setting("cohort", AUTO_COHORT, Auto::default_cohort(min_epochs, epochs));
            PolicyKind::Auto { min_epochs, cohort }
        }
        PolicyKind::Median { min_trials, .. } => PolicyKind::Median {
            grace_epochs: setting("grace_epochs", 1..=epochs, first_rung),
            min_trials: setting("min_trials", MIN_TRIALS, min_trials),
        },
        PolicyKind::Halving { eta, .. } => {
            let min_epochs = setting("min_epochs", 1..=epochs, first_rung);
            let eta = setting("eta", ETA, eta);
            let cohort = Halving::usual_cohort(min_epochs, eta, epochs);
            let cohort = setting("cohort", COHORT, cohort);
            PolicyKind::Halving { min_epochs, eta, cohort }
        }
        PolicyKind::Hyperband { eta, .. } => {
            let min_epochs = setting("min_epochs", 1..=epochs, first_rung);
            PolicyKind::hyperband(min_epochs, setting("eta", ETA, eta), epochs, planned_trials)
        }
        PolicyKind::Asha { eta, .. } => PolicyKind::Asha {
            min_epochs: setting("min_epochs", 1..=epochs, first_rung),
            eta: setting("eta", ETA, eta),
        },
        PolicyKind::Population { explore, .. } => PolicyKind::Population {
            size: trials.unwrap_or_default(),
            interval: setting("interval", 1..=epochs, default_interval(epochs)),
            explore,
        },
    };
    if let Some(section) = &section {
        section.reject_keys_except(&known, report);
    }
    if let PolicyKind::Population { size: 0 | 1, .. } = kind {
        field.reject_key(
            "compares trials with each other, expected budget.trials = 2 or more",
            report,
        );
        return None;
    }
    Some(kind)
}

/// `auto` with its default settings.
pub(super) fn auto(budget: PolicyBudget) -> PolicyKind {
    let min_epochs = first_rung_of_auto(budget);
    PolicyKind::Auto { min_epochs, cohort: Auto::default_cohort(min_epochs, budget.epochs) }
}

fn first_rung_of_auto(budget: PolicyBudget) -> u32 {
    budget.first_rung.max(Auto::default_min_epochs(budget.epochs))
}

fn default_interval(epochs: u32) -> u32 {
    epochs.div_ceil(DEFAULT_ROUNDS)
}

/// A policy's name and settings, as a study file spells them.
pub(crate) fn name_and_settings(policy: PolicyKind) -> (&'static str, Vec<(&'static str, u32)>) {
    match policy {
        PolicyKind::None => ("none", vec![]),
        PolicyKind::Auto { min_epochs, cohort } => {
            ("auto", vec![("min_epochs", min_epochs), ("cohort", cohort)])
        }
        PolicyKind::Median { grace_epochs, min_trials } => {
            ("median", vec![("grace_epochs", grace_epochs), ("min_trials", min_trials)])
        }
        PolicyKind::Halving { min_epochs, eta, cohort } => {
            ("halving", vec![("min_epochs", min_epochs), ("eta", eta), ("cohort", cohort)])
        }
        PolicyKind::Hyperband { min_epochs, eta, .. } => {
            ("hyperband", vec![("min_epochs", min_epochs), ("eta", eta)])
        }
        PolicyKind::Asha { min_epochs, eta } => {
            ("asha", vec![("min_epochs", min_epochs), ("eta", eta)])
        }
        PolicyKind::Population { interval, explore, .. } => {
            let name = if explore == Explore::Bandit { "pb2" } else { "pbt" };
            (name, vec![("interval", interval)])
        }
    }
}

/// Whether a setting has the value that follows from the epoch budget.
pub(super) fn is_derived(policy: PolicyKind, epochs: u32, (key, value): &(&str, u32)) -> bool {
    match policy {
        PolicyKind::Halving { min_epochs, eta, .. } => {
            *key == "cohort" && *value == Halving::usual_cohort(min_epochs, eta, epochs)
        }
        PolicyKind::Auto { min_epochs, .. } => {
            *key == "cohort" && *value == Auto::default_cohort(min_epochs, epochs)
        }
        PolicyKind::Population { .. } => *value == default_interval(epochs),
        _ => false,
    }
}

/// A policy as a table, without the settings that are derived from the epoch budget.
pub(super) fn canonical(policy: PolicyKind, epochs: u32) -> Json {
    let (name, settings) = name_and_settings(policy);
    let settings = settings.into_iter().filter(|setting| !is_derived(policy, epochs, setting));
    let settings = settings.map(|(key, value)| (key.to_owned(), value.into()));
    let name = ("name".to_owned(), Json::from(name));
    Json::Object(std::iter::once(name).chain(settings).collect::<Map<_, _>>())
}

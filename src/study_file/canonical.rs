//! The effective study as JSON: overrides applied, defaults filled in, keys in a fixed order.
//! Parsing it gives the same study, and its digest identifies everything that determines the
//! result.

use super::StudyFile;
use super::domains::SCALES;
use super::dynamic::DYNAMIC;
use super::field::enum_name;
use super::lag::{INPUTS, RULES, SLOTS};
use super::objective_section::{DIRECTIONS, RANKINGS};
use super::policy_section;
use super::run_section::{DEVICES, ORDERS};
use super::search_section::{SAMPLERS, sampler_name};
use crate::format::json;
use serde::Serialize;
use serde_json::{Map, Value as Json};
use std::collections::BTreeMap;
use wallaby_core::constraint::Constraint;
use wallaby_core::ids::Digest;
use wallaby_core::search::LagRule;
use wallaby_core::space::{Domain, Scale};
use wallaby_core::spec::{self, Inputs};
use wallaby_core::value::Value;
use wallaby_programs::FOLDER;
use wallaby_train::SCHEDULE_EPOCHS;

impl StudyFile {
    /// The whole effective study as JSON, for the journal. [`StudyFile::parse`] of it gives the
    /// same study, wherever the text is read.
    pub fn canonical(&self) -> String {
        to_json(&StudyDocument::of(self))
    }

    /// A digest of the settings that determine the result. Excludes the paths of data and programs,
    /// `budget.stall`, and the keys of `[run]` that do not affect results.
    pub fn fingerprint(&self) -> Digest {
        let mut study = StudyDocument::of(self);
        study.data = self.data.without_paths();
        study.model.remove(FOLDER);
        study.budget.stall = None;
        study.run.slots = None;
        study.run.device = None;
        study.run.memory = None;
        study.run.tensorboard = false;
        study.run.webhook = None;
        study.run.preemptible = None;
        Digest::of(to_json(&study).as_bytes())
    }
}

fn to_json(study: &StudyDocument<'_>) -> String {
    serde_json::to_string_pretty(study).expect("keys are texts and numbers are finite")
}

#[derive(Serialize)]
struct StudyDocument<'a> {
    study: StudySection<'a>,
    #[serde(skip_serializing_if = "Map::is_empty")]
    data: Map<String, Json>,
    model: BTreeMap<&'a str, Json>,
    search: SearchDocument<'a>,
    #[serde(skip_serializing_if = "ObjectiveDocument::is_empty")]
    objective: ObjectiveDocument,
    budget: BudgetDocument,
    run: RunDocument,
    #[serde(skip_serializing_if = "Map::is_empty")]
    resources: Map<String, Json>,
    #[serde(skip_serializing_if = "Map::is_empty")]
    code: Map<String, Json>,
}

#[derive(Serialize)]
struct StudySection<'a> {
    name: &'a str,
    seed: u64,
}

#[derive(Serialize)]
struct SearchDocument<'a> {
    sampler: &'static str,
    policy: Json,
    #[serde(skip_serializing_if = "Option::is_none")]
    patience: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    concurrency: Option<u32>,
    order: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    lag: Option<Json>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lag_rule: Option<&'static str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    first: Vec<BTreeMap<&'a str, Json>>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    known: &'a [String],
    #[serde(skip_serializing_if = "Vec::is_empty")]
    constraints: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mutable: Option<Vec<&'a String>>,
    space: SpaceDocument<'a>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum SpaceDocument<'a> {
    Declared(BTreeMap<&'a str, DomainDocument<'a>>),
    Dynamic(&'static str),
}

#[derive(Serialize)]
#[serde(untagged)]
enum DomainDocument<'a> {
    List(Vec<Json>),
    Range(Range<'a>),
}

#[derive(Serialize)]
struct Range<'a> {
    #[serde(flatten)]
    values: Values,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    when: BTreeMap<&'a str, Vec<Json>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    guess: Option<Json>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Values {
    Listed {
        values: Vec<Json>,
        ordered: bool,
    },
    Between {
        low: Json,
        high: Json,
        #[serde(skip_serializing_if = "Option::is_none")]
        scale: Option<&'static str>,
        #[serde(skip_serializing_if = "Option::is_none")]
        step: Option<f64>,
        #[serde(skip_serializing_if = "Option::is_none")]
        points: Option<u32>,
    },
}

#[derive(Serialize)]
struct ObjectiveDocument {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    metric: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    direction: Vec<&'static str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    limits: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    epoch: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    keep: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    average: Option<u32>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pattern: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    file: Option<String>,
}

#[derive(Serialize)]
struct BudgetDocument {
    #[serde(skip_serializing_if = "Option::is_none")]
    trials: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    trainings: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    repeats: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    node_failures: Option<u32>,
    epochs: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    wall_clock: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    compute: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    target: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stall: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    trial_timeout: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    grace_period: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    progress: Option<Json>,
}

#[derive(Serialize)]
struct RunDocument {
    #[serde(skip_serializing_if = "Option::is_none")]
    slots: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    device: Option<&'static str>,
    order: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    numerics: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    speculative: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    preemptible: Option<Json>,
    #[serde(skip_serializing_if = "Option::is_none")]
    memory: Option<u64>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    tensorboard: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    webhook: Option<String>,
}

impl<'a> StudyDocument<'a> {
    fn of(file: &'a StudyFile) -> Self {
        // Families share the meaning of a parameter name. A searched family appears in the space
        // instead.
        let fixed = file.models.0.iter().flatten();
        let fixed = fixed.filter(|(name, _)| !file.search.space.domains.contains_key(*name));
        // Omit values derived from the budget, so that a budget change is the only difference.
        let epochs = Value::Int(file.budget.epochs.into());
        let is_derived = |name: &str, value: &Value| name == SCHEDULE_EPOCHS && *value == epochs;
        let fixed = fixed.filter(|(name, value)| !is_derived(name, value));
        let parameters = fixed.map(|(name, value)| (name.as_str(), json::value(value)));
        let seconds = |seconds: u64| format!("{seconds}s");
        let program = file.program.as_ref();
        let [mut resources, code] = program.map(|program| program.canonical()).unwrap_or_default();
        resources.extend(
            file.run.selector.iter().map(|it| ("labels".to_owned(), serde_json::json!(it.0))),
        );
        let mut search = SearchDocument::of(
            &file.search,
            &file.known,
            file.budget.epochs,
            file.workload().is_user_code(),
        );
        if let Some(dynamic) = program.and_then(|program| program.spec.dynamic.as_ref()) {
            search.space = SpaceDocument::Dynamic(DYNAMIC);
            search.sampler =
                if dynamic.chooses_sampler { enum_name(SAMPLERS, &None) } else { search.sampler };
        }
        Self {
            resources,
            code,
            study: StudySection { name: &file.name, seed: file.seed },
            data: file.data.canonical(),
            model: parameters.collect(),
            search,
            objective: ObjectiveDocument::of(file),
            budget: BudgetDocument {
                trials: file.budget.trials,
                trainings: file.budget.trainings,
                repeats: file.budget.repeats,
                node_failures: file.budget.node_failures,
                epochs: file.budget.epochs,
                wall_clock: file.budget.wall_clock_seconds.map(seconds),
                compute: file.budget.compute_seconds.map(seconds),
                target: file.budget.target,
                stall: Some(seconds(file.budget.stall_seconds.into())),
                trial_timeout: file.budget.trial_timeout_seconds.map(seconds),
                progress: program
                    .and_then(|program| program.spec.progress.as_ref())
                    .map(|axis| serde_json::json!({"name": axis.name, "every": axis.every})),
                grace_period: program
                    .and_then(|program| Some(seconds(program.spec.grace_seconds?.into()))),
            },
            run: RunDocument {
                slots: file.run.slots,
                device: Some(enum_name(DEVICES, &file.run.device)),
                order: enum_name(ORDERS, &file.run.order),
                numerics: file.run.mixed_numerics.then_some("mixed"),
                speculative: (!file.run.speculative).then_some(false),
                preemptible: match file.run.preemptible {
                    Some(spec::Preemptible::Observed) => Some("auto".into()),
                    Some(spec::Preemptible::Stated) => Some(true.into()),
                    None => file.workload().keeps_slots().then_some(false.into()),
                },
                memory: file.run.memory,
                tensorboard: file.run.tensorboard,
                webhook: file.run.webhook.clone(),
            },
        }
    }
}

impl<'a> SearchDocument<'a> {
    fn of(search: &'a spec::Search, known: &'a [String], epochs: u32, is_program: bool) -> Self {
        let mutates = is_program && matches!(search.policy, spec::PolicyKind::Population { .. });
        let mutable = search.space.domains.keys().filter(|name| !search.shaping.contains(*name));
        let lag = match search.inputs {
            Inputs::Named { .. } if search.lag_rule() == LagRule::Slots => Some(SLOTS.into()),
            Inputs::Named { lag } => Some(lag.into()),
            Inputs::Arrived => None,
        };
        let first = search.first.iter().map(|config| {
            config.iter().map(|(name, value)| (name.as_str(), json::value(value))).collect()
        });
        let space = search.space.domains.iter().map(|(name, domain)| {
            let conditions = search.space.conditions.get(name).into_iter().flatten();
            let when = conditions.map(|condition| {
                let values = condition.values.iter().map(json::value).collect();
                (condition.parameter.as_str(), values)
            });
            let when: BTreeMap<&str, Vec<Json>> = when.collect();
            let guess = search.guess.as_ref().and_then(|guess| guess.get(name)).map(json::value);
            let searched = match domain {
                Domain::Choice(values) | Domain::Ordered(values)
                    if when.is_empty()
                        && guess.is_none()
                        && Domain::of(values.clone()) == *domain =>
                {
                    DomainDocument::List(values.iter().map(json::value).collect())
                }
                _ => DomainDocument::Range(Range { values: Values::of(domain), when, guess }),
            };
            (name.as_str(), searched)
        });
        Self {
            sampler: sampler_name(search),
            policy: policy_section::canonical(search.policy, epochs),
            patience: search.patience,
            concurrency: search.concurrency,
            order: enum_name(INPUTS, &lag.is_some()),
            lag,
            lag_rule: Some(search.lag_rule())
                .filter(|rule| *rule == LagRule::Growing)
                .map(|rule| enum_name(RULES, &rule)),
            first: first.collect(),
            known,
            constraints: texts(&search.space.constraints),
            mutable: mutates.then(|| mutable.collect()),
            space: SpaceDocument::Declared(space.collect()),
        }
    }
}

fn texts(constraints: &[Constraint]) -> Vec<String> {
    constraints.iter().map(ToString::to_string).collect()
}

impl ObjectiveDocument {
    fn of(file: &StudyFile) -> Self {
        let section = &file.objective;
        let directions =
            section.directions.iter().map(|direction| enum_name(DIRECTIONS, direction));
        Self {
            metric: section.metrics.clone(),
            direction: directions.collect(),
            limits: texts(&section.limits),
            epoch: section.epoch.map(|ranking| enum_name(RANKINGS, &ranking)),
            keep: section.keep,
            average: section.average,
            file: file.program.as_ref().and_then(|program| program.spec.metrics_file.clone()),
            pattern: file
                .program
                .iter()
                .flat_map(|program| program.spec.patterns.clone())
                .collect(),
        }
    }

    fn is_empty(&self) -> bool {
        self.metric.is_empty()
            && self.direction.is_empty()
            && self.limits.is_empty()
            && self.epoch.is_none()
            && self.keep.is_none()
            && self.average.is_none()
    }
}

impl Values {
    fn of(domain: &Domain) -> Self {
        let (low, high, scale, points) = match domain {
            Domain::Choice(values) | Domain::Ordered(values) => {
                let ordered = matches!(domain, Domain::Ordered(_));
                return Self::Listed { values: values.iter().map(json::value).collect(), ordered };
            }
            Domain::Int { low, high, scale, points } => {
                ((*low).into(), (*high).into(), *scale, *points)
            }
            Domain::Float { low, high, scale, points } => {
                ((*low).into(), (*high).into(), *scale, *points)
            }
        };
        let (scale, step) = match scale {
            Scale::Step(step) => (None, Some(step)),
            scale => (Some(enum_name(SCALES, &scale)), None),
        };
        Self::Between { low, high, scale, step, points }
    }
}

//! The first record of a study in format 1: its specification, study file and fitted preprocessing.

use super::records::{Result, renumbered};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::path::Path;
use wallaby_core::ids::Digest;
use wallaby_core::models::{FAMILY, Models};
use wallaby_core::record::{self, Manifest};
use wallaby_core::space;
use wallaby_core::spec::{self, Budget, Inputs, Objective, PolicyKind};
use wallaby_core::value::{Config, Value};

renumbered!(Sampler => spec::SamplerKind { Grid, Random, Sobol });
renumbered!(Direction => spec::Direction { Maximize, Minimize });
renumbered!(Order => spec::PartitionOrder { Rotation, Free });

/// Digest, rows and bytes.
type Blob = (Digest, u64, u64);

/// Flattened: postcard does not mark where a nested struct starts.
#[derive(Deserialize)]
pub(super) struct Creation {
    name: String,
    seed: u64,
    pub(super) family: String,
    model: Config,
    space: BTreeMap<String, Domain>,
    sampler: Sampler,
    policy: Policy,
    concurrency: Option<u32>,
    metric: String,
    direction: Direction,
    trials: Option<u32>,
    epochs: u32,
    wall_clock_seconds: Option<u64>,
    order: Order,
    partitions: Vec<Blob>,
    validation: Blob,
    facts: String,
    document: String,
    fingerprint: Digest,
}

#[derive(Deserialize)]
enum Policy {
    None,
    Median(u32, u32),
    Asha(u32, u32),
}

#[derive(Deserialize)]
enum Domain {
    Choice(Vec<Value>),
    Int(i64, i64, bool, Option<u32>),
    Float(f64, f64, bool, Option<u32>),
}

impl From<Domain> for space::Domain {
    fn from(old: Domain) -> Self {
        let scale = |log| if log { space::Scale::Log } else { space::Scale::Linear };
        match old {
            Domain::Choice(values) => Self::Choice(values),
            Domain::Int(low, high, log, points) => {
                Self::Int { low, high, scale: scale(log), points }
            }
            Domain::Float(low, high, log, points) => {
                Self::Float { low, high, scale: scale(log), points }
            }
        }
    }
}

impl Creation {
    pub(super) fn convert(mut self) -> Result<record::Creation> {
        let space = self.space.into_iter().map(|(name, domain)| (name, domain.into())).collect();
        let mut spec = spec::Spec::new(&self.name, space, 0, self.epochs);
        self.model.insert(FAMILY.to_owned(), Value::Text(self.family));
        spec.models = Models(vec![self.model]);
        spec.seed = self.seed;
        spec.order = self.order.into();
        spec.objective = Objective { metric: self.metric, direction: self.direction.into() };
        let trials = self.trials;
        let wall_clock_seconds = self.wall_clock_seconds;
        spec.budget = Budget { trials, wall_clock_seconds, ..spec.budget };
        spec.search.sampler = self.sampler.into();
        spec.search.concurrency = self.concurrency;
        spec.search.inputs = Inputs::Arrived;
        spec.search.policy = match self.policy {
            Policy::None => PolicyKind::None,
            Policy::Median(grace_epochs, min_trials) => {
                PolicyKind::Median { grace_epochs, min_trials }
            }
            Policy::Asha(min_epochs, eta) => PolicyKind::Asha { min_epochs, eta },
        };
        let document = document(serde_json::from_str(&self.document)?);
        let blob = |(digest, rows, bytes): Blob| record::Blob { digest, rows, bytes };
        let manifest = Manifest {
            partitions: self.partitions.into_iter().map(blob).collect(),
            validation: blob(self.validation),
            test: None,
            problem: facts(&serde_json::from_str(&self.facts)?, &document["data"]["target"])?,
            code: None,
            shards: None,
        };
        let document = format!("{document:#}");
        let fingerprint = self.fingerprint;
        Ok(record::Creation { spec, manifest, document, fingerprint, stated: None, revision: None })
    }
}

/// The study file in today's keys, with explicit values for what format 1 did implicitly.
pub(super) fn document(mut study: Json) -> Json {
    if let Some(Json::Object(data)) = study.get_mut("data") {
        if let (Some(Json::String(folder)), Some(Json::String(path))) =
            (data.remove("folder"), data.get_mut("path"))
        {
            *path = Path::new(&folder).join(&path).display().to_string();
        }
        let scaled = data.remove("standardize") != Some(Json::Bool(false));
        data.insert("scaling".into(), json!(if scaled { "deviation" } else { "none" }));
        data.insert("decimal".into(), json!("."));
    }
    if let Some(Json::Object(search)) = study.get_mut("search") {
        search.insert("order".into(), json!("arrival"));
    }
    study
}

/// The problem and the fitted transform, in the JSON of format 2.
fn facts(old: &Json, target: &Json) -> Result<String> {
    let problem = &old["problem"];
    let scaling = &old["scaling"];
    let features = problem["features"].as_array().ok_or("no features")?;
    // Positions matter only for files without a header, whose columns are named after them.
    let position = |name: &str| name.strip_prefix("column_")?.parse().ok();
    let target = target.as_i64().or_else(|| position(target.as_str()?)).unwrap_or(-1);
    let target = target.rem_euclid(features.len() as i64 + 1) as usize;
    let column = |(index, name): (usize, &Json)| {
        let scale = match scaling["deviations"][index].as_f64() {
            None => json!({"scaling": "none"}),
            Some(deviation) => {
                // A feature that was constant in training was 0 for any value.
                let deviation = if deviation > 0.0 { deviation } else { f64::MAX };
                json!({"scaling": "deviation", "mean": scaling["means"][index], "deviation": deviation})
            }
        };
        let place = index + usize::from(index >= target);
        json!({"name": name, "place": place, "becomes": "number", "scale": scale, "gaps": false})
    };
    let columns: Vec<Json> = features.iter().enumerate().map(column).collect();
    let facts = json!({
        "problem": {
            "inputs": {"numbers": features, "categories": [], "steps": 1},
            "task": problem["task"],
            "target": problem["target"],
            "target_scaling": problem["target_scaling"],
        },
        "transform": {
            "version": 1,
            "notation": {"missing": [], "decimal": ".", "dates": [], "plain": true},
            "columns": columns,
            "steps": 1,
            "horizon": 0,
        },
    });
    Ok(facts.to_string())
}

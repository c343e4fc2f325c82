//! Serves a function's `trial.suggest_*` calls, and collects them with its attributes for the
//! journal.

use crate::job::json;
use crate::{Job, stored_name, value_of_json};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use std::collections::{BTreeMap, BTreeSet};
use wallaby_core::program::{Annotations, Suggestion};
use wallaby_core::space::{Domain, Scale};

/// These bound the journal's records.
const SUGGESTIONS_MAX: usize = 1000;
/// The most bytes of attributes that a trial's records hold.
pub const ATTRIBUTE_BYTES_MAX: usize = 64 << 10;

/// A call of `suggest_float`, `suggest_int` or `suggest_categorical`.
#[derive(Debug, Deserialize)]
pub struct SuggestRequest {
    name: String,
    #[serde(flatten)]
    values: Values,
}

impl SuggestRequest {
    /// The hyperparameter's stored name, and its domain.
    ///
    /// # Errors
    /// The domain is invalid; the message names the hyperparameter.
    pub fn parameter(&self) -> Result<(String, Domain), String> {
        let domain = self.values.domain().map_err(|reason| format!("{:?} {reason}", self.name))?;
        Ok((stored_name(&self.name), domain))
    }
}

/// The domain that a `suggest_*` call samples from.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Values {
    Choices(Vec<Json>),
    Int(Range<i64>),
    /// As strings, since JSON has no infinity.
    Float(Range<String>),
}

#[derive(Debug, Deserialize)]
struct Range<T> {
    low: T,
    high: T,
    step: Option<T>,
    log: bool,
}

impl Values {
    fn domain(&self) -> Result<Domain, String> {
        let scale = |step: Option<f64>, log| match step {
            Some(step) => Scale::Step(step),
            None if log => Scale::Log,
            None => Scale::Linear,
        };
        let domain = match self {
            Values::Choices(all) => Domain::Choice(all.iter().map(value_of_json).collect()),
            Values::Int(Range { low, high, step, log }) => {
                let scale = scale(step.map(|stride| stride as f64), *log);
                Domain::Int { low: *low, high: *high, scale, points: None }
            }
            Values::Float(Range { low, high, step, log }) => {
                let number = |text: &String| text.parse().unwrap_or(f64::NAN);
                let scale = scale(step.as_ref().map(number), *log);
                Domain::Float { low: number(low), high: number(high), scale, points: None }
            }
        };
        domain.check().map(|()| domain).map_err(|error| error.to_string())
    }
}

/// What one process has added to its trial.
#[derive(Debug, Default)]
pub(super) struct Annotator {
    /// The annotations that no unit has reported yet.
    new: Annotations,
    /// Each rank of a distributed trial asks for the same names.
    suggested: BTreeSet<String>,
    attribute_bytes: BTreeMap<String, usize>,
}

impl Annotator {
    /// Returns the response and a line for the log. The value is the sampler's if it has proposed
    /// one; otherwise it is derived from the trial's seed and the name.
    pub(super) fn suggest(&mut self, job: &Job<'_>, request: SuggestRequest) -> (Json, String) {
        let is_new = !self.suggested.contains(&request.name);
        let domain = match request.values.domain() {
            Ok(_) if is_new && self.suggested.len() >= SUGGESTIONS_MAX => {
                Err(format!("is one too many, expected at most {SUGGESTIONS_MAX} hyperparameters"))
            }
            domain => domain,
        };
        let domain = match domain {
            Ok(domain) => domain,
            Err(reason) => {
                return (json!({"error": format!("{:?} {reason}", request.name)}), String::new());
            }
        };
        let name = stored_name(&request.name);
        let drawn = || domain.at(job.seed.child("suggest").child(&name).unit_interval());
        let value = job
            .config
            .get(&name)
            .and_then(|proposed| domain.nearest(proposed))
            .unwrap_or_else(drawn);
        let response = match &domain {
            Domain::Choice(all) => {
                json!({"choice": all.iter().position(|choice| *choice == value)})
            }
            _ => json!({"value": json(&value)}),
        };
        if !self.suggested.insert(request.name.clone()) {
            return (response, String::new());
        }
        let line = format!("suggest: {} = {value}", request.name);
        job.hosting.trace.inspect(|trace| trace(&line));
        self.new.suggested.insert(name, Suggestion { domain, value });
        (response, line + "\n")
    }

    /// Returns a warning for each attribute that does not fit.
    pub(super) fn store(&mut self, attributes: BTreeMap<String, Json>) -> Vec<String> {
        let mut warnings = Vec::new();
        for (name, value) in attributes {
            let others =
                self.attribute_bytes.iter().filter(|entry| *entry.0 != name).map(|entry| entry.1);
            let mut text = value.to_string();
            let available = ATTRIBUTE_BYTES_MAX.saturating_sub(others.sum());
            if name.len() + text.len() > available {
                warnings.push(format!(
                    "attribute {name:?} is not kept: a trial has 64 KiB for them; save larger values in \
                     wallaby.folder()"
                ));
                if !self.attribute_bytes.contains_key(&name) {
                    continue;
                }
                // Its earlier value is outdated.
                text = Json::Null.to_string();
            }
            self.attribute_bytes.insert(name.clone(), name.len() + text.len());
            self.new.attributes.insert(name, text);
        }
        warnings
    }

    pub(super) fn take(&mut self) -> Option<Annotations> {
        Some(std::mem::take(&mut self.new))
            .filter(|annotations| *annotations != Annotations::default())
    }
}

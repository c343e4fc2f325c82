//! Converts core's values to JSON, for machine-readable output.

use serde::Serialize;
use serde_json::{Map, Number, Value as Json, json};
use std::collections::BTreeMap;
use wallaby_core::value::{Config, Value};

/// Pretty-prints JSON as commands do: one field per line, sorted by key.
pub(crate) fn text(value: impl Serialize) -> String {
    format!("{:#}\n", json!(value))
}

pub(crate) fn value(value: &Value) -> Json {
    match value {
        Value::Null => Json::Null,
        Value::Bool(flag) => json!(flag),
        Value::Int(number) => json!(number),
        Value::Float(number) => Number::from_f64(*number).map_or(Json::Null, Json::Number),
        Value::Text(text) => json!(text),
        Value::List(list) => Json::Array(list.iter().map(self::value).collect()),
    }
}

pub(crate) fn config(config: &Config) -> Json {
    let pairs = config.iter().map(|(name, v)| (name.clone(), value(v)));
    Json::Object(pairs.collect::<Map<_, _>>())
}

pub(crate) fn metrics(metrics: &BTreeMap<String, f64>) -> Json {
    json!(metrics)
}

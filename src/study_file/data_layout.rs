//! The keys of `[data]` that decide in which form a class gets its data.

use super::data_section::column;
use super::field::Field;
use super::section::Section;
use super::sink::DiagnosticSink;
use super::tree::NodeValue;
use wallaby_data::raw::RawSpec;

/// The keys that apply to the user's own files.
const FILES_KEYS: [&str; 10] = [
    "shuffle_partitions",
    "companions",
    "path",
    "folder",
    "format",
    "validation",
    "test",
    "partitions",
    "partitions_per_epoch",
    "replicas",
];

const PREPROCESSING_KEYS: [&str; 10] = [
    "scaling",
    "standardize",
    "rare",
    "window",
    "horizon",
    "size",
    "dates",
    "missing",
    "present",
    "decimal",
];

/// The form in which a model gets its data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum DataLayout {
    /// Scaled and encoded.
    Preprocessed,
    /// A table without preprocessing.
    Raw(RawSpec),
    /// The user's files, unopened.
    Files,
}

pub(super) fn is_multi_target(target: &Field<'_>) -> bool {
    matches!(&target.node.content, NodeValue::List(items) if !items.is_empty())
}

/// `is_class`: the model is a class or a worker. Several targets imply `raw`.
pub(super) fn check(
    section: &Section<'_>,
    is_class: bool,
    report: &mut DiagnosticSink,
) -> DataLayout {
    let has_replicas = section
        .get("replicas")
        .is_some_and(|field| matches!(field.node.content, NodeValue::Int(_)));
    let is_files =
        |content: &NodeValue| matches!(content, NodeValue::Text(text) if text == "files");
    let files = section.get("format").filter(|field| is_files(&field.node.content));
    let multi_target = section.get("target").filter(is_multi_target);
    let weight = section.get("weight").and_then(|field| column(&field, report));
    let raw = section.get("raw").map_or(multi_target.clone(), |field| {
        (field.boolean(report) == Some(true)).then_some(field)
    });
    if let Some(field) = files.as_ref().or(raw.as_ref())
        && !is_class
    {
        field.reject("expected it only with model.class, function or worker", report);
    }
    let mut reject = |is_rejected: &dyn Fn(&str) -> bool, problem: &str| {
        for (_, field) in section.fields().filter(|(key, _)| is_rejected(key)) {
            field.reject_key(problem, report);
        }
    };
    if files.is_some() {
        reject(
            &|key| !FILES_KEYS.contains(&key),
            "has no effect with data.format = \"files\", which are not opened",
        );
        return DataLayout::Files;
    }
    reject(&|key| key == "companions" && is_class, "needs data.format = \"files\"");
    if raw.is_none() {
        reject(
            &|key| key == "weight" && weight.is_some() || key == "target" && multi_target.is_some(),
            "needs data.raw = true",
        );
        reject(
            &|key| key == "replicas" && has_replicas,
            "needs data.format = \"files\" or data.raw = true; cluster.replicas covers other data",
        );
        return DataLayout::Preprocessed;
    }
    reject(
        &|key| PREPROCESSING_KEYS.contains(&key),
        "has no effect on a raw table, which is not preprocessed",
    );
    let targets = section.get("target");
    let targets =
        targets.iter().flat_map(|field| field.items()).filter_map(|item| column(&item, report));
    DataLayout::Raw(RawSpec { targets: targets.collect(), weight })
}

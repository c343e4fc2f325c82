//! The keys of `[data]` that decide in which form a class gets its data.

use super::data_section::column;
use super::field::Field;
use super::memory_size::parse_size;
use super::overrides::table_at;
use super::section::Section;
use super::sink::DiagnosticSink;
use super::tree::{NodeValue, Table};
use wallaby_core::spec::PARTITIONS;
use wallaby_core::workload::ProgramKind;
use wallaby_data::raw::RawSpec;
use wallaby_data::shards::Visits;

/// The keys that apply to the user's own files.
const FILES_KEYS: [&str; 12] = [
    "shuffle_partitions",
    "visits",
    "validation_max",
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
        field.reject("expected it only with model.class, function, command or worker", report);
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
    reject(
        &|key| key == "companions" && is_class || matches!(key, "visits" | "validation_max"),
        "needs data.format = \"files\"",
    );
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

/// Whether the study's data is the user's own files.
pub(super) fn has_files(root: &Table) -> bool {
    let format = table_at(root, &["data"]).and_then(|data| data.get("format"));
    format.is_some_and(|it| matches!(&it.content, NodeValue::Text(text) if text == "files"))
}

/// A command starts again for each visit, so it has visits even if its stored study lacks the key.
pub(super) fn visits(
    section: &Section<'_>,
    kind: Option<ProgramKind>,
    report: &mut DiagnosticSink,
) -> Option<Visits> {
    let partitions = section.get("partitions");
    let Some(field) = section.get("visits") else {
        return (kind == Some(ProgramKind::HoppingCommand) && partitions.is_none())
            .then_some(Visits::Auto);
    };
    if let Some(other) = partitions {
        other.reject_key(
            "conflicts with data.visits, which groups the shards too; expected only one of the two",
            report,
        );
    }
    match &field.node.content {
        NodeValue::Text(text) if text == "auto" => Some(Visits::Auto),
        NodeValue::Int(1..) => field.integer(PARTITIONS, report).map(Visits::Count),
        _ => {
            field.reject("expected \"auto\", or the number of visits in an epoch", report);
            None
        }
    }
}

pub(super) fn validation_max(section: &Section<'_>, report: &mut DiagnosticSink) -> Option<u64> {
    let field = section.get("validation_max")?;
    let is_files = |other: &Field<'_>| matches!(other.node.content, NodeValue::Text(_));
    if section.get("validation").is_some_and(|it| is_files(&it))
        || section.get("partitions").is_some()
    {
        field.reject_key(
            "expected it only without data.partitions, and without files in data.validation",
            report,
        );
    }
    let bytes = match &field.node.content {
        NodeValue::Int(number) => u64::try_from(*number).ok(),
        NodeValue::Text(text) => parse_size(text),
        _ => None,
    };
    if bytes.is_none() {
        field.reject("expected a size such as \"500MB\"", report);
    }
    bytes
}

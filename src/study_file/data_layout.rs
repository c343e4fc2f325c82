//! The keys of `[data]` that decide in which form a class gets its data.

use super::data_section::column;
use super::field::Field;
use super::node::Content;
use super::report::Report;
use super::section::Section;
use wallaby_data::raw::RawSpec;

/// The keys that apply to the user's own files.
const OF_FILES: [&str; 7] =
    ["path", "folder", "format", "validation", "test", "partitions", "replicas"];

const OF_PREPROCESSING: [&str; 10] = [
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
pub(crate) enum Layout {
    /// Scaled and encoded.
    Preprocessed,
    /// A table without preprocessing.
    Raw(RawSpec),
    /// The user's files, unopened.
    Files,
}

pub(super) fn is_several(target: &Field<'_>) -> bool {
    matches!(&target.node.content, Content::List(items) if !items.is_empty())
}

/// `is_class`: the model is a class or a worker. Several targets imply `raw`.
pub(super) fn check(section: &Section<'_>, is_class: bool, report: &mut Report) -> Layout {
    let has_replicas =
        section.get("replicas").is_some_and(|it| matches!(it.node.content, Content::Int(_)));
    let is_files = |content: &Content| matches!(content, Content::Text(it) if it == "files");
    let files = section.get("format").filter(|field| is_files(&field.node.content));
    let several = section.get("target").filter(is_several);
    let weight = section.get("weight").and_then(|field| column(&field, report));
    let raw = section
        .get("raw")
        .map_or(several.clone(), |field| (field.flag(report) == Some(true)).then_some(field));
    if let Some(field) = files.as_ref().or(raw.as_ref()).filter(|_| !is_class) {
        field.wrong("expected it only with model.class or model.worker", report);
    }
    let mut refuse = |is_refused: &dyn Fn(&str) -> bool, problem: &str| {
        for (_, field) in section.fields().filter(|(key, _)| is_refused(key)) {
            field.remark(problem, report);
        }
    };
    if files.is_some() {
        refuse(
            &|key| !OF_FILES.contains(&key),
            "has no effect with data.format = \"files\", which are not opened",
        );
        return Layout::Files;
    }
    if raw.is_none() {
        refuse(
            &|key| key == "weight" && weight.is_some() || key == "target" && several.is_some(),
            "needs data.raw = true",
        );
        refuse(
            &|key| key == "replicas" && has_replicas,
            "needs data.format = \"files\" or data.raw = true; cluster.replicas covers other data",
        );
        return Layout::Preprocessed;
    }
    refuse(
        &|key| OF_PREPROCESSING.contains(&key),
        "has no effect on a raw table, which is not preprocessed",
    );
    let targets = section.get("target");
    let targets =
        targets.iter().flat_map(|field| field.items()).filter_map(|item| column(&item, report));
    Layout::Raw(RawSpec { targets: targets.collect(), weight })
}

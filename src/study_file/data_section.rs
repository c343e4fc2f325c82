//! `[data]`: the data's location, interpretation and partitioning. Never opens a file.

use super::data_layout::{self, DataLayout};
use super::field::{EnumNames, Field};
use super::section::Section;
use super::sink::DiagnosticSink;
use super::tree::{NodeValue, Origin, Table};
use serde_json::{Map, Value as Json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use wallaby_core::record::Manifest;
use wallaby_core::spec::PARTITIONS;
use wallaby_core::workload::ProgramKind;
use wallaby_data::shards::Visits;
use wallaby_data::transform::ColumnInputs;
use wallaby_data::{
    ColumnKind, ColumnRef, DataError, DataSpec, Format, Holdout, Problem, ScalingKind, Source,
    TaskKind, Transform, delimiter_named, is_date_form, is_encoding,
};

const TASKS: &EnumNames<TaskKind> =
    &[("classification", TaskKind::Classification), ("regression", TaskKind::Regression)];

const COLUMN_TYPES: &EnumNames<ColumnKind> = &[
    ("number", ColumnKind::Number),
    ("category", ColumnKind::Category),
    ("date", ColumnKind::Date),
];

const SCALINGS: &EnumNames<ScalingKind> = &[
    ("deviation", ScalingKind::Deviation),
    ("range", ScalingKind::Range),
    ("logarithm", ScalingKind::Logarithm),
    ("quantiles", ScalingKind::Quantiles),
    ("none", ScalingKind::None),
];

const DECIMALS: &EnumNames<char> = &[(".", '.'), (",", ',')];

/// The maximum side of an image, and the maximum window of a time series.
const SIDE_MAX: u32 = 4_096;
const STEPS_MAX: u32 = 10_000;

const REPLICAS_MAX: u32 = 16;
const FOLDS_MAX: u32 = 100;

/// The data of a study.
#[derive(Debug, Clone, PartialEq)]
pub struct DataSection {
    /// The settings, with defaults filled in.
    pub spec: DataSpec,
    pub(crate) layout: DataLayout,
    /// Overrides `cluster.replicas`.
    pub(crate) replicas: Option<u32>,
    /// How many partitions a trial visits between two validations; `None` for all.
    pub(crate) partitions_per_epoch: Option<u32>,
    /// Whether each pass visits the partitions in a new order.
    pub(crate) shuffles: bool,
    /// How shards are grouped by where they are; `None` keeps the order of their names.
    pub(crate) visits: Option<Visits>,
    /// The most bytes of shards that a fraction holds out for validation.
    pub(crate) validation_max: Option<u64>,
    /// It belongs to a stored study whose shards stay in their object store.
    pub(crate) is_cached: bool,
    /// The keys that the user set, as written.
    explicit: Map<String, Json>,
}

impl DataSection {
    /// Whether the study has no `[data]`, because its program loads its own.
    pub(crate) fn is_absent(&self) -> bool {
        self.spec.source.path.is_empty()
    }

    /// The explicit settings, with absolute paths.
    pub(super) fn canonical(&self) -> Map<String, Json> {
        let mut settings = self.explicit.clone();
        if self.is_absent() {
            return settings;
        }
        let mut make_absolute = |key: &str, source: &Source| {
            if let Some(path) = source.absolute() {
                settings.insert(key.to_owned(), Json::String(path));
            }
        };
        make_absolute("path", &self.spec.source);
        for (key, part) in [("validation", &self.spec.validation), ("test", &self.spec.test)] {
            if let Holdout::File(source) = part {
                make_absolute(key, source);
            }
        }
        settings
    }

    /// Restores the defaults of a stored study, whose document has only the keys that were set. A
    /// release that changes one of these values must write the new one into the document.
    pub(crate) fn pin_defaults(&mut self, stored: &Manifest) {
        self.is_cached = stored.is_cached();
        if stored.shards.as_ref().is_some_and(|shards| shards.visits.is_none()) {
            self.visits = None;
        }
        let spec = &mut self.spec;
        let is_default = |key| !self.explicit.contains_key(key);
        // The cap on validation adds partitions.
        if self.visits.is_none() && self.validation_max.is_none() {
            spec.partitions = Some(stored.partitions.len() as u32);
        }
        if is_default("validation") {
            spec.validation = Holdout::Share(0.2);
        }
        if is_default("test") {
            spec.test = Holdout::Share(0.0);
        }
        if is_default("scaling") {
            spec.scaling = ScalingKind::Deviation;
        }
    }

    /// Reads lists and numeric categories as a stored study's transform does.
    pub(crate) fn pin_transform(&mut self, problem: Problem, transform: Transform) {
        let skips_lists = !transform.has_list_features();
        for part in [&mut self.spec.validation, &mut self.spec.test] {
            if let Holdout::File(source) = part {
                source.skips_lists = skips_lists;
            }
        }
        self.spec.source.skips_lists = skips_lists;
        let numeric = transform
            .column_inputs()
            .into_iter()
            .filter(|(_, inputs)| matches!(inputs, ColumnInputs::Numbers(_)));
        let target =
            problem.target.clone().filter(|_| problem.task == wallaby_data::Task::Regression);
        self.spec.not_categorical =
            numeric.map(|(name, _)| name.to_owned()).chain(target).collect();
    }

    /// Marks the data as untrusted: only files in `folder` may be read.
    pub(crate) fn confine(&mut self, folder: Option<PathBuf>) {
        for part in [&mut self.spec.validation, &mut self.spec.test] {
            if let Holdout::File(source) = part {
                source.confined_to.clone_from(&folder);
            }
        }
        self.spec.source.confined_to = folder;
    }

    /// The first key whose value differs.
    pub(crate) fn difference(&self, other: &Self) -> Option<String> {
        let ours = self.canonical();
        let theirs = other.canonical();
        let mut keys = ours.keys().chain(theirs.keys());
        keys.find(|key| ours.get(*key) != theirs.get(*key)).cloned()
    }

    /// The explicit settings without paths: what determines the result, besides the data itself.
    pub(super) fn without_paths(&self) -> Map<String, Json> {
        let is_path = |key: &str, value: &Json| {
            key == "path" || matches!(key, "validation" | "test") && value.is_string()
        };
        let settings = self.explicit.iter().filter(|(key, value)| !is_path(key, value));
        settings.map(|(key, value)| (key.clone(), value.clone())).collect()
    }
}

/// The source position of each key.
pub(super) type KeyOrigins = BTreeMap<String, Origin>;

/// The key that a data error is about; `None` if it is about the data itself.
pub(super) fn key_of(error: &DataError) -> Option<&str> {
    match error {
        DataError::Missing { .. } | DataError::NotAFile { .. } | DataError::Denied { .. } => {
            Some("path")
        }
        DataError::Key { key, .. } => Some(key),
        _ => None,
    }
}

pub(super) fn check(
    root: &Table,
    folder: &str,
    program: Option<&str>,
    (is_class, kind): (bool, Option<ProgramKind>),
    report: &mut DiagnosticSink,
) -> DataSection {
    let section = Section::of(root, "data", report);
    if let Some(program) = program {
        if let Some(node) = root.get("data") {
            let hint = match kind {
                Some(ProgramKind::Command) => {
                    "; with data.format = \"files\", it is run for each visit to their shards"
                }
                _ => "",
            };
            let problem = format!("has no effect because model.{program} loads its own data{hint}");
            report.add(node.origin, "data", None, problem, None);
        }
        let empty_source = Source { folder: PathBuf::from(folder), ..Source::default() };
        let spec = DataSpec::of(empty_source);
        let layout = DataLayout::Preprocessed;
        return DataSection {
            spec,
            layout,
            replicas: None,
            partitions_per_epoch: None,
            shuffles: false,
            visits: None,
            validation_max: None,
            is_cached: false,
            explicit: Map::new(),
        };
    }
    section.reject_unknown_keys(report);
    let source = source(&section, folder, report);
    let layout = data_layout::check(&section, is_class, report);
    let is_checked = |field: &Field<'_>| {
        field.key == "data.target"
            && (data_layout::is_multi_target(field) || layout != DataLayout::Preprocessed)
    };
    let mut columns = |key| {
        section.get(key).filter(|field| !is_checked(field)).and_then(|field| column(&field, report))
    };
    let target = columns("target");
    let time = columns("time");
    let group = columns("group");
    let split = columns("split");
    let mut integer = |key, range, default| {
        section.get(key).and_then(|field| field.integer(range, report)).unwrap_or(default)
    };
    let defaults = DataSpec::of(source.clone());
    let window = integer("window", 1..=STEPS_MAX, defaults.window);
    let horizon = integer("horizon", 0..=STEPS_MAX, defaults.horizon);
    let rare = section.get("rare").and_then(|field| field.integer(1..=u32::MAX, report));
    let partitions = section.get("partitions").and_then(|field| field.integer(PARTITIONS, report));
    let (scaling, scalings) = scalings(&section, report);
    let spec = DataSpec {
        validation: holdout(&section, "validation", defaults.validation, &source, report),
        test: holdout(&section, "test", defaults.test, &source, report),
        target,
        task: section.get("task").and_then(|field| field.enum_value(TASKS, report)),
        positive: section.get("positive").and_then(|field| cell(&field, report)),
        split,
        time,
        group,
        leave_out: list(&section, "leave_out", report, column),
        kinds: enum_by_column(&section, "kinds", COLUMN_TYPES, report),
        missing: section.get("missing").map(|_| list(&section, "missing", report, cell)),
        present: list(&section, "present", report, cell),
        decimal: section.get("decimal").and_then(|field| field.enum_value(DECIMALS, report)),
        dates: date_formats(&section, report),
        scaling,
        scalings,
        rare,
        partitions,
        folds: folds(&section, is_class, report),
        window,
        horizon,
        ..DataSpec::of(source)
    };
    if (window > 1 || horizon > 0) && spec.time.is_none() {
        let key = if window > 1 { "window" } else { "horizon" };
        if let Some(field) = section.get(key) {
            let problem =
                "a time series must be ordered, expected `time`, the column to order it by";
            field.reject_key(problem, report);
        }
    }
    let replicas =
        section.get("replicas").and_then(|field| field.integer(1..=REPLICAS_MAX, report));
    let partitions_per_epoch = section
        .get("partitions_per_epoch")
        .and_then(|field| field.integer(1..=partitions.unwrap_or(*PARTITIONS.end()), report));
    DataSection {
        spec,
        layout,
        replicas,
        partitions_per_epoch,
        shuffles: section.get("shuffle_partitions").and_then(|it| it.boolean(report))
            != Some(false),
        visits: data_layout::visits(&section, kind, report),
        validation_max: data_layout::validation_max(&section, report),
        is_cached: false,
        explicit: explicit_settings(&section),
    }
}

fn folds(section: &Section<'_>, is_class: bool, report: &mut DiagnosticSink) -> Option<u32> {
    let field = section.get("folds")?;
    let folds = field.integer(2..=FOLDS_MAX, report)?;
    if is_class {
        field.reject("expected it only with built-in models", report);
    }
    let is_one = |field: &Field<'_>| field.node.content == NodeValue::Int(1);
    let others =
        [section.get("validation"), section.get("partitions").filter(|field| !is_one(field))];
    for other in others.into_iter().flatten() {
        other.reject_key("conflicts with data.folds, which uses all rows in one partition; expected only one of the two", report);
    }
    Some(folds)
}

fn source(section: &Section<'_>, folder: &str, report: &mut DiagnosticSink) -> Source {
    let base = section.get("folder").and_then(|field| field.local_path("a folder", report));
    let folder = base.unwrap_or(folder);
    let path = section.require("path", "a data file, a folder or a URL", report);
    let path = path.and_then(|field| field.text("a data file, a folder or a URL", report));
    let formats = Format::WORDS.map(|(name, format)| (name, Some(format)));
    let formats: Vec<_> = formats.into_iter().chain([("files", None)]).collect();
    Source {
        path: path.unwrap_or_default().to_owned(),
        folder: PathBuf::from(folder),
        format: section
            .get("format")
            .and_then(|field| field.enum_value(&formats, report))
            .flatten(),
        header: section.get("header").and_then(|field| field.boolean(report)),
        delimiter: section.get("delimiter").and_then(|field| delimiter(&field, report)),
        size: section.get("size").and_then(|field| size(&field, report)),
        encoding: section.get("encoding").and_then(|field| encoding(&field, report)),
        sheet: section
            .get("sheet")
            .and_then(|field| field.text("the name of a sheet", report))
            .map(str::to_owned),
        quoting: section.get("quoting").and_then(|field| field.boolean(report)),
        pad_rows: section.get("pad_rows").and_then(|field| field.boolean(report)) == Some(true),
        ..Source::default()
    }
}

/// The section's explicit settings as JSON. `folder` is merged into the paths, and `standardize`
/// becomes `scaling`.
fn explicit_settings(section: &Section<'_>) -> Map<String, Json> {
    let entry = |(key, field): (&str, Field<'_>)| match (key, &field.node.content) {
        ("standardize", NodeValue::Bool(false)) => Some(("scaling".to_owned(), "none".into())),
        ("standardize", _) => Some(("scaling".to_owned(), "deviation".into())),
        ("folder", _) => None,
        (key, content) => Some((key.to_owned(), super::tree::to_json(content))),
    };
    section.fields().filter_map(entry).collect()
}

/// A holdout set: a fraction of the rows, or a separate file that is read like the training data.
fn holdout(
    section: &Section<'_>,
    key: &str,
    default: Holdout,
    data: &Source,
    report: &mut DiagnosticSink,
) -> Holdout {
    let Some(field) = section.get(key) else { return default };
    match &field.node.content {
        NodeValue::Text(path) if !path.is_empty() => {
            let format = if Path::new(path).extension() == Path::new(&data.path).extension() {
                data.format
            } else {
                None
            };
            Holdout::File(Source { path: path.clone(), format, ..data.clone() })
        }
        NodeValue::Float(share) if *share > 0.0 && *share < 1.0 => Holdout::Share(*share),
        NodeValue::Int(0) if key == "test" => Holdout::Share(0.0),
        _ => {
            field.reject("expected a number above 0 and below 1, or a file", report);
            default
        }
    }
}

/// One scaling for all columns, or a table by column in which `others` sets the default.
fn scalings(
    section: &Section<'_>,
    report: &mut DiagnosticSink,
) -> (ScalingKind, BTreeMap<String, ScalingKind>) {
    let mut default = ScalingKind::Deviation;
    if let Some(field) = section.get("standardize") {
        if section.get("scaling").is_some() {
            field.reject_key("conflicts with data.scaling, expected only one of the two", report);
        } else if field.boolean(report) == Some(false) {
            default = ScalingKind::None;
        }
    }
    match section.get("scaling") {
        None => (default, BTreeMap::new()),
        Some(field) if matches!(field.node.content, NodeValue::Table(_)) => {
            let mut by_column = enum_by_column(section, "scaling", SCALINGS, report);
            (by_column.remove("others").unwrap_or(default), by_column)
        }
        Some(field) => (field.enum_value(SCALINGS, report).unwrap_or(default), BTreeMap::new()),
    }
}

/// A table that maps column names to enum values.
fn enum_by_column<T: Clone>(
    section: &Section<'_>,
    key: &str,
    variants: &EnumNames<T>,
    report: &mut DiagnosticSink,
) -> BTreeMap<String, T> {
    let Some(field) = section.get(key) else { return BTreeMap::new() };
    let section = Section::from_field(&field, report);
    let fields: Vec<_> = section.fields().collect();
    let parse_entry = |(name, field): (&str, Field<'_>)| {
        Some((name.to_owned(), field.enum_value(variants, report)?))
    };
    fields.into_iter().filter_map(parse_entry).collect()
}

/// Parses each element of a list with `read`.
fn list<T>(
    section: &Section<'_>,
    key: &str,
    report: &mut DiagnosticSink,
    read: impl Fn(&Field<'_>, &mut DiagnosticSink) -> Option<T>,
) -> Vec<T> {
    let Some(field) = section.get(key) else { return Vec::new() };
    match &field.node.content {
        NodeValue::List(items) => {
            items.iter().filter_map(|item| read(&field.item(item), report)).collect()
        }
        _ => {
            field.reject("expected a list", report);
            Vec::new()
        }
    }
}

/// A cell's text. A number is accepted as its text.
fn cell(field: &Field<'_>, report: &mut DiagnosticSink) -> Option<String> {
    match &field.node.content {
        NodeValue::Text(text) => Some(text.trim().to_owned()),
        NodeValue::Int(number) => Some(number.to_string()),
        NodeValue::Float(number) => Some(number.to_string()),
        _ => {
            field.reject("expected the cell's text, in quotes", report);
            None
        }
    }
}

pub(super) fn column(field: &Field<'_>, report: &mut DiagnosticSink) -> Option<ColumnRef> {
    match &field.node.content {
        NodeValue::Text(name) if !name.is_empty() => Some(ColumnRef::Name(name.clone())),
        NodeValue::Int(number) => {
            let number = i64::try_from(*number).ok().filter(|number| number.abs() <= 1_000_000);
            if number.is_none() {
                field.reject(
                    "expected a 0-based column index, or a negative one to count from the end",
                    report,
                );
            }
            number.map(ColumnRef::Number)
        }
        _ => {
            field.reject("expected the name or the number of a column", report);
            None
        }
    }
}

fn delimiter(field: &Field<'_>, report: &mut DiagnosticSink) -> Option<char> {
    if let NodeValue::Text(text) = &field.node.content
        && let Some(delimiter) = delimiter_named(text)
        && delimiter.is_ascii()
        && !matches!(delimiter, '"' | '\n' | '\r')
    {
        return Some(delimiter);
    }
    field.reject("expected one ASCII character, no quote and no line break", report);
    None
}

fn encoding(field: &Field<'_>, report: &mut DiagnosticSink) -> Option<String> {
    match &field.node.content {
        NodeValue::Text(name) if is_encoding(name) => Some(name.clone()),
        _ => {
            field.reject(
                "expected an encoding such as \"windows-1252\", \"shift_jis\" or \"utf-16\"; convert DOS code pages such as cp850 with `iconv -f cp850 -t utf-8`",
                report,
            );
            None
        }
    }
}

/// One date format, or a list of them.
fn date_formats(section: &Section<'_>, report: &mut DiagnosticSink) -> Vec<String> {
    match section.get("dates") {
        Some(field) if !matches!(field.node.content, NodeValue::List(_)) => {
            date_format(&field, report).into_iter().collect()
        }
        _ => list(section, "dates", report, date_format),
    }
}

/// A `strftime` format.
fn date_format(field: &Field<'_>, report: &mut DiagnosticSink) -> Option<String> {
    match &field.node.content {
        NodeValue::Text(format) if is_date_form(format) => Some(format.clone()),
        _ => {
            field.reject("expected a format such as \"%d.%m.%Y\"", report);
            None
        }
    }
}

/// Height and width of images.
fn size(field: &Field<'_>, report: &mut DiagnosticSink) -> Option<[u32; 2]> {
    if let NodeValue::List(sides) = &field.node.content
        && let [height, width] = &sides[..]
    {
        let mut side = |side| field.item(side).integer(1..=SIDE_MAX, report);
        let height = side(height);
        let width = side(width);
        return Some([height?, width?]);
    }
    field.reject("expected height and width, such as [64, 64]", report);
    None
}

/// The source positions of the `[data]` keys, for errors that only reading the data reveals.
pub(super) fn key_origins(root: &Table) -> KeyOrigins {
    match root.get("data").map(|node| &node.content) {
        Some(NodeValue::Table(section)) => {
            section.iter().map(|(key, node)| (key.clone(), node.origin)).collect()
        }
        _ => KeyOrigins::new(),
    }
}

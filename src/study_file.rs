//! The study file: parsed and validated as a whole before anything runs.
//!
//! It is TOML or equivalent JSON. All errors are reported at once, each with its line, key, value,
//! what was expected, and a suggestion for a misspelling. Works on text only: never opens a file or
//! reads data.
//!
//! [`SECTIONS`] lists and describes the keys; `docs/study-file.md` documents them for users.

mod auto;
mod benchmark;
pub(crate) mod budget_section;
mod canonical;
pub(crate) mod cloud;
mod constraints;
mod custom_space;
mod data_layout;
mod data_section;
mod defaults;
mod diagnostic;
mod domains;
mod dynamic;
mod excerpt;
pub(crate) mod field;
#[doc(hidden)]
pub mod fuzzing;
mod json_tree;
pub(crate) mod labels;
mod lag;
mod line_index;
pub(crate) mod memory_size;
mod metric_names;
mod model_section;
mod objective_section;
mod overrides;
pub(crate) mod policy_section;
mod program_sections;
mod progress;
pub(crate) mod run_section;
mod search_section;
pub(crate) mod section;
pub(crate) mod sink;
mod study_section;
mod summary;
mod synonyms;
mod syntax;
pub(crate) mod toml_tree;
pub(crate) mod tree;
mod warmup;

pub(crate) use auto::is_imbalanced;
pub(crate) use budget_section::parse_duration;
pub(crate) use data_layout::DataLayout;
pub use data_section::DataSection;
pub use diagnostic::{Diagnostic, Diagnostics};
pub(crate) use metric_names::{rules_out, usual_direction};
pub use objective_section::ObjectiveSection;
pub use run_section::RunSection;
pub(crate) use search_section::sampler_name;
pub use section::{SECTIONS, Sections};
pub(crate) use summary::search_summary;

use program_sections::ProgramSections;
use section::Section;
use sink::DiagnosticSink;
use std::collections::BTreeSet;
use std::path::Path;
use tree::{NodeValue, Origin, Table};
use wallaby_core::models::Models;
use wallaby_core::program::{Dynamic, KEEP};
use wallaby_core::seed::Seed;
use wallaby_core::spec::Scheduling;
use wallaby_core::spec::{Budget, Ranking, Search, Spec};
use wallaby_core::workload::{ProgramKind, Workload};
use wallaby_data::{DataError, Problem};
use wallaby_train::Declared;
use wallaby_train::DeviceKind;

/// A top-level key that is accepted, and has no effect.
const EDITION: &str = "edition";

/// A validated study file, with defaults filled in.
#[derive(Debug, Clone, PartialEq)]
pub struct StudyFile {
    /// The study's name.
    pub name: String,
    /// The root seed of all its RNGs.
    pub seed: u64,
    /// The data's location and partitioning.
    pub data: DataSection,
    /// Each family's fixed parameters, explicit or default.
    pub models: Models,
    /// The search space, sampler and policy.
    pub search: Search,
    /// Runs and tables whose results warm-start the search.
    pub known: Vec<String>,
    /// The objectives, as far as the file states them.
    pub objective: ObjectiveSection,
    /// When to stop.
    pub budget: Budget,
    /// How this machine runs the study.
    pub run: RunSection,
    /// `None` for built-in models.
    pub(crate) program: Option<ProgramSections>,
    /// The dotted keys that the file or an override sets.
    pub(crate) stated: BTreeSet<String>,
    /// `None` unless it was read from a file.
    pub(crate) origin: Option<FileOrigin>,
    /// The file's name, for errors that are found after the data is read.
    file: String,
    /// The source positions of the `[data]` keys, for the same errors.
    data_origins: data_section::KeyOrigins,
    /// Its text, if errors are to show their source line.
    source: Option<String>,
    /// Set until `model.family = "auto"` has been resolved from the data.
    auto: Option<auto::PendingAuto>,
}

/// The absolute path of a study file, and the overrides that it was read with.
#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub(crate) struct FileOrigin {
    pub(crate) path: std::path::PathBuf,
    pub(crate) overrides: Vec<String>,
}

impl StudyFile {
    /// Parses `text`, the content of the file `name`: JSON if the name ends in `.json`, else TOML.
    /// Data paths are relative to the folder of `name`.
    ///
    /// Each override is `KEY=VALUE`, with a dotted key and a TOML value or bare string, and
    /// replaces the file's value. Fixing a parameter removes it from the search space, and vice
    /// versa.
    ///
    /// # Errors
    /// All errors in the file and the overrides, but only the first syntax error.
    pub fn parse(
        text: &str,
        name: &str,
        overrides: &[String],
        families: &[Declared],
    ) -> Result<Self, Diagnostics> {
        let (root, report) = read_with_overrides(text, name, overrides)?;
        Self::from_user_tree(root, name, families, report)
    }

    /// Parses the [canonical](StudyFile::canonical) document of a stored study. It has the defaults
    /// that the study started with, so a key that it lacks stays unset.
    pub(crate) fn parse_stored(
        document: &str,
        overrides: &[String],
        families: &[Declared],
    ) -> Result<Self, Diagnostics> {
        let name = "study.json";
        let (root, report) = read_with_overrides(document, name, overrides)?;
        let stated = explicit_keys(&root);
        Self::from_tree(root, stated, name, families, report)
    }

    fn from_user_tree(
        mut root: Table,
        name: &str,
        families: &[Declared],
        report: DiagnosticSink,
    ) -> Result<Self, Diagnostics> {
        root.remove(EDITION);
        let stated = explicit_keys(&root);
        defaults::apply(&mut root);
        Self::from_tree(root, stated, name, families, report)
    }

    fn from_tree(
        mut root: Table,
        stated: BTreeSet<String>,
        name: &str,
        families: &[Declared],
        mut report: DiagnosticSink,
    ) -> Result<Self, Diagnostics> {
        custom_space::normalize(&mut root, families, &mut report);
        if dynamic::is_dynamic(&root) {
            dynamic::set_defaults(&mut root);
        }
        let auto = auto::PendingAuto::take(&mut root, families);
        let study = check(&root, name, families, &mut report);
        report.finish(Self { stated, auto, ..study })
    }

    /// Errors that are found after the data is read will show their line of `text`.
    pub(crate) fn with_source(self, text: String) -> Self {
        Self { source: Some(text), ..self }
    }

    /// A line break and the source line of the key that `error` is about; empty if there is none.
    pub(crate) fn excerpt(&self, error: &DataError) -> String {
        let origin = data_section::key_of(error).and_then(|key| self.data_origins.get(key));
        let (Some(Origin::Line(line, column)), Some(text)) = (origin, &self.source) else {
            return String::new();
        };
        excerpt::excerpt(text, *line, *column, None)
            .map_or(String::new(), |excerpt| format!("\n{excerpt}"))
    }

    /// The name of the file.
    pub(crate) fn file_name(&self) -> &str {
        &self.file
    }

    /// The location prefix for a data error, such as `study.toml:7: data.path: `. Empty if the
    /// error is about the data itself, which it then names.
    pub fn error_location(&self, error: &DataError) -> String {
        let Some(key) = data_section::key_of(error) else { return String::new() };
        let origin = self.data_origins.get(key).copied().unwrap_or(Origin::File);
        match origin {
            Origin::File => format!("{}: data.{key}: ", self.file),
            Origin::Line(line, _) => format!("{}:{line}: data.{key}: ", self.file),
            Origin::Override => format!("--set data.{key}: "),
            other => format!("{other}: data.{key}: "),
        }
    }

    /// The device that a cluster's nodes need: only one that the file names, and only for built-in models.
    pub(crate) fn required_device(&self) -> Option<DeviceKind> {
        self.run
            .device
            .filter(|_| self.stated.contains("run.device") && !self.workload().is_user_code())
    }

    /// The device of a local run; `None` for `auto`, which looks for a GPU only if the study can use one.
    pub(crate) fn local_device(&self) -> Option<DeviceKind> {
        self.run.device.or((!self.trains_networks()).then_some(DeviceKind::Cpu))
    }

    /// Whether any of its models can train on a GPU. Trees never do, and user code has its own ways.
    pub(crate) fn trains_networks(&self) -> bool {
        !self.workload().is_user_code() && self.models.families().any(|name| name != "trees")
    }

    /// What its trials run.
    pub(crate) fn workload(&self) -> Workload {
        Workload::of(&self.models, self.program.as_ref().map(|program| &program.spec))
    }

    fn scheduling(&self) -> Scheduling {
        Scheduling {
            // Set on submission: a local run has one device.
            device: None,
            mixed_numerics: self.run.mixed_numerics,
            no_backups: !self.run.speculative,
            preemptible: self.run.preemptible,
            preempts_all: None,
            selector: self.run.selector.clone(),
        }
    }

    /// Builds core's specification once the data is known, which determines the default objective.
    ///
    /// # Errors
    /// A metric is not reported by models of `problem`.
    pub fn spec(&self, problem: &Problem) -> Result<Spec, Diagnostics> {
        let mut report = DiagnosticSink::new(&self.file, SECTIONS);
        let mut objectives = self.objective.resolve(problem, &mut report);
        let objective = objectives.remove(0);
        let program = self.program.as_ref();
        let returns = program.is_some_and(|program| program.kind == Some(ProgramKind::Function));
        let ranking = self.objective.epoch.unwrap_or(returns.then_some(Ranking::Returned));
        let spec = report.finish(Spec {
            name: self.name.clone(),
            seed: self.seed,
            models: self.models.clone(),
            search: self.search.clone(),
            objective,
            others: objectives,
            limits: self.objective.limits.clone(),
            budget: self.budget,
            order: self.run.order,
            ranking,
            // If the best trial can lose its place, the runner-up's checkpoint must be kept.
            keep: self.objective.trials_to_keep().or(program.map(|_| KEEP)).or(ranking.map(|_| 1)),
            average: self.objective.average.filter(|members| *members > 1),
            partitions_per_epoch: self.data.partitions_per_epoch,
            shuffles_order: None,
            trains_in_visits: None,
            converted: false,
            program: program.map(|program| program.spec.clone()),
            scheduling: Some(self.scheduling())
                .filter(|scheduling| *scheduling != Scheduling::default()),
        });
        let mut spec =
            spec.map_err(|errors| errors.with_source(self.source.as_deref().unwrap_or_default()))?;
        spec.derive_settings();
        Ok(spec)
    }
}

/// The tree of a file with `overrides` applied, and the errors in those.
fn read_with_overrides(
    text: &str,
    name: &str,
    overrides: &[String],
) -> Result<(Table, DiagnosticSink), Diagnostics> {
    let mut report = DiagnosticSink::new(name, SECTIONS);
    let is_json =
        Path::new(name).extension().is_some_and(|extension| extension.eq_ignore_ascii_case("json"));
    match if is_json { json_tree::parse(text) } else { toml_tree::parse(text) } {
        Ok(tree::TreeNode { content: NodeValue::Table(mut root), .. }) => {
            overrides::apply(&mut root, overrides, &mut report);
            return Ok((root, report));
        }
        Ok(node) => report.add(node.origin, "", None, "expected a table", None),
        Err((origin, problem)) => report.add(origin, "", None, problem, None),
    }
    Err(report.into_diagnostics())
}

/// The dotted keys that are set in each section and in the policy.
fn explicit_keys(root: &Table) -> BTreeSet<String> {
    let sections = root.keys().map(|section| vec![section.as_str()]);
    let keys = |path: Vec<&str>| {
        let table = overrides::table_at(root, &path);
        let prefix = path.join(".");
        table.into_iter().flatten().map(move |(key, _)| format!("{prefix}.{key}"))
    };
    let mut stated: BTreeSet<String> =
        sections.chain([vec!["search", "policy"]]).flat_map(keys).collect();
    if stated.contains("budget.progress") {
        // Its `total` states the epochs.
        stated.insert("budget.epochs".to_owned());
    }
    if overrides::table_at(root, &["search"])
        .and_then(|search| search.get("sampler"))
        .is_some_and(|sampler| sampler.content == NodeValue::Text(auto::AUTO.to_owned()))
    {
        // It asks for the default.
        stated.remove("search.sampler");
    }
    stated
}

/// Validates all sections. Invalid values get placeholders, which never escape, because `report`
/// then turns the result into an error.
fn check(
    root: &Table,
    file: &str,
    families: &[Declared],
    report: &mut DiagnosticSink,
) -> StudyFile {
    section::reject_unknown_sections(root, report);
    let folder = Path::new(file).parent().and_then(Path::to_str).unwrap_or("");
    let model = model_section::check(root, folder, families, report);
    let program = model.self_loading_program();
    let own_metrics = (program.is_some(), model.program().is_some());
    let mut data = data_section::check(
        root,
        folder,
        program,
        (model.program().is_some(), model.program_kind()),
        report,
    );
    let default_name = if program.is_some() { file } else { &data.spec.source.path };
    let (name, seed) = study_section::check(root, default_name, report);
    data.spec.seed = Seed::of_study(seed).child("split").0;
    if model.needs_all_rows() {
        data.spec.partitions = data.spec.partitions.or(Some(1));
    }
    let search = Section::of(root, "search", report);
    let sampler = search_section::sampler(&search, report);
    let mut budget = budget_section::check(root, sampler, program.is_some(), report);
    let progress = progress::check(root, &mut budget, program.is_some(), report);
    let known = search_section::known(&search, folder, report);
    let is_dynamic = dynamic::is_dynamic(root);
    let limits = (&budget, objective_section::count(root));
    let search = search_section::check(&search, (sampler, is_dynamic), &model, limits, report);
    let objective = objective_section::check(root, data.spec.task, own_metrics, report);
    let mut program = program_sections::check(root, &model, progress, report);
    if let Some(program) = program.as_mut()
        && is_dynamic
    {
        let directions = objective.objectives().iter().map(|goal| goal.direction).collect();
        program.spec.dynamic = Some(Dynamic { chooses_sampler: sampler.is_none(), directions });
    }
    StudyFile {
        name,
        seed,
        objective,
        data,
        models: model.models(&search.space, budget.epochs),
        search,
        known,
        budget,
        run: run_section::check(root, folder, report),
        program,
        stated: BTreeSet::new(),
        auto: None,
        file: file.to_owned(),
        data_origins: data_section::key_origins(root),
        source: None,
        origin: None,
    }
}

#[cfg(test)]
mod tests;

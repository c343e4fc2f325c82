//! Turns a study file into a runnable study: inspects and partitions the data, and sets up the
//! executor.

mod confinement;
mod execution;
mod host;
mod reading;

pub(crate) use confinement::confine;
pub(crate) use execution::Execution;
pub(crate) use host::{ExecutionHost, local_execution};
pub(crate) use reading::{parse_study, read_study};

use crate::error::Error;
use crate::run::baseline::BaselineScores;
use crate::run::recorded::{StudyMetadata, metadata_of};
use crate::run::shards::StudyShards;
use crate::run::{code, warm_start};
use crate::study_file::{DataLayout, StudyFile};
use crate::system::scratch::ScratchDir;
use confinement::require_uploaded_files;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use wallaby_actors::executor::RestoreBlob;
use wallaby_blobs::BlobStore;
use wallaby_core::ids::{Digest, NodeId};
use wallaby_core::models::family_of;
use wallaby_core::parameter::Parameter;
use wallaby_core::record::{Blob, Creation, Manifest, Shard, Shards};
use wallaby_core::space::Domain;
use wallaby_core::spec::{PARTITIONS, Spec, SpecError};
use wallaby_data::raw::RawPlan;
use wallaby_data::{
    DataError, DataPlan, Partition, PartitionFile, PartitionFiles, Problem, ProgressCallback,
    Target, Task, Transform,
};
use wallaby_train::Registry;
use wallaby_train::{DeviceKind, UnitError};

/// The only node of a run on one machine.
pub(crate) const THIS_NODE: NodeId = NodeId(1);

/// The name of the code snapshot among a prepared study's files.
const SNAPSHOT: &str = "code.tar";

/// A study whose data has been inspected, but not yet partitioned.
pub(crate) struct InspectedStudy {
    pub(crate) file: StudyFile,
    pub(crate) data: InspectedData,
    pub(crate) problem: Problem,
    pub(crate) spec: Spec,
    /// Warnings and notes for the user, one sentence each.
    pub(crate) warnings: Vec<String>,
    /// The snapshot of its project, unless that runs in place.
    pub(crate) archive: Option<Vec<u8>>,
}

/// The result of inspecting a study's data.
pub(crate) enum InspectedData {
    /// A command or function loads its own data.
    Absent,
    Preprocessed(Box<DataPlan>),
    Raw(Box<RawPlan>),
    Files(StudyShards),
    /// Another study's data, already partitioned.
    Reused(Box<(Manifest, StudyMetadata)>),
}

impl InspectedData {
    pub(crate) fn partitions(&self) -> usize {
        match self {
            InspectedData::Absent => 1,
            InspectedData::Preprocessed(plan) => plan.partitions(),
            InspectedData::Raw(plan) => plan.partitions(),
            InspectedData::Files(files) => files.shards.partitions.len(),
            InspectedData::Reused(other) => other.0.partitions.len(),
        }
    }
}

/// A study whose data is partitioned, ready to start.
pub(crate) struct PreparedStudy {
    pub(crate) file: StudyFile,
    pub(crate) creation: Creation,
    /// The manifest's blobs: the user's shards, or files in a temporary folder that is deleted on
    /// drop. Empty for data reused from another study.
    pub(crate) parts: Vec<PartitionFile>,
    folder: ScratchDir,
}

/// Scans a study's data, and infers the task and the preprocessing. `on_progress` receives the progress of
/// each pass over the rows, including the later partitioning.
pub(crate) fn inspect(
    file: StudyFile,
    on_progress: ProgressCallback,
) -> Result<InspectedStudy, Error> {
    inspect_with_shards(file, on_progress, &StudyShards::find_local)
}

/// Like [`inspect`], with `find` to locate the shards of `data.format = "files"`.
pub(crate) fn inspect_with_shards(
    file: StudyFile,
    on_progress: ProgressCallback,
    find: &dyn Fn(&StudyFile) -> Result<StudyShards, Error>,
) -> Result<InspectedStudy, Error> {
    let source = &file.data.spec;
    let custom_problem = Problem::new(Vec::new(), Task::Own);
    if let Some(uploads) = source.source.confined_to.as_ref()
        && !file.data.is_absent()
    {
        require_uploaded_files(source, uploads)?;
    }
    let (problem, warnings, data) = match &file.data.layout {
        _ if file.data.is_absent() => (custom_problem, Vec::new(), InspectedData::Absent),
        DataLayout::Preprocessed => {
            let plan = source
                .plan(Arc::clone(&on_progress))
                .map_err(|error| locate_data_error(&file, error))?;
            let [training, validation, _] = plan.rows();
            let shares = &plan.baseline.class_shares;
            if let Some(file) = file
                .resolve_auto(&plan.problem, training + validation, shares)
                .map_err(Error::StudyFile)?
            {
                return inspect_with_shards(file, on_progress, find);
            }
            (plan.problem.clone(), plan.warnings.clone(), InspectedData::Preprocessed(plan.into()))
        }
        DataLayout::Raw(raw) => {
            let plan =
                raw.plan(source, on_progress).map_err(|error| locate_data_error(&file, error))?;
            (plan.problem.clone(), plan.warnings.clone(), InspectedData::Raw(plan.into()))
        }
        DataLayout::Files => {
            let shards = find(&file)?;
            (custom_problem, shards.warnings.clone(), InspectedData::Files(shards))
        }
    };
    let spec = file.spec(&problem).map_err(Error::StudyFile)?;
    Ok(InspectedStudy { file, data, problem, spec, warnings, archive: None })
}

/// Like [`inspect`], reusing another study's partitioned data.
pub(crate) fn inspect_reusing(
    file: StudyFile,
    other: &Creation,
    registry: &Registry,
) -> Result<InspectedStudy, Error> {
    let name = &other.spec.name;
    let StudyMetadata { problem, transform, table, baseline, .. } = metadata_of(other)?;
    let shares = baseline.as_ref().map_or(&[][..], |baseline| &baseline.class_shares);
    let held_out = problem.folds.is_none().then_some(&other.manifest.validation);
    let rows: u64 = other.manifest.partitions.iter().chain(held_out).map(|blob| blob.rows).sum();
    let file = file
        .resolve_auto(&problem, rows as usize, shares)
        .map_err(Error::StudyFile)?
        .unwrap_or(file);
    let other_file = StudyFile::parse(&other.document, "study.json", &[], &registry.declared());
    if let Some(key) = file.data.difference(&other_file.map_err(Error::StudyFile)?.data) {
        let why = format!("expected the same as in {name}, whose data is used");
        return Err(Error::Unfit(format!("data.{key}: {why}")));
    }
    let facts = StudyMetadata { table, baseline, ..StudyMetadata::new(problem.clone(), transform) };
    let data = InspectedData::Reused((other.manifest.clone(), facts).into());
    let spec = file.spec(&problem).map_err(Error::StudyFile)?;
    let warnings = vec![format!("it reuses the data of {name}")];
    Ok(InspectedStudy { file, data, problem, spec, warnings, archive: None })
}

impl InspectedStudy {
    /// Checks that the code exists and that the model families support the data.
    pub(crate) fn check_models(self, registry: &Registry) -> Result<Self, Error> {
        if let Some(why) = code::missing_entry_point(&self.spec.models) {
            return Err(Error::Unfit(why));
        }
        code::check_conditional_placeholders(&self.spec)?;
        if self.file.data.layout != DataLayout::Preprocessed
            || self.spec.workload().hops_with_folder()
        {
            return Ok(self);
        }
        let problem = &self.problem;
        let errors = self.spec.models.families().filter_map(|family| {
            let error = registry.get(family)?.takes(problem).err()?;
            Some(format!("model.family: {error}"))
        });
        let mut lines: Vec<String> = errors.collect();
        let mut without_effect = self.ineffective_settings(registry);
        without_effect.extend(self.unusable_solver(registry));
        if !without_effect.is_empty() {
            lines.extend(without_effect);
            return Err(Error::Unfit(lines.join("\n")));
        }
        if lines.is_empty() {
            return Ok(self);
        }
        let suitable = registry.families().filter(|family| family.takes(problem).is_ok());
        let suitable: Vec<&str> = suitable.map(|family| family.name()).collect();
        lines.push(format!("expected families that fit: {}", suitable.join(", ")));
        Err(Error::Unfit(lines.join("\n")))
    }

    /// The error that every trial of an exact solver would fail with.
    fn unusable_solver(&self, registry: &Registry) -> Option<String> {
        let Spec { models, search, .. } = &self.spec;
        let linear = models.0.iter().find(|model| family_of(model) == Some("linear"))?;
        let searched = match search.space.domains.get("solver") {
            Some(Domain::Choice(solvers)) => &solvers[..],
            _ => &[],
        };
        let fixed = search.first.iter().chain([linear]).filter_map(|config| config.get("solver"));
        fixed.chain(searched).find_map(|solver| {
            let mut config = linear.clone();
            config.insert("solver".to_owned(), solver.clone());
            let (family, config) = registry.of(&config).ok()?;
            match family.memory(&config, &self.problem, DeviceKind::Cpu, 0) {
                Err(UnitError::BadConfig { parameter, expected, .. }) if parameter == "solver" => {
                    Some(format!("model.solver: found {solver}, expected {expected}"))
                }
                _ => None,
            }
        })
    }

    /// Errors for settings that apply only to another kind of task.
    fn ineffective_settings(&self, registry: &Registry) -> Vec<String> {
        let (names, task) = match self.problem.task {
            Task::Regression => (&["class_weights", "label_smoothing"][..], "a regression"),
            Task::Classification { .. } => (&["huber"][..], "classes"),
            Task::Own => return Vec::new(),
        };
        let families = self.spec.models.families().filter_map(|name| registry.get(name));
        let parameters: Vec<Parameter> = families.flat_map(|family| family.parameters()).collect();
        let mut lines = Vec::new();
        for name in names {
            let searched = self.spec.search.space.domains.contains_key(*name);
            let default = parameters
                .iter()
                .find(|parameter| parameter.name == *name)
                .map(|parameter| &parameter.default);
            let fixed = self.spec.models.0.iter().filter_map(|model| model.get(*name));
            if searched {
                lines.push(format!("search.space.{name}: has no effect on {task}"));
            } else if fixed.into_iter().any(|value| default.is_some_and(|usual| value != usual)) {
                lines.push(format!("model.{name}: has no effect on {task}"));
            }
        }
        lines
    }

    /// Applies the checks that the engine makes when a study starts.
    pub(crate) fn check_spec(self) -> Result<Self, Error> {
        let unfit = |error| Error::Unfit(format!("{}: {error}", self.file.file_name()));
        self.spec.check().map_err(unfit)?;
        let partitions = self.data.partitions();
        if partitions > *PARTITIONS.end() as usize {
            return Err(unfit(SpecError::Number {
                what: "partitions",
                found: partitions as u64,
                expected: PARTITIONS,
            }));
        }
        Ok(self)
    }

    /// Loads the prior results of `search.known`.
    pub(crate) fn with_prior_results(mut self) -> Result<Self, Error> {
        let (studies, skipped) = warm_start::read(&self.file.known, &self.spec)?;
        self.spec.set_known(studies);
        let count = self.spec.search.known.len();
        if count > 0 {
            self.warnings.push(format!(
                "search.known: {count} prior results are loaded, {skipped} rows do not apply"
            ));
        }
        Ok(self)
    }

    /// Packs a snapshot of the project, if there is one, without the `private` files.
    pub(crate) fn with_snapshot(mut self, private: &[&Path]) -> Result<Self, Error> {
        let shards: Vec<String> = match &self.data {
            InspectedData::Files(files) => {
                files.shards.all().map(|shard| shard.matched.path()).collect()
            }
            _ => Vec::new(),
        };
        let excluded: Vec<&Path> =
            private.iter().copied().chain(shards.iter().map(Path::new)).collect();
        if let Some((archive, lines)) = code::pack(&self.file, &excluded)? {
            self.archive = Some(archive);
            self.warnings.extend(lines);
        }
        Ok(self)
    }

    /// Packs a snapshot only if `code.snapshot` is set.
    pub(crate) fn for_local_run(self) -> Result<Self, Error> {
        if self.file.program.as_ref().is_some_and(|program| program.snapshot) {
            self.with_snapshot(&[])
        } else {
            Ok(self)
        }
    }

    /// Partitions the data into a new temporary folder in `parent`.
    pub(crate) fn prepare(self, parent: &Path) -> Result<PreparedStudy, Error> {
        let Self { file, data, problem, mut spec, archive, .. } = self;
        // If `parent` is not writable, creating the run folder reports that with a better message.
        let folder = ScratchDir::new(parent).or_else(|_| ScratchDir::new(&std::env::temp_dir()))?;
        let failed = |error| locate_data_error(&file, error);
        let mut facts = StudyMetadata::new(problem, Transform::default());
        let (mut parts, mut manifest) = match data {
            InspectedData::Absent => manifest_of(placeholder_parts(folder.path())?),
            InspectedData::Preprocessed(plan) => {
                let parts = plan.write_partitions(folder.path()).map_err(failed)?;
                facts.baseline = BaselineScores::of(&plan.baseline, &plan.problem);
                facts.transform = plan.transform;
                manifest_of(parts)
            }
            InspectedData::Raw(plan) => {
                let parts = plan.write_partitions(folder.path()).map_err(failed)?;
                facts.table = Some(plan.schema);
                as_shards(parts, file.data.replicas)
            }
            InspectedData::Files(shards) => shards.manifest(),
            InspectedData::Reused(other) => {
                facts = other.1;
                (Vec::new(), other.0)
            }
        };
        if file.data.shuffles {
            spec.shuffle_partitions(manifest.partitions.len() as u32);
        }
        facts.origin.clone_from(&file.origin);
        facts.epochs = spec.workload().uses_workers().then_some(spec.budget.epochs);
        facts.partitions_per_epoch = spec.partitions_per_epoch;
        let archive = archive.map(|bytes| part_file(folder.join(SNAPSHOT), &bytes)).transpose()?;
        match archive {
            Some(_) => facts.owner = Some(code::submitter_id()),
            None => facts.sources = code::sources_of(&file),
        }
        (manifest.code, manifest.problem) = (archive.as_ref().map(blob), facts.to_json());
        parts.extend(archive);
        let mut hash_input = file.fingerprint().0.to_vec();
        if !facts.sources.is_empty() {
            hash_input.extend(facts.sources.digest().0);
        }
        for blob in manifest.data_identity().iter().chain(&manifest.code) {
            hash_input.extend(blob.digest.0);
        }
        if !spec.search.known.is_empty() {
            let known = serde_json::to_vec(&spec.search.known).expect("texts and numbers are JSON");
            hash_input.extend(Digest::of(&known).0);
        }
        let document = file.canonical();
        let fingerprint = Digest::of(&hash_input);
        let stated = Some(file.stated.clone());
        let creation = Creation { spec, manifest, document, fingerprint, stated, revision: None };
        creation.check().map_err(|error| Error::Unfit(format!("{}: {error}", file.file_name())))?;
        Ok(PreparedStudy { file, creation, parts, folder })
    }
}

impl PreparedStudy {
    /// Adds the data to the blob store, skipping partitions that it already has.
    pub(crate) fn store(&self, blobs: &Arc<BlobStore>) -> Result<(), Error> {
        for part in &self.parts {
            let is_temporary = part.path.starts_with(self.folder.path());
            if !(is_temporary && blobs.contains(&Digest(part.digest))) {
                self.store_part(part, blobs)?;
            }
        }
        Ok(())
    }

    /// The archive of its code, if it has one.
    pub(crate) fn snapshot(&self) -> Option<Vec<u8>> {
        std::fs::read(self.folder.join(SNAPSHOT)).ok()
    }

    /// The user's shards are linked, not copied.
    fn store_part(&self, part: &PartitionFile, blobs: &Arc<BlobStore>) -> Result<(), Error> {
        Ok(match part.path.starts_with(self.folder.path()) {
            true => blobs.put_file(&part.path, Digest(part.digest)),
            false => blobs.link(&part.path, Digest(part.digest)),
        }?)
    }
}

/// The data's files, and their manifest for the journal.
fn manifest_of(parts: PartitionFiles) -> (Vec<PartitionFile>, Manifest) {
    let PartitionFiles { partitions, validation, test } = parts;
    let manifest = Manifest {
        partitions: partitions.iter().map(blob).collect(),
        validation: blob(&validation),
        test: test.as_ref().map(blob),
        problem: String::new(),
        code: None,
        shards: None,
    };
    (partitions.into_iter().chain([validation]).chain(test).collect(), manifest)
}

/// Like [`manifest_of`], for shards that user code reads.
fn as_shards(parts: PartitionFiles, replicas: Option<u32>) -> (Vec<PartitionFile>, Manifest) {
    let shard = |part: &PartitionFile| {
        let name = part.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        vec![Shard { name, blob: blob(part) }]
    };
    let shards = Shards {
        partitions: parts.partitions.iter().map(shard).collect(),
        validation: shard(&parts.validation),
        test: parts.test.iter().flat_map(shard).collect(),
        replicas,
        ..Shards::default()
    };
    (manifest_of(parts).0, Manifest::of_shards(shards))
}

/// A one-row placeholder for training and validation, for programs that load their own data. Every
/// node has it.
fn placeholder_parts(folder: &Path) -> Result<PartitionFiles, Error> {
    let bytes = Partition::from_numbers(1, vec![0.0], Target::Values(vec![0.0])).to_bytes(None);
    let part = part_file(folder.join("nothing.safetensors"), &bytes)?;
    Ok(PartitionFiles { partitions: vec![part.clone()], validation: part, test: None })
}

fn part_file(path: PathBuf, bytes: &[u8]) -> Result<PartitionFile, Error> {
    std::fs::write(&path, bytes).map_err(|source| Error::file(&path, source))?;
    Ok(PartitionFile { path, digest: Digest::of(bytes).0, rows: 1, bytes: bytes.len() as u64 })
}

fn blob(part: &PartitionFile) -> Blob {
    Blob { digest: Digest(part.digest), rows: part.rows, bytes: part.bytes }
}

pub(crate) fn locate_data_error(file: &StudyFile, error: DataError) -> Error {
    let mut errors = error.each();
    let error = errors.pop().expect("there is at least one error");
    let before: String = errors
        .iter()
        .map(|error| format!("{}{error}{}\n", file.error_location(error), file.excerpt(error)))
        .collect();
    let excerpt = file.excerpt(&error);
    Error::StudyData {
        blame: before + &file.error_location(&error),
        excerpt,
        error: Box::new(error),
    }
}

/// Inspects and partitions a study's data in a temporary folder, without reporting progress.
pub(crate) fn prepare_quietly(file: StudyFile) -> Result<PreparedStudy, Error> {
    inspect(file, Arc::new(|_| ()))?.prepare(&std::env::temp_dir())
}

/// A callback that restores a missing blob by partitioning the source data again.
pub(crate) fn blob_restorer(file: &StudyFile, blobs: &Arc<BlobStore>) -> Box<RestoreBlob> {
    let file = file.clone();
    let blobs = Arc::clone(blobs);
    Box::new(move |digest| {
        let path = &file.data.spec.source.path;
        let prepared = prepare_quietly(file.clone()).map_err(|error| error.to_string())?;
        let part = prepared.parts.iter().find(|part| part.digest == digest.0);
        let part =
            part.ok_or_else(|| format!("{path}: the data has changed since the study started"))?;
        prepared.store_part(part, &blobs).map_err(|error| error.to_string())
    })
}

/// Restores a study's missing data blobs from their source.
///
/// # Errors
/// The disk is full. A missing source is not an error: the study then waits for its data.
pub(crate) fn restore_data(
    file: &StudyFile,
    manifest: &Manifest,
    blobs: &Arc<BlobStore>,
) -> Result<(), Error> {
    if manifest.data().all(|blob| blobs.contains(&blob.digest)) {
        return Ok(());
    }
    match prepare_quietly(file.clone()) {
        Ok(prepared) if prepared.creation.manifest.data_identity() == manifest.data_identity() => {
            prepared.store(blobs)
        }
        _ => Ok(()),
    }
}

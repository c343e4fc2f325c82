//! Turns a study file into a runnable study: inspects and partitions the data, and sets up the
//! executor.

mod execution;
mod site;

pub(crate) use execution::Execution;
pub(crate) use site::{Site, local_execution};

use crate::error::Error;
use crate::run::recorded::{Facts, facts_of};
use crate::run::shards::StudyShards;
use crate::run::{code, known};
use crate::study_file::{Layout, StudyFile};
use crate::system::scratch::Scratch;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use wallaby_actors::workbench::Source;
use wallaby_blobs::BlobStore;
use wallaby_core::ids::{Digest, NodeId};
use wallaby_core::parameter::Parameter;
use wallaby_core::record::{Blob, Creation, Manifest, Shard, Shards};
use wallaby_core::spec::Spec;
use wallaby_data::raw::RawPlan;
use wallaby_data::{
    DataError, DataPlan, DataSpec, HeldBack, PartFile, Partition, Parts, Problem, Target, Task,
    Tell, Transform,
};
use wallaby_train::Registry;

/// The only node of a run on one machine.
pub(crate) const THIS_NODE: NodeId = NodeId(1);

/// A study whose data has been inspected, but not yet partitioned.
pub(crate) struct Understood {
    pub(crate) file: StudyFile,
    pub(crate) data: Data,
    pub(crate) problem: Problem,
    pub(crate) spec: Spec,
    /// Warnings and notes for the user, one sentence each.
    pub(crate) remarks: Vec<String>,
    /// The snapshot of its project, unless that runs in place.
    pub(crate) archive: Option<Vec<u8>>,
}

/// The result of inspecting a study's data.
pub(crate) enum Data {
    /// A command or function loads its own data.
    Absent,
    Preprocessed(Box<DataPlan>),
    Raw(Box<RawPlan>),
    Files(StudyShards),
    /// Another study's data, already partitioned.
    Reused(Box<(Manifest, Facts)>),
}

impl Data {
    pub(crate) fn partitions(&self) -> usize {
        match self {
            Data::Absent => 1,
            Data::Preprocessed(plan) => plan.partitions(),
            Data::Raw(plan) => plan.partitions(),
            Data::Files(files) => files.shards.partitions.len(),
            Data::Reused(other) => other.0.partitions.len(),
        }
    }
}

/// A study whose data is partitioned, ready to start.
pub(crate) struct Prepared {
    pub(crate) file: StudyFile,
    pub(crate) creation: Creation,
    /// The manifest's blobs: the user's shards, or files in a temporary folder that is deleted on
    /// drop. Empty for data reused from another study.
    pub(crate) parts: Vec<PartFile>,
    folder: Scratch,
}

/// The name of standard input on a command line.
const STANDARD_INPUT: &str = "-";

/// Restricts an untrusted study to built-in models and the files in `uploads`.
pub(crate) fn confine(file: &mut StudyFile, uploads: PathBuf) -> Result<(), Error> {
    if let Some(run) = file.known.first() {
        refuse_own(&format!("search.known = {run:?}: not available here"))?;
    }
    if let Some(program) = program_of(file) {
        refuse_own(&format!("model.{program}: expected a built-in model family here"))?;
    }
    file.data.confine(Some(uploads));
    Ok(())
}

/// Rejects a setting that would give an untrusted study access to this machine.
fn refuse_own(what: &str) -> Result<(), Error> {
    let help = "`wallaby submit` starts such a study where its files are";
    Err(Error::Unfit(format!("{what}: {help}")))
}

/// The name of the model's family, if that is user code.
fn program_of(file: &StudyFile) -> Option<&str> {
    file.models.families().next().filter(|_| file.workload().is_user_code())
}

fn refuse_other_files(data: &DataSpec, uploads: &Path) -> Result<(), Error> {
    let held_back = [("validation", &data.validation), ("test", &data.test)];
    let held_back = held_back.into_iter().filter_map(|(key, rows)| match rows {
        HeldBack::File(source) => Some((key, source)),
        HeldBack::Share(_) => None,
    });
    let uploads = uploads.canonicalize().map_err(|source| Error::file(uploads, source))?;
    for (key, source) in std::iter::once(("path", &data.source)).chain(held_back) {
        let path = &source.path;
        let part = || source.folder.join(path.rsplit_once('#').map_or(path.as_str(), |it| it.0));
        let whole = source.folder.join(path);
        // Resolves symlinks and `..`.
        let place = if whole.exists() { whole } else { part() }.canonicalize();
        if !place.is_ok_and(|place| place.is_file() && place.starts_with(&uploads)) {
            let expected = "expected a file that was uploaded here";
            return refuse_own(&format!("data.{key} = {path:?}: {expected}"));
        }
    }
    Ok(())
}

/// Parses a study file's text, TOML or JSON. Its paths are relative to the working directory.
pub(crate) fn parse_study(
    text: &str,
    overrides: &[String],
    registry: &Registry,
) -> Result<StudyFile, Error> {
    let name = if text.trim_start().starts_with('{') { "study.json" } else { "study.toml" };
    StudyFile::parse(text, name, overrides, &registry.declared()).map_err(Error::Mistakes)
}

/// Reads and validates a study file. `-` is standard input.
pub(crate) fn read_study(
    path: &Path,
    overrides: &[String],
    registry: &Registry,
) -> Result<StudyFile, Error> {
    let refused = |source| no_study_file(path, source);
    let families = registry.declared();
    if path == Path::new(STANDARD_INPUT) {
        let text = std::io::read_to_string(std::io::stdin()).map_err(refused)?;
        return parse_study(&text, overrides, registry);
    }
    let kind = std::fs::metadata(path).map_err(refused)?.file_type();
    // Reading a pipe could block forever.
    if !kind.is_file() && !kind.is_dir() {
        let path = path.display();
        let problem = format!("{path}: is a pipe or a device, expected a study file, TOML or JSON");
        return Err(Error::Usage(problem));
    }
    let bytes = std::fs::read(path).map_err(refused)?;
    let name = path.to_string_lossy();
    let text = String::from_utf8(bytes).map_err(|error| {
        let line =
            error.as_bytes()[..error.utf8_error().valid_up_to()].split(|b| *b == b'\n').count();
        Error::NotUtf8 { path: path.to_owned(), line }
    })?;
    let file = StudyFile::parse(&text, &name, overrides, &families);
    Ok(file.map_err(|mistakes| Error::Mistakes(mistakes.with_source(&text)))?.with_source(text))
}

fn no_study_file(path: &Path, source: std::io::Error) -> Error {
    let path = path.display();
    let expected = "expected a study file, TOML or JSON";
    match source.kind() {
        ErrorKind::NotFound => Error::Usage(format!("{path}: no such file, {expected}")),
        ErrorKind::IsADirectory => Error::Usage(format!("{path}: is a folder, {expected}")),
        ErrorKind::PermissionDenied => {
            Error::Usage(format!("{path}: permission denied, {expected} that may be read"))
        }
        _ => Error::file(Path::new(&path.to_string()), source),
    }
}

/// Scans a study's data, and infers the task and the preprocessing. `tell` receives the progress of
/// each pass over the rows, including the later partitioning.
pub(crate) fn understand(file: StudyFile, tell: Tell) -> Result<Understood, Error> {
    understand_by(file, tell, &StudyShards::here)
}

/// Like [`understand`], with `find` to locate the shards of `data.format = "files"`.
pub(crate) fn understand_by(
    file: StudyFile,
    tell: Tell,
    find: &dyn Fn(&StudyFile) -> Result<StudyShards, Error>,
) -> Result<Understood, Error> {
    let source = &file.data.spec;
    let own = Problem::new(Vec::new(), Task::Own);
    if let Some(uploads) = source.source.confined_to.as_ref().filter(|_| !file.data.is_absent()) {
        refuse_other_files(source, uploads)?;
    }
    let (problem, remarks, data) = match &file.data.layout {
        _ if file.data.is_absent() => (own, Vec::new(), Data::Absent),
        Layout::Preprocessed => {
            let plan = source.plan(Arc::clone(&tell)).map_err(|error| blamed(&file, error))?;
            let [training, validation, _] = plan.rows();
            if let Some(file) =
                file.resolved(&plan.problem, training + validation).map_err(Error::Mistakes)?
            {
                return understand_by(file, tell, find);
            }
            (plan.problem.clone(), plan.remarks.clone(), Data::Preprocessed(plan.into()))
        }
        Layout::Raw(raw) => {
            let plan = raw.plan(source, tell).map_err(|error| blamed(&file, error))?;
            (plan.problem.clone(), plan.remarks.clone(), Data::Raw(plan.into()))
        }
        Layout::Files => {
            let shards = find(&file)?;
            (own, shards.remarks.clone(), Data::Files(shards))
        }
    };
    let spec = file.spec(&problem).map_err(Error::Mistakes)?;
    Ok(Understood { file, data, problem, spec, remarks, archive: None })
}

/// Like [`understand`], reusing another study's partitioned data.
pub(crate) fn understand_with(
    file: StudyFile,
    other: &Creation,
    registry: &Registry,
) -> Result<Understood, Error> {
    let name = &other.spec.name;
    let Facts { problem, transform, table, .. } = facts_of(other)?;
    let held_out = problem.folds.is_none().then_some(&other.manifest.validation);
    let rows: u64 = other.manifest.partitions.iter().chain(held_out).map(|it| it.rows).sum();
    let file = file.resolved(&problem, rows as usize).map_err(Error::Mistakes)?.unwrap_or(file);
    let theirs = StudyFile::parse(&other.document, "study.json", &[], &registry.declared());
    if let Some(key) = file.data.difference(&theirs.map_err(Error::Mistakes)?.data) {
        let why = format!("expected the same as in {name}, whose data is used");
        return Err(Error::Unfit(format!("data.{key}: {why}")));
    }
    let facts = Facts { table, ..Facts::new(problem.clone(), transform) };
    let data = Data::Reused((other.manifest.clone(), facts).into());
    let spec = file.spec(&problem).map_err(Error::Mistakes)?;
    let remarks = vec![format!("it reuses the data of {name}")];
    Ok(Understood { file, data, problem, spec, remarks, archive: None })
}

impl Understood {
    /// Checks that the code exists and that the model families support the data.
    pub(crate) fn with_fitting(self, registry: &Registry) -> Result<Self, Error> {
        if let Some(why) = code::missing(&self.spec.models) {
            return Err(Error::Unfit(why));
        }
        if self.file.data.layout != Layout::Preprocessed {
            return Ok(self);
        }
        let problem = &self.problem;
        let refusals = self.spec.models.families().filter_map(|family| {
            let refusal = registry.get(family)?.takes(problem).err()?;
            Some(format!("model.family: {refusal}"))
        });
        let mut lines: Vec<String> = refusals.collect();
        let without_effect = self.without_effect(registry);
        if !without_effect.is_empty() {
            lines.extend(without_effect);
            return Err(Error::Unfit(lines.join("\n")));
        }
        if lines.is_empty() {
            return Ok(self);
        }
        let fitting = registry.families().filter(|family| family.takes(problem).is_ok());
        let fitting: Vec<&str> = fitting.map(|family| family.name()).collect();
        lines.push(format!("expected families that fit: {}", fitting.join(", ")));
        Err(Error::Unfit(lines.join("\n")))
    }

    /// Errors for settings that apply only to another kind of task.
    fn without_effect(&self, registry: &Registry) -> Vec<String> {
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
            let usual = parameters.iter().find(|it| it.name == *name).map(|it| &it.default);
            let fixed = self.spec.models.0.iter().filter_map(|model| model.get(*name));
            if searched {
                lines.push(format!("search.space.{name}: has no effect on {task}"));
            } else if fixed.into_iter().any(|value| usual.is_some_and(|usual| value != usual)) {
                lines.push(format!("model.{name}: has no effect on {task}"));
            }
        }
        lines
    }

    /// Loads the prior results of `search.known`.
    pub(crate) fn with_known(mut self) -> Result<Self, Error> {
        let (known, left_out) = known::read(&self.file.known, &self.spec)?;
        if !known.is_empty() {
            self.remarks.push(format!(
                "search.known: {} prior results are loaded, {left_out} rows do not apply",
                known.len()
            ));
        }
        self.spec.search.known = known;
        Ok(self)
    }

    /// Packs a snapshot of the project, if there is one, without the `private` files.
    pub(crate) fn with_snapshot(mut self, private: &[&Path]) -> Result<Self, Error> {
        let shards: Vec<String> = match &self.data {
            Data::Files(files) => files.shards.all().map(|shard| shard.found.path()).collect(),
            _ => Vec::new(),
        };
        let excluded: Vec<&Path> =
            private.iter().copied().chain(shards.iter().map(Path::new)).collect();
        if let Some((archive, lines)) = code::pack(&self.file, &excluded)? {
            self.archive = Some(archive);
            self.remarks.extend(lines);
        }
        Ok(self)
    }

    /// Packs a snapshot only if `code.snapshot` is set.
    pub(crate) fn for_local_run(self) -> Result<Self, Error> {
        if self.file.program.as_ref().is_some_and(|it| it.snapshot) {
            self.with_snapshot(&[])
        } else {
            Ok(self)
        }
    }

    /// Partitions the data into a new temporary folder in `parent`.
    pub(crate) fn prepare(self, parent: &Path) -> Result<Prepared, Error> {
        let Self { file, data, problem, spec, archive, .. } = self;
        // If `parent` is not writable, creating the run folder reports that with a better message.
        let folder = Scratch::new(parent).or_else(|_| Scratch::new(&std::env::temp_dir()))?;
        let failed = |error| blamed(&file, error);
        let mut facts = Facts::new(problem, Transform::default());
        let (mut parts, mut manifest) = match data {
            Data::Absent => manifest_of(nothing(folder.path())?),
            Data::Preprocessed(plan) => {
                let parts = plan.cut(folder.path()).map_err(failed)?;
                facts.transform = plan.transform;
                manifest_of(parts)
            }
            Data::Raw(plan) => {
                let parts = plan.cut(folder.path()).map_err(failed)?;
                facts.table = Some(plan.schema);
                as_shards(parts, file.data.replicas)
            }
            Data::Files(shards) => shards.manifest(),
            Data::Reused(other) => {
                facts = other.1;
                (Vec::new(), other.0)
            }
        };
        facts.epochs = spec.workload().uses_workers().then_some(spec.budget.epochs);
        let archive =
            archive.map(|bytes| part_file(folder.join("code.tar"), &bytes)).transpose()?;
        match archive {
            Some(_) => facts.owner = Some(code::owner()),
            None => facts.sources = code::sources_of(&file),
        }
        (manifest.code, manifest.problem) = (archive.as_ref().map(blob), facts.to_json());
        parts.extend(archive);
        let mut whole = file.fingerprint().0.to_vec();
        if !facts.sources.is_empty() {
            whole.extend(facts.sources.digest().0);
        }
        for blob in manifest.blobs() {
            whole.extend(blob.digest.0);
        }
        if !spec.search.known.is_empty() {
            let known = serde_json::to_vec(&spec.search.known).expect("texts and numbers are JSON");
            whole.extend(Digest::of(&known).0);
        }
        let document = file.canonical();
        let fingerprint = Digest::of(&whole);
        let stated = Some(file.stated.clone());
        let creation = Creation { spec, manifest, document, fingerprint, stated };
        creation.check().map_err(|error| Error::Unfit(format!("{}: {error}", file.file_name())))?;
        Ok(Prepared { file, creation, parts, folder })
    }
}

impl Prepared {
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

    /// The user's shards are linked, not copied.
    fn store_part(&self, part: &PartFile, blobs: &Arc<BlobStore>) -> Result<(), Error> {
        Ok(match part.path.starts_with(self.folder.path()) {
            true => blobs.put_file(&part.path, Digest(part.digest)),
            false => blobs.link(&part.path, Digest(part.digest)),
        }?)
    }
}

/// The data's files, and their manifest for the journal.
fn manifest_of(parts: Parts) -> (Vec<PartFile>, Manifest) {
    let Parts { partitions, validation, test } = parts;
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
fn as_shards(parts: Parts, replicas: Option<u32>) -> (Vec<PartFile>, Manifest) {
    let shard = |part: &PartFile| {
        let name = part.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        vec![Shard { name, blob: blob(part) }]
    };
    let shards = Shards {
        partitions: parts.partitions.iter().map(shard).collect(),
        validation: shard(&parts.validation),
        test: parts.test.iter().flat_map(shard).collect(),
        in_place: false,
        replicas,
    };
    (manifest_of(parts).0, Manifest::of_shards(shards))
}

/// A one-row placeholder for training and validation, for programs that load their own data. Every
/// node has it.
fn nothing(folder: &Path) -> Result<Parts, Error> {
    let bytes = Partition::of_numbers(1, vec![0.0], Target::Values(vec![0.0])).to_bytes(None);
    let part = part_file(folder.join("nothing.safetensors"), &bytes)?;
    Ok(Parts { partitions: vec![part.clone()], validation: part, test: None })
}

fn part_file(path: PathBuf, bytes: &[u8]) -> Result<PartFile, Error> {
    std::fs::write(&path, bytes).map_err(|source| Error::file(&path, source))?;
    Ok(PartFile { path, digest: Digest::of(bytes).0, rows: 1, bytes: bytes.len() as u64 })
}

fn blob(part: &PartFile) -> Blob {
    Blob { digest: Digest(part.digest), rows: part.rows, bytes: part.bytes }
}

pub(crate) fn blamed(file: &StudyFile, error: DataError) -> Error {
    let mut errors = error.each();
    let error = errors.pop().expect("there is at least one error");
    let before: String = errors
        .iter()
        .map(|error| format!("{}{error}{}\n", file.blame(error), file.excerpt(error)))
        .collect();
    let excerpt = file.excerpt(&error);
    Error::StudyData { blame: before + &file.blame(&error), excerpt, error: Box::new(error) }
}

/// Inspects and partitions a study's data in a temporary folder, without reporting progress.
pub(crate) fn prepare_quietly(file: StudyFile) -> Result<Prepared, Error> {
    understand(file, Arc::new(|_| ()))?.prepare(&std::env::temp_dir())
}

/// A callback that restores a missing blob by partitioning the source data again.
pub(crate) fn source_of(file: &StudyFile, blobs: &Arc<BlobStore>) -> Box<Source> {
    let file = file.clone();
    let blobs = Arc::clone(blobs);
    Box::new(move |wanted| {
        let path = &file.data.spec.source.path;
        let again = prepare_quietly(file.clone()).map_err(|error| error.to_string())?;
        let part = again.parts.iter().find(|part| part.digest == wanted.0);
        let part =
            part.ok_or_else(|| format!("{path}: the data has changed since the study started"))?;
        again.store_part(part, &blobs).map_err(|error| error.to_string())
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
        Ok(prepared) if prepared.creation.manifest.data().eq(manifest.data()) => {
            prepared.store(blobs)
        }
        _ => Ok(()),
    }
}

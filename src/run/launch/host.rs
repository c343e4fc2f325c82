//! The resources that this machine gives a study's units: devices, memory, and a folder for user
//! code.

use super::confinement::program_family;
use super::{Execution, blob_restorer};
use crate::error::Error;
use crate::run::code::{self, resources};
use crate::run::device;
use crate::run::recorded::StudyMetadata;
use crate::study_file::StudyFile;
use crate::system::stderr::report;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use wallaby_actors::executor::{RestoreBlob, executor_store};
use wallaby_actors::fault::Faults;
use wallaby_actors::memory::granted;
use wallaby_blobs::BlobStore;
use wallaby_core::constraint::Constraint;
use wallaby_core::hop::Shuffle;
use wallaby_core::ids::Digest;
use wallaby_core::policy::Auto;
use wallaby_core::record::Creation;
use wallaby_core::spec::{PolicyKind, Spec};
use wallaby_core::study::Study;
use wallaby_data::shards::cache::ShardCache;
use wallaby_programs::Machine;
use wallaby_train::executor::{CachedShards, Memory, StudyData};
use wallaby_train::{DeviceKind, Devices, Hosting, Registry};
use wallaby_util::gpus::Gpus;

/// The environment variable that injects faults, for end-to-end tests.
const FAULTS: &str = "WALLABY_FAULTS";

/// This machine's resources. Clones share them.
#[derive(Clone)]
pub(crate) struct ExecutionHost {
    pub(crate) devices: Devices,
    pub(crate) memory: Arc<Memory>,
    pub(crate) slots: u32,
    /// `None` if no programs run here.
    pub(crate) machine: Option<Arc<Machine>>,
    /// Where snapshots are unpacked.
    pub(crate) projects: PathBuf,
    pub(crate) shards: Arc<ShardCache>,
}

impl ExecutionHost {
    /// For a study that has this machine to itself.
    pub(crate) fn local(file: &StudyFile) -> Result<Self, Error> {
        Self::local_in_class(file, None)
    }

    /// The same for a study that has trained in this numerics class.
    pub(crate) fn local_in_class(file: &StudyFile, class: Option<Digest>) -> Result<Self, Error> {
        Ok(Self::with_devices(file, device::open(file.local_device(), class)?))
    }

    pub(crate) fn with_devices(file: &StudyFile, devices: Devices) -> Self {
        let machine = resources::local_machine(file);
        let slots = machine.as_ref().and_then(|machine| resources::local_slots(file, machine).ok());
        let slots = slots.or(file.run.slots).unwrap_or_else(|| devices.slots()).max(1);
        let memory = Memory::new(file.run.memory.unwrap_or_else(granted), slots);
        Self {
            devices,
            memory,
            slots,
            machine,
            projects: std::env::temp_dir(),
            shards: ShardCache::of_user(),
        }
    }

    /// Fails if one trial needs more resources than this machine has.
    pub(crate) fn require_resources(&self, file: &StudyFile) -> Result<(), Error> {
        if let Some(machine) = &self.machine {
            resources::local_slots(file, machine)?;
        }
        Ok(())
    }

    /// A warning if the study's networks could train on a GPU of this machine, but do not.
    pub(crate) fn unused_gpus(&self, file: &StudyFile) -> Option<String> {
        let gpus = file.trains_networks().then(Gpus::discover)?;
        self.devices.unused_gpus(&gpus, file.run.device, "run.device")
    }

    /// Builds a study's executor. `source` restores a missing blob.
    pub(crate) fn execution(
        &self,
        creation: &Creation,
        facts: &StudyMetadata,
        blobs: Arc<BlobStore>,
        source: Box<RestoreBlob>,
        registry: &Registry,
    ) -> Result<Execution, Error> {
        let spec = &creation.spec;
        let source = Arc::<RestoreBlob>::from(source);
        for model in &spec.models.0 {
            registry.of(model).map_err(|error| Error::Usage(error.to_string()))?;
        }
        let faults: Faults = match std::env::var(FAULTS) {
            Ok(text) => text.parse().map_err(|error| Error::Usage(format!("{FAULTS}: {error}")))?,
            Err(_) => Faults::default(),
        };
        let hosting = Hosting {
            metrics: required_metrics(spec),
            direction: Some(spec.objective.direction),
            parameters: spec.search.space.domains.keys().cloned().collect(),
            value_counts: (spec.search.space.domains.iter())
                .filter_map(|(name, domain)| Some((name.clone(), domain.values_len()?)))
                .collect(),
            slots: self.slots,
            project: code::project(creation, facts, &blobs, &source, self.projects.clone())
                .map(Arc::new),
            spec: spec.program.clone(),
            machine: self.machine.clone(),
            stall: Some(Duration::from_secs(spec.budget.stall_seconds.into())),
            scratch: Some(blobs.folder().to_owned()),
            never_prunes: spec.search.policy == PolicyKind::None && spec.search.patience.is_none(),
            checkpoints_max: checkpoints_max(spec, self.slots),
            dataset: facts.dataset(&creation.manifest),
            epochs: Some(spec.budget.epochs),
            ..Hosting::default()
        };
        let data = StudyData {
            corruption: Default::default(),
            problem: facts.problem.clone(),
            manifest: creation.manifest.clone(),
            store: executor_store(&blobs),
            source,
            memory: Arc::clone(&self.memory),
            cached: CachedShards::of(&creation.manifest, &self.shards),
        };
        Ok(Execution {
            program: spec.workload().program_kind(),
            seed: spec.seed,
            partitions_per_epoch: spec.partitions_per_epoch,
            shuffle: Shuffle::of(creation),
            // A trial may name any family, and user code is hosted safely only by its own executors.
            registry: registry.clone().without_programs(),
            devices: self.devices.clone(),
            data: Arc::new(data),
            blobs,
            hosting,
            log_folder: None,
            faults,
        })
    }
}

fn required_metrics(spec: &Spec) -> Vec<String> {
    let mut metrics: Vec<String> =
        spec.objectives().map(|objective| objective.metric.clone()).collect();
    for name in spec.limits.iter().flat_map(Constraint::names) {
        if !metrics.iter().any(|metric| metric == name) {
            metrics.push(name.to_owned());
        }
    }
    metrics
}

/// The executor for a study that runs on this machine alone.
pub(crate) fn local_execution(
    study: &Study,
    file: &StudyFile,
    facts: &StudyMetadata,
    blobs: Arc<BlobStore>,
    registry: &Registry,
) -> Result<Execution, Error> {
    if let Some(program) = program_family(file)
        && file.data.spec.source.confined_to.is_some()
    {
        // User code would run with this process's privileges.
        let why = "a node does not run user code for this; `wallaby fetch` downloads the study";
        return Err(Error::Unfit(format!("model.{program}: {why}")));
    }
    let (creation, class) = (&study.creation, study.numerics.last().copied());
    // A study that trained on a GPU can be used on any machine.
    let devices = device::open(file.local_device(), class).unwrap_or_else(|error| {
        report(&format!("computing on the CPU, since the study's device is unavailable: {error}"));
        Devices::cpu()
    });
    let is_chosen = file.local_device().is_none() && devices.kind() == DeviceKind::Cpu;
    if is_chosen && class.is_some_and(|class| !device::is_class_of_cpu(class)) {
        report(
            "computing on the CPU, which is not the study's device, so the last digits may differ",
        );
    }
    let memory = Memory::new(granted(), 1);
    let site = ExecutionHost { memory, ..ExecutionHost::with_devices(file, devices) };
    let source = blob_restorer(file, &blobs);
    site.execution(creation, facts, blobs, source, registry)
}

/// An estimate: each trial's last checkpoint, five more for a running trial, the best one of each top
/// trial, and the three copies in `best/`.
fn checkpoints_max(spec: &Spec, slots: u32) -> u64 {
    let paused = Auto::of(spec.search.policy).map_or(0, |auto| auto.cohort);
    let trials = spec.trials_max().min(spec.trainings_max().saturating_add(paused.into()));
    let at_most = |count: u32| trials.min(count.into());
    trials.saturating_add(5 * at_most(slots) + at_most(spec.keep.unwrap_or(1)) + 3)
}

//! A simulated study: its size, its failure rates and its submission time.

use super::machine::ZONE;
use crate::cluster::{DEFAULT_PRIORITY, PRIORITIES};
use crate::ids::{Digest, TrialId};
use crate::program::{ProgramSpec, RESUMES, Resume};
use crate::random::Random;
use crate::record::{Blob, Creation, Manifest};
use crate::resources::{Request, Selector};
use crate::space::{Domain, Scale, Space};
use crate::spec::{Explore, Inputs, PartitionOrder, PolicyKind, Preemptible, Scheduling, Spec};

/// A study that a simulated user will submit.
#[derive(Debug, Clone, PartialEq)]
pub struct StudyPlan {
    /// Budget of trials.
    pub trials: u32,
    /// Epochs of a trial.
    pub epochs: u32,
    /// Number of partitions.
    pub partitions: u32,
    /// The visit order.
    pub order: PartitionOrder,
    /// The policy.
    pub policy: PolicyKind,
    /// The number of concurrent trials.
    pub concurrency: Option<u32>,
    /// Probability that an attempt panics.
    pub panics: f64,
    /// Probability that an attempt hangs.
    pub hangs: f64,
    /// Whether some trials diverge, always panic, or crash their node.
    pub bad_trials: bool,
    /// Milliseconds of a unit of an ordinary trial on an ordinary node.
    pub unit_millis: u64,
    /// The cost ratio of the largest trial to the smallest.
    pub spread: u64,
    /// Studies of the same kind share their data and compute the same checkpoints.
    pub kind: u64,
    /// Its share of the slots.
    pub priority: u32,
    /// When it is submitted, in milliseconds.
    pub at: u64,
    /// The transfer time of a checkpoint.
    pub checkpoint_millis: u64,
    /// The transfer time of a partition.
    pub partition_millis: u64,
    /// If its trials are processes that hold their slots: what each reserves.
    pub program: Option<Request>,
    /// How many of its trials are repeats.
    pub repeats: Option<u32>,
    /// The partitions of an epoch, if not all.
    pub partitions_per_epoch: Option<u32>,
    /// How many requests users send to steer its trials.
    pub steerings: u32,
    /// If its program resumes from its latest save: the most snapshots in an epoch.
    pub snapshots: u32,
    /// The results that its decisions depend on, unless it has the default lag and no time budget.
    pub parallel: Option<Inputs>,
    /// Set if `auto` has a lag of its own. If true, its budget counts trainings instead of trials.
    pub promotion: Option<bool>,
    /// Whether each pass over its partitions has a new order, where a new study's would.
    pub shuffles: bool,
    /// Whether a unit trains on several partitions of its node, unless its trials hold their slots.
    pub visits: bool,
    /// Whether its processes give up their slots.
    pub preemptible: Option<Preemptible>,
    /// Whether it may preempt the studies that do not allow that.
    pub preempts_all: bool,
    /// Whether it runs only on the machines with even numbers.
    pub selects_zone: bool,
}

impl StudyPlan {
    /// A random plan for study number `index` of a scenario.
    pub(super) fn draw(index: u64, random: &mut Random) -> Self {
        let trials = random.from(1..=8) as u32;
        let policies = [
            PolicyKind::None,
            PolicyKind::None,
            PolicyKind::None,
            PolicyKind::Median { grace_epochs: 1, min_trials: 2 },
            PolicyKind::Asha { min_epochs: 1, eta: 2 },
            PolicyKind::Halving { min_epochs: 1, eta: 2, cohort: 3 },
            PolicyKind::Population { size: trials, interval: 1, explore: Explore::Perturb },
        ];
        let priorities =
            [DEFAULT_PRIORITY, DEFAULT_PRIORITY, *PRIORITIES.start(), 30, *PRIORITIES.end()];
        Self {
            trials,
            epochs: random.from(1..=3) as u32,
            partitions: random.from(1..=8) as u32,
            order: random.pick(&[
                PartitionOrder::Rotation,
                PartitionOrder::Rotation,
                PartitionOrder::Free,
            ]),
            policy: random.pick(&policies),
            concurrency: random.bernoulli(0.3).then(|| random.from(1..=8) as u32),
            panics: if random.bernoulli(0.6) { 0.0 } else { random.uniform() * 0.05 },
            hangs: if random.bernoulli(0.8) { 0.0 } else { random.uniform() * 0.02 },
            bad_trials: random.bernoulli(0.2),
            unit_millis: random.pick(&[20, 200, 200, 1000, 3000]) + random.from(0..=100),
            spread: random.from(1..=4),
            kind: if random.bernoulli(0.2) { 0 } else { index },
            priority: random.pick(&priorities),
            at: if random.bernoulli(0.5) { random.from(0..=1000) } else { random.from(0..=60_000) },
            checkpoint_millis: random.pick(&[1, 10, 10, 100, 2000]),
            partition_millis: random.pick(&[10, 100, 1000, 10_000]),
            program: None,
            repeats: None,
            partitions_per_epoch: None,
            steerings: 0,
            snapshots: 0,
            parallel: None,
            promotion: None,
            shuffles: false,
            visits: false,
            preemptible: None,
            preempts_all: false,
            selects_zone: false,
        }
    }

    /// Turns some studies into users' programs.
    pub(super) fn draw_program(&mut self, random: &mut Random) {
        if random.bernoulli(0.25) && !matches!(self.policy, PolicyKind::Population { .. }) {
            let milligpus = random.pick(&[None, Some(0), Some(500), Some(2000)]);
            self.program = Some(Request { milligpus, ..Request::default() });
            (self.epochs, self.partitions) = (self.epochs * self.partitions.div_ceil(2), 1);
        }
    }

    /// Gives some studies the `auto` policy.
    pub(super) fn draw_auto(&mut self, random: &mut Random) {
        if random.bernoulli(0.1) {
            self.policy = PolicyKind::Auto { min_epochs: 1, cohort: random.pick(&[3, 16]) };
            // Smaller studies have no paused trials to resume.
            self.trials += 6;
            self.epochs += 1;
        }
    }

    /// Gives some studies repeats, short epochs, or users who steer their trials.
    pub(super) fn draw_steering(&mut self, random: &mut Random) {
        if random.bernoulli(0.1) && !matches!(self.policy, PolicyKind::Population { .. }) {
            let repeats = random.from(4..=8) as u32;
            (self.trials, self.repeats) = (self.trials + repeats, Some(repeats));
        }
        if random.bernoulli(0.1) && self.partitions > 1 {
            self.partitions_per_epoch =
                Some(random.from(1..=u64::from(self.partitions) - 1) as u32);
        }
        if random.bernoulli(0.2) {
            self.steerings = random.from(1..=8) as u32;
        }
    }

    /// Makes some programs save within their epochs.
    pub(super) fn draw_snapshots(&mut self, random: &mut Random) {
        if self.program.is_some() {
            self.snapshots = random.pick(&[0, 0, 2, 12]);
        }
    }

    /// Gives most studies with a policy that waits a time budget, and another order of results.
    pub(super) fn draw_parallel(&mut self, random: &mut Random) {
        if matches!(self.policy, PolicyKind::Auto { .. } | PolicyKind::Median { .. }) {
            self.parallel =
                random.pick(&[None, Some(Inputs::Named { lag: 0 }), Some(Inputs::Arrived)]);
        }
    }

    /// Gives most studies with `auto` and such an order their own lag and budget.
    pub(super) fn draw_promotion(&mut self, random: &mut Random) {
        if matches!(self.policy, PolicyKind::Auto { .. }) && self.parallel.is_some() {
            self.promotion = random.pick(&[None, Some(false), Some(true), Some(true)]);
        }
    }

    /// Whether this trial's loss becomes NaN.
    pub(super) fn diverges(&self, trial: TrialId) -> bool {
        self.bad_trials && trial.0 % 7 == 3
    }

    /// Whether this trial's model panics every time.
    pub(super) fn always_panics(&self, trial: TrialId) -> bool {
        self.bad_trials && trial.0 % 7 == 5
    }

    /// Whether this trial's units crash the node that runs them.
    pub(super) fn kills_its_node(&self, trial: TrialId) -> bool {
        self.bad_trials && trial.0 % 7 == 6
    }

    /// This trial's cost relative to an ordinary one.
    pub(super) fn size(&self, trial: TrialId) -> f64 {
        1.0 + f64::from(trial.0 % 5) / 4.0 * (self.spread - 1) as f64
    }

    /// The initial checkpoint of every trial.
    pub(super) fn untrained(&self) -> Digest {
        self.digest("untrained")
    }

    /// How long its units take altogether, in milliseconds.
    pub(super) fn work_millis(&self) -> u64 {
        let units = u64::from(self.trials * self.epochs * (self.partitions + self.snapshots + 1));
        units * (self.unit_millis * (self.spread + 1) / 2 + self.checkpoint_millis)
    }

    fn digest(&self, name: &str) -> Digest {
        Digest::of(&[name.as_bytes(), &self.kind.to_le_bytes()].concat())
    }

    /// The creation record of study number `index`.
    pub(super) fn creation(&self, index: usize) -> Creation {
        let blob = |name: &str| Blob { digest: self.digest(name), rows: 10, bytes: 100 };
        let partitions = (0..self.partitions).map(|p| blob(&format!("partition {p}"))).collect();
        let rate = Domain::Float { low: 1e-4, high: 1.0, scale: Scale::Log, points: None };
        let name = format!("study{index}");
        let space = Space::from([("rate", rate)]);
        let mut spec = Spec::new(&name, space, self.trials, self.epochs);
        (spec.search.policy, spec.search.concurrency) = (self.policy, self.concurrency);
        (spec.budget.stall_seconds, spec.order) = (STALL_SECONDS, self.order);
        spec.program = self.program.map(|resources| ProgramSpec {
            resources,
            keeps_slots: true,
            ..ProgramSpec::default()
        });
        (spec.budget.repeats, spec.partitions_per_epoch) =
            (self.repeats, self.partitions_per_epoch);
        if self.snapshots > 0 {
            spec.models.0 = vec![[(RESUMES.to_owned(), Resume::LATEST.into())].into()];
        }
        if let Some(inputs) = self.parallel {
            spec.search.inputs = inputs;
            // It is never reached, but lets spare slots train ahead.
            spec.budget.wall_clock_seconds = Some(1 << 30);
        }
        if let Some(has_trainings) = self.promotion {
            if has_trainings {
                spec.budget.trainings = spec.budget.trials.take();
            }
            if let Inputs::Named { lag } = &mut spec.search.inputs {
                *lag = 5;
            }
        }
        if self.shuffles {
            spec.shuffle_partitions(self.partitions);
        }
        spec.derive_settings();
        spec.trains_in_visits = (self.visits && self.program.is_none()).then_some(true);
        spec.keep = self.program.map(|_| 2);
        let selector =
            self.selects_zone.then(|| Selector([(ZONE.to_owned(), vec!["0".to_owned()])].into()));
        let scheduling = Scheduling {
            preemptible: self.preemptible,
            preempts_all: self.preempts_all.then_some(true),
            selector,
            ..Scheduling::default()
        };
        spec.scheduling = Some(scheduling).filter(|it| *it != Scheduling::default());
        let fingerprint = Digest::of(name.as_bytes());
        let validation = blob("validation");
        let manifest = Manifest {
            partitions,
            validation,
            test: None,
            problem: String::new(),
            code: None,
            shards: None,
        };
        Creation {
            spec,
            manifest,
            document: String::new(),
            fingerprint,
            stated: None,
            revision: None,
        }
    }
}

/// The timeout after which a unit without progress counts as hung. It is longer than any simulated
/// unit.
const STALL_SECONDS: u32 = 300;

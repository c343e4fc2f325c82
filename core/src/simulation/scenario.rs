//! The inputs of a simulation: machines, studies and fault rates.

use super::heterogeneity::Heterogeneity;
use super::maintenance::Maintenance;
use super::study::StudyPlan;
use crate::cluster::Housekeeping;
use crate::random::Random;
use crate::spec::Preemptible;

/// A machine of the cluster.
#[derive(Debug, Clone, PartialEq)]
pub struct MachineSpec {
    pub slots: u32,
    /// The factor by which its units are slower than normal.
    pub slowness: f64,
    /// When it first starts, in milliseconds.
    pub joins_at: u64,
}

/// Periodic node kills, in addition to all other faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Kills {
    /// The interval between two kills.
    pub every_millis: u64,
    /// No kill happens after this time.
    pub until_millis: u64,
    /// The maximum downtime after a kill.
    pub away_millis: u64,
}

/// The initial conditions of a simulated cluster.
#[derive(Debug, Clone, PartialEq)]
pub struct Scenario {
    /// The machines; the first ones vote.
    pub machines: Vec<MachineSpec>,
    /// How many of them vote: 1, 3 or 5.
    pub voters: usize,
    /// How many nodes hold each partition.
    pub replicas: u32,
    pub studies: Vec<StudyPlan>,
    /// The number of faults to inject.
    pub faults: u32,
    /// The length of the period in which faults are injected.
    pub stormy_millis: u64,
    /// Periodic kills, if any.
    pub kills: Option<Kills>,
    /// The interval at which the machines are in turn replaced by empty ones, twice each.
    pub turnover_millis: Option<u64>,
    /// Whether the new copies of moved partitions get corrupted.
    pub corrupts_moves: bool,
    /// Whether all other nodes are killed when one is drained.
    pub kills_at_drains: bool,
    /// Whether a study is cancelled and deleted when a node with one of its processes is isolated.
    pub deletes_at_isolation: bool,
    /// Probability that a message is delivered twice.
    pub duplicates: f64,
    /// Probability that a message is lost although its session is open.
    pub losses: f64,
    /// How often leaders poll the nodes' liveness.
    pub look_millis: u64,
    /// How its machines and links differ.
    pub unequal: Heterogeneity,
    pub maintenance: Maintenance,
    /// The operator's settings. With a retention, users also clean studies themselves.
    pub housekeeping: Housekeeping,
}

impl Scenario {
    /// The random scenario of a seed.
    pub fn draw(seed: u64) -> Self {
        let mut scenario = Self::draw_without_sharing(seed);
        let mut random = Random::new(seed ^ 0x54a2_e000_0000_0006);
        let preempts_all = random.bernoulli(0.3);
        scenario.housekeeping = Housekeeping {
            clean_after_millis: random.bernoulli(0.3).then(|| random.pick(&[1, 5_000, 100_000])),
        };
        for study in scenario.studies.iter_mut() {
            study.preemptible =
                random.pick(&[None, Some(Preemptible::Observed), Some(Preemptible::Stated)]);
            study.preempts_all = preempts_all;
            study.selects_zone = random.bernoulli(0.15);
        }
        scenario
    }

    /// Like [`Scenario::draw`], without preemption, retention and labels.
    fn draw_without_sharing(seed: u64) -> Self {
        let mut scenario = Self::draw_without_snapshots(seed);
        let mut random = Random::new(seed ^ 0x5a7e_0000_0000_0005);
        for study in scenario.studies.iter_mut() {
            study.draw_snapshots(&mut random);
        }
        if scenario.faults > 0 {
            scenario.turnover_millis = random.bernoulli(0.15).then(|| random.from(10_000..=40_000));
            scenario.corrupts_moves = random.bernoulli(0.3);
        }
        for study in scenario.studies.iter_mut() {
            study.draw_parallel(&mut random);
        }
        for study in scenario.studies.iter_mut() {
            study.shuffles = random.bernoulli(0.7);
        }
        for study in scenario.studies.iter_mut() {
            study.visits = random.bernoulli(0.4);
        }
        for study in scenario.studies.iter_mut() {
            study.draw_promotion(&mut random);
        }
        scenario
    }

    /// Like [`Scenario::draw`], without snapshots and visits, for regression seeds.
    #[doc(hidden)]
    pub fn draw_without_snapshots(seed: u64) -> Self {
        let mut scenario = Self::draw_without_auto(seed);
        let mut random = Random::new(seed ^ 0xa070_0000_0000_0003);
        for study in scenario.studies.iter_mut() {
            study.draw_auto(&mut random);
        }
        let mut random = Random::new(seed ^ 0x57ee_0000_0000_0004);
        for study in scenario.studies.iter_mut() {
            study.draw_steering(&mut random);
        }
        scenario
    }

    /// Like [`Scenario::draw`], without `auto` and steering. Regression seeds depend on the order of
    /// its draws.
    #[doc(hidden)]
    pub fn draw_without_auto(seed: u64) -> Self {
        let mut scenario = Self::draw_without_programs(seed);
        let mut random = Random::new(!seed);
        for study in scenario.studies.iter_mut() {
            study.draw_program(&mut random);
        }
        scenario.unequal = Heterogeneity::draw(scenario.machines.len(), &mut random);
        Maintenance::add_to(&mut scenario, &mut random);
        scenario
    }

    /// Like [`Scenario::draw`], with only built-in models, and without [`Heterogeneity`] and
    /// [`Maintenance`]. Regression seeds depend on the order of its draws.
    pub fn draw_without_programs(seed: u64) -> Self {
        let mut random = Random::new(seed ^ 0xc105_7e25_eed0_0002);
        let voters = random.pick(&[1, 3, 3, 3, 5]);
        let count = voters + random.from(0..=3) as usize;
        let machine = |machine_index: usize, random: &mut Random| MachineSpec {
            slots: random.pick(&[1, 1, 1, 2, 3]),
            slowness: if random.bernoulli(0.2) { 1.0 + 9.0 * random.uniform() } else { 1.0 },
            joins_at: if machine_index < voters || random.bernoulli(0.5) {
                0
            } else {
                random.from(1..=60_000)
            },
        };
        let machines: Vec<_> =
            (0..count).map(|machine_index| machine(machine_index, &mut random)).collect();
        let studies = random.pick(&[1, 1, 2, 2, 3, 4]);
        let studies: Vec<_> =
            (0..studies).map(|index| StudyPlan::draw(index, &mut random)).collect();
        let fault_level = random.uniform();
        let units: u64 = studies.iter().map(StudyPlan::work_millis).sum();
        let slots: u64 = machines.iter().map(|machine| u64::from(machine.slots)).sum();
        Self {
            voters,
            replicas: random.pick(&[1, 2, 2, 2, 3]),
            faults: if fault_level < 0.15 { 0 } else { random.from(1..=20) as u32 },
            stormy_millis: (2 * units / slots).clamp(5_000, 240_000),
            kills: None,
            turnover_millis: None,
            corrupts_moves: false,
            kills_at_drains: false,
            deletes_at_isolation: false,
            duplicates: if fault_level < 0.15 { 0.0 } else { random.uniform() * 0.1 },
            losses: if fault_level < 0.4 { 0.0 } else { random.uniform() * 0.03 },
            look_millis: random.pick(&[250, 500, 1000]),
            unequal: Heterogeneity::default(),
            maintenance: Maintenance::default(),
            housekeeping: Housekeeping::default(),
            machines,
            studies,
        }
    }
}

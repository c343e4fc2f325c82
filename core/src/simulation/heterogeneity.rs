//! Heterogeneous machines and networks, and the properties that must hold despite them: trials are
//! not blamed for a broken node, numerics classes are mixed only on request, and little work is
//! wasted.

use super::machine::{CLASS, Job};
use super::study::StudyPlan;
use super::world::World;
use crate::cluster::StudyId;
use crate::cluster::event_log::EventKind;
use crate::ids::{Digest, Timestamp};
use crate::random::Random;
use crate::record::{Commit, JournalEntry, Record, TrialEnd};
use crate::trial::Trial;
use crate::unit::Failure;
use std::collections::BTreeSet;

const OTHER_CLASS: Digest = Digest([8; 32]);

/// The error of a broken machine.
pub(super) const BROKEN: &str = "no module named tqdm";

/// Without faults, discarded attempts take at most this fraction of the committed time, plus twice
/// the longest trial.
const WASTE_MAX: f64 = 0.5;

/// How a cluster differs from identical machines on a fast network. Slow machines are in
/// [`super::MachineSpec`].
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Heterogeneity {
    /// The machine on which programs fail, and when it is repaired.
    pub broken: Option<(usize, Timestamp)>,
    /// The machines of a second numerics class.
    pub other_class: BTreeSet<usize>,
    /// Whether built-in models may use both classes.
    pub mixed_numerics: bool,
    /// Added to every round trip and commit, in milliseconds.
    pub round_trip_millis: u64,
    /// Transfers take `1 + congestion` times as long.
    pub congestion: u64,
    /// A machine that freezes, when, and for how many milliseconds.
    pub freeze: Option<(usize, Timestamp, u64)>,
}

impl Heterogeneity {
    pub(super) fn draw(machines: usize, random: &mut Random) -> Self {
        let any = |random: &mut Random| random.from(0..=machines as u64 - 1) as usize;
        let broken =
            random.bernoulli(0.3).then(|| (any(random), Timestamp(random.from(0..=900_000))));
        let has_classes = random.bernoulli(0.15);
        let is_far = random.bernoulli(0.15);
        Self {
            broken,
            other_class: (0..machines).filter(|_| has_classes && random.bernoulli(0.4)).collect(),
            mixed_numerics: has_classes && random.bernoulli(0.5),
            round_trip_millis: if is_far { random.pick(&[60, 110, 200]) } else { 0 },
            congestion: if is_far { random.from(0..=3) } else { 0 },
            freeze: None,
        }
    }

    pub(super) fn class_of(&self, machine: usize) -> Digest {
        if self.other_class.contains(&machine) { OTHER_CLASS } else { CLASS }
    }
}

impl World {
    pub(super) fn is_broken_for(&self, machine: usize, plan: &StudyPlan) -> bool {
        let broken = self.scenario.unequal.broken;
        plan.program.is_some()
            && broken.is_some_and(|(broken_machine, until)| {
                broken_machine == machine && self.now < until
            })
    }

    /// Counts the time of an attempt that is over, at ordinary speed.
    pub(super) fn count_work(&mut self, machine: usize, job: &Job) {
        let millis = self.now.millis_since(job.started_at) as f64 / self.machines[machine].slowness;
        self.stats.computed_millis += millis as u64;
    }

    /// The journal must name the class that computed a unit, and only some studies may mix them.
    pub(super) fn audit_commit(&mut self, id: StudyId, commit: &Commit) {
        let machine = self.machines.iter().find(|machine| machine.id == commit.slot.node);
        let (Some(machine), Some(listed)) = (machine, self.catalog.study(id)) else { return };
        self.stats.useful_millis += (commit.output.millis as f64 / machine.slowness) as u64;
        let class = self.scenario.unequal.class_of(machine.index);
        let study = &listed.study;
        let is_named = commit.numerics.or(study.numerics.last().copied()) == Some(class);
        if !is_named || (commit.numerics.is_some() && !study.creation.spec.runs_in_any_class()) {
            self.report_violation(|| {
                format!("{} of {id} was computed in the wrong class", commit.unit)
            });
        }
    }

    /// Whether the scenario has no faults, apart from heterogeneous machines.
    fn is_fault_free(&self) -> bool {
        let scenario = &self.scenario;
        let is_sound =
            |plan: &StudyPlan| plan.panics == 0.0 && plan.hangs == 0.0 && !plan.bad_trials;
        (scenario.faults, scenario.kills) == (0, None)
            && scenario.losses == 0.0
            && scenario.studies.iter().all(is_sound)
    }

    /// A trial may fail because of a broken machine only if faults could have removed all other
    /// machines that its study selects, or if no other had joined yet.
    pub(super) fn is_failure_excused(
        &self,
        plan: &StudyPlan,
        trial: &Trial,
        journal: &[JournalEntry],
    ) -> bool {
        let failed_on_broken_machine = matches!(&trial.end, Some(TrialEnd::Failed(Failure::Refused(error))) if error == BROKEN);
        let broken = self.scenario.unequal.broken.map(|(machine, _)| machine);
        let machines = self.scenario.machines.iter().enumerate();
        let has_other = machines
            .filter(|(index, _)| index % 2 == 0 || !plan.selects_zone)
            .any(|(machine_index, spec)| Some(machine_index) != broken && spec.joins_at == 0);
        let events = self.catalog.event_log().entries_from(0);
        let second_join =
            events.filter(|it| matches!(it.what, EventKind::NodeJoined { .. })).nth(1);
        let mut alone =
            journal.iter().take_while(|it| second_join.is_some_and(|join| it.at < join.at));
        let was_alone = alone
            .any(|it| matches!(it.record, Record::TrialEnded { trial: id, .. } if id == trial.id));
        failed_on_broken_machine && (was_alone || !(self.is_fault_free() && has_other))
    }

    pub(super) fn check_waste(&self) -> Result<(), String> {
        let computed = self.stats.computed_millis;
        let useful = self.stats.useful_millis;
        let trial = |plan: &StudyPlan| plan.unit_millis * plan.spread * u64::from(plan.epochs);
        let longest = self.scenario.studies.iter().map(trial).max().unwrap_or(0);
        let wasted = computed.saturating_sub(useful);
        if self.is_fault_free() && wasted > (WASTE_MAX * useful as f64) as u64 + 2 * longest {
            return Err(format!("{wasted} ms of work are wasted beside {useful} ms that count"));
        }
        Ok(())
    }
}

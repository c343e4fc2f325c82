//! Fault schedules: single faults, pairs, or a seeded random schedule.

use crate::fault::{Fault, Target};
use std::time::Duration;
use wallaby::wallaby_core::seed::Seed;

/// A fault and its time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ScheduledFault {
    /// The delay after the first committed unit.
    pub(crate) at: Duration,
    pub(crate) fault: Fault,
    /// The duration, unless the fault is instantaneous.
    pub(crate) lasts: Duration,
}

/// A nemesis run: its name, its faults, and the study's approximate duration without faults.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    pub(crate) name: String,
    pub(crate) steps: Vec<ScheduledFault>,
    /// The number of non-voters.
    pub(crate) trainers: u32,
    pub(crate) small_disk: bool,
    pub(crate) study: Duration,
    pub(crate) trials: u64,
    /// Whether its faults are random, so that some may find no target.
    pub(crate) is_random: bool,
    /// Whether a slow start or a stall fails the run. This needs an idle machine.
    pub(crate) is_timed: bool,
}

const fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// The duration of a study with time for one ten-second fault.
const STUDY: Duration = seconds(20);

/// Twice the slots of most clusters here, so that no slot lacks work.
const TRIALS: u64 = 8;

/// The approximate duration of a unit; longer than the polling interval.
const UNIT_MS: u64 = 500;

/// The units of a trial's epoch: eight partitions and the validation.
const UNITS_OF_EPOCH: u64 = 9;

impl Plan {
    /// A plan without faults, as a baseline.
    pub(crate) fn baseline(study: Duration, trainers: u32) -> Self {
        let name = format!("undisturbed {} s on {} nodes", study.as_secs(), 3 + trainers);
        let steps = Vec::new();
        let small_disk = false;
        let is_random = false;
        Self { name, steps, trainers, small_disk, study, trials: TRIALS, is_random, is_timed: true }
    }

    /// The total slot time during the study, in milliseconds.
    fn capacity(&self) -> u64 {
        self.study.as_millis() as u64 * u64::from(3 + self.trainers)
    }

    fn epochs(&self) -> u64 {
        (self.capacity() / (UNIT_MS * UNITS_OF_EPOCH * self.trials)).max(2)
    }

    /// The unit duration, in milliseconds, that gives the study its planned duration.
    pub(crate) fn unit_ms(&self) -> u64 {
        self.capacity() / (self.trials * self.epochs() * UNITS_OF_EPOCH)
    }

    /// The `--set` arguments that override the study file.
    pub(crate) fn settings(&self) -> Vec<String> {
        let settings = [
            format!("budget.trials={}", self.trials),
            format!("budget.epochs={}", self.epochs()),
            // The default lag and concurrency leave slots idle without any fault.
            "search.sampler=sobol".to_owned(),
            format!("search.concurrency={}", self.trials),
        ];
        settings.into_iter().flat_map(|setting| ["--set".to_owned(), setting]).collect()
    }

    fn of(name: &str, faults: &[(Fault, u64)], apart: Duration) -> Self {
        let steps: Vec<ScheduledFault> = (0_u32..)
            .zip(faults)
            .map(|(index, (fault, lasts))| ScheduledFault {
                at: seconds(3) + apart * index,
                fault: *fault,
                lasts: seconds(*lasts),
            })
            .collect();
        let longest = faults.iter().map(|(_, lasts)| *lasts).max().unwrap_or_default();
        let small_disk = faults.iter().any(|(fault, _)| matches!(fault, Fault::DiskFull(_)));
        let study = if longest > 20 { seconds(longest + 20) } else { STUDY };
        Self { name: name.to_owned(), steps, small_disk, ..Self::baseline(study, 1) }
    }
}

use Target::{Follower, Leader, OtherFollower, Trainer};

/// One plan for each kind of fault.
pub(crate) fn singles() -> Vec<Plan> {
    let one = |name, fault, lasts| Plan::of(name, &[(fault, lasts)], Duration::ZERO);
    vec![
        one("kill-trainer", Fault::Kill(&[Trainer]), 0),
        one("kill-leader", Fault::Kill(&[Leader]), 0),
        one("kill-leader-and-trainer", Fault::Kill(&[Leader, Trainer]), 0),
        one("kill-all", Fault::KillAll, 0),
        one("down", Fault::Down(Follower), 10),
        one("freeze-leader-5", Fault::Pause(Leader), 5),
        one("freeze-voter-45", Fault::Pause(Follower), 45),
        one("disconnect-leader", Fault::Disconnect(Leader), 10),
        one("cut", Fault::Cut(Leader, Follower), 10),
        one("one-way-cut", Fault::OneWay(Follower, Leader), 10),
        one("packet-loss", Fault::Loss(Leader), 10),
        one("slow-link", Fault::SlowLink(Leader), 10),
        one("throttle", Fault::Throttle(Leader), 10),
        one("disk-full", Fault::DiskFull(Target::Named("node3")), 10),
        one("rolling-restart", Fault::RollingRestart, 0),
        one("scale", Fault::Scale(4, 2), 8),
        one("restart-project", Fault::RestartProject, 0),
        // With two trainers, some partitions are held only by them.
        Plan { trainers: 2, ..one("recreate-project", Fault::RecreateProject, 0) },
        one("wipe", Fault::Wipe(Follower), 0),
    ]
}

/// Two faults that overlap.
pub(crate) fn pairs() -> Vec<Plan> {
    let two = |name, one: (Fault, u64), other: (Fault, u64)| {
        Plan::of(name, &[one, other], Duration::from_millis(1500))
    };
    vec![
        two("freeze-leader+kill-voter", (Fault::Pause(Leader), 6), (Fault::Kill(&[Follower]), 0)),
        two("cut+kill-leader", (Fault::Cut(Leader, Follower), 10), (Fault::Kill(&[Leader]), 0)),
        two("packet-loss+throttle", (Fault::Loss(Leader), 10), (Fault::Throttle(Follower), 10)),
        two("minority", (Fault::Disconnect(Leader), 8), (Fault::Disconnect(OtherFollower), 8)),
        two("down+kill-trainer", (Fault::Down(Leader), 8), (Fault::Kill(&[Trainer]), 0)),
        two("wipe+kill-voter", (Fault::Wipe(Follower), 0), (Fault::Kill(&[OtherFollower]), 0)),
        two("rolling-restart+kill-leader", (Fault::RollingRestart, 0), (Fault::Kill(&[Leader]), 0)),
        two(
            "slow-link+one-way",
            (Fault::SlowLink(Leader), 10),
            (Fault::OneWay(Follower, Leader), 8),
        ),
    ]
}

/// A seeded random schedule, with one fault every `every` for `length`.
pub(crate) fn random(seed: u64, length: Duration, every: Duration) -> Plan {
    let root = Seed::of_study(seed).child("nemesis");
    let count = (length.as_secs_f64() / every.as_secs_f64()) as u32;
    let steps = (0..count).map(|index| {
        let draw = root.child(&index.to_string());
        let at = seconds(3) + every * index;
        ScheduledFault { at, fault: random_fault(draw), lasts: seconds(2 + pick(draw, "lasts", 9)) }
    });
    let study = length + seconds(15);
    let name = format!("random-{seed}");
    let steps = steps.collect();
    Plan { name, steps, is_random: true, ..Plan::baseline(study, 2) }
}

fn pick(seed: Seed, label: &str, count: u64) -> u64 {
    (seed.child(label).unit_interval() * count as f64) as u64
}

fn random_fault(seed: Seed) -> Fault {
    let all = [Leader, Follower, OtherFollower, Trainer];
    let victim = all[pick(seed, "whom", 4) as usize];
    let other = if victim == Leader { Follower } else { Leader };
    match pick(seed, "what", 18) {
        0 => Fault::Kill(&[Leader]),
        1 => Fault::Kill(&[Trainer]),
        2 => Fault::Kill(&[Leader, Trainer]),
        3 => Fault::Kill(&[Follower]),
        4 | 5 => Fault::Down(victim),
        6 | 7 => Fault::Pause(victim),
        8 => Fault::Disconnect(victim),
        9 => Fault::Cut(victim, other),
        10 => Fault::OneWay(victim, other),
        11 => Fault::Loss(victim),
        12 => Fault::SlowLink(victim),
        13 => Fault::KillAll,
        14 => Fault::RollingRestart,
        15 => Fault::RestartProject,
        16 => Fault::Scale(4, 2),
        _ => Fault::Throttle(victim),
    }
}

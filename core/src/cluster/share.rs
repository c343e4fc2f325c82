//! How many slots each study may use: weighted max-min fairness over whole slots.

use super::record::StudyId;
use crate::ids::Timestamp;
use std::collections::BTreeMap;

/// A study's demand for slots, its weight and its recent usage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Claim {
    /// Units that run or could start.
    pub(super) demand: usize,
    /// Its priority.
    pub(super) weight: u32,
    /// Its recent slot time, in milliseconds.
    pub(super) usage: u64,
}

/// Assigns `slots` one at a time, each to the study with unmet demand that has the fewest for its
/// weight. Ties go to the lowest recent usage for its weight. A study without any slot comes first,
/// so a low priority never starves; among those, the lowest recent usage wins. Studies therefore
/// take turns when the slots do not divide evenly or are too few.
pub(super) fn shares(claims: &BTreeMap<StudyId, Claim>, slots: usize) -> BTreeMap<StudyId, usize> {
    let mut shares = guaranteed_shares(claims, slots);
    for _ in shares.values().sum()..slots {
        let unsatisfied = claims.iter().filter(|(study, claim)| shares[*study] < claim.demand);
        // (share + 1) / weight, compared without division.
        let next = unsatisfied.min_by(|(a, claim_a), (b, claim_b)| {
            let has_a = shares[*a] as u64;
            let has_b = shares[*b] as u64;
            let a = (has_a + 1) * u64::from(claim_b.weight.max(1));
            let b = (has_b + 1) * u64::from(claim_a.weight.max(1));
            let usage_a = claim_a.usage * u64::from(claim_b.weight.max(1));
            let usage_b = claim_b.usage * u64::from(claim_a.weight.max(1));
            let usage = usage_a.cmp(&usage_b);
            let share = a.cmp(&b);
            match (has_a > 0, has_b > 0) {
                (false, false) => usage.then(share),
                (true, true) => share.then(usage),
                (has_a, has_b) => has_a.cmp(&has_b),
            }
        });
        let Some((study, _)) = next else { break };
        *shares.entry(*study).or_default() += 1;
    }
    shares
}

/// The shares that do not depend on recent usage, which cover all but a few slots. Each study gets
/// `level` hundredths of a slot per unit of weight, and at least one. Binary search finds the
/// highest level that fits.
fn guaranteed_shares(claims: &BTreeMap<StudyId, Claim>, slots: usize) -> BTreeMap<StudyId, usize> {
    let share = |claim: &Claim, level: usize| {
        (level * claim.weight.max(1) as usize / 100).max(1).min(claim.demand)
    };
    let is_enough =
        |level| claims.values().map(|claim| share(claim, level)).sum::<usize>() <= slots;
    let mut level = 0;
    let mut too_high = 100 * slots + 1;
    if !is_enough(level) {
        return claims.keys().map(|study| (*study, 0)).collect();
    }
    while level + 1 < too_high {
        let middle = level.midpoint(too_high);
        if is_enough(middle) { level = middle } else { too_high = middle }
    }
    claims.iter().map(|(study, claim)| (*study, share(claim, level))).collect()
}

/// The time constant of the exponential decay of usage.
const DECAY_MILLIS: u64 = 30_000;

/// The interval at which the decay is applied.
const STEP_MILLIS: u64 = 1_000;

/// After this many steps, earlier usage has decayed completely.
const STEPS_MAX: u64 = 2_000;

/// Each study's recent slot time, with exponential decay.
#[derive(Debug, Clone)]
pub(super) struct UsageTracker {
    usage: BTreeMap<StudyId, u64>,
    updated_at: Timestamp,
}

impl UsageTracker {
    pub(super) fn new(now: Timestamp) -> Self {
        Self { usage: BTreeMap::new(), updated_at: now }
    }

    /// Advances to `now`, charging each study for its `running` slots and forgetting all other
    /// studies. The result does not depend on how often this is called.
    pub(super) fn advance(
        &mut self,
        now: Timestamp,
        running: impl Iterator<Item = (StudyId, usize)>,
    ) {
        if now <= self.updated_at {
            return;
        }
        let running: BTreeMap<StudyId, u64> = running.map(|(id, n)| (id, n as u64)).collect();
        self.usage.retain(|study, _| running.contains_key(study));
        for study in running.keys() {
            self.usage.entry(*study).or_default();
        }
        let steps = now.millis_since(self.updated_at) / STEP_MILLIS;
        self.updated_at.0 += steps.saturating_sub(STEPS_MAX) * STEP_MILLIS;
        while self.updated_at < now {
            let step_ends = (self.updated_at.0 / STEP_MILLIS + 1) * STEP_MILLIS;
            let until = step_ends.min(now.0);
            for (study, usage) in &mut self.usage {
                *usage += running[study] * (until - self.updated_at.0);
                if until == step_ends {
                    *usage -= *usage * STEP_MILLIS / DECAY_MILLIS;
                }
            }
            self.updated_at = Timestamp(until);
        }
    }

    /// A study's recent slot time, in milliseconds.
    pub(super) fn usage_of(&self, study: StudyId) -> u64 {
        self.usage.get(&study).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shares_of(claims: &[(usize, u32)], slots: usize) -> Vec<usize> {
        let claims = claims.iter().zip(0..);
        let claims = claims.map(|((demand, weight), id)| {
            (StudyId(id), Claim { demand: *demand, weight: *weight, usage: 0 })
        });
        shares(&claims.collect(), slots).into_values().collect()
    }

    #[test]
    fn equal_studies_share_equally_and_what_one_leaves_goes_to_the_others() {
        assert_eq!(shares_of(&[(9, 10), (9, 10)], 6), [3, 3]);
        assert_eq!(shares_of(&[(1, 10), (9, 10)], 6), [1, 5]);
        assert_eq!(shares_of(&[(2, 10), (1, 10)], 6), [2, 1]);
    }

    /// The slot time that studies of these priorities get in ten minutes of units of one second.
    fn times(weights: &[u32], slots: usize) -> Vec<u64> {
        let mut tracker = UsageTracker::new(Timestamp(0));
        let mut times = vec![0; weights.len()];
        let mut running = BTreeMap::new();
        for second in 1..=600 {
            let usage = (0..weights.len() as u32).map(StudyId);
            let usage = usage.map(|id| (id, running.get(&id).copied().unwrap_or_default()));
            tracker.advance(Timestamp(second * 1_000), usage);
            let claims = weights.iter().zip(0..).map(|(weight, id)| {
                let usage = tracker.usage_of(StudyId(id));
                (StudyId(id), Claim { demand: 99, weight: *weight, usage })
            });
            running = shares(&claims.collect(), slots);
            for (time, slots) in times.iter_mut().zip(running.values()) {
                *time += *slots as u64;
            }
        }
        times
    }

    #[test]
    fn studies_take_turns_when_slots_do_not_divide_evenly() {
        for (studies, slots) in [(7, 4), (2, 3), (3, 1), (5, 8)] {
            let times = times(&vec![10; studies], slots);
            let least = times.iter().min().unwrap();
            let most = times.iter().max().unwrap();
            assert!(most - least <= 10, "{studies} studies on {slots} slots: {times:?}");
        }
        for (weights, slots, expected) in
            [(vec![20, 10, 10], 2, [600, 300, 300]), (vec![30, 20, 10], 1, [300, 200, 100])]
        {
            let times = times(&weights, slots);
            let near = times.iter().zip(expected).all(|(time, due)| time.abs_diff(due) <= 20);
            assert!(near, "{weights:?} on {slots} slots: {times:?}");
        }
    }

    #[test]
    fn usage_does_not_depend_on_the_update_frequency() {
        let pass = |timestamps: &[u64]| {
            let mut tracker = UsageTracker::new(Timestamp(123));
            for timestamp in timestamps {
                tracker.advance(Timestamp(*timestamp), [(StudyId(1), 3)].into_iter());
            }
            tracker.usage_of(StudyId(1))
        };
        let often: Vec<u64> = (3..=1_400).map(|at| at * 50).collect();
        assert_eq!(pass(&[70_000]), pass(&often));
        assert_eq!(pass(&[70_000, 9_000_000_123]), pass(&[9_000_000_123]));
    }

    #[test]
    fn many_slots_are_shared_as_if_one_by_one() {
        let one_by_one = |claims: &BTreeMap<StudyId, Claim>, slots: usize| {
            let mut shares: BTreeMap<StudyId, usize> = claims.keys().map(|id| (*id, 0)).collect();
            for _ in 0..slots {
                // Compare the fractions over a common denominator.
                let all: u64 = claims.values().map(|claim| u64::from(claim.weight)).product();
                let key = |(study, claim): &(&StudyId, &Claim)| {
                    let has = shares[*study] as u64;
                    let part = all / u64::from(claim.weight);
                    let share = (has + 1) * part;
                    let usage = claim.usage * part;
                    if has == 0 { (0, usage, share, **study) } else { (1, share, usage, **study) }
                };
                let wanting = claims.iter().filter(|(study, claim)| shares[*study] < claim.demand);
                let Some((study, _)) = wanting.min_by_key(key) else { break };
                *shares.get_mut(study).unwrap() += 1;
            }
            shares
        };
        for seed in 0..500u64 {
            let draw = |at: u64, below: u64| (seed * 7919 + at * 104_729 + seed * at * 31) % below;
            let claim = |at: u64| Claim {
                demand: draw(at, 60) as usize,
                weight: 1 + draw(at + 10, 100) as u32,
                usage: draw(at + 20, 5_000),
            };
            let claims = (0..1 + draw(40, 6)).map(|at| (StudyId(at as u32), claim(at))).collect();
            let slots = draw(50, 90) as usize;
            assert_eq!(shares(&claims, slots), one_by_one(&claims, slots), "{claims:?} {slots}");
        }
    }

    #[test]
    fn priorities_are_proportions() {
        assert_eq!(shares_of(&[(99, 30), (99, 10)], 8), [6, 2]);
        assert_eq!(shares_of(&[(99, 1), (99, 100)], 4), [1, 3]);
        assert_eq!(shares_of(&[(99, 1), (99, 100)], 1), [0, 1]);
    }
}

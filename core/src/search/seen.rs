//! Detects configurations that were proposed before, and finds new ones.

use super::{Ask, History, Random, Sampler, Sobol};
use crate::space::{Domain, Space};
use crate::value::{Config, Value};

/// The number of random draws before the space is enumerated.
const DRAWS_MAX: u32 = 200;
/// The largest space that is enumerated.
const COMBINATIONS_MAX: u64 = 1 << 14;

/// The sorted hashes of a history's points.
pub(super) struct ProposedPoints(Vec<u64>);

/// A 64-bit hash of a point.
fn digest(point: &[f64]) -> u64 {
    let mix = |digest: u64, at: &f64| {
        (digest ^ at.to_bits()).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29)
    };
    point.iter().fold(1, mix)
}

impl ProposedPoints {
    pub(super) fn of(history: &History) -> Self {
        let mut digests: Vec<u64> = history.all().map(|(point, _)| digest(point)).collect();
        digests.sort_unstable();
        Self(digests)
    }

    /// Whether a snapped point was proposed before.
    pub(super) fn has(&self, point: &[f64]) -> bool {
        self.0.binary_search(&digest(point)).is_ok()
    }

    /// Like [`ProposedPoints::fresh`], but repeats a configuration if there is no new one.
    pub(super) fn fresh_or_repeat(&self, ask: &Ask<'_>) -> Option<Config> {
        self.fresh(ask).or_else(|| space_filling(ask))
    }

    /// The next Sobol point or, if that is a duplicate, another new configuration. `None` if none
    /// is found that satisfies the constraints.
    pub(super) fn fresh(&self, ask: &Ask<'_>) -> Option<Config> {
        let is_new = |config: &Config| !self.has(&ask.space.point_of(config));
        if let Some(first) = space_filling(ask).filter(is_new) {
            return Some(first);
        }
        let mut rng = ask.rng("unseen");
        let drawn = (0..DRAWS_MAX).map(|_| ask.space.at(|_, _| rng.uniform()));
        let mut drawn = drawn.filter(|config| is_new(config) && ask.permits_config(config));
        let enumerated = || {
            let mut all = combinations(ask.space);
            all.find(|config| is_new(config) && ask.permits_config(config))
        };
        drawn.next().or_else(enumerated)
    }
}

/// The next Sobol point, or a random one if the space has too many dimensions.
pub(super) fn space_filling(ask: &Ask<'_>) -> Option<Config> {
    Sobol.propose(ask).or_else(|| Random.propose(ask))
}

/// All configurations of a space; none if they are too many.
fn combinations(space: &Space) -> impl Iterator<Item = Config> {
    let each = |product: u64, domain: &Domain| Some(product.saturating_mul(domain.values_len()?));
    let all = space.domains.values().try_fold(1, each).filter(|all| *all <= COMBINATIONS_MAX);
    let lists = all.map(|_| space.domains.values().map(values).collect::<Vec<_>>());
    let lists = lists.unwrap_or_default();
    (0..all.unwrap_or(0)).map(move |index| {
        let mut index = index as usize;
        let value = |(name, list): (&String, &Vec<Value>)| {
            let value = list[index % list.len()].clone();
            index /= list.len();
            (name.clone(), value)
        };
        let mut config = space.domains.keys().zip(&lists).map(value).collect();
        space.remove_inactive(&mut config);
        config
    })
}

/// All values of a discrete domain.
fn values(domain: &Domain) -> Vec<Value> {
    let mut domain = domain.clone();
    if let Domain::Int { points, .. } | Domain::Float { points, .. } = &mut domain {
        *points = None;
    }
    domain.grid().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::models::Models;
    use crate::search::TrialOutcome;
    use crate::space::{Condition, Scale};

    #[test]
    fn every_configuration_comes_once_before_one_comes_twice() {
        let size = Domain::Int { low: 1, high: 9, scale: Scale::Log, points: Some(2) };
        let kind = Domain::Choice(vec!["a".into(), "b".into()]);
        let mut space = Space::from([("kind", kind), ("size", size)]);
        let condition = Condition { parameter: "kind".to_owned(), values: vec!["a".into()] };
        space.conditions.insert("size".to_owned(), vec![condition]);
        let mut history = History::new();
        for trial in 0..12 {
            let ask = Ask {
                space: &space,
                models: &Models::default(),
                history: &history,
                seed: 3,
                trial,
                planned: 12,
            };
            let config = ProposedPoints::of(&history).fresh_or_repeat(&ask).unwrap();
            let is_old = history.has(&space.point_of(&config));
            assert_eq!(is_old, trial >= 10, "nine sizes of a, one b: {config:?}");
            history.push(&space, &config, TrialOutcome::Pending);
        }
    }
}

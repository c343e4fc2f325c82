//! Grid search: every combination once.

use super::{Ask, Sampler};
use crate::value::{Config, Value};
use std::sync::OnceLock;

/// Counts through the grid like an odometer: parameters ordered by name, the last one fastest.
/// Combinations that conditions make equal to one before, or that break a constraint, are left out.
#[derive(Debug, Clone, Default)]
pub struct Grid {
    /// The indices of the valid combinations, computed on first use.
    left: OnceLock<Vec<u64>>,
}

impl Sampler for Grid {
    fn propose(&self, ask: &Ask<'_>) -> Option<Config> {
        let space = ask.space;
        let axes = space.domains.iter().map(|(name, domain)| Some((name, domain.grid().ok()?)));
        let axes: Vec<(&String, Vec<Value>)> = axes.collect::<Option<_>>()?;
        let whole = space.grid_len()?;
        if space.conditions.is_empty() && space.constraints.is_empty() {
            return (u64::from(ask.trial) < whole).then(|| combination(&axes, ask.trial.into()));
        }
        let config = |place: u64| {
            let full = combination(&axes, place);
            let mut config = full.clone();
            space.leave_out(&mut config);
            // Of equivalent combinations keep the first, in which inactive parameters have their
            // first value.
            let is_first = |(name, values): &(&String, Vec<Value>)| {
                config.contains_key(*name) || full.get(*name) == values.first()
            };
            (axes.iter().all(is_first) && ask.permits_config(&config)).then_some(config)
        };
        let left =
            self.left.get_or_init(|| (0..whole).filter(|at| config(*at).is_some()).collect());
        config(*left.get(ask.trial as usize)?)
    }
}

fn combination(axes: &[(&String, Vec<Value>)], mut place: u64) -> Config {
    let mut config = Config::new();
    for (name, points) in axes.iter().rev() {
        let len = points.len() as u64;
        config.insert((*name).clone(), points[(place % len) as usize].clone());
        place /= len;
    }
    config
}

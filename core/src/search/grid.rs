//! Grid search: every combination once.

use super::{Ask, Sampler};
use crate::value::{Config, Value};
use std::sync::OnceLock;

/// Counts through the grid like an odometer: parameters ordered by name, the last one fastest.
/// Combinations that conditions make equal to one before, or that break a constraint, are left out.
#[derive(Debug, Clone, Default)]
pub struct Grid {
    /// The indices of the valid combinations, computed on first use.
    valid: OnceLock<Vec<u64>>,
}

impl Sampler for Grid {
    fn propose(&self, ask: &Ask<'_>) -> Option<Config> {
        let space = ask.space;
        let axes = space.domains.iter().map(|(name, domain)| Some((name, domain.grid().ok()?)));
        let axes: Vec<(&String, Vec<Value>)> = axes.collect::<Option<_>>()?;
        let total = space.grid_len()?;
        if space.conditions.is_empty() && space.constraints.is_empty() {
            return (u64::from(ask.trial) < total).then(|| combination(&axes, ask.trial.into()));
        }
        let config = |index: u64| {
            let full = combination(&axes, index);
            let mut config = full.clone();
            space.remove_inactive(&mut config);
            // Of equivalent combinations keep the first, in which inactive parameters have their
            // first value.
            let is_first = |(name, values): &(&String, Vec<Value>)| {
                config.contains_key(*name) || full.get(*name) == values.first()
            };
            (axes.iter().all(is_first) && ask.permits_config(&config)).then_some(config)
        };
        let valid =
            self.valid.get_or_init(|| (0..total).filter(|at| config(*at).is_some()).collect());
        config(*valid.get(ask.trial as usize)?)
    }
}

fn combination(axes: &[(&String, Vec<Value>)], mut index: u64) -> Config {
    let mut config = Config::new();
    for (name, points) in axes.iter().rev() {
        let len = points.len() as u64;
        config.insert((*name).clone(), points[(index % len) as usize].clone());
        index /= len;
    }
    config
}

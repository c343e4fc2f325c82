//! Normalised regret, which makes problems with different units comparable.

/// The minimum and median cost of many configurations.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Spread {
    /// The lowest cost.
    pub least: f64,
    /// The median cost.
    pub median: f64,
}

impl Spread {
    /// The spread of these costs; NaN counts as infinite.
    pub fn of(costs: impl Iterator<Item = f64>) -> Self {
        let nan_to_infinity = |cost: f64| if cost.is_nan() { f64::INFINITY } else { cost };
        let mut costs: Vec<f64> = costs.map(nan_to_infinity).collect();
        costs.sort_by(f64::total_cmp);
        let at = |index: usize| costs.get(index).copied().unwrap_or(f64::INFINITY);
        Self { least: at(0), median: at(costs.len() / 2) }
    }

    /// The normalised regret: 0 for the best configuration, 1 for the median, more for worse ones.
    pub fn regret(&self, cost: f64) -> f64 {
        (cost - self.least) / (self.median - self.least)
    }
}

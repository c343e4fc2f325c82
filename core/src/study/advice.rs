//! What a study's results suggest doing next. Each suggestion needs evidence that noise rarely gives. No
//! decision depends on it.

use super::view::CURVE_EPOCHS_MIN;
use super::{Phase, Study};
use crate::record::TrialEnd;
use crate::space::{Domain, Scale};
use crate::spec::PolicyKind;
use crate::statistics::{mean, rank_correlation_score};
use crate::trial::Trial;
use crate::value::Value;

/// The fewest trials with a result from which anything follows.
const TRIALS_MIN: usize = 8;

/// The winner is at an end of a range within this share of it.
const EDGE: f64 = 0.15;
/// Results must improve towards that end by this many standard errors, and by more in a larger space.
const TREND_SCORE_MIN: f64 = 2.4;
/// An optimum inside must be ruled out too. Either the trend holds within the outer part of the range, or
/// most of the five best trials are at its very end.
const OUTER_SCORE_MIN: f64 = 1.5;
const OUTER_SHARE: f64 = 0.35;
const VERY_END: f64 = 0.07;

/// How many of the best trials' curves must still fall, and by how many standard errors together.
const FALLING_TRIALS: usize = 3;
const FALLING_SCORE_MIN: f64 = 2.8;

/// A search has converged if this many trials are as good as the winner, within this share of its lead over
/// the median trial.
const EQUALS_MIN: usize = 5;
const EQUAL_SHARE: f64 = 0.02;
/// Pruned trials make the median too poor, so they must then also be within this share of its value.
const EQUAL_VALUE_SHARE: f64 = 0.005;

/// A next step for a study that has ended.
#[derive(Debug, Clone, PartialEq)]
pub enum Advice {
    /// The best trials are at an end of a hyperparameter's range.
    Widen {
        name: String,
        /// Whether that is the upper end.
        is_high: bool,
        bound: Value,
        /// A bound to try instead.
        wider: Value,
    },
    /// The best trials still improve at the end of their training, by more than they differ.
    TrainLonger {
        /// The winner's epochs.
        epochs: u32,
    },
    /// Many trials are as good as the winner, and the later ones have gained nothing.
    Converged {
        /// How many trials came after the first of them.
        later_trials: usize,
    },
}

impl Study {
    /// The most useful advice that the results support. `accepts` may reject one that cannot be followed.
    pub fn advice(&self, accepts: impl Fn(&Advice) -> bool) -> Option<Advice> {
        let spec = &self.creation.spec;
        let is_plain =
            spec.others.is_empty() && !matches!(spec.search.policy, PolicyKind::Population { .. });
        if !matches!(self.phase, Phase::Ended(_)) || !is_plain {
            return None;
        }
        let mut ranked = self.ranking();
        ranked.retain(|it| it.best.is_some() && it.origin.is_none() && !self.is_outside_space(it));
        let domains = spec.search.space.domains.iter().filter(|_| ranked.len() >= TRIALS_MIN);
        let mut edges: Vec<_> =
            domains.filter_map(|(name, domain)| self.edge(&ranked, name, domain)).collect();
        edges.sort_by(|a, b| b.0.total_cmp(&a.0));
        let edges = edges.into_iter().map(|(_, advice)| advice);
        edges.chain(self.falling(&ranked)).chain(self.convergence(&ranked)).find(accepts)
    }

    /// The advice for one range, with the strength of its evidence.
    fn edge(&self, ranked: &[&Trial], name: &str, domain: &Domain) -> Option<(f64, Advice)> {
        let unit = |trial: &Trial| domain.unit_of(trial.config.get(name)?);
        let is_high = unit(ranked.first()?)? > 0.5;
        let (bound, wider) = widened(domain, is_high)?;
        let last = domain.unit_of(&bound).unwrap_or(f64::from(is_high));
        let pair = |trial: &&Trial| Some(((unit(trial)? - last).abs(), self.final_cost(trial)));
        let pairs: Vec<(f64, f64)> = ranked.iter().filter_map(pair).collect();
        // A few discrete values need the neighbour of the last one.
        let nearest = pairs.iter().map(|it| it.0).filter(|it| *it > 0.0).fold(1.0, f64::min);
        let outer: Vec<_> =
            pairs.iter().copied().filter(|it| it.0 <= OUTER_SHARE.max(nearest)).collect();
        // Late trials stay near that end while they explore the other hyperparameters, which hides the trend.
        let early = ranked.iter().filter(|it| 2 * (it.id.0 as usize) < self.trials.len());
        let early: Vec<(f64, f64)> = early.filter_map(pair).collect();
        let score = rank_correlation_score(&pairs).max(rank_correlation_score(&early));
        let parameters = self.creation.spec.search.space.len() as f64;
        let is_outermost = rank_correlation_score(&outer) >= OUTER_SCORE_MIN
            || pairs.iter().take(5).filter(|it| it.0 <= VERY_END).count() >= 3;
        let is_evident = pairs[0].0 <= EDGE
            && score >= TREND_SCORE_MIN + libm::log(parameters) / 4.0
            && is_outermost;
        is_evident.then(|| (score, Advice::Widen { name: name.to_owned(), is_high, bound, wider }))
    }

    fn falling(&self, ranked: &[&Trial]) -> Option<Advice> {
        let completed = ranked.iter().filter(|it| it.end == Some(TrialEnd::Completed));
        let leaders: Vec<&Trial> = completed.copied().take(FALLING_TRIALS).collect();
        let (mut scores, mut gains) = (Vec::new(), Vec::new());
        for trial in &leaders {
            let epochs = trial.last_epoch().0;
            let late = (epochs / 4).max(CURVE_EPOCHS_MIN);
            if epochs <= late || trial.ranks_last || trial.peak?.epoch.0 < epochs - epochs / 10 {
                return None;
            }
            let costs =
                (epochs - late..=epochs).map(|at| (-f64::from(at), self.cost_at(trial, at)));
            scores.push(rank_correlation_score(&costs.collect::<Vec<_>>()));
            gains.push(
                self.best_cost(trial, epochs - epochs.div_ceil(4)) - self.best_cost(trial, epochs),
            );
        }
        let (winner, last) = (leaders.first()?, leaders.last()?);
        let difference = self.final_cost(last) - self.final_cost(winner);
        let least = difference.max(EQUAL_SHARE * self.final_cost(winner).abs());
        let score = mean(&scores) * libm::sqrt(scores.len() as f64);
        (score >= FALLING_SCORE_MIN && mean(&gains) > least && ranked[0].id == winner.id)
            .then(|| Advice::TrainLonger { epochs: winner.last_epoch().0 })
    }

    fn convergence(&self, ranked: &[&Trial]) -> Option<Advice> {
        let best = self.final_cost(ranked.first()?);
        let mut tolerance = EQUAL_SHARE * (self.final_cost(ranked[ranked.len() / 2]) - best);
        if ranked.iter().any(|it| it.end == Some(TrialEnd::Stopped)) {
            tolerance = tolerance.min(EQUAL_VALUE_SHARE * best.abs());
        } else if self.creation.spec.search.sampler.learns() {
            // Later trials gather around the winner, so the initial design shows what is typical.
            let design =
                ranked.iter().filter(|it| (it.id.0 as usize) < self.creation.spec.search.design());
            let costs: Vec<f64> = design.map(|it| self.final_cost(it)).collect();
            tolerance = EQUAL_SHARE * (costs.get(costs.len() / 2)? - best);
        }
        let equals = ranked.iter().take_while(|it| self.final_cost(it) - best < tolerance);
        let equals: Vec<&&Trial> = equals.collect();
        let first = equals.iter().map(|it| it.id).min()?;
        let later_trials = ranked.iter().filter(|it| it.id > first).count();
        (equals.len() >= EQUALS_MIN
            && 2 * later_trials >= ranked.len()
            && later_trials >= 2 * EQUALS_MIN)
            .then_some(Advice::Converged { later_trials })
    }
}

/// An end of a range, and a wider one. `None` where it is probably a limit of the hyperparameter itself:
/// 0, a count of 1, or a fraction near 1.
fn widened(domain: &Domain, is_high: bool) -> Option<(Value, Value)> {
    match *domain {
        Domain::Int { low, high, scale, .. } => {
            let step = if let Scale::Step(step) = scale { step as i64 } else { 1 };
            let wider = match (is_high, scale) {
                (true, Scale::Log) => high.checked_mul(4)?,
                (true, _) => high.checked_add(high.checked_sub(low)?)?,
                (false, Scale::Log) => (low / 4).max(1),
                (false, _) if low >= 0 => low - (high - low).min((low - 1).max(0) / step * step),
                (false, _) => low.checked_sub(high.checked_sub(low)?)?,
            };
            let bound = if is_high { high } else { low };
            (wider != bound).then_some((Value::Int(bound), Value::Int(wider)))
        }
        Domain::Float { low, high, scale, .. } => {
            let is_fraction = low >= 0.0 && high <= 1.0;
            let wider = match (is_high, scale) {
                (true, _) if is_fraction && high >= 0.9 && (scale != Scale::Log || low > 0.01) => {
                    return None;
                }
                (true, Scale::Log) => high * 10.0,
                (false, Scale::Log) => low / 10.0,
                (true, Scale::Linear) if is_fraction => (2.0 * high - low).min((1.0 + high) / 2.0),
                (true, _) => 2.0 * high - low,
                // A rate or a size must stay above 0.
                (false, Scale::Linear) if low >= 0.0 => (2.0 * low - high).max(low / 10.0),
                (false, _) if low >= 0.0 && 2.0 * low < high => return None,
                (false, _) => 2.0 * low - high,
            };
            let (bound, wider) =
                (if is_high { high } else { low }, format!("{wider:.9e}").parse().ok()?);
            (wider != bound).then_some((Value::Float(bound), Value::Float(wider)))
        }
        Domain::Choice(_) | Domain::Ordered(_) => None,
    }
}

//! Summaries of a study's results: the best so far, and the Pareto front. For reports only;
//! no decision depends on them.

use super::Study;
use crate::search::pareto::fronts;
use crate::trial::{Best, Trial};

/// The most points in the best-so-far curve.
const CURVE_POINTS: usize = 40;

impl Study {
    /// The best-so-far curve: pairs of a trial count and the best objective among those first
    /// trials. At most 40 points, none before the first result.
    pub fn best_so_far(&self) -> Vec<(u32, f64)> {
        let direction = self.creation.spec.objective.direction;
        let mut best: Option<Best> = None;
        let after = self.trials.iter().filter_map(|trial| {
            let better = trial
                .best
                .filter(|candidate| best.is_none_or(|b| candidate.compare(&b, direction).is_lt()));
            best = better.or(best);
            best.map(|best| (trial.id.0 + 1, best.value))
        });
        let all: Vec<(u32, f64)> = after.collect();
        let last = all.len().saturating_sub(1);
        let points = CURVE_POINTS.min(all.len());
        (0..points).map(|at| all[at * last / points.saturating_sub(1).max(1)]).collect()
    }

    /// The Pareto front, best first by the primary objective. Each trial counts with its best
    /// epoch.
    pub fn front(&self) -> Vec<&Trial> {
        self.front_among(self.ranking())
    }

    /// The same among some trials, in their order.
    pub(super) fn front_among<'a>(&self, trials: Vec<&'a Trial>) -> Vec<&'a Trial> {
        let is_provisional = |best: Best| best.is_provisional;
        let has_final = self.best().is_some_and(|(_, best)| !is_provisional(best));
        let costs = |trial: &&Trial| {
            let is_outranked = has_final && trial.best.is_some_and(is_provisional);
            let values = self.values(trial).filter(|_| !is_outranked)?;
            let objectives = self.creation.spec.objectives();
            Some(
                objectives
                    .zip(values)
                    .map(|(objective, value)| objective.direction.cost(value))
                    .collect(),
            )
        };
        let (trials, costs): (Vec<&Trial>, Vec<Vec<f64>>) =
            trials.into_iter().filter_map(|trial| Some((trial, costs(&trial)?))).unzip();
        let mut front = fronts(&costs, &vec![0.0; costs.len()], 1).into_iter().next();
        for indices in front.iter_mut() {
            indices.sort_unstable();
        }
        front.into_iter().flatten().map(|at| trials[at]).collect()
    }

    /// A trial's value for each objective at its best epoch.
    pub fn values(&self, trial: &Trial) -> Option<Vec<f64>> {
        let result = trial.best_result()?;
        let objectives = self.creation.spec.objectives();
        objectives.map(|objective| result.metrics.get(&objective.metric).copied()).collect()
    }
}

#[cfg(test)]
mod tests {
    use crate::record::Record;
    use crate::space::{Domain, Scale, Space};
    use crate::spec::{Direction, Objective};
    use crate::study::Study;
    use crate::testing::{committed, creation, proposed, state, study, train, validation};

    /// A trial for each pair of a loss and a number of rows, of which more are better.
    fn measured(results: &[(f64, f64)]) -> Study {
        let mut creation = creation(results.len() as u32, 1, 1);
        let range = Domain::Float { low: 0.0, high: 1.0, scale: Scale::Linear, points: None };
        creation.spec.search.space = Space::from([("a", range.clone()), ("b", range)]);
        let rows = Objective { metric: "rows".to_owned(), direction: Direction::Maximize };
        creation.spec.others = vec![rows];
        let records = results.iter().zip(0..).flat_map(|((loss, rows), trial)| {
            let mut proposal = proposed(trial);
            if let Record::TrialProposed { config, .. } = &mut proposal {
                config.insert("a".to_owned(), loss.clamp(0.0, 1.0).into());
                config.insert("b".to_owned(), (f64::from(trial * 7 % 10) / 10.0).into());
            }
            let mut result = committed(validation(trial, 1), state(trial, 1, 1), *loss);
            if let Record::UnitCommitted(commit) = &mut result {
                commit.output.metrics.insert("rows".to_owned(), *rows);
            }
            [proposal, committed(train(trial, 1, 0), state(trial, 1, 1), *loss), result]
        });
        study(creation, records.collect())
    }

    #[test]
    fn the_front_has_the_non_dominated_trials() {
        let study = measured(&[(3.0, 9.0), (1.0, 5.0), (2.0, 5.0), (2.0, 7.0), (4.0, 1.0)]);
        let front: Vec<u32> = study.front().iter().map(|trial| trial.id.0).collect();
        assert_eq!(front, [1, 3, 0], "the best in the first objective first");
        assert!(measured(&[]).front().is_empty());
    }

    #[test]
    fn the_best_so_far_curve_keeps_its_endpoints_when_downsampled() {
        let study = measured(&[(3.0, 1.0), (4.0, 1.0), (2.0, 1.0), (2.5, 1.0), (1.0, 1.0)]);
        assert_eq!(study.best_so_far(), [(1, 3.0), (2, 3.0), (3, 2.0), (4, 2.0), (5, 1.0)]);
        let many: Vec<(f64, f64)> = (0..1000).map(|at| (f64::from(1000 - at), 1.0)).collect();
        let points = measured(&many).best_so_far();
        assert_eq!((points.len(), points[0], points[39]), (40, (1, 1000.0), (1000, 1.0)));
        assert!(measured(&[]).best_so_far().is_empty());
    }

    #[test]
    fn the_parameter_that_determines_the_results_is_important() {
        let results: Vec<(f64, f64)> = (0..40).map(|at| (f64::from(at) / 40.0, 1.0)).collect();
        let study = measured(&results);
        let importance = study.importance().unwrap();
        assert!(importance["a"] > 0.9, "{importance:?}");
        assert_eq!(measured(&results[..5]).importance(), None);
    }
}

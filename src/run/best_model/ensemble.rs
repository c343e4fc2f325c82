//! Chooses the members of an ensemble by their validation predictions.

use std::convert::Infallible;
use wallaby_core::spec::Objective;
use wallaby_data::{Problem, Target};
use wallaby_train::averaged;
use wallaby_train::scoring::of_predictions;

/// Up to this many candidates every subset is tried; of more, only the first two, three and so on.
const EXHAUSTIVE_MAX: usize = 6;

/// The subset of `candidates` whose average has the least loss among those that include the first, and
/// are no worse in the objective than that one alone.
pub(super) fn choose(
    candidates: &[Vec<f32>],
    problem: &Problem,
    targets: &Target,
    objective: &Objective,
) -> Vec<usize> {
    let count = candidates.len();
    let score = |subset: Vec<usize>| {
        let members = subset.iter().map(|member| Ok::<_, Infallible>(candidates[*member].clone()));
        let Ok(mean) = averaged(members);
        (subset, of_predictions(&mean, problem, targets))
    };
    let subsets: Vec<Vec<usize>> = match count <= EXHAUSTIVE_MAX {
        true => (3..1_usize << count)
            .step_by(2)
            .map(|bits| (0..count).filter(|member| bits >> member & 1 == 1).collect())
            .collect(),
        false => (2..=count).map(|size| (0..size).collect()).collect(),
    };
    let mut best = score(vec![0]);
    // A metric that a user's family computes itself cannot be known for an average.
    let Some(to_match) = best.1.get(&objective.metric).map(|it| objective.direction.cost(*it))
    else {
        return best.0;
    };
    for (subset, metrics) in subsets.into_iter().map(score) {
        if objective.direction.cost(metrics[&objective.metric]) <= to_match
            && metrics["loss"] < best.1["loss"]
        {
            best = (subset, metrics);
        }
    }
    best.0
}

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_core::spec::Direction;
    use wallaby_data::Task;

    #[test]
    fn member_that_worsens_the_average_is_left_out() {
        let problem = Problem::new(vec!["x".to_owned()], Task::Regression);
        let targets = Target::Values(vec![1.0, 2.0]);
        let objective = Objective { metric: "mae".to_owned(), direction: Direction::Minimize };
        let (high, far, low) = (vec![1.25, 2.25], vec![3.0, 4.0], vec![0.75, 1.75]);
        let members = choose(&[high.clone(), far.clone(), low], &problem, &targets, &objective);
        assert_eq!(members, [0, 2]);
        assert_eq!(choose(&[high, far], &problem, &targets, &objective), [0]);
    }
}

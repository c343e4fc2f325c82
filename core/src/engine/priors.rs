//! A warm start by order. An earlier study may have had another task, whose losses say nothing about this
//! one's. So its best configurations are tried first, and its values count only if these reproduce them.

use super::dynamic::prior_config;
use crate::search::{Ask, History, TrialOutcome};
use crate::space::Space;
use crate::spec::{Known, Spec};
use crate::value::Config;

/// How many configurations are tried, and the share of the trial budget that they may take.
const TRIED_MAX: usize = 4;
const BUDGET_DIVISOR: u32 = 2;

/// Values are reproduced if they differ on average by this share of the earlier study's range, from its
/// best to its median.
const TOLERANCE: f64 = 0.1;

/// The results of each earlier study that fit the space, best first.
fn sources<'a>(
    spec: &'a Spec,
    space: &'a Space,
) -> impl Iterator<Item = impl Iterator<Item = (Config, &'a Known)> + Clone> {
    let fitted = move |index: &u32| {
        let known = spec.search.known.get(*index as usize)?;
        Some((prior_config(space, &known.config)?, known))
    };
    spec.search.known_order.iter().flatten().map(move |order| order.iter().filter_map(fitted))
}

/// Whether a trial's point has the values of an earlier configuration, which may lack some.
fn is_at(prior: &[f64], point: &[f64]) -> bool {
    prior.iter().zip(point).all(|(prior, own)| prior.is_nan() || prior == own)
}

/// The next of the best earlier configurations, taking turns among their studies. `sampled` counts the
/// trials that the sampler has proposed.
pub(super) fn next(spec: &Spec, ask: &Ask<'_>, sampled: u32) -> Option<Config> {
    let count = TRIED_MAX.min((ask.planned / BUDGET_DIVISOR).max(1) as usize);
    if sampled as usize >= count {
        return None;
    }
    let ranked = sources(spec, ask.space).flat_map(|source| source.take(4 * TRIED_MAX).enumerate());
    let mut ranked: Vec<_> = ranked.collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    let mut untried = ranked.into_iter().map(|(_, (config, _))| config).filter(|config| {
        let prior = ask.space.point_of(config);
        !ask.history.all().any(|(point, _)| is_at(&prior, point))
    });
    untried.find_map(|config| {
        Some(ask.completed(&config)).filter(|it| ask.permits(&ask.space.point_of(it)))
    })
}

/// `history` after the results of the earlier studies whose values this one has reproduced; `None` if there
/// are none.
pub(super) fn with_confirmed(spec: &Spec, space: &Space, history: &History) -> Option<History> {
    let mut extended = None;
    for source in sources(spec, space) {
        let results: Vec<_> =
            source.map(|(config, known)| (config, known.measurement(spec))).collect();
        let mut errors = vec![Vec::new(); spec.objectives().count()];
        let mut untried = Vec::new();
        for (rank, (config, prior)) in results.iter().enumerate() {
            let point = space.point_of(config);
            let own =
                (rank < 4 * TRIED_MAX).then(|| history.measured().find(|it| is_at(&point, it.0)));
            match own.flatten().filter(|(_, own)| own.epochs >= prior.epochs) {
                Some((_, own)) => {
                    for (errors, (a, b)) in
                        errors.iter_mut().zip(own.values.iter().zip(&prior.values))
                    {
                        errors.push((a - b).abs());
                    }
                }
                None => untried.push((config, prior)),
            }
        }
        let is_reproduced = |(objective, errors): (usize, &Vec<f64>)| {
            let mut values: Vec<f64> = results.iter().map(|it| it.1.values[objective]).collect();
            values.sort_by(f64::total_cmp);
            errors.len() >= 2
                && crate::statistics::mean(errors)
                    <= TOLERANCE * (values[values.len() / 2] - values[0])
        };
        if errors.iter().enumerate().all(is_reproduced) {
            let extended = extended.get_or_insert_with(|| History::of(&spec.search));
            for (config, prior) in untried {
                extended.push(space, config, TrialOutcome::Measured(prior.clone()));
            }
        }
    }
    Some(extended?.followed_by(history))
}

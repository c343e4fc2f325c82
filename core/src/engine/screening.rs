//! What proposals know of a configuration besides its result: how long it takes, and whether it fails
//! at once, as one that runs out of memory does.

use crate::record::TrialEnd;
use crate::search::{Ask, LinearModel, Sampler};
use crate::space::{Point, Space};
use crate::spec::{Inputs, SamplerKind};
use crate::study::Study;
use crate::study::view::{State, View};
use crate::trial::Trial;
use crate::value::Config;

/// The most trials that a model is fitted to.
const ROWS_MAX: usize = 256;
/// How many proposals are drawn at most to find one that is unlikely to fail.
const DRAWS_MAX: u64 = 8;
/// Unlikely means a probability below a fifth.
const LOG_ODDS_MAX: f64 = -1.4;

/// The term of the acquisition function that prefers fast configurations under a time budget. It fades
/// as the budget is spent (cost cooling; Lee et al., "Cost-aware Bayesian Optimization", 2020).
pub(super) fn speed_bonus(study: &Study, space: &Space) -> Option<LinearModel> {
    Some(epoch_time(study, space)?.relative(-study.time_left()?.1))
}

/// A model of the logarithm of an epoch's milliseconds, if time limits the search.
pub(super) fn epoch_time(study: &Study, space: &Space) -> Option<LinearModel> {
    let (_, share_left) = study.time_left().filter(|_| study.is_asynchronous)?;
    // Speed buys nothing if the trial budget runs out first.
    let ended = study.trials.len() - study.active().count();
    if ended as f64 > (1.0 - share_left) * study.search_end() as f64 {
        return None;
    }
    let row = |it: &Trial| Some((space.point_of(&it.config), libm::log(it.epoch_millis()?)));
    let trials = study.trials.iter().rev().filter(|it| !study.is_outside_space(it));
    let rows: Vec<(Point, f64)> = trials.filter_map(row).take(ROWS_MAX).collect();
    LinearModel::least_squares(space, &rows)
}

/// The trials whose first epochs screen the next proposal; `None` while it has to wait for one. A
/// deterministic study takes the older half, so that the trials in flight can double with each epoch.
pub(super) fn screening_trials<'a>(
    study: &'a Study,
    view: Option<&View>,
) -> Option<Vec<&'a Trial>> {
    let search = &study.creation.spec.search;
    let is_screened =
        search.policy.has_rungs() && matches!(search.sampler, SamplerKind::Tpe | SamplerKind::Gp);
    if !is_screened {
        return Some(Vec::new());
    }
    if let Some(view) = view {
        let trials = study.trials.iter().zip(&view.trials);
        let seen = trials.filter(|(_, seen)| seen.epoch > 0 || seen.state == State::Failed);
        return Some(seen.map(|(trial, _)| trial).collect());
    }
    if search.inputs == Inputs::Arrived {
        return Some(study.trials.iter().collect());
    }
    let proposed = study.trials.len();
    let visible = study.visible_trials(proposed as u32) as usize;
    let trials = &study.trials[..visible.min(search.design().max(proposed / 2)).min(proposed)];
    trials.iter().all(|it| has_failed_at_once(it).is_some()).then(|| trials.iter().collect())
}

/// `None` until its first epoch has ended.
fn has_failed_at_once(trial: &Trial) -> Option<bool> {
    match &trial.end {
        _ if !trial.results.is_empty() => Some(false),
        end => end.as_ref().map(|end| matches!(end, TrialEnd::Failed(_))),
    }
}

/// The sampler's first proposal that is unlikely to fail at once, or else the safest of several.
pub(super) fn propose(
    study: &Study,
    trials: &[&Trial],
    sampler: &dyn Sampler,
    ask: &Ask<'_>,
) -> Option<Config> {
    // The newest of each kind: failures become rare once they are avoided, and must not be forgotten.
    let rows = |label: bool| {
        let is_row =
            move |it: &&Trial| has_failed_at_once(it) == Some(label) && !study.is_outside_space(it);
        let trials = trials.iter().copied().rev().filter(is_row).take(ROWS_MAX);
        trials.map(move |it| (ask.space.point_of(&it.config), f64::from(label)))
    };
    let fit =
        |_| LinearModel::log_odds(ask.space, &rows(true).chain(rows(false)).collect::<Vec<_>>());
    let Some(model) = rows(true).next().and_then(fit) else { return sampler.propose(ask) };
    let mut risky = Vec::new();
    for draw in 0..DRAWS_MAX {
        let Some(config) = sampler.propose(&Ask { seed: ask.seed ^ (draw << 56), ..*ask }) else {
            break;
        };
        let log_odds = model.at(&ask.space.point_of(&config));
        if log_odds < LOG_ODDS_MAX {
            return Some(config);
        }
        risky.push((log_odds, config));
    }
    risky.into_iter().min_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, config)| config)
}

//! What later results say about a rung of the `auto` policy.

use super::REDUCTION;
use crate::ids::TrialId;

/// The leaders of a rung are the trials that it would promote, up to this many.
const LEADERS_MAX: usize = 3;

/// The quota is this many times the mean number of trials that were ahead of a leader.
const MARGIN: usize = 2;

/// Trials with their costs, best first.
pub(in crate::policy) type Ranking = Vec<(TrialId, f64)>;

/// The quota that lets trials like the later leaders pass a rung with a margin. `rankings` are those
/// of the rung and of all that follow. Ties count against a leader: equal results predict nothing.
pub(in crate::policy) fn leader_quota(rankings: &[Ranking]) -> usize {
    let Some((rung, later)) = rankings.split_first() else { return 0 };
    let rank = |trial: TrialId| {
        let (_, own) = rung.iter().find(|(other, _)| *other == trial)?;
        Some(rung.partition_point(|(_, cost)| cost <= own).saturating_sub(1))
    };
    let quota = |ranking: &Ranking| {
        let leaders = ranking.len().div_ceil(REDUCTION).min(LEADERS_MAX);
        let ranks: usize = ranking[..leaders].iter().filter_map(|(trial, _)| rank(*trial)).sum();
        (MARGIN * ranks).div_ceil(leaders)
    };
    later.iter().filter(|it| it.len() > 1).map(quota).max().unwrap_or(0)
}

//! Chooses which configuration to repeat next, once the search is over.
//!
//! A round of repeats is a race in waves that halve in size. Each wave repeats the configurations with
//! the best means so far, and waits for all trials before it, so timing changes nothing. The last
//! repeats are held out: they all go to the winner, and choose nothing.

use crate::ids::TrialId;
use crate::record::Origin;
use crate::study::{Group, Study};
use crate::trial::Trial;
use crate::value::Config;
use std::ops::Range;

/// The fewest held-out repeats of a round that has enough.
const HELD_OUT_MIN: u32 = 4;

/// One repeat in this many is held out in a large round.
const HELD_OUT_DIVISOR: u32 = 4;

/// The fewest configurations in a wave.
const WAVE_MIN: u32 = 2;

/// The next repeat. Its `Debug` output is shown to users.
#[derive(Debug, PartialEq)]
pub(super) enum NextRepeat {
    Start(Origin, Config),
    /// It depends on trials that have not ended.
    Wait,
    /// The budget has none left, or no trial has a value.
    Nothing,
}

pub(super) fn next_repeat(study: &Study) -> NextRepeat {
    let left = study.repeats_left();
    if left == 0 {
        return NextRepeat::Nothing;
    }
    let since_search = study.trials.iter().rev().take_while(|trial| trial.origin.is_some());
    let mut round: Vec<&Trial> = since_search
        .filter(|trial| trial.repeat_of().is_some())
        .take((study.repeats - study.earlier_repeats) as usize)
        .collect();
    round.reverse();
    let position = round.len() as u32;
    let start = |of: TrialId, is_held_out| {
        let config = study.config_to_reuse(&study.trials[of.0 as usize]);
        NextRepeat::Start(Origin::Repeat { of, is_held_out }, config)
    };
    let wave = wave_at(position, position + left);
    let winner = round.last().filter(|last| last.is_held_out()).and_then(|last| last.repeat_of());
    if let Some(winner) = winner.filter(|id| !study.trials[id.0 as usize].is_excluded)
        && wave.is_none()
    {
        return start(winner, true);
    }
    let first_of_wave = wave.as_ref().and_then(|wave| round.get(wave.start as usize));
    let earlier = first_of_wave.map_or(study.trials.len(), |first| first.id.0 as usize);
    if study.trials[..earlier].iter().any(|trial| trial.end.is_none()) {
        return NextRepeat::Wait;
    }
    let groups = study.groups(earlier);
    let chosen = match &wave {
        Some(wave) => groups.get((position - wave.start) as usize % groups.len().max(1)),
        None => {
            // A single value that no repeat has confirmed is probably luck.
            let is_confirmed = |group: &&Group| group.repeats > 0 && group.failures == 0;
            groups.iter().find(is_confirmed).or(groups.first())
        }
    };
    chosen.map_or(NextRepeat::Nothing, |group| start(group.original, wave.is_none()))
}

/// The positions of the wave that has `position`, in a round of `size` repeats; `None` if that repeat
/// is held out.
fn wave_at(position: u32, size: u32) -> Option<Range<u32>> {
    let held_out = (size / HELD_OUT_DIVISOR).max(HELD_OUT_MIN.min(size.div_ceil(2)));
    let racing = size - held_out;
    let mut start = 0;
    while start < racing {
        let rest = racing - start;
        let end = if rest < 2 * WAVE_MIN { racing } else { start + rest.div_ceil(2) };
        if position < end {
            return Some(start..end);
        }
        start = end;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sizes of a round's waves, and its number of held-out repeats.
    fn plan(size: u32) -> (Vec<usize>, usize) {
        let mut waves: Vec<_> = (0..size).filter_map(|position| wave_at(position, size)).collect();
        let held_out = size as usize - waves.len();
        waves.dedup();
        (waves.iter().map(ExactSizeIterator::len).collect(), held_out)
    }

    #[test]
    fn waves_halve_and_leave_seeds_for_the_winner() {
        assert_eq!(plan(4), (vec![2], 2));
        assert_eq!(plan(8), (vec![2, 2], 4));
        assert_eq!(plan(15), (vec![6, 3, 2], 4));
        assert_eq!(plan(40), (vec![15, 8, 4, 3], 10));
    }
}

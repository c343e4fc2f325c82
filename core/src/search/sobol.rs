//! Quasi-random search on an Owen-scrambled Sobol sequence (Burley, "Practical Hash-based Owen
//! Scrambling", JCGT 2020), which covers the space more evenly than independent draws.

use super::{Ask, Sampler};
use crate::seed::Seed;
use crate::value::Config;

/// The largest number of searched parameters: the sequence has no more dimensions.
pub const MAX_DIMENSIONS: usize = sobol_burley::NUM_DIMENSIONS as usize;

/// The largest number of trials: the sequence has no more points.
const MAX_POINTS: u32 = 1 << 16;

/// Point `trial` of the sequence; dimensions map to parameters in name order. A new scrambling is
/// used after the sequence's 65,536 points, and for a point that violates a constraint.
#[derive(Debug, Clone, Copy)]
pub struct Sobol;

impl Sampler for Sobol {
    fn propose(&self, ask: &Ask<'_>) -> Option<Config> {
        if ask.space.len() > MAX_DIMENSIONS {
            return None;
        }
        let round = ask.trial / MAX_POINTS;
        let point = ask.trial % MAX_POINTS;
        let seed = Seed::of_study(ask.seed).child("sobol").child(&round.to_string());
        ask.first_permitted(|draw| {
            let seed = if draw == 0 { seed } else { seed.child(&draw.to_string()) };
            let scramble = seed.to_u64() as u32;
            ask.space.at(|axis, _| f64::from(sobol_burley::sample(point, axis as u32, scramble)))
        })
    }
}

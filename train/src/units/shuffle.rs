//! The order in which a pass visits the rows. Touches no data.

use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};
use wallaby_core::seed::Seed;

/// A random permutation of `0..rows`.
///
/// Source: Fisher and Yates's shuffle in place, Knuth, The Art of Computer Programming, volume 2,
/// section 3.4.2, algorithm P.
pub(crate) fn shuffled(rows: usize, seed: Seed) -> Vec<usize> {
    let mut rng = ChaCha8Rng::from_seed(seed.0);
    let mut order: Vec<usize> = (0..rows).collect();
    for last in (1..rows).rev() {
        // The upper half of a 128-bit product is uniform below `last + 1` up to 2⁻⁶⁴ · rows.
        let below = (u128::from(rng.next_u64()) * (last as u128 + 1)) >> 64;
        order.swap(last, below as usize);
    }
    order
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_shuffle_visits_every_row_once(rows in 0usize..500, seed in any::<u64>()) {
            let mut order = shuffled(rows, Seed::of_study(seed));
            order.sort_unstable();
            prop_assert_eq!(order, (0..rows).collect::<Vec<_>>());
        }
    }

    #[test]
    fn all_orders_of_three_rows_are_equally_likely() {
        let mut counts = std::collections::BTreeMap::new();
        for seed in 0..6000 {
            *counts.entry(shuffled(3, Seed::of_study(seed))).or_insert(0) += 1;
        }
        assert_eq!(counts.len(), 6);
        assert!(counts.values().all(|count| (880..1120).contains(count)), "{counts:?}");
    }
}

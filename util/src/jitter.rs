//! Pauses by chance, so that nodes which begin at the same moment do not go on in step.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

/// Something between nothing and `most`.
pub fn up_to(most: Duration) -> Duration {
    let share = RandomState::new().hash_one(0) % 1000;
    most.mul_f64(share as f64 / 1000.0)
}

//! Random jitter, so that nodes that start at the same time do not stay synchronised.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

/// A random duration between zero and `most`.
pub fn up_to(most: Duration) -> Duration {
    let share = RandomState::new().hash_one(0) % 1000;
    most.mul_f64(share as f64 / 1000.0)
}

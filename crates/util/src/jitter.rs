//! Random jitter, so that nodes that start at the same time do not stay synchronised.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

/// A random duration between zero and `max`.
pub fn up_to(max: Duration) -> Duration {
    let thousandths = RandomState::new().hash_one(0) % 1000;
    max.mul_f64(thousandths as f64 / 1000.0)
}

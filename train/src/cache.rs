//! Values that a family derives from a partition or a checkpoint, cached between units to save
//! time.

use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;
use wallaby_core::ids::Digest;

/// A cached value.
pub type Cached = Arc<dyn Any + Send + Sync>;

/// A node's cache, within its memory budget. Any entry may be evicted at any time, and a trial may
/// move to another node: a result must not depend on whether a value was cached.
pub trait Cache: Debug + Send + Sync {
    /// The value that was last put under `key`, if it is still there.
    fn get(&self, key: Digest) -> Option<Cached>;

    /// Caches a value of about `bytes` bytes, if it fits the budget.
    fn put(&self, key: Digest, value: Cached, bytes: u64);
}

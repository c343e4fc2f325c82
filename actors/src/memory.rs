//! How much memory the system grants this process, and whether the previous one ran out of it.

mod granted;
mod last_process;

pub use granted::granted;
pub use last_process::{LastProcess, MemoryRecorder};

//! What a node needs to run a study: the executor for model families, the study's data, and the memory
//! that all studies share.

mod cached_shards;
mod family_executor;
mod format1;
mod memory;
mod predictor;
pub(crate) mod study_data;

pub use crate::program::hosted::WorkerPredictor;
pub use cached_shards::CachedShards;
pub use family_executor::FamilyExecutor;
pub use memory::{Memory, Reservation, ReserveError, Rows};
pub use predictor::{PredictError, Predictor};
pub use study_data::{Input, StudyData};

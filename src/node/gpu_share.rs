//! Spreads the nodes of one host over its GPUs. Each node holds the first free one of a series of
//! lock files, and uses the GPU with that number, modulo the number of GPUs.

use crate::error::Error;
use std::fs::{File, TryLockError};
use std::path::Path;

/// A node's place among the nodes of its host, until it is dropped or the process ends.
pub(super) struct GpuShare {
    pub(super) index: u32,
    _lock: File,
}

impl GpuShare {
    pub(super) fn claim(folder: &Path) -> Result<Self, Error> {
        std::fs::create_dir_all(folder).map_err(|source| Error::file(folder, source))?;
        let mut index = 0;
        loop {
            let path = folder.join(format!("{index}.lock"));
            let lock = File::create(&path).map_err(|source| Error::file(&path, source))?;
            match lock.try_lock() {
                Ok(()) => return Ok(Self { index, _lock: lock }),
                Err(TryLockError::WouldBlock) => index += 1,
                Err(TryLockError::Error(source)) => return Err(Error::file(&path, source)),
            }
        }
    }
}

//! Runs openraft's storage conformance suite on this store.

use super::journal_tests::{folder, journal_path};
use super::log::Log;
use super::raft::{StorageError, Types};
use super::state_machine::StateMachine;
use super::store::Store;
use super::{opening, store};
use openraft::testing::{StoreBuilder, Suite};
use std::sync::Arc;
use tempfile::TempDir;

struct Fresh;

impl StoreBuilder<Types, Log, StateMachine, TempDir> for Fresh {
    async fn build(&self) -> Result<(TempDir, Log, StateMachine), StorageError> {
        let folder = folder();
        let path = journal_path(&folder);
        opening::create_if_missing(&path).map_err(store::write_failed)?;
        let opened = opening::open(&path).map_err(store::write_failed)?;
        let store = Arc::new(Store::new(path, opened.database));
        Ok((folder, Log::new(Arc::clone(&store)), StateMachine::new(store)))
    }
}

#[test]
fn store_passes_the_openraft_suite() {
    Suite::test_all(Fresh).unwrap();
}

//! What the units of a command read of its checkpoints.

use super::*;
use crate::Machine;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use wallaby_core::engine::{Start, UnitAttempt};
use wallaby_core::ids::{Epoch, Fence, NodeId, PartitionId, SlotId, Term, TrialId};
use wallaby_core::unit::Unit;
use wallaby_core::value::Config;
use wallaby_executor::StoreError;
use wallaby_util::gpus::Gpus;

const TRAIN: UnitStep = UnitStep::Train(PartitionId(0));

/// Saves a megabyte and reports two epochs.
const COMMAND: &str = r#"head -c 1000000 /dev/zero > "$WALLABY_FOLDER/weights"
echo "epoch 1 loss=0.75"; echo "epoch 2 loss=0.25""#;

/// Verifies blobs as the real store does, and counts how they are read.
#[derive(Debug, Default)]
struct CountingStore {
    blobs: Mutex<BTreeMap<Digest, Vec<u8>>>,
    loads: AtomicUsize,
    streams: AtomicUsize,
}

impl CountingStore {
    /// How often a checkpoint was loaded into memory, and how often one was streamed.
    fn reads(&self) -> (usize, usize) {
        (self.loads.load(Relaxed), self.streams.load(Relaxed))
    }

    fn write_to(&self, digest: Digest, target: &mut dyn Write) -> Result<(), StoreError> {
        let bytes = locked(&self.blobs)[&digest].clone();
        for piece in bytes.chunks(5) {
            target.write_all(piece).unwrap();
        }
        if Digest::of(&bytes) == digest {
            Ok(())
        } else {
            Err(StoreError::Unusable("corrupt".into()))
        }
    }
}

impl Store for CountingStore {
    fn size(&self, digest: Digest) -> Result<u64, StoreError> {
        Ok(locked(&self.blobs)[&digest].len() as u64)
    }

    fn get(&self, digest: Digest) -> Result<Vec<u8>, StoreError> {
        self.loads.fetch_add(1, Relaxed);
        let mut bytes = Vec::new();
        self.write_to(digest, &mut bytes)?;
        Ok(bytes)
    }

    fn copy_to(&self, digest: Digest, target: &mut dyn Write, _: &Path) -> Result<(), StoreError> {
        self.streams.fetch_add(1, Relaxed);
        self.write_to(digest, target)
    }

    fn put(&self, state: &[u8], _: bool) -> Result<Digest, StoreError> {
        locked(&self.blobs).insert(Digest::of(state), state.to_vec());
        Ok(Digest::of(state))
    }

    fn put_stream(
        &self,
        source: &mut dyn Read,
        _: u64,
        durable: bool,
    ) -> Result<Digest, StoreError> {
        let mut state = Vec::new();
        source.read_to_end(&mut state).unwrap();
        self.put(&state, durable)
    }

    fn reader(&self, digest: Digest) -> Result<Box<dyn Read>, StoreError> {
        let mut state = Vec::new();
        self.copy_to(digest, &mut state, Path::new(""))?;
        Ok(Box::new(std::io::Cursor::new(state)))
    }

    fn open(&self, _: Digest) -> Result<File, StoreError> {
        panic!("a command has no partitions")
    }

    fn path(&self, _: Digest) -> PathBuf {
        panic!("a command has no partitions")
    }

    fn remove(&self, _: Digest) -> Result<(), StoreError> {
        panic!("a command removes nothing")
    }
}

/// The executor of a node that has just started.
fn new_executor() -> TrialExecutor {
    let hosting = Hosting {
        metrics: vec!["loss".to_owned()],
        machine: Some(Machine::new(Gpus::default(), u64::MAX, None)),
        ..Hosting::default()
    };
    TrialExecutor::new(ProgramKind::Command, 0, hosting)
}

fn run(
    executor: &TrialExecutor,
    store: &Arc<CountingStore>,
    (epoch, step): (u32, UnitStep),
    input: Option<Digest>,
) -> Result<UnitOutput, Failure> {
    let attempt = UnitAttempt {
        slot: SlotId { node: NodeId(1), index: 0 },
        unit: Unit { trial: TrialId(0), epoch: Epoch(epoch), step },
        fence: Fence { term: Term(1), attempt: 0 },
        input,
    };
    let settings = [("command", COMMAND), ("folder", ".")];
    let config: Config = settings.map(|(name, value)| (name.to_owned(), value.into())).into();
    let start = Start {
        attempt,
        source: None,
        config,
        closes_epoch: true,
        epochs: Some(2),
        history: None,
        revision: None,
    };
    let checkpoints: Arc<dyn Store> = store.clone();
    let progress = Arc::default();
    executor.run(&UnitContext {
        start: &start,
        checkpoints: &checkpoints,
        progress: &progress,
        log: None,
    })
}

/// Trains both epochs, and returns the last checkpoint.
fn train(executor: &TrialExecutor, store: &Arc<CountingStore>) -> Digest {
    let first = run(executor, store, (1, TRAIN), None).unwrap().state;
    let validated = run(executor, store, (1, UnitStep::Validate), Some(first)).unwrap();
    assert_eq!(validated.metrics["loss"], 0.75);
    let last = run(executor, store, (2, TRAIN), Some(first)).unwrap();
    assert!(last.bytes > 1_000_000 && last.metrics.is_empty());
    last.state
}

#[test]
fn a_running_trial_reads_none_of_its_checkpoints() {
    let store = Arc::default();
    let executor = new_executor();
    let state = train(&executor, &store);
    let output = run(&executor, &store, (2, UnitStep::Validate), Some(state)).unwrap();
    assert_eq!((output.state, output.metrics["loss"]), (state, 0.25));
    assert_eq!(store.reads(), (0, 0));
}

#[test]
fn another_node_gives_the_same_output_without_loading_the_checkpoint() {
    let store = Arc::default();
    let executor = new_executor();
    let state = train(&executor, &store);
    let here = run(&executor, &store, (2, UnitStep::Validate), Some(state));
    assert_eq!(run(&new_executor(), &store, (2, UnitStep::Validate), Some(state)), here);
    assert_eq!(store.reads(), (0, 1));
}

#[test]
fn a_corrupt_header_never_gives_a_wrong_metric() {
    let store = Arc::default();
    let executor = new_executor();
    let state = train(&executor, &store);
    {
        let mut blobs = locked(&store.blobs);
        let bytes = blobs.get_mut(&state).unwrap();
        let at = bytes.windows(4).position(|window| window == b"0.25").unwrap();
        bytes[at + 2] = b'1';
    }
    let cached = run(&executor, &store, (2, UnitStep::Validate), Some(state)).unwrap();
    assert_eq!(cached.metrics["loss"], 0.25);
    let restarted = run(&new_executor(), &store, (2, UnitStep::Validate), Some(state));
    assert_eq!(restarted, Err(Failure::StateUnusable { state, detail: "corrupt".to_owned() }));
}

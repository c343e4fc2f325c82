//! A submitted study's specification: whatever passes validation can be run.
#![no_main]

use std::collections::BTreeMap;
use wallaby_core::engine::{Command, Engine, Event};
use wallaby_core::ids::{Digest, NodeId, PartitionId, Seq, Term, Timestamp};
use wallaby_core::membership::Offer;
use wallaby_core::record::Creation;
use wallaby_core::study::Study;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let Ok(creation) = wallaby_core::encoding::decode::<Creation>(bytes) else { return };
    if creation.check().is_err() {
        return;
    }
    // Higher concurrency only slows the fuzzer down.
    if creation.spec.search.concurrency.is_some_and(|at_once| at_once > 64) {
        return;
    }
    let partitions: BTreeMap<PartitionId, u32> =
        (0..creation.manifest.partitions.len() as u32).map(|p| (PartitionId(p), 0)).collect();
    let study = Study::new(creation);
    let mut engine = Engine::new(study, Seq(1), Term(1), Digest::of(b"numerics"), Timestamp(1));
    let offer = Offer { slots: 2, partitions, validation: true };
    engine
        .handle(Timestamp(2), Event::NodeJoined { node: NodeId(1), incarnation_number: 1, offer });
    for step in 3..40 {
        while let Some(command) = engine.poll() {
            let event = match command {
                Command::Append { first, entries } => {
                    Event::Appended(Seq(first.0 + entries.len() as u64 - 1))
                }
                _ => continue,
            };
            engine.handle(Timestamp(step), event);
        }
        engine.handle(Timestamp(step), Event::Ticked);
    }
    assert_eq!(engine.violation(), None);
});

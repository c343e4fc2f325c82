//! Writes the seed corpus of the other targets into `corpus/TARGET/`: valid inputs of each kind,
//! made by the encoders so that they never go stale. It is a fuzz target only because everything
//! here is built with coverage instrumentation, which links only into a target.
#![no_main]
#![expect(clippy::print_stdout, reason = "it reports to its user")]

use std::fs;
use std::path::Path;
use wallaby_core::cluster::{ClusterRecord, StudyId};
use wallaby_core::encoding::encode;
use wallaby_core::ids::{Digest, NodeId, Timestamp};
use wallaby_core::record::{Blob, Creation, JournalEntry, Manifest, Record};
use wallaby_core::space::{Domain, Scale, Space};
use wallaby_core::spec::{PartitionOrder, PolicyKind, SamplerKind, Spec};
use wallaby_core::value::Value;
use wallaby_data::{Partition, Target};

libfuzzer_sys::fuzz_target!(init: write(), |_bytes: &[u8]| {});

fn write() {
    let mut seeds = wallaby_actors::fuzzing::seeds();
    for (number, sampler) in
        [SamplerKind::Random, SamplerKind::Grid, SamplerKind::Sobol].into_iter().enumerate()
    {
        let creation = creation(sampler);
        seeds.push(("creation", encode(&creation)));
        let record = Record::StudyCreated(Box::new(creation));
        let entry = JournalEntry { at: Timestamp(3), record };
        seeds.push(("records", entry.encode()));
        let study = StudyId(number as u32);
        seeds.push(("records", ClusterRecord::Study { study, entry }.encode()));
    }
    let placement = vec![vec![NodeId(1), NodeId(2)]];
    seeds.push(("records", ClusterRecord::Placed { study: StudyId(0), placement }.encode()));
    for target in [Target::Classes(vec![1, 0]), Target::Values(vec![0.5, -1.0])] {
        let partition = Partition::from_numbers(2, vec![0.0, 1.0, 2.0, 3.0], target);
        seeds.push(("partition", partition.to_bytes(None)));
    }
    for log in [
        "0Epoch 1/3 train loss: 0.9\nEpoch 1/3 valid loss: 1,5e-1 ± 0.1\nbest loss=nan\n",
        "1{'val_loss': 0.5, 'acc': tensor(0.9), 'epoch': 1.0}\n 50%|██ | 5/10 [00:01<00:01, acc=91%]\n",
        "0| epoch | loss |\n|---|---|\n| 1 | \x1b[1m0.5\x1b[0m |\nTest:\n  step 10 loss 0.4 (0.45)\n",
    ] {
        seeds.push(("printed", log.into()));
    }
    for file in [
        &b"\0,epoch,fold,loss\n0,1,0,0.5\n1,2,0,nan\n"[..],
        b"\x02{\"epoch\":[1,2],\"loss\":[NaN,0.5],\"all\":[{\"a\":1}]}",
        b"\x03{\"step\":1,\"loss\":0.5}\n",
        b"\x05\x10\x01\x2a\x0d\x0a\x0b\x0a\x04loss\x15\0\0\0\x3f",
    ] {
        seeds.push(("metrics_file", file.to_vec()));
    }
    let digits = include_bytes!("../../examples/digits.toml");
    seeds.push(("study_file", digits.to_vec()));
    let text = |words: &str| words.as_bytes().to_vec();
    seeds.push(("data", text("\0a,b,label\n1,2.5,x\n-3e4,\"4\",y\n")));
    seeds.push(("data", text("\u{1}1;2;3\n4;5;6\n")));
    seeds.push(("api", text(r#"{"priority":10}"#)));
    seeds.push((
        "api",
        text(r#"{"name":"a","fingerprint":"00","blobs":[{"digest":"11","bytes":7}]}"#),
    ));
    seeds.push(("api", text(r#"[{"slot":{"node":1,"index":0},"node":"node1","unit":{"trial":0,"epoch":1,"partition":null},"since":5}]"#)));
    seeds.push(("gossip", vec![0, 2, 0, 0]));
    seeds.push(("datagram", text("a message")));
    seeds.push(("checkpoint", checkpoint()));
    for (number, (target, bytes)) in seeds.iter().enumerate() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(target);
        fs::create_dir_all(&folder).expect("a folder for the corpus");
        fs::write(folder.join(format!("seed-{number}")), bytes).expect("a seed can be written");
    }
    println!("{} seeds", seeds.len());
}

fn creation(sampler: SamplerKind) -> Creation {
    let blob = |name: &str| Blob { digest: Digest::of(name.as_bytes()), rows: 10, bytes: 100 };
    let rate = Domain::Float { low: 1e-4, high: 0.1, scale: Scale::Log, points: Some(3) };
    let width = Domain::Int { low: 1, high: 9, scale: Scale::Linear, points: None };
    let widths = Domain::Choice(vec![Value::List(vec![Value::Int(64)]), "none".into()]);
    let space = Space::from([("rate", rate), ("width", width), ("widths", widths)]);
    let mut spec = Spec::new("study", space, 4, 2);
    spec.search.sampler = sampler;
    spec.search.policy = PolicyKind::Asha { min_epochs: 1, eta: 3 };
    spec.models.0 = vec![[("dropout".to_owned(), Value::Float(0.5))].into()];
    spec.order = PartitionOrder::Free;
    let partitions = vec![blob("0"), blob("1")];
    let validation = blob("validation");
    let manifest = Manifest {
        partitions,
        validation,
        test: None,
        problem: "{}".to_owned(),
        code: None,
        shards: None,
    };
    Creation {
        spec,
        manifest,
        document: "{}".to_owned(),
        fingerprint: Digest::of(b"study"),
        stated: None,
        revision: None,
    }
}

/// A safetensors header with the one metadata key, and one tensor. Its digest is wrong.
fn checkpoint() -> Vec<u8> {
    let inner = r#"{\"format\":\"wallaby checkpoint 1\",\"family\":\"mlp\",\"optimizer\":\"sgd\",\"steps\":1,\"digest\":\"00\"}"#;
    let head = format!(
        r#"{{"__metadata__":{{"wallaby":"{inner}"}},"weights.w":{{"dtype":"F32","shape":[1],"data_offsets":[0,4]}}}}"#
    );
    let length = (head.len() as u64).to_le_bytes();
    [&length[..], head.as_bytes(), &[0; 4]].concat()
}

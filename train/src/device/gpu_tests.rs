//! Compares families on a GPU with the CPU. A software renderer will do.

use super::activity;
use crate::testing::gpu;
use crate::{Architecture, Device, Family, Hosting, Neural, Trained};
use crate::{Cnn, Linear, Mlp, Recurrent, Resnet, Transformer};
use crate::{Progress, Registry, Unit, UnitError, canary, conformance, synthetic};
use std::sync::Arc;
use wallaby_core::ids::Digest;
use wallaby_core::parameter::complete;
use wallaby_core::seed::Seed;
use wallaby_core::value::Value;
use wallaby_data::{ImageSize, Partition, Problem};

/// Two passes with clipping, and the validation loss after them.
fn train(
    family: &dyn Family,
    device: &Device,
    settings: &[(&str, Value)],
    (problem, rows): &(Problem, Partition),
) -> Result<(Trained, f64), UnitError> {
    let overrides = [&[("batch_size", Value::Int(16)), ("clip", 0.5.into())], settings].concat();
    let config = overrides.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    let config = complete(&family.parameters(), &config);
    let progress = Progress::default();
    let first = Unit::first(&config, problem, Seed::of_study(1), device, &progress);
    let hosting = &Hosting { closes_epoch: true, ..Hosting::NONE.clone() };
    let unit =
        Unit { hosting, partition: Some(Digest::of(format!("{rows:?}").as_bytes())), ..first };
    let state = family.train(&unit, rows)?.state;
    let trained = family.train(&Unit { state: Some(&state), ..unit }, rows)?;
    let loss = family.validate(&Unit { state: Some(&trained.state), ..unit }, rows)?["loss"];
    Ok((trained, loss))
}

/// Requires the CPU's losses, and equal bits whether the rows are cached on the GPU or streamed.
fn check<A: Architecture>(
    gpu: &Device,
    architecture: A,
    settings: &[(&str, Value)],
    data: &(Problem, Partition),
) {
    let family = Neural(architecture);
    let case = format!("{} {settings:?}", family.name());
    let on = |device: &Device| train(&family, device, settings, data).unwrap();
    let (cpu_trained, cpu_loss) = on(&Device::cpu());
    let ((trained, loss), activity) = activity::record(|| on(gpu));
    assert!(!activity.launches.is_empty() && activity.has_all_loops(), "{case}: {activity:?}");
    for (found, expected) in
        [(loss, cpu_loss), (trained.metrics["loss"], cpu_trained.metrics["loss"])]
    {
        assert!((found / expected - 1.0).abs() < 1e-3, "{case}: {found} against {expected}");
    }
    let (streamed, streamed_loss) = on(&Device::gpu(gpu.kind(), gpu.inference(), 0));
    assert!(streamed.state == trained.state, "{case}");
    assert_eq!((streamed.metrics, streamed_loss), (trained.metrics, loss), "{case}");
}

#[test]
fn every_network_learns_on_a_gpu_what_it_learns_on_the_cpu() {
    let gpu = gpu();
    let size = ImageSize { height: 6, width: 7, channels: 3 };
    let images = synthetic::images(1, 40, size, 2);
    let sequences = synthetic::categories(1, 40, 3);
    check(&gpu, Linear, &[], &sequences);
    check(&gpu, Mlp, &[("dropout", 0.2.into())], &sequences);
    check(&gpu, Mlp, &[], &synthetic::regression(1, 40, 5));
    check(&gpu, Mlp, &[("huber", 0.5.into())], &synthetic::regression(1, 40, 5));
    check(&gpu, Cnn, &[], &images);
    check(&gpu, Cnn, &[("batch_norm", Value::Bool(true)), ("pooling", "mean".into())], &images);
    check(&gpu, Cnn, &[("shift", 2.into()), ("mirror", Value::Bool(true))], &images);
    check(&gpu, Resnet, &[("shift", 1.into())], &images);
    check(&gpu, Recurrent, &[], &sequences);
    check(&gpu, Recurrent, &[("cell", "lstm".into()), ("layers", 2.into())], &sequences);
    check(&gpu, Transformer, &[("dropout", 0.1.into())], &sequences);
    // Sizes that CUDA's allocator pads, and a last batch of one row.
    let odd = |name, size: i64| {
        [("batch_size", 13.into()), ("hidden", Value::List(vec![33.into()])), (name, size.into())]
    };
    check(&gpu, Mlp, &odd("embedding", 5), &sequences);
    check(&gpu, Mlp, &odd("batch_size", 20), &synthetic::classification(1, 40, 7, 10));
    check(&gpu, Mlp, &odd("batch_size", 11), &synthetic::regression(1, 40, 5));
    check(&gpu, Cnn, &odd("kernel", 2), &images);
    check(&gpu, Resnet, &odd("width", 3), &images);
    check(&gpu, Recurrent, &odd("units", 7), &sequences);
    check(&gpu, Transformer, &odd("units", 24), &sequences);
    let registry = Registry::built_in();
    let is_network =
        |family: &&Arc<dyn Family>| !family.wants_all_rows() && family.program().is_none();
    assert_eq!(registry.families().filter(is_network).count(), 6, "a family is not checked above");
}

#[test]
fn the_loss_of_a_long_pass_is_complete_and_divergence_is_noticed() {
    // Three reads of the loss, in two upload pieces, and a last batch that is not full.
    let data = synthetic::regression(1, 2100, 3);
    check(&gpu(), Linear, &[], &data);
    let diverging =
        [("optimizer", "sgd".into()), ("learning_rate", 9.0.into()), ("clip", 0.0.into())];
    let error = train(&Neural(Linear), &gpu(), &diverging, &data).unwrap_err();
    assert!(matches!(error, UnitError::Diverged { quantity: "loss", steps: ..132 }), "{error:?}");
}

#[test]
fn gpu_canary_is_deterministic_and_differs_from_the_cpu() {
    let gpu = gpu();
    let class = canary(&gpu).unwrap();
    assert_eq!(class, canary(&gpu).unwrap());
    assert_ne!(class, canary(&Device::cpu()).unwrap());
}

#[test]
fn linear_model_conforms_on_a_gpu() {
    let gpu = gpu();
    let registry = Registry::built_in();
    conformance::check(&**registry.get("linear").unwrap(), &gpu).unwrap();
}

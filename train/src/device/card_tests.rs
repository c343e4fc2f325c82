//! Compares families on a GPU with the CPU. A software renderer will do.

use crate::checkpoint::restore;
use crate::kernels::operation::is_on_cpu;
use crate::{Architecture, Batch, Device, DeviceKind, Devices, Family, Mode, Network, Neural};
use crate::{Cnn, Linear, Mlp, Recurrent, Resnet, Transformer};
use crate::{Progress, Registry, Unit, canary, conformance, synthetic, testing};
use std::io::Write;
use std::sync::Arc;
use wallaby_core::parameter::complete;
use wallaby_core::seed::Seed;
use wallaby_core::value::Value;
use wallaby_data::{ImageSize, Partition, Problem};

/// A GPU, or `None` to skip the test. With `WALLABY_SOFTWARE_CARDS` set, its absence is a failure.
fn card() -> Option<Device> {
    match Devices::open(Some(DeviceKind::Wgpu)) {
        Ok(devices) => Some(devices.first().clone()),
        Err(why) if std::env::var_os("WALLABY_SOFTWARE_CARDS").is_none() => {
            let _ = writeln!(std::io::stderr(), "SKIPPED: training on a GPU: {why}");
            None
        }
        Err(why) => panic!("{why}"),
    }
}

/// Requires that a network computes on the GPU, and reaches the CPU's loss there.
fn check<A: Architecture + Copy>(
    gpu: &Device,
    architecture: A,
    settings: &[(&str, Value)],
    (problem, rows): &(Problem, Partition),
) {
    let family = Neural(architecture);
    let name = architecture.name();
    let given = [settings, &[("batch_size", Value::Int(16)), ("clip", 1.0.into())]].concat();
    let config = given.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
    let config = complete(&family.parameters(), &config);
    let progress = Progress::default();
    let unit = Unit::first(&config, problem, Seed::of_study(1), gpu, &progress);
    let network = restore::network(&architecture, &unit, None, &gpu.training()).unwrap();
    let batch = Batch::gather(rows, &problem.inputs, &[0, 1], &gpu.training()).unwrap();
    let output = network.forward(batch, &mut Mode::training(unit.unit_seed));
    assert!(output.device() == gpu.training() && !is_on_cpu(&output), "{name}");

    let on = |device| testing::trained_on(device, &family, &given, problem, rows, 2)["loss"];
    let here = on(&Device::cpu());
    let there = on(gpu);
    assert!((there / here - 1.0).abs() < 1e-3, "{name} {settings:?}: {there} against {here}");
}

#[test]
fn every_network_learns_on_a_gpu_what_it_learns_on_the_cpu() {
    let Some(gpu) = card() else { return };
    let size = ImageSize { height: 6, width: 6, channels: 1 };
    let images = synthetic::images(1, 40, size, 2);
    let sequences = synthetic::categories(1, 40, 3);
    check(&gpu, Linear, &[], &sequences);
    check(&gpu, Mlp, &[("dropout", 0.2.into())], &sequences);
    check(&gpu, Cnn, &[], &images);
    check(&gpu, Cnn, &[("batch_norm", Value::Bool(true)), ("pooling", "mean".into())], &images);
    check(&gpu, Resnet, &[], &images);
    check(&gpu, Recurrent, &[], &sequences);
    check(&gpu, Recurrent, &[("cell", "lstm".into()), ("layers", 2.into())], &sequences);
    check(&gpu, Transformer, &[], &sequences);
    let registry = Registry::built_in();
    let is_network = |it: &&Arc<dyn Family>| !it.wants_all_rows() && it.program().is_none();
    assert_eq!(registry.families().filter(is_network).count(), 6, "a family is not checked above");
}

#[test]
fn a_card_agrees_with_itself_and_not_with_the_processor() {
    let Some(card) = card() else { return };
    let class = canary(&card).unwrap();
    assert_eq!(class, canary(&card).unwrap());
    assert_ne!(class, canary(&Device::cpu()).unwrap());
}

#[test]
fn a_linear_model_keeps_the_contract_on_a_card() {
    let Some(card) = card() else { return };
    let registry = Registry::built_in();
    conformance::check(&**registry.get("linear").unwrap(), &card).unwrap();
}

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
fn open_gpu() -> Option<Device> {
    match Devices::open(Some(DeviceKind::Wgpu)) {
        Ok(devices) => Some(devices.first().clone()),
        Err(error) if std::env::var_os("WALLABY_SOFTWARE_CARDS").is_none() => {
            let _ = writeln!(std::io::stderr(), "SKIPPED: training on a GPU: {error}");
            None
        }
        Err(error) => panic!("{error}"),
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
    let overrides = [settings, &[("batch_size", Value::Int(16)), ("clip", 1.0.into())]].concat();
    let config =
        overrides.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
    let config = complete(&family.parameters(), &config);
    let progress = Progress::default();
    let unit = Unit::first(&config, problem, Seed::of_study(1), gpu, &progress);
    let network = restore::network(&architecture, &unit, None, &gpu.training()).unwrap();
    let batch = Batch::gather(rows, &problem.inputs, &[0, 1], &gpu.training()).unwrap();
    let output = network.forward(batch, &mut Mode::training(unit.unit_seed));
    assert!(output.device() == gpu.training() && !is_on_cpu(&output), "{name}");

    let on = |device| testing::trained_on(device, &family, &overrides, problem, rows, 2)["loss"];
    let cpu_loss = on(&Device::cpu());
    let gpu_loss = on(gpu);
    assert!(
        (gpu_loss / cpu_loss - 1.0).abs() < 1e-3,
        "{name} {settings:?}: {gpu_loss} against {cpu_loss}"
    );
}

#[test]
fn every_network_learns_on_a_gpu_what_it_learns_on_the_cpu() {
    let Some(gpu) = open_gpu() else { return };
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
    let is_network =
        |family: &&Arc<dyn Family>| !family.wants_all_rows() && family.program().is_none();
    assert_eq!(registry.families().filter(is_network).count(), 6, "a family is not checked above");
}

#[test]
fn gpu_canary_is_deterministic_and_differs_from_the_cpu() {
    let Some(gpu) = open_gpu() else { return };
    let class = canary(&gpu).unwrap();
    assert_eq!(class, canary(&gpu).unwrap());
    assert_ne!(class, canary(&Device::cpu()).unwrap());
}

#[test]
fn linear_model_conforms_on_a_gpu() {
    let Some(gpu) = open_gpu() else { return };
    let registry = Registry::built_in();
    conformance::check(&**registry.get("linear").unwrap(), &gpu).unwrap();
}

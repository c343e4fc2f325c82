//! Families on a graphics card, beside the processor. Software that behaves like a card will do.

use crate::canary;
use crate::{Device, DeviceKind, Devices, Registry, conformance, synthetic, testing};
use std::io::Write;
use wallaby_core::value::Value;
use wallaby_data::ImageSize;

/// A card, or nothing where there is none, unless software is to stand in for it.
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

#[test]
fn every_network_learns_on_a_card_what_it_learns_on_the_processor() {
    let Some(card) = card() else { return };
    let size = ImageSize { height: 6, width: 6, channels: 1 };
    let (images, sequences) = (synthetic::images(1, 40, size, 2), synthetic::categories(1, 40, 3));
    let registry = Registry::built_in();
    let mut learnt = 0;
    for family in registry.families().filter(|family| !family.wants_all_rows()) {
        for (problem, rows) in [&images, &sequences] {
            if family.takes(problem).is_err() {
                continue;
            }
            let given = [("batch_size", Value::Int(16)), ("clip", 1.0.into())];
            let on =
                |device| testing::trained_on(device, &**family, &given, problem, rows, 2)["loss"];
            let (here, there) = (on(&Device::cpu()), on(&card));
            let name = family.name();
            assert!((there / here - 1.0).abs() < 1e-3, "{name}: {there} against {here}");
            learnt += 1;
        }
    }
    assert!(learnt >= 8, "{learnt}");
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

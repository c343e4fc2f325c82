//! The device list, and a study on a GPU. A software adapter stands in for the GPU.

use crate::sandbox::Sandbox;
use serde_json::Value as Json;

#[test]
fn devices_are_listed_with_their_problems() {
    let sandbox = Sandbox::new();
    let output = sandbox.wallaby(&["devices", "--json"]).finish().expect(0);
    assert_eq!(output.err, "", "drivers have their say in the list");
    let devices: Vec<Json> = serde_json::from_str(&output.out).unwrap();
    let names = |devices: &[Json]| -> Vec<String> {
        devices.iter().map(|device| device["device"].as_str().unwrap().to_owned()).collect()
    };
    let mut kinds = names(&devices);
    kinds.dedup();
    assert_eq!(kinds, ["cpu", "wgpu", "cuda"]);
    assert!(
        devices.iter().all(|device| device["ready"] == device["problem"].is_null()),
        "{devices:?}"
    );
    assert_eq!(devices.iter().filter(|device| device["auto"] == true).count(), 1, "{devices:?}");
}

#[cfg(feature = "wgpu")]
#[test]
fn gpu_losses_match_cpu_losses() {
    let sandbox = Sandbox::new();
    let losses = |device: &str| {
        let set = ["--set", "budget.trials=2", "--set", "budget.epochs=1"];
        let device = format!("run.device={device}");
        let study =
            sandbox.study("run", &[&set[..], &["--set", &device, "--new", "--json"]].concat());
        let run = study.variable("WALLABY_SOFTWARE_CARDS", "1").finish().expect(0);
        let epochs = run.events_named("epoch_finished");
        assert!(!epochs.is_empty(), "{}", run.out);
        std::fs::remove_dir_all(sandbox.path("run")).unwrap();
        let mut losses: Vec<(u64, f64)> = epochs
            .iter()
            .map(|event| {
                (event["trial"].as_u64().unwrap(), event["metrics"]["loss"].as_f64().unwrap())
            })
            .collect();
        losses.sort_by_key(|(trial, _)| *trial);
        losses
    };
    // `auto` prefers a GPU.
    for ((trial, cpu_loss), (_, gpu_loss)) in losses("cpu").into_iter().zip(losses("auto")) {
        assert!(
            (gpu_loss / cpu_loss - 1.0).abs() < 1e-3,
            "trial {trial}: {gpu_loss} against {cpu_loss}"
        );
    }
}

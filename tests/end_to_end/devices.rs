//! The device list, and a study on a GPU. A software adapter stands in for the GPU.

use crate::sandbox::Sandbox;
use serde_json::Value as Json;

#[test]
fn devices_are_listed_with_what_is_wrong_with_them() {
    let sandbox = Sandbox::new();
    let told = sandbox.wallaby(&["devices", "--json"]).finish().expect(0);
    assert_eq!(told.err, "", "drivers have their say in the list");
    let found: Vec<Json> = serde_json::from_str(&told.out).unwrap();
    let names = |found: &[Json]| -> Vec<String> {
        found.iter().map(|it| it["device"].as_str().unwrap().to_owned()).collect()
    };
    let mut kinds = names(&found);
    kinds.dedup();
    assert_eq!(kinds, ["cpu", "wgpu", "cuda"]);
    assert!(found.iter().all(|it| it["ready"] == it["problem"].is_null()), "{found:?}");
    assert_eq!(found.iter().filter(|it| it["auto"] == true).count(), 1, "{found:?}");
}

#[cfg(feature = "wgpu")]
#[test]
fn a_study_on_a_card_learns_what_it_learns_on_the_processor() {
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
            .map(|it| (it["trial"].as_u64().unwrap(), it["metrics"]["loss"].as_f64().unwrap()))
            .collect();
        losses.sort_by_key(|(trial, _)| *trial);
        losses
    };
    // `auto` prefers a GPU.
    for ((trial, here), (_, there)) in losses("cpu").into_iter().zip(losses("auto")) {
        assert!((there / here - 1.0).abs() < 1e-3, "trial {trial}: {there} against {here}");
    }
}

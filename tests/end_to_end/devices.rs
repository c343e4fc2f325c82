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
        let run = study.env("WALLABY_SOFTWARE_CARDS", "1").finish().expect(0);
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
    for ((trial, cpu_loss), (_, gpu_loss)) in losses("cpu").into_iter().zip(losses("wgpu")) {
        assert!(
            (gpu_loss / cpu_loss - 1.0).abs() < 1e-3,
            "trial {trial}: {gpu_loss} against {cpu_loss}"
        );
    }
}

#[cfg(feature = "wgpu")]
#[test]
fn auto_checks_a_gpu_once_and_keeps_a_study_on_the_device_that_it_began_on() {
    let sandbox = Sandbox::new();
    let rows: String = (0..200).map(|row| format!("{row}.5,{}\n", ["a", "b"][row % 2])).collect();
    sandbox.write("rows.csv", format!("x,y\n{rows}"));
    let data = "data = { path = 'rows.csv', target = 'y' }";
    sandbox.write("s.toml", format!("{data}\nbudget = {{ trials = 2, epochs = 2 }}"));
    let cache = sandbox.path("cache");
    let wallaby = |line: &str, has_gpu: bool| {
        let command = sandbox.wallaby(&line.split(' ').collect::<Vec<_>>());
        let command = command.env("XDG_CACHE_HOME", cache.to_str().unwrap());
        let command = if has_gpu { command.env("WALLABY_SOFTWARE_CARDS", "1") } else { command };
        command.finish().expect(0)
    };
    let hashes = |run: &str| wallaby(&format!("hashes {run}"), false).out;
    wallaby("run s.toml --run cpu --set run.device=cpu --set budget.epochs=3", true);
    assert!(!wallaby("run s.toml --run software", false).err.contains("checking"));
    // A GPU has appeared since this study began.
    assert!(!wallaby("extend software --epochs 3", true).err.contains("checking"));
    wallaby("verify software", true);

    let first = wallaby("run s.toml --run first --set budget.epochs=3", true).err;
    assert!(first.contains("against the CPU, once for this driver"), "{first}");
    assert!(!first.contains("fails its check"), "{first}");
    assert_eq!(
        first.contains("train on the CPU, since"),
        hashes("first") == hashes("cpu"),
        "{first}"
    );
    assert!(!wallaby("run s.toml --run second", true).err.contains("checking"));
    wallaby("verify first", true);

    // A command that names a device overrides the one that the study began with.
    let longer = |run: &str, epochs: u32, device: &str| {
        let settings = format!("--set budget.epochs={epochs} --set run.device={device}");
        format!("run s.toml --run {run} --accept-changes {settings}")
    };
    wallaby("run s.toml --run named --set run.device=wgpu", true);
    assert!(wallaby(&longer("named", 3, "cpu"), false).err.contains("numerics class changes"));
    wallaby("run s.toml --run moved", false);
    wallaby(&longer("moved", 3, "wgpu"), true);
    let predicted = wallaby("predict moved --data rows.csv", false).err;
    assert!(predicted.contains("not the study's device"), "{predicted}");

    std::fs::remove_dir_all(&cache).unwrap();
    let trees =
        wallaby("run s.toml --run trees --set model.family=trees --set run.device=auto", true);
    assert!(!trees.err.contains("checking"), "{}", trees.err);
}

#[cfg(not(any(feature = "wgpu", feature = "cuda")))]
#[test]
fn a_gpu_that_this_build_cannot_use_is_reported_with_its_install_command() {
    let stderr_with = |variable: &str, gpus: &str, family: &str, flags: &[&str]| {
        let sandbox = Sandbox::new();
        let rows: String =
            (0..60).map(|row| format!("{row}.5,{}\n", ["a", "b"][row % 2])).collect();
        sandbox.write("rows.csv", format!("x,y\n{rows}"));
        let study = format!(
            "[data]\npath = 'rows.csv'\ntarget = 'y'\n[model]\nfamily = '{family}'\n\
             [budget]\ntrials = 1\nepochs = 1\n"
        );
        sandbox.write("small.toml", &study);
        let run = sandbox.wallaby(&[&["run", "small.toml"], flags].concat());
        run.env(variable, gpus).finish().expect(0).err
    };
    let stderr =
        |variable: &str, gpus: &str, family: &str| stderr_with(variable, gpus, family, &[]);
    let on_cpu = stderr_with("CUDA_VISIBLE_DEVICES", "0", "mlp", &["--set", "run.device=cpu"]);
    assert!(on_cpu.contains("then set run.device = \"auto\""), "{on_cpu}");
    let nvidia = stderr("CUDA_VISIBLE_DEVICES", "0,1", "mlp");
    for part in [
        "built-in models train on the CPU, but CUDA_VISIBLE_DEVICES lists 2 GPUs",
        "cargo install --locked --path . --features cuda",
        "MATURIN_PEP517_ARGS='--features cuda' pip install",
    ] {
        assert!(nvidia.contains(part), "{nvidia}");
    }
    assert!(stderr("HIP_VISIBLE_DEVICES", "0", "mlp").contains("--features wgpu"));
    assert!(!stderr("CUDA_VISIBLE_DEVICES", "", "mlp").contains("GPU"));
    assert!(!stderr("CUDA_VISIBLE_DEVICES", "0", "trees").contains("GPU"));
}

#[cfg(feature = "wgpu")]
#[test]
fn the_gpu_check_passes_and_a_step_waits_for_no_read() {
    let sandbox = Sandbox::new();
    let bench = |flags: &[&str]| {
        let arguments =
            [&["bench", "train", "--device", "wgpu", "--model", "small"], flags].concat();
        sandbox.wallaby(&arguments).env("WALLABY_SOFTWARE_CARDS", "1").finish().expect(0).out
    };
    let report = bench(&["--check", "--seconds", "1"]);
    assert!(report.contains("| small | ") && report.contains("All checks passed"), "{report}");
    let steps: Vec<Json> = serde_json::from_str(&bench(&["--launches", "--json"])).unwrap();
    let counts = |step: &Json| {
        [&step["launches"], &step["uploads"], &step["blocking_reads"]].map(Json::as_u64)
    };
    assert_eq!(counts(&steps[0]), [16, 2, 0].map(Some));
}

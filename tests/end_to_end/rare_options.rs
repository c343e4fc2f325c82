//! Documented keys and flags that no other test uses.

use crate::sandbox::Sandbox;
use serde_json::Value as Json;

fn printed(arguments: &[&str]) -> Json {
    serde_json::from_str(&Sandbox::new().wallaby(arguments).finish().expect(0).out).unwrap()
}

#[test]
fn standardize_is_scaling_and_folder_is_the_base_of_the_path() {
    let sandbox = Sandbox::new();
    let hashes = |run: &str, setting: &str| {
        sandbox.run(run, &["--set", setting]);
        sandbox.hashes(run)
    };
    let scaled = sandbox.baseline_hashes(&[]);
    let unscaled = hashes("a", "data.scaling=none");
    assert_ne!(scaled, unscaled);
    assert_eq!(hashes("b", "data.standardize=false"), unscaled);
    assert_eq!(hashes("c", "data.standardize=true"), scaled);
    let both = ["--set", "data.standardize=true", "--set", "data.scaling=none"];
    sandbox.study("d", &both).finish().expect(3).expect_stderr("conflicts with data.scaling");
    sandbox.write("elsewhere/classes.csv", sandbox.read("classes.csv"));
    sandbox.write("classes.csv", "");
    assert_eq!(hashes("e", "data.folder=elsewhere"), scaled);
}

#[test]
fn simulate_takes_cluster_and_first_seed() {
    let arguments = ["simulate", "--cluster", "--seeds", "2", "--first-seed", "5"];
    assert!(Sandbox::new().wallaby(&arguments).finish().expect(0).out.starts_with("2 clusters"));
}

#[test]
fn bench_schedule_with_draws_gives_makespans() {
    let rows = printed(&["bench", "schedule", "--draws", "1", "--json"]);
    assert_eq!(rows.as_array().unwrap().len(), 60);
    assert_eq!((&rows[0]["order"], &rows[2]["order"]), (&"rotation".into(), &"cerebro".into()));
    assert!(rows[0]["mean"].as_f64().unwrap() < rows[2]["mean"].as_f64().unwrap());
}

#[test]
fn bench_dispatch_gives_the_idle_time_between_units() {
    let rows = printed(&["bench", "dispatch", "--slots", "2", "--unit", "100", "--json"]);
    assert_eq!(rows[0]["units"], 4 * 6 * 9);
    assert!((f64::MIN_POSITIVE..1.0).contains(&rows[0]["idle"].as_f64().unwrap()), "{rows}");
}

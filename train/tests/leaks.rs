//! Memory must not grow with the number of units. This needs a process of its own: any other test
//! would allocate, and its backward passes would free what an MLP leaves in burn's autodiff graph.
#![cfg(target_os = "linux")]

use wallaby_core::parameter::complete;
use wallaby_core::seed::Seed;
use wallaby_core::value::{Config, Value};
use wallaby_train::{Device, Family, Mlp, Neural, Progress, Unit, synthetic};

#[test]
fn mlp_units_leak_no_memory() {
    let family = Neural(Mlp);
    let hidden = Value::List(vec![Value::Int(2); 16]);
    let config = complete(&family.parameters(), &Config::from([("hidden".to_owned(), hidden)]));
    let (problem, rows) = synthetic::classification(3, 16, 6, 4);
    let device = Device::cpu();
    let progress = Progress::default();
    let first = Unit::first(&config, &problem, Seed::of_study(1), &device, &progress);
    let checkpoint = family.train(&first, &rows).unwrap().state;
    let unit = Unit { state: Some(&checkpoint), ..first };
    let kib_after = |units: usize| -> u64 {
        for _ in 0..units {
            family.train(&unit, &rows).unwrap();
            family.validate(&unit, &rows).unwrap();
        }
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
        line.split_whitespace().next().unwrap().parse().unwrap()
    };
    let before = kib_after(10);
    let after = kib_after(500);
    assert!(after < before + 8 * 1024, "grew from {before} KiB to {after} KiB");
}

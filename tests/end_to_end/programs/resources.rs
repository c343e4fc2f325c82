//! GPUs, with a stand-in for the driver's listing and a lock file for each device.

use super::*;
use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;

/// Fails if another process has its GPU. Logs each epoch that it trains.
pub(super) const EXCLUSIVE: &str = "import wallaby
gpus, shared = os.environ['CUDA_VISIBLE_DEVICES'], os.environ.get('SHARED', '.')
locks = [open(os.path.expanduser(f'~/gpu{n}') if 'SHARED' in os.environ else n, 'w') for n in gpus.split(',')]
for lock in locks: fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
for epoch in range(1, 10):
    with open(f'{shared}/trained', 'a') as log: log.write(gpus + '\\n')
    wallaby.report(loss=float(sys.argv[1]) + 1 / epoch)";

pub(super) const NINE: [&str; 2] =
    ["search.space.x = [5, 1, 9, 2, 8, 3, 7, 4, 6]", "budget.epochs = 9"];

#[cfg(target_os = "linux")]
#[test]
fn a_program_may_use_huge_pages() {
    // 42 is PR_GET_THP_DISABLE.
    let program = "import ctypes\nprint('loss:', 1 + ctypes.CDLL(None).prctl(42, 0, 0, 0, 0))";
    let sandbox = project(COMMAND, &["search.space.x = [1]"], program);
    run(&sandbox, "run", &[]).expect(0);
    assert_eq!(best(&sandbox, "run")["objective"], 1.0);
}

#[test]
fn discovered_gpus_are_divided_as_requested() {
    let sandbox = project(
        "model.command = 'echo $CUDA_VISIBLE_DEVICES/$OMP_NUM_THREADS/{trial}; echo loss: {x}'",
        &NINE[..1],
        "",
    );
    sandbox.write(
        "bin/nvidia-smi",
        "#!/bin/sh\necho 'GPU 0: A (UUID: GPU-a)'; echo 'GPU 1: A (UUID: GPU-b)'",
    );
    std::fs::set_permissions(sandbox.path("bin/nvidia-smi"), PermissionsExt::from_mode(0o755))
        .unwrap();
    let path = format!("{}:{}", sandbox.path("bin").display(), std::env::var("PATH").unwrap());
    let run = |key: &str| {
        let run = sandbox.wallaby(&["run", "study.toml", "--run", key, "--set", key, "--json"]);
        run.env_remove("CUDA_VISIBLE_DEVICES").env("PATH", &path).finish()
    };
    for (key, slots) in
        [("study.seed=1", 2), ("resources.gpus=0.5", 4), ("resources={gpus=2,cpus=1}", 1)]
    {
        assert_eq!(run(key).expect(0).events_named("run_started")[0]["slots"], slots);
    }
    assert!(sandbox.read("resources={gpus=2,cpus=1}/logs/trial-7.txt").starts_with("0,1/1/7\n"));
    run("resources.gpus=4")
        .expect(3)
        .expect_stderr("needs gpus = 4, but this machine has gpus = 2");
    run("resources.memory=900TB")
        .expect(3)
        .expect_stderr("needs memory = 900.0 TB, but this machine has");
}

#[test]
fn no_trial_shares_a_gpu_and_only_a_pause_with_a_lock_repeats_epochs() {
    for policy in ["none", "asha", "median", "halving"] {
        let sandbox = project(COMMAND, &[NINE[0], NINE[1], SHARED], EXCLUSIVE);
        let run = sandbox.wallaby(&[
            "run",
            "study.toml",
            "--run",
            "run",
            "--set",
            &format!("search.policy={policy}"),
        ]);
        let warned = run
            .env("CUDA_VISIBLE_DEVICES", "3,5")
            .finish()
            .expect(0)
            .err
            .contains("so it started over");
        let study = shown(&sandbox, "run");
        let trained = sandbox.read("trained");
        let repeated =
            trained.lines().count() + 1 - sandbox.read("run/metrics.csv").lines().count();
        assert_eq!(
            (&study["repeated_epochs"], &study["failures"][0]),
            (&repeated.into(), &Json::Null)
        );
        assert_eq!([warned, repeated > 0], [policy == "halving"; 2], "{policy}");
        assert_eq!(BTreeSet::from_iter(trained.lines()), ["3", "5"].into());
    }
}

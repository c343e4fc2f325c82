//! Kills, preemption, timeouts and retries.

use super::*;
use serde_json::json;

#[test]
fn a_kill_is_retried_by_itself_and_errors_are_grouped_and_retried_on_request() {
    let script = "x = sys.argv[1]\nif not os.path.exists(x):\n    open(x, 'w')\n    \
                  if x == '3': os.kill(os.getpid(), 9)\n    raise OSError(f'server {x} is down')\nprint('loss:', x)";
    let sandbox = project(COMMAND, &["search.space.x = [1, 2, 3]", SHARED], script);
    run(&sandbox, "run", &[])
        .expect(0)
        .expect_stderr("2 trials failed")
        .expect_stderr("2 × OSError: server 1 is down");
    sandbox
        .wallaby(&["retry", "run", "2"])
        .finish()
        .expect(2)
        .expect_stderr("a failed trial: 0, 1");
    sandbox.wallaby(&["retry", "run", "1"]).finish().expect(0).expect_stderr("1 trial failed");
    sandbox.wallaby(&["retry", "run"]).finish().expect(0);
    sandbox.wallaby(&["enqueue", "run", "x=1"]).finish().expect(0);
    sandbox.wallaby(&["extend", "run", "--trials", "+1"]).finish().expect(0);
    assert_eq!(shown(&sandbox, "run")["trials_by_end"], json!({"completed": 4}));
    sandbox.wallaby(&["verify", "run"]).finish().expect(0);
}

#[test]
fn a_retried_program_resumes_from_its_checkpoint() {
    let script = "import wallaby\nstart = wallaby.context().epoch\nfor n in range(start, 4):\n    assert n < 2 or start\n    \
                  print(n, end='', file=open(wallaby.folder() / 'done', 'a'))\n    wallaby.report(loss=-n)";
    let sandbox = project(
        COMMAND,
        &["search.space.x = [1]", "budget.epochs = 4", "model.resumes = true"],
        script,
    );
    run(&sandbox, "run", &[]).expect_stderr("AssertionError");
    sandbox.wallaby(&["retry", "run"]).finish().expect(0);
    assert_eq!(sandbox.read("run/best/files/done"), "0123");
}

#[test]
fn a_trial_that_keeps_printing_times_out_and_can_get_more_time() {
    let script = "while not os.path.exists('go'):\n    print('working')\n    time.sleep(0.1)\nprint('loss: 1')";
    let sandbox =
        project(COMMAND, &["search.space.x = [1]", "budget.trial_timeout = '1s'"], script);
    run(&sandbox, "run", &[]).expect(9).expect_stderr("exceeded budget.trial_timeout of 1s");
    sandbox.write("go", "");
    sandbox.wallaby(&["extend", "run", "--trial-timeout", "none"]).finish();
    sandbox.wallaby(&["retry", "run"]).finish().expect(0);
}

#[test]
fn a_program_that_exits_cleanly_on_sigterm_has_not_completed() {
    let script = "def leave(*_):\n    time.sleep(0.3)\n    open('saved', 'w')\n    print('loss: 0')\n    sys.exit(0)\n\
                  signal.signal(signal.SIGTERM, leave)\nprint('loss: 2')\n\
                  while not os.path.exists('saved'): time.sleep(0.1)\nprint('loss: 1')";
    let sandbox = project(COMMAND, &["search.space.x = [1]", "budget.epochs = 2", SHARED], script);
    let mut first = sandbox.wallaby(&["run", "study.toml", "--run", "run", "--json"]).start();
    first.await_event("epoch_finished");
    first.signal("TERM");
    first.finish().expect(12);
    assert!(sandbox.path("saved").exists());
    run(&sandbox, "run", &[]).expect(0).expect_stderr("1 epoch repeated");
    assert_eq!(best(&sandbox, "run")["objective"], 1.0);
}

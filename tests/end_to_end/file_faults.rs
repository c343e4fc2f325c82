//! File systems that are slow, or lack locks or hard links, emulated with `LD_PRELOAD`.

use crate::sandbox::Sandbox;
use std::process::Command;

pub(crate) const SLOW_FSYNC: &str = "
    #include <sys/syscall.h>
    #include <unistd.h>
    int fsync(int fd) { usleep(300000); return syscall(SYS_fsync, fd); }
    int fdatasync(int fd) { usleep(300000); return syscall(SYS_fdatasync, fd); }";

const NO_LINKS: &str = "
    #include <errno.h>
    int link() { errno = EPERM; return -1; }
    int linkat() { errno = EPERM; return -1; }";

const NO_LOCKS: &str = "
    #include <errno.h>
    int flock() { errno = ENOSYS; return -1; }";

/// Compiles C source, and returns the value for `LD_PRELOAD`.
pub(crate) fn preloaded(sandbox: &Sandbox, source: &str) -> String {
    sandbox.write("faults.c", source);
    let mut cc = Command::new("cc");
    cc.args(["-shared", "-fPIC", "-o", "faults.so", "faults.c"]).current_dir(sandbox.path(""));
    assert!(cc.status().unwrap().success());
    sandbox.path("faults.so").display().to_string()
}

#[test]
fn a_run_needs_no_hard_links() {
    let sandbox = Sandbox::new();
    let library = preloaded(&sandbox, NO_LINKS);
    sandbox.study("run", &[]).env("LD_PRELOAD", &library).finish().expect(0);
    assert_eq!(sandbox.hashes("run"), sandbox.baseline_hashes(&[]));
}

#[test]
fn file_system_without_locks_is_reported() {
    let sandbox = Sandbox::new();
    let library = preloaded(&sandbox, NO_LOCKS);
    sandbox.wallaby(&["cluster", "init", "one"]).finish().expect(0);
    let node = sandbox.wallaby(&["node", "--config", "one/cluster.toml"]);
    for (command, flag) in [(sandbox.study("run", &[]), "--run"), (node, "--data")] {
        let rejected = command.env("LD_PRELOAD", &library).finish();
        assert_ne!(rejected.code(), Some(0));
        rejected.expect_stderr("does not support file locks").expect_stderr(flag);
    }
}

//! What `docker/build` changes outside Docker, with a stand-in for the `docker` command.

use crate::sandbox::Sandbox;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

const SECRET: &str = "secrets/cluster.secret";
const PYTHON_CLUSTER: &str = "COMPOSE_FILE=docker-compose.yml:docker-compose.python.yml\n";

/// Every command succeeds, except that `build` exits with `$BUILD_CODE`.
const DOCKER: &str = "#!/bin/sh\n[ \"$1\" != build ] || exit \"$BUILD_CODE\"\necho 1\n";

fn checkout() -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox.write("docker/build", include_str!("../../docker/build"));
    sandbox.write("Dockerfile", include_str!("../../Dockerfile"));
    sandbox.write("bin/docker", DOCKER);
    fs::set_permissions(sandbox.path("bin/docker"), PermissionsExt::from_mode(0o755)).unwrap();
    sandbox
}

/// Runs the script, and expects it to end with the exit code of `docker build`.
#[track_caller]
fn build(sandbox: &Sandbox, arguments: &[&str], code: i32) {
    build_ending_with(sandbox, arguments, code, code);
}

#[track_caller]
fn build_ending_with(sandbox: &Sandbox, arguments: &[&str], docker_code: i32, code: i32) {
    let path = format!("{}:{}", sandbox.path("bin").display(), std::env::var("PATH").unwrap());
    let mut command = Command::new("bash");
    command.arg(sandbox.path("docker/build")).args(arguments).env_remove("WALLABY_SECRET_FILE");
    let output =
        command.env("PATH", path).env("BUILD_CODE", docker_code.to_string()).output().unwrap();
    assert_eq!(output.status.code(), Some(code), "{output:?}");
}

/// The secret and its mode.
fn secret(sandbox: &Sandbox) -> (String, u32) {
    (sandbox.read(SECRET), fs::metadata(sandbox.path(SECRET)).unwrap().permissions().mode() & 0o777)
}

#[test]
fn a_failed_build_changes_nothing() {
    let sandbox = checkout();
    build(&sandbox, &["--python"], 1);
    assert!(!sandbox.path("secrets").exists());
    build(&sandbox, &[], 0);
    let before = secret(&sandbox);
    build(&sandbox, &["--python"], 1);
    assert_eq!(secret(&sandbox), before);
    assert!(!sandbox.path(".env").exists());
}

#[test]
fn a_python_build_selects_its_compose_file_and_keeps_the_secret_readable() {
    let sandbox = checkout();
    sandbox.write(".env", "WALLABY_SLOTS=2");
    build(&sandbox, &[], 0);
    build(&sandbox, &["--python", "--tag", "elsewhere"], 0);
    assert_eq!(sandbox.read(".env"), "WALLABY_SLOTS=2");
    for arguments in [&["--python"][..], &["--python"], &[]] {
        build(&sandbox, arguments, 0);
        assert_eq!(sandbox.read(".env"), format!("WALLABY_SLOTS=2\n{PYTHON_CLUSTER}"));
        assert_eq!(secret(&sandbox).1, 0o444);
    }
}

#[test]
fn a_gpu_server_needs_its_own_packages_and_selects_its_compose_file() {
    let sandbox = checkout();
    let requirements = sandbox.path("requirements.txt");
    let own = ["--python", "--gpus", "--requirements", requirements.to_str().unwrap()];
    build_ending_with(&sandbox, &own, 0, 2);
    build_ending_with(&sandbox, &own[..2], 0, 2);
    sandbox.write("requirements.txt", "torch\n-r other.txt\n");
    build_ending_with(&sandbox, &own, 0, 2);
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    std::fs::write(&requirements, utf16("\u{feff}-r other.txt\r\n")).unwrap();
    build_ending_with(&sandbox, &own, 0, 2);
    sandbox.write("requirements.txt", "torch\n-e git+https://example.com/own.git#egg=own\n");
    build(&sandbox, &own, 0);
    assert_eq!(
        sandbox.read(".env"),
        PYTHON_CLUSTER.replace('\n', ":docker-compose.python-gpu.yml\n")
    );
}

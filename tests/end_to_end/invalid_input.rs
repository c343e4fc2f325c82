//! Invalid study files, invalid data and unavailable devices are reported with their location,
//! before any run folder is created.

use crate::process::Finished;
use crate::sandbox::Sandbox;

/// Asserts that `run` and `check` reject this data, and create no run folder.
#[track_caller]
fn rejected_data(csv: impl AsRef<[u8]>, arguments: &[&str]) -> Finished {
    let sandbox = Sandbox::new();
    sandbox.write("classes.csv", csv);
    let rejected = sandbox.study("run", arguments).finish().expect(4);
    sandbox.wallaby(&[&["check", "study.toml"], arguments].concat()).finish().expect(4);
    assert!(!sandbox.path("run").exists());
    rejected
}

/// Asserts that `run` and `check` reject this study file, and create no run folder.
#[track_caller]
fn rejected_study(name: &str, text: impl AsRef<[u8]>) -> Finished {
    let sandbox = Sandbox::new();
    sandbox.write(name, text);
    let rejected = sandbox.wallaby(&["run", name]).finish().expect(3);
    let checked = sandbox.wallaby(&["check", name]).finish().expect(3);
    assert_eq!(checked.err, rejected.err);
    assert_eq!(sandbox.list("runs"), [""; 0]);
    rejected
}

#[test]
fn missing_data_is_reported() {
    rejected_data("", &["--set", "data.path=missing.csv"])
        .expect_stderr("missing.csv: no such file");
    let rejected = rejected_data("", &["--set", "data.path=../*.csv"]);
    rejected.expect_stderr("../*.csv: matches no file");
}

#[test]
fn data_without_rows_is_reported() {
    rejected_data("", &[]).expect_stderr("classes.csv: is empty");
    rejected_data("a,label\n", &[]).expect_stderr("classes.csv: has columns but no rows");
}

#[test]
fn ragged_row_is_reported() {
    let rejected = rejected_data("a,b,label\n1,2,x\n1,y\n", &[]);
    rejected.expect_stderr("expected 3 cells in each row, as in the first, but line 3 has 2");
}

#[test]
fn constant_target_is_reported() {
    let rows = "1,2,x\n".repeat(20);
    let rejected = rejected_data(format!("a,b,label\n{rows}"), &[]);
    rejected.expect_stderr("column label, the target, is constant");
}

#[test]
fn more_partitions_than_rows_are_rejected() {
    let rows = "1,2,x\n3,4,y\n".repeat(5);
    let rejected = rejected_data(format!("a,b,label\n{rows}"), &["--set", "data.partitions=50"]);
    rejected
        .expect_stderr("data.partitions: 50: expected from 1 to 8, the number of training rows");
}

#[test]
fn binary_data_is_rejected() {
    rejected_data(b"a,b,label\n1,2,x\n1,\xff\0,y\n", &[]).expect_stderr("classes.csv:3: not UTF-8");
    rejected_data([0x1f, 0x8b, 0, 0], &[]);
}

#[test]
fn all_study_file_errors_are_reported_at_once_with_their_lines() {
    let text = "[study]\nname = \"x\"\nsede = 3\n[data]\npath = \"classes.csv\"\ntarget = \"label\"\n\
                partitions = -1\n[search]\nsampler = \"randm\"\n[budget]\ntrials = 3\nepochs = 0\n";
    let rejected = rejected_study("wrong.toml", text);
    assert!(rejected.err.contains("7 | partitions = -1\nwallaby:   |              ^^\n"));
    let lines: Vec<&str> = rejected.err.lines().filter(|line| !line.contains(" |")).collect();
    assert_eq!(lines.len(), 4, "{}", rejected.err);
    for (line, message) in lines.iter().zip([
        "wallaby: wrong.toml:3: study.sede = 3: unknown key",
        "wallaby: wrong.toml:7: data.partitions = -1: expected an integer from 1 to 65536",
        "wallaby: wrong.toml:9: search.sampler = \"randm\": expected one of auto, grid, random, sobol, tpe, gp, cma-es, nsga2, curve; \
         did you mean \"random\"?",
        "wallaby: wrong.toml:12: budget.epochs = 0: expected an integer",
    ]) {
        assert!(line.starts_with(message), "{line}");
    }
}

#[test]
fn unparsable_study_file_is_rejected_with_its_location() {
    rejected_study("empty.toml", "").expect_stderr("empty.toml: data.path: missing");
    rejected_study("empty.json", "").expect_stderr("empty.json");
    rejected_study("half.json", "{\"study\": 3").expect_stderr("half.json:1:");
    rejected_study("half.toml", "[study\n").expect_stderr("half.toml:1:");
    rejected_study("list.json", "[1, 2]").expect_stderr("list.json:1: expected an object");
    rejected_study("bytes.toml", b"[study]\nname = \"\xff\"\n")
        .expect_stderr("bytes.toml:2: not UTF-8");
}

#[test]
fn missing_study_file_is_a_usage_error() {
    let sandbox = Sandbox::new();
    for command in ["run", "check"] {
        sandbox
            .wallaby(&[command, "missing.toml"])
            .finish()
            .expect(2)
            .expect_stderr("missing.toml");
        sandbox.wallaby(&[command, "."]).finish().expect(2).expect_stderr(".: ");
    }
}

#[cfg(unix)]
#[test]
fn fifo_is_rejected_instead_of_blocking() {
    let sandbox = Sandbox::new();
    for name in ["pipe.toml", "pipe.csv"] {
        let made = std::process::Command::new("mkfifo").arg(sandbox.path(name)).status();
        assert!(made.unwrap().success());
    }
    let output = sandbox.wallaby(&["run", "pipe.toml"]).finish().expect(2);
    output.expect_stderr("pipe.toml: is a pipe or a device, expected a study file");
    let output = sandbox.study("run", &["--set", "data.path=pipe.csv"]).finish().expect(4);
    output.expect_stderr("pipe.csv: is a pipe or a device, expected a data file");
}

#[test]
fn malformed_flag_is_a_usage_error() {
    let sandbox = Sandbox::new();
    for slots in ["0", "1025"] {
        sandbox.study("run", &["--slots", slots]).finish().expect(2).expect_stderr("--slots <N>");
    }
    for set in ["budget.epochs", "=3"] {
        let output = sandbox.study("run", &["--set", set]).finish().expect(2);
        output.expect_stderr("expected KEY=VALUE, for example budget.epochs=3");
    }
}

#[test]
fn study_names_that_are_not_safe_folder_names_are_rejected() {
    let sandbox = Sandbox::new();
    for name in ["../x", "a b", "", ".", "a/b", "ä"] {
        let set = format!("study.name={name:?}");
        let rejected = sandbox.wallaby(&["run", "study.toml", "--set", &set]).finish().expect(3);
        rejected.expect_stderr("study.name");
    }
}

#[test]
fn metric_of_another_task_is_rejected() {
    let sandbox = Sandbox::new();
    let rejected = sandbox.study("run", &["--set", "objective.metric=r2"]).finish().expect(3);
    rejected.expect_stderr("objective.metric = \"r2\": expected");
    assert!(!sandbox.path("run").exists());
}

#[test]
fn valid_but_suspicious_settings_give_a_warning() {
    let sandbox = Sandbox::new();
    let assert_warns = |arguments: &[&str], message: &str| {
        let check = [&["check", "study.toml"], arguments].concat();
        sandbox.wallaby(&check).finish().expect(0).expect_stderr(message);
        let run = sandbox.study("run", &[arguments, &["--new"]].concat()).finish().expect(0);
        std::fs::remove_dir_all(sandbox.path("run")).unwrap();
        run.expect_stderr(message);
    };
    let direction = "objective.direction=minimize";
    assert_warns(
        &["--set", "objective.metric=accuracy", "--set", direction],
        "is \"maximize\" meant?",
    );
    assert_warns(&["--set", "search.space={}"], "all 6 trials have the same settings");
}

#[test]
fn tcp_and_udp_bind_errors_name_the_listen_key() {
    let sandbox = Sandbox::new();
    sandbox.wallaby(&["cluster", "init", "new"]).finish().expect(0);
    let rejected = |listen: &str| {
        let arguments = ["node", "--config", "new/cluster.toml", "--listen", listen];
        let output = sandbox.wallaby(&arguments).finish().expect(2);
        output.expect_stderr(&format!("node.listen = \"{listen}\": "))
    };
    let in_use = "is in use by another process, expected a free port; choose another with --listen";
    let tcp = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    rejected(&tcp.local_addr().unwrap().to_string()).expect_stderr(in_use);
    let udp = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    rejected(&udp.local_addr().unwrap().to_string()).expect_stderr(in_use);
    rejected("192.0.2.1:7701").expect_stderr("expected an address of this host");
}

#[test]
fn unwritable_paths_give_readable_errors() {
    let sandbox = Sandbox::new();
    sandbox.run("run", &[]);
    let assert_fails = |code: i32, arguments: &[&str], message: &str| {
        let output = sandbox.wallaby(arguments).finish().expect(code).expect_stderr(message);
        assert!(!output.err.contains("os error"), "{}", output.err);
    };
    let export = ["export", "run", "--format", "csv", "--out"];
    assert_fails(
        2,
        &[&export[..], &["study.toml"]].concat(),
        "study.toml: is a file, expected a folder",
    );
    assert_fails(2, &[&export[..], &["study.toml/x"]].concat(), "a part of the path is a file");
    let predict = ["predict", "run", "--data", "classes.csv", "--out"];
    assert_fails(2, &[&predict[..], &["."]].concat(), ".: is a folder, expected a file to write");
    assert_fails(
        8,
        &[&predict[..], &["/dev/full"]].concat(),
        "/dev/full: no space left, expected a file",
    );
    let report = ["report", "run", "--out", "no/x.html"];
    assert_fails(
        2,
        &report,
        "no/x.html: no such file or folder, expected a file to write in an existing folder",
    );
    assert_fails(
        6,
        &["run", "study.toml", "--run", "study.toml"],
        "study.toml is a file, expected a folder",
    );
    assert_fails(
        6,
        &["run", "study.toml", "--run", "study.toml/x"],
        "a part of the path is a file",
    );
    assert_fails(6, &["show", "study.toml"], "study.toml is not a run folder");
    sandbox.write("run/run.json", b"\xff{");
    assert_fails(6, &["show", "run"], "run/run.json is corrupt: it is not UTF-8");
}

#[test]
fn device_missing_from_the_build_is_rejected_with_the_feature_to_enable() {
    for (device, built_in) in [("wgpu", cfg!(feature = "wgpu")), ("cuda", cfg!(feature = "cuda"))] {
        if built_in {
            continue;
        }
        let sandbox = Sandbox::new();
        let set = format!("run.device={device}");
        let rejected = sandbox.study("run", &["--set", &set]).finish().expect(5);
        rejected.expect_stderr(&format!("cargo install --locked --path . --features {device}"));
        assert!(!sandbox.path("run").exists());
    }
}

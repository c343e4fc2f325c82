//! The error cases. Each is reproduced in its own sandbox, as a user would cause it.

use super::ErrorCase;
use crate::process::Finished;
use crate::sandbox::Sandbox;
use crate::small_disk::SmallDisk;
use std::fs;
use std::net::TcpListener;

/// In the order in which a user meets them: study file, data, run folder, commands.
pub(super) const ERROR_CASES: &[ErrorCase] = &[
    edited("A misspelt key", |study| study.replace("epochs = 3", "epoch = 3")),
    edited("A value of the wrong type", |study| study.replace("trials = 6", "trials = \"six\"")),
    edited("A range upside down", |study| {
        study.replace("low = 1e-3, high = 1e-1", "low = 1e-1, high = 1e-3")
    }),
    edited("A logarithmic range from 0", |study| {
        let dropout = "dropout = { low = 0.0, high = 0.5, scale = \"log\" }";
        study.replace("[search.space]", &format!("[search.space]\n{dropout}"))
    }),
    edited("A parameter both fixed and searched", |study| {
        study.replace("hidden = [8]", "hidden = [8]\nlearning_rate = 0.01")
    }),
    edited("An unknown metric", |study| {
        study.replace("[budget]", "[objective]\nmetric = \"acuracy\"\n\n[budget]")
    }),
    edited("A metric of another task", |study| {
        study.replace("[budget]", "[objective]\nmetric = \"rmse\"\n\n[budget]")
    }),
    edited("A word that is none of the choices", |study| {
        study.replace("[search.space]", "[search]\nsampler = \"randm\"\n\n[search.space]")
    }),
    edited("A key that is given twice", |study| {
        study.replace("epochs = 3", "epochs = 3\nepochs = 5")
    }),
    edited("A line that is not TOML", |study| study.replace("name = ", "name == ")),
    ErrorCase {
        title: "TOML in a file that is named as JSON",
        command: "run study.json",
        setup: Setup::Other(|sandbox, command| {
            sandbox.write("study.json", sandbox.read("study.toml").trim_start());
            Some(call(sandbox, command))
        }),
    },
    edited("A budget of no time", |study| {
        study.replace("epochs = 3", "epochs = 3\nwall_clock = \"0s\"")
    }),
    plain("A study file that is not there", "run studdy.toml"),
    edited("A data file that is not there", |study| study.replace("classes.csv", "clases.csv")),
    edited("A pattern that matches nothing", |study| study.replace("classes.csv", "data/*.csv")),
    edited("A target column that does not exist", |study| study.replace("label", "lable")),
    edited("Columns that do not exist", |study| {
        let others = "group = \"shop\"\nleave_out = [\"id\"]";
        study.replace("target = \"label\"", &format!("target = \"label\"\n{others}"))
    }),
    with_data("Data that is not UTF-8", || b"a,b,label\n1,2,x\n1,2,\xe9t\xe9\n".to_vec()),
    with_data("Data with a header and nothing else", || b"a,b,label\n".to_vec()),
    with_data("Data of one class", || ("a,b,label\n".to_owned() + &"1,2,x\n".repeat(20)).into()),
    with_data("More partitions than rows", || b"a,b,label\n1,2,x\n3,4,y\n2,1,x\n4,3,y\n".to_vec()),
    with_data("Words among numbers", || {
        let row = |row: usize| match row {
            7 => "1,old,x\n".to_owned(),
            21 => "2,unknown,y\n".to_owned(),
            _ => format!("{},{},{}\n", row % 5, row % 7, ["x", "y"][row % 2]),
        };
        ("a,b,label\n".to_owned() + &(0..100).map(row).collect::<String>()).into()
    }),
    with_data("A first row that is taken for a header", || b"5,1,5,label\n1,2,3,x\n".to_vec()),
    with_data("A row with a cell too few", || b"a,b,label\n1,2,x\n1,y\n".to_vec()),
    ErrorCase {
        title: "A run folder without permission to write",
        command: "run study.toml --run locked/run",
        setup: Setup::Other(locked),
    },
    ErrorCase {
        title: "A disk without space",
        command: "run study.toml --run disk/run",
        setup: Setup::Other(full_disk),
    },
    ErrorCase {
        title: "A run folder that is in use",
        command: "resume runs/small-1",
        setup: Setup::Other(in_use),
    },
    ErrorCase {
        title: "A run folder of a newer version",
        command: "show runs/small-1",
        setup: Setup::Run(|sandbox| {
            let run_json = sandbox.read("runs/small-1/run.json");
            sandbox.write(
                "runs/small-1/run.json",
                run_json.replace("\"format\": 1", "\"format\": 99"),
            );
        }),
    },
    plain("A folder that is no run", "best examples"),
    ErrorCase {
        title: "A run into a folder of something else",
        command: "run study.toml --run notes",
        setup: Setup::Other(|sandbox, command| {
            sandbox.write("notes/todo.txt", "not a run");
            Some(call(sandbox, command))
        }),
    },
    plain("A run into a file", "run study.toml --run study.toml"),
    ErrorCase {
        title: "A device that is not built in",
        command: "run study.toml --set run.device=cuda",
        setup: Setup::Other(device),
    },
    plain("--set with a key that does not exist", "run study.toml --set budget.epoch=3"),
    plain("A flag that does not exist", "run study.toml --slot 4"),
    after_a_run("A trial that does not exist", "verify runs/small-1 --trial 99"),
    after_a_run("A column that does not exist", "trials runs/small-1 --where acuracy>0.9"),
    after_a_run(
        "A file where a folder is expected",
        "export runs/small-1 --format csv --out study.toml",
    ),
    after_a_run("A folder where a file is expected", "report runs/small-1 --out ."),
    ErrorCase {
        title: "Rows to predict for without a feature",
        command: "predict runs/small-1 --data new.csv",
        setup: Setup::Run(|sandbox| sandbox.write("new.csv", "a,b,d\n1,2,3\n")),
    },
    ErrorCase {
        title: "A row to predict for that is far from all training rows",
        command: "predict runs/small-1 --data new.csv",
        setup: Setup::Run(|sandbox| sandbox.write("new.csv", "a,b,c,d\n1,2,1e300,4\n")),
    },
    after_a_run(
        "Answers in place of their rows",
        "predict runs/small-1 --data classes.csv --out classes.csv",
    ),
    plain("A command for a cluster, and none configured", "nodes"),
    ErrorCase {
        title: "A cluster's configuration with a misspelt key, a number of voters without a majority",
        command: "node --config new/cluster.toml",
        setup: Setup::Other(|sandbox, command| {
            call(sandbox, "cluster init new").expect(0);
            let config = sandbox.read("new/cluster.toml");
            let config = config.replace("voters = \"auto\"", "voters = 2     ");
            sandbox.write("new/cluster.toml", config.replace("replicas =", "replica ="));
            Some(call(sandbox, command))
        }),
    },
    ErrorCase {
        title: "A port in use",
        command: "node --config new/cluster.toml --listen 127.0.0.1:17711",
        setup: Setup::Other(|sandbox, command| {
            call(sandbox, "cluster init new").expect(0);
            // If binding fails, the port is in use anyway.
            let _taken = TcpListener::bind("127.0.0.1:17711");
            Some(call(sandbox, command))
        }),
    },
    with_secret("A cluster that does not run", "submit study.toml --cluster here", "ab"),
    with_secret("A cluster's secret that is none", "status --cluster here", "no"),
    ErrorCase {
        title: "A cluster where there is one already",
        command: "cluster init new",
        setup: Setup::Other(|sandbox, command| {
            call(sandbox, "cluster init new").expect(0);
            Some(call(sandbox, command))
        }),
    },
];

/// A cluster configuration with a closed port, whose secret is `secret` repeated 32 times.
const fn with_secret(
    title: &'static str,
    command: &'static str,
    secret: &'static str,
) -> ErrorCase {
    ErrorCase { title, command, setup: Setup::Cluster(secret) }
}

/// Runs the sandbox's study after editing its file.
const fn edited(title: &'static str, edit: fn(&str) -> String) -> ErrorCase {
    ErrorCase { title, command: "run study.toml", setup: Setup::Study(edit) }
}

/// Runs the sandbox's study on other data.
const fn with_data(title: &'static str, data: fn() -> Vec<u8>) -> ErrorCase {
    ErrorCase { title, command: "run study.toml", setup: Setup::Data(data) }
}

/// Runs the command without any set-up.
const fn plain(title: &'static str, command: &'static str) -> ErrorCase {
    ErrorCase { title, command, setup: Setup::Command }
}

/// A command on a run that has ended.
const fn after_a_run(title: &'static str, command: &'static str) -> ErrorCase {
    ErrorCase { title, command, setup: Setup::Run(|_| ()) }
}

/// The set-up for an error case.
pub(super) enum Setup {
    Study(fn(&str) -> String),
    Data(fn() -> Vec<u8>),
    Command,
    /// A finished run, followed by this step.
    Run(fn(&Sandbox)),
    /// A folder `here` with a cluster configuration, whose secret is this text repeated 32 times.
    Cluster(&'static str),
    /// A custom set-up that also runs the command. Returns `None` if this machine does not support
    /// it.
    Other(fn(&Sandbox, &str) -> Option<Finished>),
}

impl Setup {
    /// Performs the set-up and runs the command.
    pub(super) fn run(&self, sandbox: &Sandbox, command: &str) -> Option<Finished> {
        match self {
            Setup::Study(edit) => {
                let study = sandbox.read("study.toml");
                let edited = edit(&study);
                assert_ne!(edited, study, "the edit finds nothing to change");
                sandbox.write("study.toml", edited);
            }
            Setup::Data(data) => sandbox.write("classes.csv", data()),
            Setup::Command => {}
            Setup::Run(then) => {
                call(sandbox, "run study.toml").expect(0);
                then(sandbox);
            }
            Setup::Cluster(secret) => {
                let seeds = "seeds = [\"127.0.0.1:1\"]";
                let config = format!("[cluster]\nsecret_file = \"cluster.secret\"\n{seeds}\n");
                sandbox.write("here/cluster.toml", config);
                sandbox.write("here/cluster.secret", secret.repeat(32));
            }
            Setup::Other(make) => return make(sandbox, command),
        }
        Some(call(sandbox, command))
    }
}

fn call(sandbox: &Sandbox, command: &str) -> Finished {
    let arguments: Vec<&str> = command.split(' ').collect();
    sandbox.wallaby(&arguments).finish()
}

/// Uses a read-only mount, because file permissions do not stop root.
fn locked(sandbox: &Sandbox, command: &str) -> Option<Finished> {
    let folder = sandbox.path("locked");
    fs::create_dir(&folder).unwrap();
    let disk = SmallDisk::mount(&folder, 64)?;
    disk.make_read_only();
    Some(call(sandbox, command))
}

fn full_disk(sandbox: &Sandbox, command: &str) -> Option<Finished> {
    let folder = sandbox.path("disk");
    fs::create_dir(&folder).unwrap();
    let _disk = SmallDisk::mount(&folder, 40)?;
    Some(call(sandbox, command))
}

fn in_use(sandbox: &Sandbox, command: &str) -> Option<Finished> {
    let study = sandbox.wallaby(&["run", "study.toml", "--json"]);
    let mut first = study.faults("delay:600000").start();
    first.await_event("trial_proposed");
    Some(call(sandbox, command))
}

fn device(sandbox: &Sandbox, command: &str) -> Option<Finished> {
    if cfg!(feature = "cuda") { None } else { Some(call(sandbox, command)) }
}

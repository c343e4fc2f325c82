//! What can be asked, each with the command that answers. Routes and the description for programs follow from
//! this list.

use super::Site;
use super::answers::answer;
use super::openapi::description;
use axum::Router;
use axum::extract::{RawPathParams, Request, State};
use axum::response::Json;
use axum::routing::{MethodFilter, get, on};
use wallaby_core::cluster::user::Rights;

/// What comes back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Answer {
    /// What the command prints: an object, as JSON.
    Object,
    /// The same, a list of objects.
    List,
    /// The same, an object a line.
    Lines,
    /// The same, as a text.
    Text,
    /// The same, as a file to keep.
    File,
    /// What the command writes at `{out}`: a file, or a folder as a tar archive.
    Written,
    /// What it has said.
    Said,
    /// What it says once it has begun; it goes on by itself.
    Begun,
}

/// Something that can be asked. What stands in braces is put in.
pub(super) struct Call {
    pub(super) name: &'static str,
    /// Whether it changes nothing.
    pub(super) is_question: bool,
    pub(super) path: &'static str,
    pub(super) about: &'static str,
    pub(super) command: &'static str,
    /// The command for a study of a cluster, if it is another one.
    pub(super) in_cluster: &'static str,
    /// Flags of the command: of a question they stand in the address, else in the body.
    pub(super) options: &'static [(&'static str, &'static str)],
    pub(super) answer: Answer,
}

impl Call {
    /// Whether it makes no sense without a cluster.
    pub(super) fn is_of_cluster(&self) -> bool {
        let commands = [
            "priority", "status", "nodes", "members", "events", "drain", "user", "fetch", "backup",
        ];
        self.command.split(' ').next().is_some_and(|command| commands.contains(&command))
    }

    /// Whether it makes no sense at a node.
    pub(super) fn is_of_runs(&self) -> bool {
        let commands = ["verify", "devices"];
        self.command.split(' ').next().is_some_and(|command| commands.contains(&command))
    }

    /// What somebody must be allowed to.
    pub(super) fn rights(&self) -> Rights {
        let is_about_cluster =
            ["drain", "members", "user"].iter().any(|command| self.command.starts_with(command));
        match self.is_question {
            // A backup has everything in it, also who the users are.
            true if ["user", "backup"].iter().any(|it| self.command.starts_with(it)) => {
                Rights::Admin
            }
            true => Rights::Viewer,
            false if is_about_cluster => Rights::Admin,
            false => Rights::User,
        }
    }
}

/// The field of a body that becomes the standard input of the command.
pub(super) const FILE: (&str, &str) = (
    "file",
    "The text of a study file, TOML or JSON; its paths are relative to the folder where the server runs",
);

/// The same for rows.
pub(super) const ROWS: (&str, &str) =
    ("rows", "Rows as CSV with a header; the target may be missing");

/// The field of a body that spares the data of a study of the cluster a second way there.
const DATA_OF: (&str, &str) = (
    "data_of",
    "The study of the cluster whose data is used again; the section `data` must be the same",
);

/// The field of a body whose fields become arguments.
pub(super) const CONFIG: (&str, &str) =
    ("config", "A value for each parameter that is not to be chosen");

/// A question about studies or a cluster.
const fn question(
    name: &'static str,
    path: &'static str,
    about: &'static str,
    command: &'static str,
    answer: Answer,
) -> Call {
    Call { name, is_question: true, path, about, command, in_cluster: "", options: &[], answer }
}

/// Something that changes a study or a cluster.
const fn order(
    name: &'static str,
    path: &'static str,
    about: &'static str,
    command: &'static str,
    answer: Answer,
) -> Call {
    Call { is_question: false, ..question(name, path, about, command, answer) }
}

pub(super) static CALLS: [Call; 39] = [
    Call {
        options: &[("all", "true: also those that are archived")],
        ..question(
            "listStudies",
            "/studies",
            "All studies, with their state and their best result",
            "list --json --dir {runs}",
            Answer::List,
        )
    },
    Call {
        in_cluster: "submit - --json",
        options: &[FILE, DATA_OF],
        ..order(
            "beginStudy",
            "/studies",
            "Begins a study, or continues an unfinished run of it; in a cluster, if there is one",
            "run - --json --dir {runs}",
            Answer::Begun,
        )
    },
    Call {
        options: &[FILE, DATA_OF],
        ..order(
            "checkStudy",
            "/check",
            "What is understood of a study file and its data, or all mistakes",
            "check - --json",
            Answer::Object,
        )
    },
    question(
        "showStudy",
        "/studies/{study}",
        "One study: state, progress, data, best result, what matters",
        "show {study} --json",
        Answer::Object,
    ),
    Call {
        options: &[
            ("time", "The running time in milliseconds whose units are looked at, as in 0-60000"),
            ("trials", "Trials that are told whole, as in 3,17"),
        ],
        ..question(
            "showFigures",
            "/studies/{study}/figures",
            "What the figures of the report show; of very many trials and units as much as they can show",
            "report {study} --json --brief",
            Answer::Object,
        )
    },
    Call {
        options: &[
            ("sort", "The column to sort by"),
            ("where", "Only trials like that, as in accuracy>0.95"),
        ],
        ..question(
            "listTrials",
            "/studies/{study}/trials",
            "The trials of a study, the best one first",
            "trials {study} --json",
            Answer::List,
        )
    },
    Call {
        options: &[CONFIG],
        ..order(
            "tryConfiguration",
            "/studies/{study}/trials",
            "Has a study try a configuration next",
            "enqueue {study}",
            Answer::Said,
        )
    },
    question(
        "tabulateTrials",
        "/studies/{study}/table",
        "The trials as CSV",
        "trials {study} --csv",
        Answer::Text,
    ),
    question(
        "readLog",
        "/studies/{study}/trials/{trial}/log",
        "What the program of a trial has printed",
        "logs {study} {trial}",
        Answer::Text,
    ),
    question(
        "downloadWeights",
        "/studies/{study}/trials/{trial}/weights",
        "The weights of a trial at its best epoch, if they are still stored",
        "weights {study} {trial} --stored",
        Answer::File,
    ),
    Call {
        options: &[("format", "csv (if nothing is said), parquet, json or tensorboard")],
        ..question(
            "exportTables",
            "/studies/{study}/export",
            "The trials and epochs of a study as tables, or its files for TensorBoard, as a tar archive",
            "export {study} --out {out}",
            Answer::Written,
        )
    },
    question(
        "fetchStudy",
        "/studies/{study}/run",
        "A run folder made of a study of the cluster, without its data, as a tar archive",
        "fetch {study} {out} --no-data --stored",
        Answer::Written,
    ),
    question(
        "showBest",
        "/studies/{study}/best",
        "The best trial",
        "best {study} --json",
        Answer::Object,
    ),
    order(
        "pauseStudy",
        "/studies/{study}/pause",
        "Pauses a study after its running units",
        "pause {study}",
        Answer::Said,
    ),
    order(
        "resumeStudy",
        "/studies/{study}/resume",
        "Continues a study that is paused or was interrupted",
        "resume {study} --json",
        Answer::Begun,
    ),
    order(
        "cancelStudy",
        "/studies/{study}/cancel",
        "Ends a study that runs; its results stay",
        "cancel {study}",
        Answer::Said,
    ),
    Call {
        options: &[
            ("trials", "How many trials there are in all, or how many more, as in +16"),
            ("epochs", "How many epochs a trial has in all, or how many more"),
            ("wall-clock", "How long the study may run in all, such as 2h, or for how much longer"),
            (
                "compute",
                "How long all its units together may compute, such as 20h, or how much longer",
            ),
            ("target", "The value of the objective at which the study ends"),
        ],
        ..order(
            "extendStudy",
            "/studies/{study}/extend",
            "Gives a study a larger budget; one that has ended goes on",
            "extend {study} --json",
            Answer::Begun,
        )
    },
    Call {
        options: &[
            ("note", "A text in place of the last one"),
            ("trial", "The note is on the trial with this number"),
            ("tags", "Tags in place of the last ones, with commas between them"),
            ("archived", "true: lists leave it out"),
        ],
        ..order(
            "labelStudy",
            "/studies/{study}/label",
            "Says something of a study",
            "label {study}",
            Answer::Said,
        )
    },
    order(
        "prioritiseStudy",
        "/studies/{study}/priority/{priority}",
        "Changes the share of the slots of a cluster that a study has",
        "priority {study} {priority}",
        Answer::Said,
    ),
    Call {
        in_cluster: "delete {study} --yes",
        ..order(
            "deleteStudy",
            "/studies/{study}/delete",
            "Deletes a study that does not run, with its results; one of a cluster must have ended",
            "clean --all {study} --yes",
            Answer::Said,
        )
    },
    Call {
        options: &[ROWS],
        ..order(
            "predict",
            "/studies/{study}/predict",
            "What the best model answers for some rows, as CSV",
            "predict {study} --data -",
            Answer::Text,
        )
    },
    question(
        "listHashes",
        "/studies/{study}/hashes",
        "The hash of each trial's final state",
        "hashes {study} --json",
        Answer::List,
    ),
    question(
        "showLoad",
        "/status",
        "The studies of the cluster: slots, checkpoints that have moved, what they wait for",
        "status --json",
        Answer::List,
    ),
    question(
        "listUnits",
        "/units",
        "The units that run in the cluster now, and where",
        "status --units --json",
        Answer::List,
    ),
    question(
        "listModels",
        "/models",
        "The kinds of models there are, and their parameters",
        "models --json",
        Answer::List,
    ),
    question(
        "listDevices",
        "/devices",
        "What this computer can train on",
        "devices --json",
        Answer::List,
    ),
    question("listNodes", "/nodes", "The nodes of the cluster", "nodes --json", Answer::List),
    question(
        "listMembers",
        "/members",
        "Who belongs to the cluster, and who votes",
        "members --json",
        Answer::Object,
    ),
    question(
        "listEvents",
        "/events",
        "What happened in the cluster, and who did it",
        "events --json",
        Answer::Lines,
    ),
    order(
        "drainNode",
        "/nodes/{node}/drain",
        "Removes a node from the cluster, after its running units",
        "drain {node}",
        Answer::Said,
    ),
    order(
        "removeMember",
        "/members/{node}/remove",
        "Lets a node go for good, also one that is dead",
        "members remove {node}",
        Answer::Said,
    ),
    order(
        "promoteMember",
        "/members/{node}/promote",
        "Lets a node vote",
        "members promote {node}",
        Answer::Said,
    ),
    order(
        "demoteMember",
        "/members/{node}/demote",
        "Lets another node vote in the place of this one",
        "members demote {node}",
        Answer::Said,
    ),
    order(
        "setVoters",
        "/voters/{voters}",
        "Sets how many nodes vote",
        "members target {voters}",
        Answer::Said,
    ),
    question(
        "backUp",
        "/backup",
        "Everything that the cluster has, as `wallaby restore` reads it",
        "backup {out}",
        Answer::Written,
    ),
    question(
        "listUsers",
        "/users",
        "Who may use the cluster by a token",
        "user list --json",
        Answer::List,
    ),
    Call {
        options: &[
            ("role", "viewer, user or admin"),
            ("days", "The token ends after so many days; if absent, never"),
        ],
        ..order(
            "addUser",
            "/users/{user}",
            "Gives somebody a token, which is said once",
            "user add {user}",
            Answer::Said,
        )
    },
    order(
        "removeUser",
        "/users/{user}/remove",
        "The token of somebody is good for nothing any more",
        "user remove {user}",
        Answer::Said,
    ),
    order(
        "verifyTrial",
        "/studies/{study}/trials/{trial}/verify",
        "Trains a trial again, and compares every bit",
        "verify {study} --trial {trial}",
        Answer::Said,
    ),
];

pub(super) fn router() -> Router<Site> {
    let described = get(|| async { Json(description()) });
    CALLS.iter().fold(Router::new().route("/openapi.json", described), |router, call| {
        let method = if call.is_question { MethodFilter::GET } else { MethodFilter::POST };
        let answer = move |State(site): State<Site>, given: RawPathParams, request: Request| {
            answer(call, site, given, request)
        };
        router.route(call.path, on(method, answer))
    })
}

//! What can be asked, each with the command that answers. Routes and the description for programs follow from
//! this list.

use super::Site;
use super::answers::answer;
use super::call::{Answer, Call, order, question};
use super::field::{Field, Kind, field};
use super::openapi::description;
use crate::{printed, ranking, report};
use axum::Router;
use axum::extract::{RawPathParams, Request, State};
use axum::response::Json;
use axum::routing::{MethodFilter, get, on};
use schemars::SchemaGenerator;
use wallaby_actors::cluster::api_types::{EventInfo, MembersInfo, NodeInfo, StudyInfo};

const FILE: Field = field(
    "file",
    Kind::Input,
    "The text of a study file, TOML or JSON; its paths are relative to the folder where the server runs",
);

const ROWS: Field =
    field("rows", Kind::Input, "Rows as CSV with a header; the target may be missing");
const RAW: Field = field("raw", Kind::Switch, "Exact cells, without escaping spreadsheet formulas");

const DATA_OF: Field = field(
    "data_of",
    Kind::Text,
    "The study of the cluster whose data is used again; the section `data` must be the same",
);

const CONFIG: Field =
    field("config", Kind::Config, "A value for each parameter that is not to be chosen");

pub(super) static CALLS: [Call; 39] = [
    Call {
        fields: &[field("all", Kind::Switch, "Also those that are archived")],
        ..question(
            "listStudies",
            "/studies",
            "All studies, with their state and their best result",
            "list --json --dir {runs}",
            Answer::of::<Vec<printed::ListedStudy>>(),
        )
    },
    Call {
        in_cluster: "submit - --json",
        fields: &[FILE, DATA_OF],
        ..order(
            "beginStudy",
            "/studies",
            "Begins a study, or continues an unfinished run of it; in a cluster, if there is one",
            "run - --json --dir {runs}",
            Answer::Begun,
        )
    },
    Call {
        fields: &[FILE, DATA_OF],
        ..order(
            "checkStudy",
            "/check",
            "What is understood of a study file and its data, or all mistakes",
            "check - --json",
            Answer::of::<printed::Checked>(),
        )
    },
    question(
        "showStudy",
        "/studies/{study}",
        "One study: state, progress, data, best result, what matters",
        "show {study} --json",
        Answer::of::<printed::Study>(),
    ),
    Call {
        fields: &[
            field(
                "time",
                Kind::Text,
                "The running time in milliseconds whose units are looked at, as in 0-60000",
            ),
            field("trials", Kind::Text, "Trials that are told whole, as in 3,17"),
        ],
        ..question(
            "showFigures",
            "/studies/{study}/figures",
            "What the figures of the report show; of very many trials and units as much as they can show",
            "report {study} --json --brief",
            Answer::of::<report::Content>(),
        )
    },
    Call {
        fields: &[
            field("sort", Kind::Text, "The column to sort by"),
            field("where", Kind::Text, "Only trials like that, as in accuracy>0.95"),
            field("descending", Kind::Switch, "With `sort`: the largest first"),
            field("pareto", Kind::Switch, "Only trials that no other one beats in all objectives"),
        ],
        ..question(
            "listTrials",
            "/studies/{study}/trials",
            "The trials of a study, the best one first",
            "trials {study} --json",
            Answer::Json(ranking::trials_schema),
        )
    },
    Call {
        fields: &[CONFIG],
        ..order(
            "tryConfiguration",
            "/studies/{study}/trials",
            "Has a study try a configuration next",
            "enqueue {study}",
            Answer::Said,
        )
    },
    Call {
        fields: &[RAW],
        ..question(
            "tabulateTrials",
            "/studies/{study}/table",
            "The trials as CSV",
            "trials {study} --csv",
            Answer::Text,
        )
    },
    question(
        "readLog",
        "/studies/{study}/trials/{trial}/log",
        "What the program of a trial has printed",
        "logs {study} {trial}",
        Answer::Text,
    ),
    Call {
        fields: &[field("last", Kind::Switch, "Those of its newest checkpoint instead")],
        ..question(
            "downloadWeights",
            "/studies/{study}/trials/{trial}/weights",
            "The weights of a trial at its best epoch, if they are still stored",
            "weights {study} {trial} --stored",
            Answer::File,
        )
    },
    Call {
        fields: &[field(
            "format",
            Kind::Word(&["csv", "parquet", "json", "tensorboard"]),
            "If absent, csv",
        )],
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
        Answer::of::<printed::BestTrial>(),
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
        fields: &[
            field(
                "trials",
                Kind::Amount,
                "How many trials there are in all, or how many more, as in +16",
            ),
            field("epochs", Kind::Amount, "How many epochs a trial has in all, or how many more"),
            field(
                "wall_clock",
                Kind::Text,
                "How long the study may run in all, such as 2h, or for how much longer",
            ),
            field(
                "compute",
                Kind::Text,
                "How long all its units together may compute, such as 20h, or how much longer",
            ),
            field("target", Kind::Number, "The value of the objective at which the study ends"),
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
        fields: &[
            field("note", Kind::Text, "A text in place of the last one"),
            field("trial", Kind::Count, "With `note`: that is on the trial with this number"),
            field("tags", Kind::Text, "Tags in place of the last ones, with commas between them"),
            field("archived", Kind::Bool, "Whether lists leave it out"),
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
        fields: &[
            ROWS,
            field("keep", Kind::Text, "Columns that the answer repeats, with commas between them"),
            field("decimal", Kind::Word(&[".", ","]), "The decimal mark of numbers such as 1.234"),
            field("dates", Kind::Text, "The date format of the rows, such as %m/%d/%Y"),
            field("header", Kind::Bool, "Whether the rows have a header"),
            field("quoting", Kind::Bool, "Whether double quotes enclose cells"),
            RAW,
        ],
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
        Answer::of::<Vec<printed::TrialHash>>(),
    ),
    question(
        "showLoad",
        "/status",
        "The studies of the cluster: slots, checkpoints that have moved, what they wait for",
        "status --json",
        Answer::of::<Vec<StudyInfo>>(),
    ),
    question(
        "listUnits",
        "/units",
        "The units that run in the cluster now, and where",
        "status --units --json",
        Answer::of::<Vec<printed::Running>>(),
    ),
    question(
        "listModels",
        "/models",
        "The kinds of models there are, and their parameters",
        "models --json",
        Answer::of::<Vec<printed::Model>>(),
    ),
    question(
        "listDevices",
        "/devices",
        "What this computer can train on",
        "devices --json",
        Answer::of::<Vec<printed::Device>>(),
    ),
    question(
        "listNodes",
        "/nodes",
        "The nodes of the cluster",
        "nodes --json",
        Answer::of::<Vec<NodeInfo>>(),
    ),
    question(
        "listMembers",
        "/members",
        "Who belongs to the cluster, and who votes",
        "members --json",
        Answer::of::<MembersInfo>(),
    ),
    question(
        "listEvents",
        "/events",
        "What happened in the cluster, and who did it",
        "events --json",
        Answer::Lines(SchemaGenerator::subschema_for::<Vec<EventInfo>>),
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
    Call {
        fields: &[field("checkpoints", Kind::Switch, "Also the checkpoints of trials")],
        ..question(
            "backUp",
            "/backup",
            "Everything that the cluster has, as `wallaby restore` reads it",
            "backup {out}",
            Answer::Written,
        )
    },
    question(
        "listUsers",
        "/users",
        "Who may use the cluster by a token",
        "user list --json",
        Answer::of::<Vec<printed::User>>(),
    ),
    Call {
        fields: &[
            field("role", Kind::Word(&["viewer", "user", "admin"]), "If absent, user"),
            field(
                "days",
                Kind::Count,
                "The token ends after so many days, 1 to 36500; if absent, 365",
            ),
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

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
    "The contents of a study file, TOML or JSON; its paths are relative to the server's working \
     directory",
);

const ROWS: Field =
    field("rows", Kind::Input, "Input rows as CSV with a header; the target is optional");
const RAW: Field = field("raw", Kind::Switch, "Exact cells, without escaping spreadsheet formulas");

const DATA_OF: Field = field(
    "data_of",
    Kind::Text,
    "The cluster study whose data to reuse; the `data` sections must match",
);

const CONFIG: Field =
    field("config", Kind::Config, "Hyperparameter values; omitted ones are sampled");

pub(super) static CALLS: [Call; 39] = [
    Call {
        fields: &[field("all", Kind::Switch, "Include archived studies")],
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
            "Starts a study, or resumes its unfinished run; submits it to the cluster if there is one",
            "run - --json --dir {runs}",
            Answer::Begun,
        )
    },
    Call {
        fields: &[FILE, DATA_OF],
        ..order(
            "checkStudy",
            "/check",
            "Validates a study file and its data; returns their interpretation or all errors",
            "check - --json",
            Answer::of::<printed::Checked>(),
        )
    },
    question(
        "showStudy",
        "/studies/{study}",
        "One study: state, progress, data, best result, hyperparameter importance",
        "show {study} --json",
        Answer::of::<printed::Study>(),
    ),
    Call {
        fields: &[
            field(
                "time",
                Kind::Text,
                "Only units in this window of running time, in milliseconds, such as 0-60000",
            ),
            field("trials", Kind::Text, "Trials to include in full, such as 3,17"),
        ],
        ..question(
            "showFigures",
            "/studies/{study}/figures",
            "The data behind the report's plots, downsampled to what they can show",
            "report {study} --json --brief",
            Answer::of::<report::Content>(),
        )
    },
    Call {
        fields: &[
            field("sort", Kind::Text, "The column to sort by"),
            field("where", Kind::Text, "A filter, such as accuracy>0.95"),
            field("descending", Kind::Switch, "With `sort`: descending order"),
            field("pareto", Kind::Switch, "Only trials on the Pareto front"),
        ],
        ..question(
            "listTrials",
            "/studies/{study}/trials",
            "A study's trials, best first",
            "trials {study} --json",
            Answer::Json(ranking::trials_schema),
        )
    },
    Call {
        fields: &[CONFIG],
        ..order(
            "tryConfiguration",
            "/studies/{study}/trials",
            "Queues a configuration as a study's next trial",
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
        "A trial's output",
        "logs {study} {trial}",
        Answer::Text,
    ),
    Call {
        fields: &[field("last", Kind::Switch, "Use the latest checkpoint instead")],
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
            "Default: csv",
        )],
        ..question(
            "exportTables",
            "/studies/{study}/export",
            "A tar archive of a study's trial and epoch tables, or of its TensorBoard files",
            "export {study} --out {out}",
            Answer::Written,
        )
    },
    question(
        "fetchStudy",
        "/studies/{study}/run",
        "A tar archive of a cluster study's run folder, without its data",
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
        "Pauses a study once its running units finish",
        "pause {study}",
        Answer::Said,
    ),
    order(
        "resumeStudy",
        "/studies/{study}/resume",
        "Resumes a paused or interrupted study",
        "resume {study} --json",
        Answer::Begun,
    ),
    order(
        "cancelStudy",
        "/studies/{study}/cancel",
        "Cancels a running study, keeping its results",
        "cancel {study}",
        Answer::Said,
    ),
    Call {
        fields: &[
            field("trials", Kind::Amount, "Total trials, or additional ones, such as +16"),
            field("epochs", Kind::Amount, "Total or additional epochs per trial"),
            field(
                "wall_clock",
                Kind::Text,
                "Total or additional wall-clock time, such as 2h or +2h",
            ),
            field(
                "compute",
                Kind::Text,
                "Total or additional compute time over all units, such as 20h or +20h",
            ),
            field("target", Kind::Number, "The objective value at which the study stops"),
        ],
        ..order(
            "extendStudy",
            "/studies/{study}/extend",
            "Increases the budget of a study; a finished one resumes",
            "extend {study} --json",
            Answer::Begun,
        )
    },
    Call {
        fields: &[
            field("note", Kind::Text, "Replaces the note"),
            field("trial", Kind::Count, "With `note`: the trial to attach it to"),
            field("tags", Kind::Text, "Replaces the tags (comma-separated)"),
            field("archived", Kind::Bool, "Whether to hide the study from lists"),
        ],
        ..order(
            "labelStudy",
            "/studies/{study}/label",
            "Sets a study's note or tags, or archives it",
            "label {study}",
            Answer::Said,
        )
    },
    order(
        "prioritiseStudy",
        "/studies/{study}/priority/{priority}",
        "Sets a study's share of the cluster's slots",
        "priority {study} {priority}",
        Answer::Said,
    ),
    Call {
        in_cluster: "delete {study} --yes",
        ..order(
            "deleteStudy",
            "/studies/{study}/delete",
            "Deletes a study that is not running, with its results; a cluster study must have ended",
            "clean --all {study} --yes",
            Answer::Said,
        )
    },
    Call {
        fields: &[
            ROWS,
            field("keep", Kind::Text, "Input columns to copy to the output (comma-separated)"),
            field("decimal", Kind::Word(&[".", ","]), "The decimal mark of numbers such as 1.234"),
            field("dates", Kind::Text, "The date format of the rows, such as %m/%d/%Y"),
            field("header", Kind::Bool, "Whether the rows have a header"),
            field("quoting", Kind::Bool, "Whether double quotes enclose cells"),
            RAW,
        ],
        ..order(
            "predict",
            "/studies/{study}/predict",
            "The best model's predictions for the given rows, as CSV",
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
        "The cluster's studies: slots, checkpoint transfers, what they are waiting for",
        "status --json",
        Answer::of::<Vec<StudyInfo>>(),
    ),
    question(
        "listUnits",
        "/units",
        "The cluster's running units and their nodes",
        "status --units --json",
        Answer::of::<Vec<printed::Running>>(),
    ),
    question(
        "listModels",
        "/models",
        "The model families and their hyperparameters",
        "models --json",
        Answer::of::<Vec<printed::Model>>(),
    ),
    question(
        "listDevices",
        "/devices",
        "This machine's training devices",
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
        "The cluster's members and voters",
        "members --json",
        Answer::of::<MembersInfo>(),
    ),
    question(
        "listEvents",
        "/events",
        "The cluster's event log, with the user behind each action",
        "events --json",
        Answer::Lines(SchemaGenerator::subschema_for::<Vec<EventInfo>>),
    ),
    order(
        "drainNode",
        "/nodes/{node}/drain",
        "Removes a node from the cluster once its running units finish",
        "drain {node}",
        Answer::Said,
    ),
    order(
        "removeMember",
        "/members/{node}/remove",
        "Removes a node from the cluster, even a dead one",
        "members remove {node}",
        Answer::Said,
    ),
    order(
        "promoteMember",
        "/members/{node}/promote",
        "Makes a node a voter",
        "members promote {node}",
        Answer::Said,
    ),
    order(
        "demoteMember",
        "/members/{node}/demote",
        "Replaces this voter with another node",
        "members demote {node}",
        Answer::Said,
    ),
    order(
        "setVoters",
        "/voters/{voters}",
        "Sets the number of voters",
        "members target {voters}",
        Answer::Said,
    ),
    Call {
        fields: &[field("checkpoints", Kind::Switch, "Include trial checkpoints")],
        ..question(
            "backUp",
            "/backup",
            "A backup of the cluster, for `wallaby restore`",
            "backup {out}",
            Answer::Written,
        )
    },
    question(
        "listUsers",
        "/users",
        "The users that have an access token",
        "user list --json",
        Answer::of::<Vec<printed::User>>(),
    ),
    Call {
        fields: &[
            field("role", Kind::Word(&["viewer", "user", "admin"]), "Default: user"),
            field("days", Kind::Count, "Days until the token expires, 1 to 36500; default: 365"),
        ],
        ..order(
            "addUser",
            "/users/{user}",
            "Issues a user's token, which is returned only once",
            "user add {user}",
            Answer::Said,
        )
    },
    order(
        "removeUser",
        "/users/{user}/remove",
        "Removes a user and revokes their token",
        "user remove {user}",
        Answer::Said,
    ),
    order(
        "verifyTrial",
        "/studies/{study}/trials/{trial}/verify",
        "Retrains a trial to check bitwise reproducibility",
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

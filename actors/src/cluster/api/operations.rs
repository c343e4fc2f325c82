//! The one list of operations. The roles, the REST routes and their OpenAPI document, the routes of
//! a node, and the requests of the cluster client all follow from it.
//!
//! An entry gives the operation's name, the lowest role that may perform it, and a summary. Then:
//! - `rest`: its route under `/api/v1`. The handler is in `src/web/routes.rs`, and its signature
//!   supplies the schemas of the request and the response.
//! - `fn`: an endpoint of the nodes' API, with its path parameters, request and response bodies, and
//!   handler. A function of that name builds the [`Request`]. `verify` is the command that shows
//!   whether a change took effect, for when its outcome is unknown.

mod declaration;
mod request;

pub use super::changes::event_request;
pub(super) use declaration::routing_pattern;
pub use declaration::{Endpoint, Pool, Rest};
pub use request::{Encoded, Request, RequestBody, ResponseBody};

use super::binding::{Binding, Route, any_node, blob_store, leader, leader_or_voter};
use super::{CREATION_BYTES_MAX, RAFT_BYTES_MAX};
use super::{backup, changes, events, labels, logs, members, metrics, mirror, nodes, records};
use super::{shards, studies, submission, users};
use crate::cluster::api_types::*;
use axum::Json;
use axum::routing::MethodFilter;
use bytes::Bytes;
use declaration::{Declaration, get, operations, post};
use http::Method;
use request::percent_encode;
use std::collections::BTreeMap;
use std::fmt::Display;
use wallaby_core::cluster::label::LabelChange;
use wallaby_core::cluster::user::{self, UserRole::*};
use wallaby_core::engine::Event;
use wallaby_core::ids::TrialId;
use wallaby_core::record::Creation;
use wallaby_core::spec::Budget;
use wallaby_core::value::Config;
use wallaby_mirror::{Layout, UploadOrder};

operations! {
    // Reading studies.

    ListStudies, Some(Viewer), "All studies, with their state and their best result" {
        rest get("/studies");
        fn list_studies() -> Json<Vec<StudyInfo>>
            = GET "/v1/studies" => leader_or_voter(studies::list);
    }
    ShowStudy, Some(Viewer),
    "One study: state, progress, data, best result, hyperparameter importance" {
        rest get("/studies/{study}");
        fn show_study(name) -> Json<StudyInfo>
            = GET "/v1/studies/{name}" => leader_or_voter(studies::show);
        fn read_records(name) -> Bytes
            = GET "/v1/studies/{name}/records" => leader_or_voter(records::records);
    }
    ShowFigures, Some(Viewer),
    "The data behind the report's plots, downsampled to what they can show" {
        rest get("/studies/{study}/figures");
    }
    ListTrials, Some(Viewer), "A study's trials, best first" {
        rest get("/studies/{study}/trials");
    }
    TabulateTrials, Some(Viewer), "The trials as CSV" {
        rest get("/studies/{study}/table");
    }
    ShowBest, Some(Viewer), "The best trial" {
        rest get("/studies/{study}/best").limited_by(Pool::Heavy);
    }
    ListHashes, Some(Viewer), "The hash of each trial's final state" {
        rest get("/studies/{study}/hashes");
    }
    ReadLog, Some(Viewer), "A trial's output" {
        rest get("/studies/{study}/trials/{trial}/log").limited_by(Pool::Heavy);
        fn read_log(name, trial) -> Json<Vec<LogPart>>
            = GET "/v1/studies/{name}/trials/{trial}/log" => leader_or_voter(logs::from_all_nodes);
    }
    DownloadWeights, Some(Viewer),
    "The weights of a trial at its best epoch, or one of its files, if they are still stored" {
        rest get("/studies/{study}/trials/{trial}/weights").limited_by(Pool::Heavy);
    }
    ListFiles, Some(Viewer), "The files that a trial of a command or function has saved" {
        rest get("/studies/{study}/trials/{trial}/files").limited_by(Pool::Heavy);
    }
    ExportTables, Some(Viewer),
    "A tar archive of a study's trial and epoch tables, or of its TensorBoard files" {
        rest get("/studies/{study}/export").limited_by(Pool::Archives);
    }
    FetchStudy, Some(Viewer), "A tar archive of a cluster study's run folder, without its data" {
        rest get("/studies/{study}/run").limited_by(Pool::Archives);
    }
    FollowStudies, Some(Viewer),
    "Server-sent events: `change` on connection, whenever any study or the cluster changes, and \
     every few seconds; `end` when the server shuts down" {
        rest get("/changes");
    }
    FollowStudy, Some(Viewer),
    "Server-sent events: `change` on connection, whenever a study changes, and every few seconds; \
     `end` when the server shuts down" {
        rest get("/studies/{study}/changes");
    }

    // Starting studies.

    ListModels, Some(Viewer), "The model families and their hyperparameters" {
        rest get("/models");
    }
    ListDevices, None, "This machine's training devices" {
        rest get("/devices");
    }
    UploadData, Some(User), "Uploads a data file for use in studies" {
        rest post("/files/{name}");
    }
    CheckStudy, Some(User),
    "Validates a study file and its data; returns their interpretation or all errors" {
        rest post("/check").limited_by(Pool::Heavy);
    }
    BeginStudy, Some(User),
    "Starts a study, or resumes its unfinished run; submits it to the cluster if there is one" {
        rest post("/studies").limited_by(Pool::Heavy);
        fn register_shards(name; Json<ShardsRequest>) -> Json<ShardsResponse>
            = POST "/v1/nodes/{name}/shards"
            => any_node(shards::register).body_limit(CREATION_BYTES_MAX);
        fn encrypt_variables(; Json<BTreeMap<String, String>>) -> Json<BTreeMap<String, String>>
            = POST "/v1/variables" => any_node(submission::encrypt).body_limit(CREATION_BYTES_MAX);
        fn plan_study(; Json<PlanRequest>) -> Json<PlanResponse>
            = POST "/v1/studies/plan" => leader(submission::plan).body_limit(CREATION_BYTES_MAX);
        fn submit_study(; Encoded<Creation>) -> Json<Created>
            = POST "/v1/studies" => leader(submission::submit).body_limit(CREATION_BYTES_MAX);
    }
    SubmitUnisolatedCode, Some(Admin),
    "Submits code to nodes that run it as their own user, so that it can read the secret" {}
    PreemptAnyStudy, Some(Admin), "Submits a study that preempts even those which do not allow it" {}
    TransferBlobs, Some(User), "Uploads and downloads partitions, checkpoints and code" {
        fn get_blob(digest) -> Bytes = GET "/v1/blobs/{digest}" => blob_store();
        fn probe_blob(digest) -> () = HEAD "/v1/blobs/{digest}" => blob_store();
        fn put_blob(digest) -> () = PUT "/v1/blobs/{digest}" => blob_store();
    }

    // Changing and using studies.

    PauseStudy, Some(User), "Pauses a study once its running units finish" {
        rest post("/studies/{study}/pause");
        fn pause_study(name) -> ()
            = POST "/v1/studies/{name}/pause" => leader(changes::pause),
            verify "wallaby status {name}";
    }
    ResumeStudy, Some(User), "Resumes a paused or interrupted study" {
        rest post("/studies/{study}/resume");
        fn resume_study(name) -> ()
            = POST "/v1/studies/{name}/resume" => leader(changes::resume),
            verify "wallaby status {name}";
    }
    CancelStudy, Some(User), "Cancels a running study or stops one trial, keeping the results" {
        rest post("/studies/{study}/cancel");
        fn cancel_study(name) -> ()
            = POST "/v1/studies/{name}/cancel" => leader(changes::cancel),
            verify "wallaby status {name}";
    }
    ExtendStudy, Some(User), "Increases the budget of a study, or the epochs of one trial; a finished study resumes" {
        rest post("/studies/{study}/extend").limited_by(Pool::Heavy).with_idempotency_key();
        fn set_budget(name; Json<Budget>) -> ()
            = PUT "/v1/studies/{name}/budget" => leader(changes::extend),
            verify "wallaby status {name}";
    }
    TryConfiguration, Some(User), "Queues a configuration as a study's next trial, or clones a trial" {
        rest post("/studies/{study}/trials").limited_by(Pool::Heavy).with_idempotency_key();
        fn enqueue_trial(name; Encoded<Config>) -> ()
            = POST "/v1/studies/{name}/trials" => leader(changes::enqueue),
            verify "wallaby status {name}";
    }
    SteerTrial, Some(User), "Stops, extends, clones or excludes one trial" {
        fn steer_trial(name; Encoded<Event>) -> ()
            = POST "/v1/studies/{name}/steering" => leader(changes::steer),
            verify "wallaby trials {name}";
    }
    RetryTrials, Some(User), "Runs failed trials again" {
        rest post("/studies/{study}/retry").limited_by(Pool::Heavy);
        fn retry_trials(name; Json<Vec<TrialId>>) -> ()
            = PUT "/v1/studies/{name}/retry" => leader(changes::retry),
            verify "wallaby status {name}";
    }
    LabelStudy, Some(User), "Sets a study's note or tags, archives it, or excludes a trial from its ranking" {
        rest post("/studies/{study}/label");
        fn change_label(name; Json<LabelChange>) -> ()
            = PUT "/v1/studies/{name}/label" => leader(labels::label),
            verify "wallaby status {name}";
    }
    PrioritiseStudy, Some(User), "Sets a study's share of the cluster's slots" {
        rest post("/studies/{study}/priority/{priority}");
        fn set_priority(name; Json<PriorityBody>) -> ()
            = PUT "/v1/studies/{name}/priority" => leader(changes::prioritise),
            verify "wallaby status {name}";
    }
    DeleteStudy, Some(User),
    "Deletes a study that is not running, with its results; a cluster study must have ended" {
        rest post("/studies/{study}/delete");
        fn delete_study(name) -> ()
            = DELETE "/v1/studies/{name}" => leader(changes::remove),
            verify "wallaby status {name}";
    }
    CleanStudy, Some(User), "Deletes the checkpoints that an ended cluster study does not keep" {
        fn clean_study(name) -> ()
            = PUT "/v1/studies/{name}/cleaned" => leader(changes::clean),
            verify "wallaby clean {name}";
    }
    Predict, Some(User), "The best model's predictions for the given rows, as CSV" {
        rest post("/studies/{study}/predict").limited_by(Pool::Heavy);
    }
    VerifyTrial, None, "Retrains a trial to check bitwise reproducibility" {
        rest post("/studies/{study}/trials/{trial}/verify").limited_by(Pool::Heavy);
    }

    // Operating a cluster.

    ShowLoad, Some(Viewer),
    "The cluster's studies: slots, checkpoint transfers, what they are waiting for" {
        rest get("/status");
    }
    ListUnits, Some(Viewer), "The cluster's running units and their nodes" {
        rest get("/units");
        fn list_units(name) -> Json<Vec<RunningInfo>>
            = GET "/v1/studies/{name}/running" => leader(studies::running);
    }
    ListNodes, Some(Viewer), "The nodes of the cluster" {
        rest get("/nodes");
        fn list_nodes() -> Json<Vec<NodeInfo>> = GET "/v1/nodes" => any_node(nodes::list);
        fn list_node_problems() -> Json<BTreeMap<u64, Vec<String>>>
            = GET "/v1/problems" => leader(nodes::problems);
        fn hello() -> Json<Hello> = GET "/v1/hello" => any_node(super::hello);
    }
    ListMembers, Some(Viewer), "The cluster's members and voters" {
        rest get("/members");
        fn list_members() -> Json<MembersInfo> = GET "/v1/members" => leader(members::list);
    }
    ListEvents, Some(Viewer), "The cluster's event log, with the user behind each action" {
        rest get("/events");
        fn list_events() -> Json<Vec<EventInfo>>
            = GET "/v1/events" => leader_or_voter(events::list);
    }
    DrainNode, Some(Admin), "Removes a node from the cluster once its running units finish" {
        rest post("/nodes/{node}/drain");
        fn drain_warnings(name) -> Json<Vec<String>>
            = GET "/v1/nodes/{name}/drain" => leader(nodes::drain_warnings);
        fn drain_node(name) -> ()
            = POST "/v1/nodes/{name}/drain" => leader(nodes::drain), verify "wallaby nodes";
    }
    RemoveMember, Some(Admin), "Removes a node from the cluster, even a dead one" {
        rest post("/members/{node}/remove");
        fn remove_member(name) -> ()
            = POST "/v1/members/{name}/remove" => leader(members::remove),
            verify "wallaby members";
    }
    PromoteMember, Some(Admin), "Makes a node a voter" {
        rest post("/members/{node}/promote");
        fn promote_member(name) -> ()
            = POST "/v1/members/{name}/promote" => leader(members::promote),
            verify "wallaby members";
    }
    DemoteMember, Some(Admin), "Replaces this voter with another node" {
        rest post("/members/{node}/demote");
        fn demote_member(name) -> ()
            = POST "/v1/members/{name}/demote" => leader(members::demote),
            verify "wallaby members";
    }
    SetVoters, Some(Admin), "Sets the number of voters" {
        rest post("/voters/{voters}");
        fn set_voters(; Json<VotersBody>) -> ()
            = PUT "/v1/members/voters" => leader(members::set_voters), verify "wallaby members";
    }
    BackUp, Some(Admin), "A backup of the cluster, for `wallaby restore`" {
        rest get("/backup").limited_by(Pool::Heavy);
        fn export_journal() -> Bytes = GET "/v1/backup" => leader_or_voter(backup::records);
    }
    ListUsers, Some(Admin), "The users that have an access token" {
        rest get("/users");
        fn list_users() -> Json<BTreeMap<String, user::User>>
            = GET "/v1/users" => leader_or_voter(users::list);
    }
    AddUser, Some(Admin), "Issues a user's token, which is returned only once" {
        rest post("/users/{user}");
        fn set_user(name; Json<user::User>) -> ()
            = PUT "/v1/users/{name}" => leader(users::set), verify "wallaby user list";
    }
    RemoveUser, Some(Admin), "Removes a user and revokes their token" {
        rest post("/users/{user}/remove");
        fn remove_user(name) -> ()
            = DELETE "/v1/users/{name}" => leader(users::remove), verify "wallaby user list";
    }

    // Only for holders of the cluster's secret.

    ReplicateJournal, None, "Raft's calls, and how much of the journal a node has stored" {
        fn raft_call(call) -> Bytes
            = POST "/v1/raft/{call}" => any_node(super::raft).body_limit(RAFT_BYTES_MAX);
        fn journal_length(cluster, node) -> Json<JournalEntries>
            = GET "/v1/journals/{cluster}/{node}" => any_node(super::journal);
    }
    ReadNodeStorage, None, "What one node stores: blobs, a study's first record, a trial's output" {
        fn probe_blobs(; Json<Vec<String>>) -> Json<Vec<Option<u64>>>
            = POST "/v1/held" => any_node(shards::held).body_limit(CREATION_BYTES_MAX);
        fn read_creation(id) -> Bytes = GET "/v1/creations/{id}" => any_node(records::creation);
        fn read_node_log(study, trial) -> Bytes
            = GET "/v1/logs/{study}/{trial}" => any_node(logs::local);
    }
    ShipLogs, None, "Copies of other nodes' logs, and which studies no longer need theirs" {
        fn list_log_copies(study, trial) -> Json<BTreeMap<String, u64>>
            = GET "/v1/logs/{study}/{trial}/copies" => any_node(logs::copies);
        fn append_log_copy(study, trial, origin) -> Json<u64>
            = PUT "/v1/logs/{study}/{trial}/copies/{origin}"
            => any_node(logs::append).body_limit(CREATION_BYTES_MAX);
        fn deleted_studies(; Json<Vec<u32>>) -> Json<Vec<u32>>
            = POST "/v1/deleted" => leader(logs::deleted_studies);
    }
    FlushMirror, None, "Brings the mirror up to date before a node leaves" {
        fn flush_mirror() -> Json<MirrorInfo> = POST "/v1/mirror/flush" => any_node(mirror::flush);
    }
    UploadToMirror, None, "Has a node upload one of its blobs to the mirror" {
        fn cut_blob(digest) -> Json<Option<Layout>>
            = GET "/v1/mirror/blobs/{digest}" => any_node(mirror::cut);
        fn mirror_blob(digest; Json<UploadOrder>) -> Json<Option<Layout>>
            = POST "/v1/mirror/blobs/{digest}"
            => any_node(mirror::upload).body_limit(CREATION_BYTES_MAX);
    }
    RecordWebhook, None, "Records that a study's webhook was called" {
        fn record_webhook(name; Json<WebhookNotification>) -> ()
            = PUT "/v1/studies/{name}/told" => leader(labels::record_notification),
            verify "wallaby status {name}";
    }
    ReadMetrics, None, "A node's Prometheus metrics" {
        fn read_metrics() -> Bytes = GET "/metrics" => any_node(metrics::page);
    }
}

#[cfg(test)]
#[path = "operations_tests.rs"]
mod tests;

//! The REST API under `/api/v1`. Each route names its operation, whose role it needs, and calls the
//! service. Parsing and the OpenAPI document follow from the types of each handler.

use super::rest::Api;
use crate::api::requests::*;
use crate::api::responses::Ack;
use crate::api::roles::Operation::*;
use crate::error::Error;
use crate::format::sheet::Formulas;
use crate::service::{Extent, MemberChange, Service, voters};
use axum::Json;
use std::time::Duration;

type Study = StudyRef;
type Trial = (StudyRef, u32);
type Empty = NoParameters;

pub(super) fn api() -> Api {
    let mut api = Api::new();
    queries(&mut api);
    changes(&mut api);
    cluster(&mut api);
    api
}

#[rustfmt::skip]
fn queries(api: &mut Api) {
    api.get(ListStudies, "/studies", "All studies, with their state and their best result",
        |service, (), request: ListRequest| {
            let (studies, _) = service.list(&request)?;
            service.prefetch(&studies);
            Ok(Json(studies))
        });
    api.get(ShowStudy, "/studies/{study}",
        "One study: state, progress, data, best result, hyperparameter importance",
        |service, study: Study, _: Empty| service.show(&study).map(Json));
    api.get(ShowFigures, "/studies/{study}/figures",
        "The data behind the report's plots, downsampled to what they can show",
        |service, study: Study, request| service.figures(&study, &request, true).map(Json));
    api.get(ListTrials, "/studies/{study}/trials", "A study's trials, best first",
        |service, study: Study, request| service.trials(&study, &request).map(Json));
    api.get(TabulateTrials, "/studies/{study}/table", "The trials as CSV",
        |service, study: Study, formulas: Formulas| {
            let sheet = service.trials(&study, &TrialsRequest::default())?.sheet;
            Ok(String::from_utf8_lossy(&sheet.to_csv_with(formulas)).into_owned())
        });
    api.get(ShowBest, "/studies/{study}/best", "The best trial",
        |service, study: Study, _: Empty| service.best(&study).map(Json));
    api.get(ListHashes, "/studies/{study}/hashes", "The hash of each trial's final state",
        |service, study: Study, _: Empty| service.hashes(&study).map(Json));
    api.get(ReadLog, "/studies/{study}/trials/{trial}/log", "A trial's output",
        |service, (study, trial): Trial, _: Empty| {
            let mut log = String::new();
            service.log(&study, trial, false, |text| log += text).map(|()| log)
        });
    api.get(DownloadWeights, "/studies/{study}/trials/{trial}/weights",
        "The weights of a trial at its best epoch, if they are still stored",
        |service, (study, trial): Trial, request: WeightsRequest| {
            service.stored_weights(&study, trial, request.last)
        });
    api.get(ExportTables, "/studies/{study}/export",
        "A tar archive of a study's trial and epoch tables, or of its TensorBoard files",
        |service, study: Study, request| {
            service.archive(&study.name(), |out| service.export(&study, &request, Some(out), false))
        });
    api.get(FetchStudy, "/studies/{study}/run",
        "A tar archive of a cluster study's run folder, without its data",
        |service, study: Study, _: Empty| {
            let extent = Extent { data: false, computed: false };
            service.archive(&study.name(), |out| service.fetch(&study, out, extent))
        });
    api.get(ListModels, "/models", "The model families and their hyperparameters",
        |service, (), _: Empty| service.models(None).map(Json));
    api.get(ListDevices, "/devices", "This machine's training devices",
        |service, (), _: Empty| service.devices().map(Json));
}

#[rustfmt::skip]
fn changes(api: &mut Api) {
    api.post(CheckStudy, "/check",
        "Validates a study file and its data; returns their interpretation or all errors",
        |service, (), request| service.check_isolated(request).map(Json));
    api.post(BeginStudy, "/studies",
        "Starts a study, or resumes its unfinished run; submits it to the cluster if there is one",
        |service, (), request| service.start_isolated(request));
    api.post(PauseStudy, "/studies/{study}/pause", "Pauses a study once its running units finish",
        |service, study: Study, _: Empty| service.pause(&study));
    api.post(ResumeStudy, "/studies/{study}/resume", "Resumes a paused or interrupted study",
        |service, study: Study, _: Empty| service.detach(service.resume(&study)?));
    api.post(CancelStudy, "/studies/{study}/cancel", "Cancels a running study, keeping its results",
        |service, study: Study, _: Empty| service.cancel(&study));
    api.post(ExtendStudy, "/studies/{study}/extend",
        "Increases the budget of a study; a finished one resumes",
        |service, study: Study, request| service.detach(service.extend(&study, &request)?));
    api.post(TryConfiguration, "/studies/{study}/trials", "Queues a configuration as a study's next trial",
        |service, study: Study, request: EnqueueRequest| service.enqueue(&study, &request.assignments()));
    api.post(RetryTrials, "/studies/{study}/retry", "Runs failed trials again",
        |service, study: Study, request| service.detach(service.retry(&study, &request)?));
    api.post(LabelStudy, "/studies/{study}/label", "Sets a study's note or tags, or archives it",
        |service, study: Study, request| service.label(&study, &request));
    api.post(PrioritiseStudy, "/studies/{study}/priority/{priority}",
        "Sets a study's share of the cluster's slots",
        |service, (study, priority): (Study, u32), _: Empty| service.prioritise(&study, priority));
    api.post(DeleteStudy, "/studies/{study}/delete",
        "Deletes a study that is not running, with its results; a cluster study must have ended",
        |service, study: Study, _: Empty| service.delete(&study));
    api.post(Predict, "/studies/{study}/predict", "The best model's predictions for the given rows, as CSV",
        |service, study, request| service.predict_isolated(study, request));
    api.post(VerifyTrial, "/studies/{study}/trials/{trial}/verify",
        "Retrains a trial to check bitwise reproducibility",
        |service, (study, trial): Trial, _: Empty| service.verify_isolated(study, trial));
}

#[rustfmt::skip]
fn cluster(api: &mut Api) {
    api.get(ShowLoad, "/status",
        "The cluster's studies: slots, checkpoint transfers, what they are waiting for",
        |service, (), _: Empty| service.status(None).map(Json));
    api.get(ListUnits, "/units", "The cluster's running units and their nodes",
        |service, (), _: Empty| service.units(None).map(Json));
    api.get(ListNodes, "/nodes", "The nodes of the cluster",
        |service, (), _: Empty| service.nodes().map(Json));
    api.get(ListMembers, "/members", "The cluster's members and voters",
        |service, (), _: Empty| service.members().map(Json));
    api.get(ListEvents, "/events", "The cluster's event log, with the user behind each action",
        |service, (), _: Empty| service.events(0, Duration::ZERO).map(Json));
    api.post(DrainNode, "/nodes/{node}/drain", "Removes a node from the cluster once its running units finish",
        |service, node: String, _: Empty| service.drain(&node));
    api.post(RemoveMember, "/members/{node}/remove", "Removes a node from the cluster, even a dead one",
        |service, node: String, _: Empty| change_members(service, MemberChange::Remove(&node)));
    api.post(PromoteMember, "/members/{node}/promote", "Makes a node a voter",
        |service, node: String, _: Empty| change_members(service, MemberChange::Promote(&node)));
    api.post(DemoteMember, "/members/{node}/demote", "Replaces this voter with another node",
        |service, node: String, _: Empty| change_members(service, MemberChange::Demote(&node)));
    api.post(SetVoters, "/voters/{voters}", "Sets the number of voters",
        |service, count, _: Empty| change_members(service, MemberChange::Voters(count)));
    api.get(BackUp, "/backup", "A backup of the cluster, for `wallaby restore`",
        |service, (), request| service.archive("cluster", |out| service.back_up(out, &request)));
    api.get(ListUsers, "/users", "The users that have an access token",
        |service, (), _: Empty| service.users().map(Json));
    api.post(AddUser, "/users/{user}", "Issues a user's token, which is returned only once",
        |service, user: String, request| service.add_user(&user, &request));
    api.post(RemoveUser, "/users/{user}/remove", "Removes a user and revokes their token",
        |service, user: String, _: Empty| service.remove_user(&user));
}

fn change_members(service: &Service, change: MemberChange) -> Result<Ack, Error> {
    let members = service.change_members(change)?;
    let names: Vec<&str> = voters(&members).map(|member| member.name.as_str()).collect();
    Ok(Ack::new(format!("voters: {}", names.join(", "))))
}

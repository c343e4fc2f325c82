//! The REST API under `/api/v1`. Each handler names its operation and calls the service. Method, path
//! and role come from the list of operations; parsing and the OpenAPI schemas from the handler's types.

use super::rest::Api;
use crate::api::requests::*;
use crate::api::responses::{Ack, SavedFile};
use crate::api::roles::Operation::*;
use crate::error::Error;
use crate::format::data_frame::Formulas;
use crate::service::{FetchOptions, MemberChange, Service, voters};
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

fn queries(api: &mut Api) {
    api.handle(ListStudies, |service, (), request: ListRequest| {
        let (studies, _) = service.list(&request)?;
        service.prefetch(&studies);
        Ok(Json(studies))
    });
    api.handle(ShowStudy, |service, study: Study, _: Empty| service.show(&study).map(Json));
    api.handle(ShowFigures, |service, study: Study, request| {
        service.figures(&study, &request, true).map(Json)
    });
    api.handle(ListTrials, |service, study: Study, request| {
        service.trials(&study, &request).map(Json)
    });
    api.handle(TabulateTrials, |service, study: Study, formulas: Formulas| {
        let frame = service.trials(&study, &TrialsRequest::default())?.sheet;
        Ok(String::from_utf8_lossy(&frame.to_csv_with(formulas)).into_owned())
    });
    api.handle(ShowBest, |service, study: Study, _: Empty| service.best(&study).map(Json));
    api.handle(ListHashes, |service, study: Study, _: Empty| service.hashes(&study).map(Json));
    api.handle(ReadLog, |service, (study, trial): Trial, _: Empty| {
        let mut log = String::new();
        service.log(&study, trial, false, |text| log += text).map(|()| log)
    });
    api.handle(DownloadWeights, |service, (study, trial): Trial, request: WeightsRequest| {
        let weights = service.stored_weights(&study, trial, request.last)?;
        weights.download(request.file.as_deref(), request.last)
    });
    api.handle(ListFiles, |service, (study, trial): Trial, request: FilesRequest| {
        let weights = service.stored_weights(&study, trial, request.last)?;
        let files = weights.files(request.last)?.files.into_iter();
        let listed = files.map(|file| SavedFile { path: file.path, bytes: file.bytes as usize });
        Ok(Json(listed.collect::<Vec<_>>()))
    });
    api.handle(ExportTables, |service, study: Study, request| {
        service.temporary_download(&study.name(), |out| {
            service.export(&study, &request, Some(out), false)
        })
    });
    api.handle(FetchStudy, |service, study: Study, _: Empty| {
        let options = FetchOptions { data: false, computed: false };
        service.temporary_download(&study.name(), |out| service.fetch(&study, out, options))
    });
    api.handle(ListModels, |service, (), _: Empty| service.models(None).map(Json));
    api.handle(ListDevices, |service, (), _: Empty| service.devices().map(Json));
}

fn changes(api: &mut Api) {
    api.handle(CheckStudy, |service, (), request| service.check_isolated(request).map(Json));
    api.handle(BeginStudy, |service, (), request| service.start_isolated(request));
    api.handle(PauseStudy, |service, study: Study, _: Empty| service.pause(&study));
    api.handle(ResumeStudy, |service, study: Study, _: Empty| {
        service.detach(service.resume(&study)?)
    });
    api.handle(CancelStudy, |service, study: Study, request| service.cancel(&study, &request));
    api.handle(ExtendStudy, |service, study: Study, request| {
        service.detach(service.extend(&study, &request)?)
    });
    api.handle(TryConfiguration, |service, study: Study, request: EnqueueRequest| {
        service.detach(service.enqueue(&study, &request.assignments(), &request.clone_options())?)
    });
    api.handle(RetryTrials, |service, study: Study, request| {
        service.detach(service.retry(&study, &request)?)
    });
    api.handle(LabelStudy, |service, study: Study, request| {
        service.detach(service.label(&study, &request)?)
    });
    api.handle(PrioritiseStudy, |service, (study, priority): (Study, u32), _: Empty| {
        service.prioritise(&study, priority)
    });
    api.handle(DeleteStudy, |service, study: Study, _: Empty| service.delete(&study));
    api.handle(Predict, |service, study, request| service.predict_isolated(study, request));
    api.handle(VerifyTrial, |service, (study, trial): Trial, _: Empty| {
        service.verify_isolated(study, trial)
    });
}

fn cluster(api: &mut Api) {
    api.handle(ShowLoad, |service, (), _: Empty| service.status(None).map(Json));
    api.handle(ListUnits, |service, (), _: Empty| service.units(None).map(Json));
    api.handle(ListNodes, |service, (), _: Empty| service.nodes().map(Json));
    api.handle(ListMembers, |service, (), _: Empty| service.members().map(Json));
    api.handle(ListEvents, |service, (), _: Empty| service.events(0, Duration::ZERO).map(Json));
    api.handle(DrainNode, |service, node: String, _: Empty| service.drain(&node));
    api.handle(RemoveMember, |service, node: String, _: Empty| {
        change_members(service, MemberChange::Remove(&node))
    });
    api.handle(PromoteMember, |service, node: String, _: Empty| {
        change_members(service, MemberChange::Promote(&node))
    });
    api.handle(DemoteMember, |service, node: String, _: Empty| {
        change_members(service, MemberChange::Demote(&node))
    });
    api.handle(SetVoters, |service, count, _: Empty| {
        change_members(service, MemberChange::Voters(count))
    });
    api.handle(BackUp, |service, (), request| {
        service.temporary_download("cluster", |out| service.back_up(out, &request))
    });
    api.handle(ListUsers, |service, (), _: Empty| service.users().map(Json));
    api.handle(AddUser, |service, user: String, request| service.add_user(&user, &request));
    api.handle(RemoveUser, |service, user: String, _: Empty| service.remove_user(&user));
}

fn change_members(service: &Service, change: MemberChange) -> Result<Ack, Error> {
    let members = service.change_members(change)?;
    let names: Vec<&str> = voters(&members).map(|member| member.name.as_str()).collect();
    Ok(Ack::new(format!("voters: {}", names.join(", "))))
}

#[cfg(test)]
#[path = "routes_tests.rs"]
mod tests;

//! Applies clients' requests to an ask-and-tell study, and keeps the events that they follow.

use super::request::{Action, End, Request};
use super::store::Store;
use crate::error::Error;
use crate::format::json;
use crate::run::launch::{THIS_NODE, parse_study, prepare_quietly};
use serde_json::{Map, Value as Json, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use wallaby_actors::clock::Clock;
use wallaby_core::engine::{AskTell, Event, Outcome};
use wallaby_core::ids::{Digest, Term, TrialId};
use wallaby_core::record::{Record, Steering};
use wallaby_core::space::Domain;
use wallaby_core::study::{Contradiction, Study};
use wallaby_programs::{ATTRIBUTE_BYTES_MAX, own_name, value_of_json};
use wallaby_train::Registry;

/// The metric that the study file's `objective.limits` bounds.
const VIOLATION: &str = "constraint_violation";

/// Stands for the clients of an earlier server.
const GONE: u64 = u64::MAX;

pub(super) struct Host {
    session: AskTell,
    /// `None` for a study in memory.
    store: Option<Store>,
    clock: Clock,
    /// Each is a JSON object.
    events: Vec<String>,
    claims: BTreeSet<String>,
    /// The open trials that fail with their client.
    owners: BTreeMap<TrialId, u64>,
    /// For those of an earlier server: the key of the call of `optimize` that runs each.
    workers: BTreeMap<TrialId, String>,
}

fn invalid(why: Contradiction) -> Error {
    Error::Usage(why.to_string())
}

impl Host {
    /// See [`super::Launch`].
    pub(super) fn open(
        folder: Option<&Path>,
        create: Option<(String, Json)>,
        registry: &Registry,
    ) -> Result<Self, Error> {
        let (document, first_event) = create.unzip();
        let prepare = |text: String| prepare_quietly(parse_study(&text, &[], registry)?);
        let prepared = document.map(prepare).transpose()?;
        let mut clock = Clock::start();
        let (session, store, entries) = match (folder, prepared) {
            (Some(folder), prepared) => {
                let (store, session, entries) =
                    Store::open(folder, prepared, registry, clock.now())?;
                (session, Some(store), entries)
            }
            (None, Some(prepared)) => {
                let (study, no_state) = (Study::new(prepared.creation), (Digest::of(b""), 0));
                let session = AskTell::new(study, Term(1), THIS_NODE, no_state, clock.now());
                (session.map_err(invalid)?, None, Vec::new())
            }
            (None, None) => {
                return Err(Error::Usage("expected a folder or a study file".to_owned()));
            }
        };
        let (events, claims, owners, workers) = Default::default();
        let mut host = Self { session, store, clock, events, claims, owners, workers };
        for entry in entries {
            host.follow(&entry.record, GONE);
        }
        if let Some(event) = first_event.filter(|_| host.events.is_empty()) {
            host.publish(event, GONE);
        }
        host.abandon_trials_of(GONE)?;
        Ok(host)
    }

    /// The response to a line of a client. An error besides it means that the study cannot be stored.
    pub(super) fn answer(&mut self, client: u64, line: &[u8]) -> (String, Result<(), Error>) {
        let Request { id, since, durable, event, action } = match serde_json::from_slice(line) {
            Ok(request) => request,
            Err(error) => {
                let id =
                    serde_json::from_slice(line).map_or(Json::Null, |it: Json| it["id"].clone());
                return (format!("{}\n", json!({"id": id, "error": error.to_string()})), Ok(()));
            }
        };
        self.session.set_time(self.clock.now());
        let result = self.apply(client, action, event);
        let stored = if durable { self.sync() } else { Ok(()) };
        let (key, content) = match (&stored, result) {
            (Err(error), _) => ("storage_error", json!(error.to_string())),
            (_, Err(error)) => ("error", json!(error.to_string())),
            (_, Ok(result)) => ("result", result),
        };
        let events = self.events.get(since..).unwrap_or_default().join(",");
        let response = format!(
            "{{\"id\":{id},\"{key}\":{content},\"since\":{since},\"events\":[{events}]}}\n"
        );
        (response, stored)
    }

    fn apply(
        &mut self,
        client: u64,
        action: Action,
        mut event: Map<String, Json>,
    ) -> Result<Json, Error> {
        let mut result = Json::Null;
        match action {
            Action::Sync {} => return Ok(result),
            Action::Importance { objective } => return self.importance(objective),
            Action::Ask { claim: Some(claim), .. } if self.claims.contains(&claim) => {
                return Ok(result);
            }
            Action::Note {} => {}
            Action::Ask { search, planned, claim, owned } => {
                result = json!(self.session.ask(&search, planned).map_err(invalid)?);
                let fields =
                    [("trial", result.clone()), ("claim", json!(claim)), ("owned", json!(owned))];
                event.extend(fields.map(|(name, value)| (name.to_owned(), value)));
            }
            Action::Suggest { trial, parameter, fixed } => {
                let (name, domain) = parameter.parameter().map_err(Error::Usage)?;
                let fixed = fixed.first().map(value_of_json);
                let value =
                    self.session.suggest(trial, &name, domain.clone(), fixed).map_err(invalid)?;
                let choice = match &domain {
                    Domain::Choice(choices) => choices.iter().position(|choice| *choice == value),
                    _ => None,
                };
                event.insert("choice".to_owned(), json!(choice));
                event.insert("value".to_owned(), json::value(&value));
            }
            Action::Attribute { trial, name, value } => {
                let stored = self.session.study().trial(trial).into_iter();
                let others = stored.flat_map(|trial| &trial.attributes).filter(|it| *it.0 != name);
                let used: usize = others.map(|(name, text)| name.len() + text.len()).sum();
                let mut text = value.to_string();
                if used + text.len() > ATTRIBUTE_BYTES_MAX {
                    text = json!("(too large to show)").to_string();
                }
                self.session.set_attribute(trial, name, text).map_err(invalid)?;
            }
            Action::Report { trial, step, value } => {
                let objective = self.session.study().creation.spec.objective.metric.clone();
                let metrics = [(objective, float(&value)?), ("step".to_owned(), step)];
                self.session.report(trial, metrics.into()).map_err(invalid)?;
            }
            Action::Tell { trial, end } => {
                let outcome = self.outcome(end)?;
                self.session.tell(trial, outcome).map_err(invalid)?;
            }
        }
        self.publish(Json::Object(event), client);
        Ok(result)
    }

    fn outcome(&self, end: End) -> Result<Outcome, Error> {
        Ok(match end {
            End::Pruned {} => Outcome::Pruned,
            End::Failed(reason) => Outcome::Failed(reason),
            End::Completed { values, violation } => {
                let objectives = self.session.study().creation.spec.objectives();
                let named = objectives.zip(&values);
                let metrics = named.map(|(goal, value)| Ok((goal.metric.clone(), float(value)?)));
                let violation = violation.map(|violation| Ok((VIOLATION.to_owned(), violation)));
                Outcome::Completed(metrics.chain(violation).collect::<Result<_, Error>>()?)
            }
        })
    }

    fn importance(&self, objective: usize) -> Result<Json, Error> {
        let study = self.session.study();
        let objective = study.creation.spec.objectives().nth(objective);
        let objective = objective.ok_or_else(|| Error::Usage("no such objective".to_owned()))?;
        let shares =
            study.importance_for(objective).map_err(|why| Error::Usage(why.to_string()))?;
        Ok(shares.into_iter().map(|(name, share)| (own_name(name), share.value)).collect())
    }

    /// Stores an event, with the current time.
    fn publish(&mut self, mut event: Json, client: u64) {
        event["at"] = json!(self.clock.now().0);
        self.session.note(event.to_string());
        self.follow(&Record::CallerNoted(event.to_string()), client);
    }

    /// Takes in a record, as it is decided or when the journal is read.
    fn follow(&mut self, record: &Record, client: u64) {
        match record {
            Record::CallerNoted(text) => {
                let event: Json = serde_json::from_str(text).unwrap_or_default();
                self.claims.extend(event["claim"].as_str().map(str::to_owned));
                if let Some(trial) = event["trial"].as_u64().filter(|_| event["owned"] == true) {
                    self.owners.insert(TrialId(trial as u32), client);
                    let worker = event["worker"].as_str().filter(|_| client == GONE);
                    self.workers.extend(worker.map(|key| (TrialId(trial as u32), key.to_owned())));
                }
                self.events.push(text.clone());
            }
            Record::TrialSteered { trial, steering, .. } => {
                let excluded = *steering == Steering::Exclude;
                self.events.push(
                    json!({"op": "exclude", "trial": trial, "excluded": excluded}).to_string(),
                );
            }
            _ => {}
        }
    }

    /// Fails the trials that a client was running when it went. The client of an earlier server may
    /// still be training, and connects with its next request.
    pub(super) fn abandon_trials_of(&mut self, client: u64) -> Result<(), Error> {
        self.session.set_time(self.clock.now());
        self.workers.retain(|trial, key| {
            self.session.study().trial(*trial).is_some_and(|trial| trial.end.is_none())
                && self.store.as_ref().is_some_and(|store| store.is_worker_alive(key))
        });
        let owned: Vec<TrialId> = self
            .owners
            .extract_if(.., |trial, owner| {
                [client, GONE].contains(owner) && !self.workers.contains_key(trial)
            })
            .map(|(trial, _)| trial)
            .collect();
        for trial in owned {
            let outcome = Outcome::Failed("its Python process ended".to_owned());
            // Most have ended.
            if self.session.tell(trial, outcome).is_ok() {
                self.publish(json!({"op": "abandon", "trial": trial}), client);
            }
        }
        self.sync()
    }

    /// Applies what other commands have requested, and stores the new records. Of an ask-and-tell study,
    /// they can only change the ranking.
    pub(super) fn apply_inbox(&mut self) -> Result<(), Error> {
        if !self.workers.is_empty() {
            self.abandon_trials_of(GONE)?;
        }
        let requests = self.store.as_ref().map(Store::requests).unwrap_or_default();
        for request in &requests {
            if let Event::SteeringRequested(
                trial,
                steering @ (Steering::Exclude | Steering::Include),
            ) = request.event.bare()
                && self.session.set_excluded(*trial, *steering == Steering::Exclude).is_ok()
            {
                let steering = steering.clone();
                self.follow(&Record::TrialSteered { trial: *trial, steering, key: None }, GONE);
            }
        }
        self.sync()?;
        for request in requests {
            request.remove();
        }
        Ok(())
    }

    fn sync(&mut self) -> Result<(), Error> {
        let entries = self.session.take_entries();
        self.store.as_mut().map_or(Ok(()), |store| store.append(&entries, self.session.study()))
    }

    /// Ends the study if no trial is open, and writes its results.
    pub(super) fn rest(&mut self) -> Result<(), Error> {
        self.session.rest().map_err(invalid)?;
        self.sync()?;
        if let Some(store) = &mut self.store
            && self.session.study().active().next().is_none()
        {
            store.write_results(self.session.study());
        }
        Ok(())
    }

    pub(super) fn close(mut self) -> Result<(), Error> {
        self.session.close().map_err(invalid)?;
        self.sync()?;
        self.store.map_or(Ok(()), |store| store.close(self.session.study()))
    }
}

fn float(text: &str) -> Result<f64, Error> {
    text.parse().map_err(|_| Error::Usage(format!("{text:?}: expected a number")))
}

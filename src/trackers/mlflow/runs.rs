//! The runs of one study on an MLflow server. Logging an event again changes nothing.

use super::MlflowEvent;
use super::keys::KeyMap;
use super::server::{MlflowError, Server};
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::path::Path;
use wallaby_core::value::Config;

/// How many parameters or metrics one request may carry.
const BATCH_SIZE: usize = 100;

/// The longest parameter value that every server version accepts.
const VALUE_MAX: usize = 500;

/// Tags by which a study finds its runs again.
const STUDY_TAG: &str = "wallaby.study";
const TRIAL_TAG: &str = "wallaby.trial";

/// The server's state of one run.
#[derive(Default)]
struct MlflowRun {
    id: String,
    artifact_uri: String,
    parameters: usize,
    last_step: u64,
}

impl MlflowRun {
    fn of(run: &Json) -> Self {
        let info = |key: &str| run["info"][key].as_str().unwrap_or_default().to_owned();
        let list = |key: &str| run["data"][key].as_array().into_iter().flatten();
        Self {
            id: info("run_id"),
            artifact_uri: info("artifact_uri"),
            parameters: list("params").count(),
            last_step: list("metrics")
                .filter_map(|metric| metric["step"].as_u64())
                .max()
                .unwrap_or(0),
        }
    }
}

pub(super) struct Runs<'a> {
    server: &'a Server,
    experiment: String,
    identity: String,
    parent: MlflowRun,
    trials: BTreeMap<u32, MlflowRun>,
}

impl<'a> Runs<'a> {
    /// Finds the runs of the study with this `identity`, or creates its parent run.
    pub(super) fn open(
        server: &'a Server,
        experiment: &str,
        name: &str,
        identity: String,
        started: u64,
    ) -> Result<Self, MlflowError> {
        let experiment = server.experiment(experiment)?;
        let mut runs = Self {
            server,
            experiment,
            identity,
            parent: MlflowRun::default(),
            trials: BTreeMap::new(),
        };
        for run in runs.search()? {
            let tags = run["data"]["tags"].as_array().into_iter().flatten();
            let trial = tags
                .filter(|tag| tag["key"] == TRIAL_TAG)
                .find_map(|tag| tag["value"].as_str()?.parse().ok());
            match trial {
                Some(trial) => drop(runs.trials.insert(trial, MlflowRun::of(&run))),
                None => runs.parent = MlflowRun::of(&run),
            }
        }
        if runs.parent.id.is_empty() {
            runs.parent = runs.create(name, started, &[])?;
        } else {
            server.post("runs/update", &json!({"run_id": runs.parent.id, "status": "RUNNING"}))?;
        }
        Ok(runs)
    }

    fn search(&self) -> Result<Vec<Json>, MlflowError> {
        let filter = format!("tags.`{STUDY_TAG}` = '{}'", self.identity);
        let mut runs = Vec::new();
        let mut page = String::new();
        loop {
            let request = json!({
                "experiment_ids": [self.experiment], "filter": filter, "max_results": 1000,
                "page_token": page,
            });
            let mut response = self.server.post("runs/search", &request)?;
            if let Some(Json::Array(more)) = response.get_mut("runs").map(Json::take) {
                runs.extend(more);
            }
            match response["next_page_token"].as_str() {
                Some(next) if !next.is_empty() => next.clone_into(&mut page),
                _ => return Ok(runs),
            }
        }
    }

    fn create(
        &self,
        name: &str,
        at: u64,
        tags: &[(&str, String)],
    ) -> Result<MlflowRun, MlflowError> {
        let study = (STUDY_TAG, self.identity.clone());
        let tags = tags.iter().chain([&study]);
        let tags: Vec<Json> =
            tags.map(|(key, value)| json!({"key": key, "value": value})).collect();
        let run = json!({
            "experiment_id": self.experiment, "run_name": name, "start_time": at, "tags": tags,
        });
        Ok(MlflowRun::of(&self.server.post("runs/create", &run)?["run"]))
    }

    /// Logs one event. Returns a warning if the server's configuration does not support it.
    pub(super) fn log(
        &mut self,
        event: &MlflowEvent,
        keys: &mut KeyMap,
    ) -> Result<Option<String>, MlflowError> {
        match event {
            MlflowEvent::Started { trial, config, at } => self.start(*trial, config, *at, keys)?,
            MlflowEvent::Validated { trial, step, metrics, at } => {
                // Keys depend on the names seen before, so map them even if this epoch is already
                // logged.
                let metrics = as_json(metrics, *step, *at, keys);
                if let Some(run) = self.trials.get(trial).filter(|run| run.last_step < *step) {
                    self.log_batch(run, "metrics", &metrics)?;
                }
            }
            MlflowEvent::Ended { trial, status, at } => {
                self.trials.get(trial).map_or(Ok(()), |run| self.end(run, status, *at))?;
            }
            MlflowEvent::Result { best, at } => {
                self.log_batch(&self.parent, "metrics", &as_json(best, 0, *at, keys))?;
            }
            MlflowEvent::Model { folder, .. } => return self.upload(folder),
            MlflowEvent::Finished { at } => self.end(&self.parent, "FINISHED", *at)?,
        }
        Ok(None)
    }

    fn start(
        &mut self,
        trial: u32,
        config: &Config,
        at: u64,
        keys: &mut KeyMap,
    ) -> Result<(), MlflowError> {
        let parameter = |(name, value): (&String, &wallaby_core::value::Value)| {
            let value: String = value.to_string().chars().take(VALUE_MAX).collect();
            json!({"key": keys.key_for(name), "value": value})
        };
        let parameters: Vec<Json> = config.iter().map(parameter).collect();
        if !self.trials.contains_key(&trial) {
            let tags =
                [("mlflow.parentRunId", self.parent.id.clone()), (TRIAL_TAG, trial.to_string())];
            let run = self.create(&format!("trial {trial}"), at, &tags)?;
            self.trials.insert(trial, run);
        }
        match &self.trials[&trial] {
            run if run.parameters < parameters.len() => self.log_batch(run, "params", &parameters),
            _ => Ok(()),
        }
    }

    fn log_batch(&self, run: &MlflowRun, kind: &str, items: &[Json]) -> Result<(), MlflowError> {
        for chunk in items.chunks(BATCH_SIZE) {
            self.server.post("runs/log-batch", &json!({"run_id": run.id, kind: chunk}))?;
        }
        Ok(())
    }

    fn end(&self, run: &MlflowRun, status: &str, at: u64) -> Result<(), MlflowError> {
        let update = json!({"run_id": run.id, "status": status, "end_time": at});
        self.server.post("runs/update", &update).map(drop)
    }

    fn upload(&self, folder: &Path) -> Result<Option<String>, MlflowError> {
        let MlflowRun { id, artifact_uri, .. } = &self.parent;
        match self.server.artifacts_url(artifact_uri) {
            _ if !folder.is_dir() => Ok(None),
            Some(url) => self.server.upload(folder, &format!("{url}/best")).map(|()| None),
            None => Ok(Some(format!(
                "the best model is not in MLflow, whose server takes no uploads for {}; in the \
                 run folder, `mlflow artifacts log-artifacts -r {id} -l best -a best` adds it",
                wallaby_http::redacted(artifact_uri)
            ))),
        }
    }
}

fn as_json(metrics: &[(String, f64)], step: u64, at: u64, keys: &mut KeyMap) -> Vec<Json> {
    let finite = metrics.iter().filter(|(_, value)| value.is_finite());
    finite
        .map(|(name, value)| json!({"key": keys.key_for(name), "value": value, "timestamp": at, "step": step}))
        .collect()
}

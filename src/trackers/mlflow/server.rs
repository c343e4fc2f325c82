//! Requests to an MLflow tracking server, configured by the variables of MLflow's own client.

use super::keys::KeyMap;
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value as Json, json};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::Path;
use wallaby_http::{Payload, Request, encoded, redacted};

#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(super) struct MlflowError {
    pub(super) message: String,
    pub(super) is_transient: bool,
    /// MLflow's `error_code`.
    code: Option<String>,
}

impl MlflowError {
    pub(super) fn permanent(message: String) -> Self {
        Self { message, is_transient: false, code: None }
    }

    fn of(url: &str, error: &wallaby_http::Error) -> Self {
        let body: Json = match error {
            wallaby_http::Error::Status { body, .. } => {
                serde_json::from_str(body).unwrap_or_default()
            }
            _ => Json::Null,
        };
        let reason =
            body["message"].as_str().map(|message| format!(": {message}")).unwrap_or_default();
        Self {
            message: format!("{}: {error}{reason}", redacted(url)),
            is_transient: error.is_transient(),
            code: body["error_code"].as_str().map(str::to_owned),
        }
    }

    fn has_code(&self, code: &str) -> bool {
        self.code.as_deref() == Some(code)
    }
}

pub(super) struct Server {
    url: String,
    headers: Vec<(&'static str, String)>,
}

fn variable(name: &str) -> Option<String> {
    std::env::var(format!("MLFLOW_{name}")).ok().filter(|value| !value.is_empty())
}

impl Server {
    pub(super) fn at(url: &str) -> Self {
        let basic = variable("TRACKING_USERNAME").zip(variable("TRACKING_PASSWORD"));
        let authorization = basic
            .map(|(user, password)| {
                format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")))
            })
            .or_else(|| Some(format!("Bearer {}", variable("TRACKING_TOKEN")?)));
        let mut headers = vec![("Content-Type", "application/json".to_owned())];
        headers.extend(authorization.map(|value| ("Authorization", value)));
        Self { url: url.trim_end_matches('/').to_owned(), headers }
    }

    fn send(&self, method: &str, url: &str, payload: Payload<'_>) -> Result<Vec<u8>, MlflowError> {
        let request = Request { method, url, headers: &self.headers, payload };
        request.bytes().map_err(|error| MlflowError::of(url, &error))
    }

    fn call(&self, method: &str, path: &str, payload: Payload<'_>) -> Result<Json, MlflowError> {
        let body = self.send(method, &format!("{}/api/2.0/mlflow/{path}", self.url), payload)?;
        serde_json::from_slice(&body).map_err(|_| self.not_mlflow())
    }

    pub(super) fn post(&self, path: &str, body: &Json) -> Result<Json, MlflowError> {
        self.call("POST", path, Payload::Bytes(body.to_string().as_bytes()))
    }

    fn not_mlflow(&self) -> MlflowError {
        MlflowError::permanent(format!("{}: the response is not MLflow's", redacted(&self.url)))
    }

    /// The id of the experiment that the environment names, or else of `name`, which is created.
    pub(super) fn experiment(&self, name: &str) -> Result<String, MlflowError> {
        let (name, id) = match variable("EXPERIMENT_NAME") {
            Some(name) => (name, None),
            None => (name.to_owned(), variable("EXPERIMENT_ID")),
        };
        let query = match &id {
            Some(id) => format!("experiments/get?experiment_id={}", encoded(id)),
            None => format!("experiments/get-by-name?experiment_name={}", encoded(&name)),
        };
        let find = || self.call("GET", &query, Payload::Empty);
        let found = match find() {
            Err(failure) if failure.has_code("RESOURCE_DOES_NOT_EXIST") && id.is_none() => {
                match self.post("experiments/create", &json!({"name": name})) {
                    // Another study may have created it concurrently.
                    Err(failure) if !failure.has_code("RESOURCE_ALREADY_EXISTS") => Err(failure),
                    _ => find(),
                }
            }
            other => other,
        }?;
        let experiment = &found["experiment"];
        let id = experiment["experiment_id"].as_str().ok_or_else(|| self.not_mlflow())?;
        if experiment["lifecycle_stage"] == "deleted" {
            return Err(MlflowError::permanent(format!(
                "the MLflow experiment {} is deleted; restore it (`mlflow experiments restore -x {id}`), \
                 or name another in MLFLOW_EXPERIMENT_NAME",
                experiment["name"]
            )));
        }
        Ok(id.to_owned())
    }

    /// The URL for the artifacts at `uri`, if this server takes uploads for them.
    pub(super) fn artifacts_url(&self, uri: &str) -> Option<String> {
        const ROUTE: &str = "api/2.0/mlflow-artifacts/artifacts";
        let path = match uri.strip_prefix("mlflow-artifacts:") {
            Some(rest) => match rest.strip_prefix("//") {
                Some(with_host) => &with_host[with_host.find('/')?..],
                None => rest,
            },
            None => uri.strip_prefix(&format!("{}/{ROUTE}", self.url))?,
        };
        Some(format!("{}/{ROUTE}/{}", self.url, path.trim_matches('/')))
    }

    /// Uploads a file, or a folder recursively, to `url`.
    pub(super) fn upload(&self, path: &Path, url: &str) -> Result<(), MlflowError> {
        if !path.is_dir() {
            return self.send("PUT", url, Payload::File(path)).map(drop);
        }
        let names = path
            .read_dir()
            .and_then(|entries| entries.map(|entry| Ok(entry?.file_name())).collect());
        let names: BTreeSet<OsString> = names
            .map_err(|error| MlflowError::permanent(format!("{}: {error}", path.display())))?;
        let mut keys = KeyMap::default();
        let mut rejected = Ok(());
        for name in names {
            let url = format!("{url}/{}", encoded(&keys.key_for_file(&name.to_string_lossy())));
            match self.upload(&path.join(name), &url) {
                Err(failure) if failure.is_transient => return Err(failure),
                result => rejected = rejected.and(result),
            }
        }
        rejected
    }
}

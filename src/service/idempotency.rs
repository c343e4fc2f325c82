//! Makes it safe to repeat a relative change, such as `extend --trials +16`, after an unknown outcome.
//!
//! The study journals a key with the change, and ignores a key that it has. If the caller supplies
//! none, one is drawn and kept in a file until the outcome is known, where a repeat finds it.

use super::handle::StudyHandle;
use super::{Service, new_token};
use crate::api::requests::{ExtendRequest, StudyRef};
use crate::api::responses::Ack;
use crate::error::{Code, Error};
use crate::run::recorded::RecordedStudy;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;
use wallaby_core::ids::Digest;
use wallaby_util::private;

/// After this long, the same request counts as a new one.
const EXPIRY: Duration = Duration::from_secs(24 * 3600);

/// The text that identifies a request. Its digest is journaled, so the text must never change.
pub(super) trait RequestText {
    fn text(&self) -> String;
}

impl RequestText for ExtendRequest {
    fn text(&self) -> String {
        let Self {
            trials,
            epochs,
            wall_clock,
            compute,
            trial_timeout,
            target,
            lag,
            repeats,
            trainings,
            trial,
        } = self;
        let mut later = match (repeats, trial) {
            (None, None) => String::new(),
            _ => format!(", repeats: {repeats:?}, trial: {trial:?}"),
        };
        later.extend(trainings.iter().map(|count| format!(", trainings: {count:?}")));
        format!(
            "ExtendRequest {{ trials: {trials:?}, epochs: {epochs:?}, wall_clock: {wall_clock:?}, \
             compute: {compute:?}, trial_timeout: {trial_timeout:?}, target: {target:?}, \
             lag: {lag:?}{later} }}"
        )
    }
}

/// The assignments of an enqueued configuration.
impl RequestText for [String] {
    fn text(&self) -> String {
        format!("{self:?}")
    }
}

fn request_digest(prefix: &str, request: &(impl RequestText + ?Sized)) -> Digest {
    Digest::of(format!("{prefix:?} {}", request.text()).as_bytes())
}

impl Service {
    /// Calls `apply` with the study and the key to send, unless an earlier attempt has succeeded.
    pub(super) fn apply_once<T: From<Ack>>(
        &self,
        handle: &dyn StudyHandle,
        study: &StudyRef,
        request: &(impl RequestText + ?Sized),
        apply: impl FnOnce(RecordedStudy, Option<Digest>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let recorded = handle.read()?;
        let digest = |prefix: &str| request_digest(prefix, request);
        let mut key = self.idempotency_key.clone();
        let mut pending = None;
        if let (None, Some(scope)) = (&key, handle.retry_scope()) {
            let name = digest(&format!("{scope} {:?}", self.caller.name())).to_string();
            let fresh = new_token()?;
            pending = self
                .pending_folder()
                .and_then(|folder| PendingKey::open(&folder, &name, &fresh).ok());
            key = Some(pending.as_ref().map_or(fresh, |pending| pending.key.clone()));
        }
        let journaled = key.as_deref().map(digest);
        let outcome =
            match journaled.is_some_and(|key| recorded.study.idempotency_keys.contains(&key)) {
                true => Ok(Ack::of(
                    study,
                    format!("{study} already has this change, from an earlier attempt"),
                )
                .into()),
                false => apply(recorded, journaled),
            };
        let is_unknown = outcome.as_ref().is_err_and(|error| error.code() == Code::OutcomeUnknown);
        match (pending, key) {
            // A repeat that fails says nothing about the first attempt.
            (Some(pending), _) if outcome.is_ok() || pending.is_new && !is_unknown => {
                pending.remove()
            }
            (None, Some(key)) if is_unknown && self.idempotency_key.is_none() => {
                let hint = format!(" with the idempotency key {key} (--idempotency-key)");
                let amend = |error: Error| Error::Relayed(error.summary().with_suffix(&hint));
                return outcome.map_err(amend);
            }
            _ => {}
        }
        outcome
    }

    fn pending_folder(&self) -> Option<PathBuf> {
        let variable =
            |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
        let state =
            || variable("XDG_STATE_HOME").or_else(|| Some(variable("HOME")?.join(".local/state")));
        Some(self.node_folder.clone().or_else(|| Some(state()?.join("wallaby")))?.join("requests"))
    }
}

/// The key of a request without a known outcome. Its file is locked while the request is in flight,
/// so that an identical request at the same time counts separately.
struct PendingKey {
    path: PathBuf,
    key: String,
    is_new: bool,
    _lock: File,
}

impl PendingKey {
    fn open(folder: &Path, name: &str, fresh: &str) -> io::Result<Self> {
        private::create_folder(folder)?;
        for entry in fs::read_dir(folder)?.flatten() {
            let age = entry
                .metadata()
                .and_then(|metadata| metadata.modified())
                .map(|modified| modified.elapsed());
            if matches!(age, Ok(Ok(age)) if age > EXPIRY) {
                let _ = fs::remove_file(entry.path());
            }
        }
        let path = folder.join(name);
        let mut file = private::options().read(true).write(true).create(true).open(&path)?;
        file.try_lock()?;
        let mut key = String::new();
        file.read_to_string(&mut key)?;
        let is_new = key.is_empty();
        if is_new {
            key = fresh.to_owned();
            file.write_all(key.as_bytes()).and_then(|()| file.sync_all())?;
        }
        Ok(Self { path, key, is_new, _lock: file })
    }

    fn remove(self) {
        // Emptied too, for a process that has opened it and is about to lock it.
        let _ = (self._lock.set_len(0), fs::remove_file(&self.path));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_have_the_digests_that_earlier_releases_journaled() {
        let extend =
            ExtendRequest { trials: Some("+16".to_owned()), lag: Some(2), ..Default::default() };
        let released = concat!(
            r#""key" ExtendRequest { trials: Some("+16"), epochs: None, wall_clock: None, "#,
            "compute: None, trial_timeout: None, target: None, lag: Some(2) }"
        );
        assert_eq!(request_digest("key", &extend), Digest::of(released.as_bytes()));

        let assignments = ["lr=0.1".to_owned(), r#"loss="huber""#.to_owned()];
        let released = br#""key" ["lr=0.1", "loss=\"huber\""]"#;
        assert_eq!(request_digest("key", assignments.as_slice()), Digest::of(released));
    }
}

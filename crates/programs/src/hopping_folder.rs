//! The checkpoint of a function or command that hops: its folder, stored like that of any trial, and the
//! state of its random generators.

use crate::checkpoint::{Archive, Checkpoint, Moment};
use crate::executor::CheckpointStream;
use crate::trial::Ticking;
use crate::workspace::Workspace;
use crate::{Error, Job, interrupted};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use std::collections::BTreeMap;
use wallaby_contract::Header;

/// What such a checkpoint has besides its files and its header.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Own {
    /// The modification times of the files, in a checkpoint whose record lacks their order. Only read.
    #[serde(default, skip_serializing)]
    times: Option<BTreeMap<String, u64>>,
    generators: Json,
}

/// A folder that was stored.
#[derive(Debug, Clone)]
pub(crate) struct StoredFolder {
    pub(crate) header: Header,
    /// See [`wallaby_core::program::ProgramOutput::file_order`].
    pub(crate) file_order: Vec<u32>,
}

fn store_of<'a>(job: &Job<'a>) -> Result<&'a CheckpointStream, Error> {
    job.hosting.checkpoints.as_deref().ok_or_else(|| interrupted("it has no store for its folder"))
}

/// Fills the folder from the unit's input, if it has one. Returns the state of the generators.
pub(crate) fn restore(job: &Job<'_>, workspace: &mut Workspace) -> Result<Json, Error> {
    let Some(source) = store_of(job)?.open()? else { return Ok(Json::Null) };
    let archive = Archive::open(Ticking(source, || job.show_activity()), Moment::End)?;
    let own = archive.hop.as_deref().map(serde_json::from_str::<Own>).transpose();
    let own = own.map_err(|error| Error::BadCheckpoint(error.to_string()))?.unwrap_or_default();
    let recorded = job.hosting.history.as_ref().and_then(|history| history.file_order.clone());
    let order = own.times.map(|times| {
        let paths = archive.header.layout.paths(archive.files.iter().map(|file| &file.path));
        // A folder is as new as the newest file in it.
        let time = |path: &String| {
            let inside =
                times.iter().filter(|it| it.0 == path || it.0.starts_with(&format!("{path}/")));
            inside.map(|it| *it.1).max()
        };
        let mut order: Vec<u32> = (0..paths.len() as u32).collect();
        order.sort_by_cached_key(|index| time(&paths[*index as usize]));
        order
    });
    workspace.restore(archive, &recorded.or(order).unwrap_or_default())?;
    Ok(own.generators)
}

/// Stores the folder as the unit's result. Its program must wait meanwhile.
pub(crate) fn store(
    job: &Job<'_>,
    workspace: &Workspace,
    (header, generators): (Header, Json),
) -> Result<StoredFolder, Error> {
    let store = store_of(job)?;
    let mut checkpoint = Checkpoint { header, ..Checkpoint::default() };
    if let Some(entry) = workspace.capture(job.hosting, &mut checkpoint)? {
        store.warn(format!("{entry:?} in $WALLABY_FOLDER cannot be read, and is not kept"));
    }
    let own = Own { generators, times: None };
    checkpoint.hop = Some(serde_json::to_string(&own).map_err(interrupted)?);
    let mut stream = checkpoint.stream()?;
    let parts = stream.parts();
    let kept = store.keep_parts(&mut Ticking(&mut stream, || job.show_activity()), &parts);
    if let Some(path) = stream.changed {
        return Err(Error::Failed(format!(
            "{path} changed while it was stored: save must return once it is written"
        )));
    }
    kept.map(|_| StoredFolder { header: checkpoint.header, file_order: checkpoint.file_order })
}

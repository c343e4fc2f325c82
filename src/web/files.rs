//! Data files uploaded from a browser.

use super::AppState;
use super::problem::Problem;
use super::rest::route;
use crate::api::roles::Operation;
use crate::service::Service;
use axum::extract::{DefaultBodyLimit, Path as Segment, Request};
use axum::http::StatusCode;
use axum::response::Json;
use axum::{Extension, Router};
use http_body_util::BodyExt;
use schemars::JsonSchema;
use serde::Serialize;
use std::io::Write;
use std::path::Path;
use std::time::Duration;
use tokio::task::block_in_place;
use wallaby_links::port::check_announced_length;
use wallaby_util::atomic_file::{AtomicFile, Durability};

/// The uploads folder within the server's workspace.
pub(super) const FOLDER: &str = "files";

/// How long a node keeps uploads. A submitted study has its own copy of the data.
const RETENTION: Duration = Duration::from_secs(24 * 3600);

/// Some file systems reject longer names.
const NAME_BYTES_MAX: usize = 200;

/// The upload limit on a node, whose disk is shared by all studies.
const NODE_BYTES_MAX: u64 = 4_000_000_000;

/// A stored upload.
#[derive(Serialize, JsonSchema)]
pub(super) struct Uploaded {
    /// The value to use for `data.path` in a study file.
    path: String,
}

pub(super) fn router() -> Router<AppState> {
    route(Operation::UploadData, upload).layer(DefaultBodyLimit::disable())
}

/// Stores an upload under its content hash, so that a later upload never replaces a study's file.
async fn upload(
    Segment(name): Segment<String>,
    Extension(service): Extension<Service>,
    request: Request,
) -> Result<Json<Uploaded>, Problem> {
    service.caller().authorize(Operation::UploadData)?;
    let bytes_max = if service.is_node() { NODE_BYTES_MAX } else { u64::MAX };
    let mut body = check_announced_length(request, bytes_max).map_err(|_| too_large())?.into_body();
    let folder = service.workspace().join(FOLDER);
    let failed = |error: std::io::Error| {
        let message = format!("{}: {error}", folder.display());
        Problem::new(StatusCode::INSUFFICIENT_STORAGE, message)
    };
    let is_name = Path::new(&name).file_name().is_some_and(|last| last == name.as_str());
    if !is_name || name.contains('\0') || name.len() > NAME_BYTES_MAX {
        return Err(Problem::new(
            StatusCode::NOT_FOUND,
            format!("{name:?}: expected the name of a file"),
        ));
    }
    std::fs::create_dir_all(&folder).map_err(failed)?;
    if service.is_node() {
        block_in_place(|| remove_old(&folder));
    }
    let mut file = AtomicFile::unique_in(&folder).map_err(failed)?;
    let mut digest = blake3::Hasher::new();
    let mut length = 0;
    while let Some(frame) = body.frame().await {
        let frame =
            frame.map_err(|error| Problem::new(StatusCode::BAD_REQUEST, error.to_string()))?;
        if let Ok(bytes) = frame.into_data() {
            length += bytes.len() as u64;
            if length > bytes_max {
                return Err(too_large());
            }
            // Keep serving other requests while the disk is slow.
            let written = block_in_place(|| {
                digest.update(&bytes);
                file.write_all(&bytes)
            });
            written.map_err(failed)?;
        }
    }
    let folder = folder.join(&digest.finalize().to_hex()[..16]);
    std::fs::create_dir_all(&folder).map_err(failed)?;
    let path = folder.join(&name);
    file.commit(&path, Durability::Synced).map_err(failed)?;
    Ok(Json(Uploaded { path: path.display().to_string() }))
}

fn too_large() -> Problem {
    let message = "expected at most 4 GB; `wallaby submit` uploads larger data";
    Problem::new(StatusCode::PAYLOAD_TOO_LARGE, message.to_owned())
}

fn remove_old(folder: &Path) {
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        let written = entry.metadata().and_then(|metadata| metadata.modified());
        if written.is_ok_and(|at| at.elapsed().is_ok_and(|age| age > RETENTION)) {
            // A failed removal is retried at the next upload.
            let _ = std::fs::remove_dir_all(entry.path());
            // An aborted upload leaves a file instead of a folder.
            let _ = std::fs::remove_file(entry.path());
        }
    }
}

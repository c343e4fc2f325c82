//! How each kind of result is sent, and how OpenAPI describes it.

use crate::api::responses::Ack;
use crate::error::Error;
use crate::service::{TemporaryDownload, TrialFile};
use axum::Json;
use axum::body::Body;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE, HeaderName};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use schemars::{JsonSchema, SchemaGenerator};
use serde::Serialize;
use serde_json::{Value, json};
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::mem::ManuallyDrop;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit;
use tokio::sync::mpsc::{Sender, channel};
use wallaby_actors::pieces::ChannelBody;

pub(super) const JSON: &str = "application/json";
pub(super) const BINARY: &str = "application/octet-stream";

/// The response header with the warnings of a read, such as what an archive omits.
const WARNINGS_HEADER: &str = "remarks";

const CHUNK_BYTES: usize = 256 << 10;

/// A download that stalls for this long is aborted.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Per-request state that accompanies a result.
pub(super) struct ReplyContext {
    pub(super) warnings: Arc<Mutex<Vec<String>>>,
    /// Held until the result is sent.
    pub(super) permit: Option<OwnedSemaphorePermit>,
}

impl ReplyContext {
    fn warnings_text(&self) -> String {
        self.warnings.lock().unwrap_or_else(PoisonError::into_inner).join("\n")
    }
}

pub(super) fn with_warnings_header(response: Response, warnings: &[String]) -> Response {
    let text = warnings.join(" ").replace(|c| !matches!(c, ' '..='~'), " ");
    ((!text.is_empty()).then_some([(WARNINGS_HEADER, text)]), response).into_response()
}

pub(super) trait Reply: 'static {
    /// OpenAPI's response object, without its description.
    fn describe(types: &mut SchemaGenerator) -> Value;

    fn into_response(self, reply_context: ReplyContext) -> Result<Response, Error>;
}

pub(super) fn content(media_type: &str, schema: impl Into<Value>) -> Value {
    json!({"content": {media_type: {"schema": schema.into()}}})
}

pub(super) fn binary() -> Value {
    content(BINARY, json!({"type": "string", "format": "binary"}))
}

impl<T: Serialize + JsonSchema + 'static> Reply for Json<T> {
    fn describe(types: &mut SchemaGenerator) -> Value {
        content(JSON, types.subschema_for::<T>())
    }

    fn into_response(self, _: ReplyContext) -> Result<Response, Error> {
        Ok(IntoResponse::into_response(self))
    }
}

impl Reply for String {
    fn describe(_: &mut SchemaGenerator) -> Value {
        content("text/plain", json!({"type": "string"}))
    }

    fn into_response(self, _: ReplyContext) -> Result<Response, Error> {
        Ok(IntoResponse::into_response(self))
    }
}

impl Reply for Ack {
    fn describe(types: &mut SchemaGenerator) -> Value {
        Json::<Ack>::describe(types)
    }

    fn into_response(self, reply_context: ReplyContext) -> Result<Response, Error> {
        Reply::into_response(
            Json(Ack { warnings: reply_context.warnings_text(), ..self }),
            reply_context,
        )
    }
}

impl Reply for TrialFile {
    fn describe(_: &mut SchemaGenerator) -> Value {
        binary()
    }

    fn into_response(self, reply_context: ReplyContext) -> Result<Response, Error> {
        let Self { name, bytes, mut content } = self;
        let body = streamed(reply_context, move |out| io::copy(&mut content, out).map(drop));
        Ok((attachment(&name), [(CONTENT_LENGTH, bytes)], body).into_response())
    }
}

impl Reply for TemporaryDownload {
    fn describe(_: &mut SchemaGenerator) -> Value {
        let header = json!({"description": "What the archive omits", "schema": {"type": "string"}});
        let mut response = binary();
        response["headers"][WARNINGS_HEADER] = header;
        response
    }

    fn into_response(self, reply_context: ReplyContext) -> Result<Response, Error> {
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        let headers = attachment(&format!("{name}.tar"));
        let body = streamed(reply_context, move |out| {
            let sent = send(&self.path, out);
            drop(self);
            sent
        });
        Ok((headers, body).into_response())
    }
}

/// A body that `write` fills on a thread of its own.
fn streamed(
    reply_context: ReplyContext,
    write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
) -> Body {
    let (sender, chunks) = channel(4);
    let connection = BodyWriter { sender: sender.clone(), runtime: Handle::current() };
    std::thread::spawn(move || {
        let mut out = BufWriter::with_capacity(CHUNK_BYTES, connection);
        let sent = write(&mut out).and_then(|()| out.flush());
        drop((out, reply_context.permit));
        if let Err(error) = sent {
            // Aborts the response, so that the client does not take it for complete.
            let _ = sender.blocking_send(Err(error));
        }
    });
    Body::new(ChannelBody(chunks))
}

fn attachment(name: &str) -> [(HeaderName, String); 2] {
    let name = name.replace(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c), "_");
    [
        (CONTENT_TYPE, BINARY.to_owned()),
        (CONTENT_DISPOSITION, format!("attachment; filename=\"{name}\"")),
    ]
}

/// Streams a file as it is, or a folder as a tar archive.
fn send(path: &Path, out: &mut dyn Write) -> io::Result<()> {
    if path.is_dir() {
        // Dropping it would write an end marker, even after an error.
        let mut archive = ManuallyDrop::new(tar::Builder::new(out));
        archive.append_dir_all(path.file_name().unwrap_or_default(), path)?;
        archive.finish()
    } else {
        io::copy(&mut File::open(path)?, out).map(drop)
    }
}

struct BodyWriter {
    sender: Sender<io::Result<Bytes>>,
    runtime: Handle,
}

impl Write for BodyWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = Ok(Bytes::copy_from_slice(bytes));
        let sent = self.runtime.block_on(self.sender.send_timeout(chunk, STALL_TIMEOUT));
        sent.map(|()| bytes.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

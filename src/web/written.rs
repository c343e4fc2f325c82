//! What a command has written into a folder, on its way to whoever asked.

use crate::error::Error;
use crate::scratch::Scratch;
use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::mem::ManuallyDrop;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tar::Builder;
use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit;
use tokio::sync::mpsc::{Sender, channel};
use wallaby_actors::pieces::Pieces;

/// Stands in a command for the path that it is to write to.
pub(super) const OUT: &str = "{out}";

/// The header that says what an archive lacks.
pub(super) const REMARKS: &str = "remarks";

/// So much is sent at a time.
const PIECE_BYTES: usize = 256 << 10;

/// Who takes nothing for so long gets no more.
const PATIENCE: Duration = Duration::from_secs(60);

/// A place for one file or folder, gone when it was sent.
pub(super) struct Place {
    _scratch: Scratch,
    _permit: OwnedSemaphorePermit,
    pub(super) path: PathBuf,
}

impl Place {
    /// In a folder that has room; it will be called as `study` is.
    ///
    /// # Errors
    /// What the system says.
    pub(super) fn new(
        parent: &Path,
        study: Option<&str>,
        permit: OwnedSemaphorePermit,
    ) -> Result<Self, Error> {
        let scratch = Scratch::new(parent)?;
        let folder = scratch.join("out");
        std::fs::create_dir(&folder).map_err(|source| Error::file(&folder, source))?;
        let name = study.map(Path::new).and_then(Path::file_name).unwrap_or(OsStr::new("cluster"));
        Ok(Self { path: folder.join(name), _scratch: scratch, _permit: permit })
    }

    /// The file, or the folder as an archive.
    pub(super) fn send(self) -> Response {
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
        let name = name.replace(|letter| !is_plain(letter), "_");
        let headers = [
            (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
            (header::CONTENT_DISPOSITION, format!("attachment; filename=\"{name}.tar\"")),
        ];
        let (sender, pieces) = channel(4);
        let connection = Connection { sender: sender.clone(), runtime: Handle::current() };
        std::thread::spawn(move || {
            let sent = self.write_to(connection);
            drop(self);
            if let Err(error) = sent {
                // By that the answer breaks off, for whoever is still there.
                let _ = sender.blocking_send(Err(error));
            }
        });
        (headers, Body::new(Pieces(pieces))).into_response()
    }

    fn write_to(&self, connection: Connection) -> io::Result<()> {
        let mut out = BufWriter::with_capacity(PIECE_BYTES, connection);
        if self.path.is_dir() {
            // When it is dropped it writes an end, as if nothing was missing.
            let mut archive = ManuallyDrop::new(Builder::new(&mut out));
            archive.append_dir_all(self.path.file_name().unwrap_or_default(), &self.path)?;
            archive.finish()?;
        } else {
            io::copy(&mut File::open(&self.path)?, &mut out)?;
        }
        out.flush()
    }
}

struct Connection {
    sender: Sender<io::Result<Bytes>>,
    runtime: Handle,
}

impl Write for Connection {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let piece = Ok(Bytes::copy_from_slice(bytes));
        let sent = self.runtime.block_on(self.sender.send_timeout(piece, PATIENCE));
        sent.map(|()| bytes.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

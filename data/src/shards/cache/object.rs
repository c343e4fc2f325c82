//! One version of an S3 object, known without its content.

use crate::source::download::S3;
use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};
use wallaby_http::{header, s3};

/// How often a download is continued without any progress.
const RETRIES_MAX: u32 = 2;

/// A finished download gets this modification time, which any later write changes.
const MODIFIED: Duration = Duration::from_secs(1_000_000_000);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Object {
    /// `s3://bucket/key`.
    pub address: String,
    pub bytes: u64,
    /// See [`identity`].
    pub identity: [u8; 32],
}

/// Changes whenever an object's content does.
pub fn identity(address: &str, bytes: u64, e_tag: &str) -> [u8; 32] {
    let text = format!("{bytes} {} {address}", e_tag.trim_matches('"'));
    blake3::derive_key("wallaby object identity 1", text.as_bytes())
}

pub(super) fn is_as_downloaded(path: &Path, bytes: u64) -> bool {
    path.metadata()
        .is_ok_and(|it| it.len() == bytes && it.modified().ok() == Some(UNIX_EPOCH + MODIFIED))
}

impl Object {
    /// Writes this version into a new file, and returns the hash of its content.
    pub(super) fn download(&self, path: &Path) -> io::Result<[u8; 32]> {
        let mut file = File::options().write(true).create_new(true).mode(0o444).open(path)?;
        let (mut hasher, mut retries) = (blake3::Hasher::new(), 0);
        while hasher.count() < self.bytes {
            let before = hasher.count();
            match self.receive(&mut file, &mut hasher)? {
                Some(_) if hasher.count() > before => retries = 0,
                Some(interruption) if retries == RETRIES_MAX => return Err(interruption),
                _ => retries += 1,
            }
        }
        file.set_modified(UNIX_EPOCH + MODIFIED)?;
        Ok(hasher.finalize().into())
    }

    /// Appends what `file` lacks. Returns why the transfer broke off, if it can be continued.
    fn receive(
        &self,
        file: &mut File,
        hasher: &mut blake3::Hasher,
    ) -> io::Result<Option<io::Error>> {
        let (bucket, key) = self.bucket_and_key()?;
        let start = hasher.count();
        let range = (start > 0).then(|| ("range", format!("bytes={start}-")));
        let response = s3::get(bucket, key, range.as_slice())?;
        // Some gateways send another ETag than they list.
        let is_named = header(&response, "etag").is_some_and(|tag| self.is(self.bytes, tag));
        let check = || if is_named { Ok(()) } else { self.check_listing() };
        check()?;
        let continues = header(&response, "content-range")
            .is_some_and(|it| it.starts_with(&format!("bytes {start}-")));
        let skipped = match response.status().as_u16() {
            200 => start,
            206 if continues => 0,
            _ => return Err(io::Error::other("the store has sent another range than requested")),
        };
        let mut body = response.into_body().into_reader();
        let mut buffer = vec![0; 1 << 18];
        let mut interruption = io::copy(&mut (&mut body).take(skipped), &mut io::sink()).err();
        while interruption.is_none() {
            match body.read(&mut buffer) {
                Ok(0) if hasher.count() == self.bytes => break,
                Ok(0) => interruption = Some(ErrorKind::UnexpectedEof.into()),
                Ok(length) if hasher.count() + length as u64 > self.bytes => return Err(changed()),
                Ok(length) => {
                    file.write_all(&buffer[..length])?;
                    hasher.update(&buffer[..length]);
                }
                Err(error) => interruption = Some(error),
            }
        }
        check().map(|()| interruption)
    }

    fn check_listing(&self) -> io::Result<()> {
        let (bucket, key) = self.bucket_and_key()?;
        let mut is_listed = false;
        s3::list(bucket, key, |object| {
            is_listed |= object.key == key && self.is(object.size, &object.e_tag);
            Ok(())
        })?;
        if is_listed { Ok(()) } else { Err(changed()) }
    }

    fn is(&self, bytes: u64, e_tag: &str) -> bool {
        identity(&self.address, bytes, e_tag) == self.identity
    }

    fn bucket_and_key(&self) -> io::Result<(&str, &str)> {
        let parts = self.address.strip_prefix(S3).and_then(|path| path.split_once('/'));
        parts.ok_or_else(|| io::Error::other("expected s3://bucket/file"))
    }
}

fn changed() -> io::Error {
    io::Error::other("it has changed since the study started")
}

//! The bytes of a checkpoint: its header and its files, one after another.

use super::content::{Content, is_change};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use wallaby_executor::Part;

pub(crate) struct Stream {
    /// Each with the position of its end.
    files: Vec<(u64, String, Content)>,
    position: u64,
    /// The file whose change has made a read fail.
    pub(crate) changed: Option<String>,
}

impl Stream {
    pub(super) fn new(header: Vec<u8>, files: Vec<(String, Content)>) -> Self {
        let all = [(String::new(), Content::Memory(header.into()))].into_iter().chain(files);
        let files = all.scan(0, |end, (path, content)| {
            *end += content.len();
            Some((*end, path, content))
        });
        Self { files: files.collect(), position: 0, changed: None }
    }

    /// A part for each large file, and one for each run of small ones.
    pub(crate) fn parts(&self) -> Vec<Part> {
        let is_small = |content: &Content| !matches!(content, Content::Large(_));
        let runs = self.files.chunk_by(|a, b| is_small(&a.2) && is_small(&b.2));
        runs.map(|run| (run.iter().map(|file| file.2.len()).sum(), run[0].2.version())).collect()
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let index = self.files.partition_point(|(end, ..)| *end <= self.position);
        let Some((end, path, content)) = self.files.get(index) else { return Ok(0) };
        let read = content.read_at(buffer, self.position + content.len() - end);
        if read.as_ref().is_err_and(is_change) {
            self.changed = Some(path.clone());
        }
        let length = read?.len();
        self.position += length as u64;
        Ok(length)
    }
}

impl Seek for Stream {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let SeekFrom::Start(position) = to else { return Err(ErrorKind::Unsupported.into()) };
        self.position = position;
        Ok(position)
    }
}

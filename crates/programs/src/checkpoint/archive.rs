//! Reads a stored checkpoint from front to back. The caller has verified its digest.

use super::{HEADER_BYTES_MAX, HOP_KEY, KEY, OVERWRITTEN, unreadable};
use crate::private_directory::PREFIX;
use crate::{Error, is_inside};
use safetensors::tensor::Metadata;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufReader, ErrorKind, Read};
use std::mem::take;
use wallaby_contract::{Header, Layout};

const BUFFER_BYTES: usize = 1 << 20;

/// Which version of a program's files is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Moment {
    /// As they were at the last report, plus those created after it.
    Report,
    /// The newest.
    End,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedFile {
    /// Relative, and inside its folder.
    pub path: String,
    /// From the start of the checkpoint.
    pub offset: u64,
    pub bytes: u64,
}

/// A checkpoint whose header has been read.
pub struct Archive<R> {
    pub header: Header,
    /// By path.
    pub files: Vec<SavedFile>,
    /// See [`super::Checkpoint::hop`].
    pub(crate) hop: Option<String>,
    source: R,
    position: u64,
}

impl<R: Read> Archive<R> {
    /// A safetensors file starts with the length of its JSON header, as eight little-endian bytes.
    pub fn open(mut source: R, moment: Moment) -> Result<Self, Error> {
        let foreign = || unreadable("it is not a checkpoint of user code");
        let mut length = [0; 8];
        source.read_exact(&mut length).map_err(unreadable)?;
        let length = u64::from_le_bytes(length);
        if length > HEADER_BYTES_MAX {
            return Err(foreign());
        }
        let json = BufReader::new(source.by_ref().take(length));
        let metadata: Metadata = serde_json::from_reader(json).map_err(unreadable)?;
        let own = metadata.metadata().as_ref().and_then(|all| all.get(KEY)).ok_or_else(foreign)?;
        let header = serde_json::from_str(own).map_err(unreadable)?;
        let hop = metadata.metadata().as_ref().and_then(|all| all.get(HOP_KEY)).cloned();
        let position = 8 + length;
        let mut files = BTreeMap::new();
        for (name, info) in metadata.tensors() {
            let earlier = name.strip_prefix(OVERWRITTEN);
            let path = earlier.unwrap_or(&name).to_owned();
            if !is_inside(&path) {
                return Err(unreadable(format!("{path:?} is outside its folder")));
            }
            let is_wanted = if earlier.is_some() {
                moment == Moment::Report
            } else {
                !files.contains_key(&path)
            };
            if is_wanted {
                let (start, end) = info.data_offsets;
                let offset = position.saturating_add(start as u64);
                files.insert(path.clone(), SavedFile { path, offset, bytes: (end - start) as u64 });
            }
        }
        Ok(Self { header, files: files.into_values().collect(), hop, source, position })
    }

    /// Gives the files the paths that their program has used, in `$WALLABY_FOLDER` or in the project. If both have
    /// an entry of some name, the project's is in `project/`.
    #[must_use]
    pub fn merged(mut self) -> Self {
        let Layout { links, executables, .. } = &mut self.header.layout;
        let top = |path: &str| path.split('/').next().unwrap_or_default().to_owned();
        let paths = self.files.iter().map(|it| &it.path).chain(links.keys());
        let taken: BTreeSet<String> = paths.map(|it| top(it)).collect();
        let rename =
            |path: String| match path.strip_prefix(PREFIX).and_then(|it| it.strip_prefix('/')) {
                Some(own) if taken.contains(&top(own)) => format!("project/{own}"),
                Some(own) => own.to_owned(),
                None => path,
            };
        *links = take(links).into_iter().map(|(path, link)| (rename(path), link)).collect();
        *executables = take(executables).into_iter().map(rename).collect();
        self.files.iter_mut().for_each(|it| it.path = rename(take(&mut it.path)));
        self.files.sort_by(|a, b| a.path.cmp(&b.path));
        self
    }

    /// Passes each file to `write`, which must read it to its end.
    pub fn unpack(
        mut self,
        mut write: impl FnMut(&str, &mut dyn Read) -> io::Result<()>,
    ) -> io::Result<()> {
        self.files.sort_by_key(|file| (file.offset, file.bytes));
        let mut source = BufReader::with_capacity(BUFFER_BYTES, self.source);
        for file in &self.files {
            io::copy(&mut source.by_ref().take(file.offset - self.position), &mut io::sink())?;
            let mut content = source.by_ref().take(file.bytes);
            write(&file.path, &mut content)?;
            if content.limit() > 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            self.position = file.offset + file.bytes;
        }
        Ok(())
    }

    /// All files in memory, by path.
    pub fn load(self) -> io::Result<BTreeMap<String, Vec<u8>>> {
        let mut all: BTreeMap<String, Vec<u8>> = BTreeMap::new();
        self.unpack(|path, content| {
            content.read_to_end(all.entry(path.to_owned()).or_default()).map(drop)
        })?;
        Ok(all)
    }
}

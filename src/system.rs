//! Thin layers over the operating system: atomic files, temporary folders, signals and `exec`.

pub(crate) mod atomic_file;
pub(crate) mod open_files;
pub(crate) mod reexec;
pub(crate) mod scratch;
pub(crate) mod signals;
pub(crate) mod stderr;
pub(crate) mod version;

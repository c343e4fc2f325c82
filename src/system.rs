//! Thin layers over the operating system: atomic files, temporary folders, signals and `exec`.

pub(crate) mod anew;
pub(crate) mod scratch;
pub(crate) mod signals;
pub(crate) mod stderr;
pub(crate) mod version;
pub(crate) mod whole_file;

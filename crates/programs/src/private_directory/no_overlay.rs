//! Only Linux has overlay mounts.

use super::Plan;
use crate::Hosting;
use crate::workspace::Workspace;
use std::io;
use std::path::Path;
use std::process::Command;

#[derive(Debug)]
pub(super) enum Overlay {}

pub(super) fn is_possible(_: &Path, _: &Workspace, _: &Hosting) -> bool {
    false
}

impl Overlay {
    pub(super) fn prepare(_: &Plan<'_>, _: &Workspace, _: &Hosting) -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(super) fn mount_in(&self, _: &mut Command) {
        match *self {}
    }
}

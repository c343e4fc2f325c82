//! Starts cluster nodes: one from its configuration, or several on this machine for development.

pub(crate) mod address;
pub(crate) mod create;
mod data_roots;
#[cfg(unix)]
pub(crate) mod dev;
mod gpu_share;
pub(crate) mod hosts;
mod interpreter;
mod programs;
pub(crate) mod serve;
mod webhooks;

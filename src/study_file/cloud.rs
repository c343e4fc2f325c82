//! The clouds whose preemption notice a run or a node can watch.

use super::field::EnumNames;

/// A value of `run.notice` or `node.notice`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cloud {
    /// Amazon EC2.
    Ec2,
    /// Microsoft Azure.
    Azure,
    /// Google Compute Engine.
    Gce,
}

pub(crate) const CLOUDS: &EnumNames<Cloud> =
    &[("ec2", Cloud::Ec2), ("azure", Cloud::Azure), ("gce", Cloud::Gce)];

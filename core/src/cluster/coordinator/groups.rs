//! The groups of consecutive partitions that are placed together.

use crate::cluster::placement::Placement;
use crate::record::{Blob, Creation, Manifest, parts_of};
use std::ops::Range;

/// A study's partitions in groups. A node holds all of a group, or none of it.
pub(super) struct Groups<'a> {
    manifest: &'a Manifest,
    ranges: Vec<Range<u32>>,
}

impl<'a> Groups<'a> {
    /// A visit stays whole if its code may need all shards at once. A function that turns out to need
    /// that can fetch cached shards on any node, so those are split until it `takes_whole_visits`.
    pub(super) fn of(creation: &'a Creation, takes_whole_visits: bool) -> Self {
        let Creation { spec, manifest, .. } = creation;
        let (workload, visits) = (spec.workload(), manifest.shares().concat());
        let is_whole = takes_whole_visits
            || workload.is_hopping_command()
            || workload.is_hopping_function() && !manifest.is_cached();
        let ranges = if is_whole && !visits.is_empty() {
            visits
        } else if visits.is_empty() || manifest.is_in_place() && !manifest.is_cached() {
            (0..manifest.partitions.len() as u32).map(|index| index..index + 1).collect()
        } else {
            visits.into_iter().flat_map(parts_of).collect()
        };
        Self { manifest, ranges }
    }

    pub(super) fn len(&self) -> usize {
        self.ranges.len()
    }

    pub(super) fn partitions(&self, group: usize) -> Range<u32> {
        self.ranges[group].clone()
    }

    /// The group that has this partition.
    pub(super) fn containing(&self, partition: u32) -> Option<usize> {
        Some(self.ranges.partition_point(|range| range.end <= partition))
            .filter(|it| *it < self.len())
    }

    pub(super) fn blobs(&self, group: usize) -> impl Iterator<Item = &'a Blob> + Clone + use<'a> {
        let manifest = self.manifest;
        self.partitions(group).flat_map(move |index| manifest.partition(index as usize))
    }

    pub(super) fn sizes(&self) -> Vec<u64> {
        let bytes = |index: u32| self.manifest.partitions[index as usize].bytes;
        self.ranges.iter().map(|range| range.clone().map(bytes).sum()).collect()
    }

    /// The holders of each group, from those of each partition.
    pub(super) fn collapse(&self, placement: &Placement) -> Placement {
        let holders = |range: &Range<u32>| placement.get(range.start as usize).cloned();
        self.ranges.iter().map(|range| holders(range).unwrap_or_default()).collect()
    }

    /// The holders of each partition, from those of each group.
    pub(super) fn expand(&self, placement: Placement) -> Placement {
        let groups = placement.into_iter().zip(&self.ranges);
        groups.flat_map(|(holders, range)| std::iter::repeat_n(holders, range.len())).collect()
    }
}

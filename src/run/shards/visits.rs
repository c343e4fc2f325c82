//! Orders a study's shards into visits, and checks that the nodes' caches can hold what they must.

use super::{MatchedFile, data_key_error};
use crate::error::Error;
use crate::format::text::{bytes_text, truncated_list};
use crate::study_file::StudyFile;
use std::collections::{BTreeMap, BTreeSet};
use wallaby_data::shards::{Arranged, Placed, Visits, plan_visits, source_of};

/// Code that takes a visit at once repeats all of it after a crash. This much trains for about ten minutes.
const VISIT_BYTES_MAX: u64 = 128_000_000_000;

/// A machine that trains.
pub(crate) struct Trainer {
    pub(crate) name: String,
    pub(crate) slots: u32,
    /// What its cache can hold, if the shards stay in their store.
    pub(crate) cache_bytes: Option<u64>,
}

fn bytes_of(shards: &[MatchedFile]) -> u64 {
    shards.iter().map(|shard| shard.bytes).sum()
}

/// Reorders the partitions if the study has `data.visits`, and returns the visits' lengths for each node's
/// share. `holders` gives the indices of the `trainers` that have a file, or `None` if any may get it.
pub(crate) fn plan(
    file: &StudyFile,
    shards: &mut Arranged<MatchedFile>,
    trainers: &[Trainer],
    holders: impl Fn(&MatchedFile) -> Option<Vec<usize>>,
    warnings: &mut Vec<String>,
) -> Option<Vec<Vec<u32>>> {
    let visits = file.data.visits?;
    let all = || (0..trainers.len()).collect();
    let nodes: Vec<Vec<usize>> =
        shards.partitions.iter().map(|files| holders(&files[0]).unwrap_or_else(all)).collect();
    let placed = shards.partitions.iter().zip(&nodes);
    let placed: Vec<Placed<'_>> = placed
        .map(|(files, nodes)| Placed { name: &files[0].name, bytes: bytes_of(files), nodes })
        .collect();
    let may_take_whole = file.workload().hops_with_folder();
    let held_out = bytes_of(&shards.validation) + bytes_of(&shards.test);
    let largest = placed.iter().map(|shard| shard.bytes).max().unwrap_or(0);
    // A visit may be one shard longer than planned.
    let capacity = |it: &Trainer| {
        Some(
            (it.cache_bytes?.checked_sub(held_out)? / u64::from(it.slots.max(1)))
                .saturating_sub(largest),
        )
    };
    let capacities = trainers.iter().filter(|_| may_take_whole).filter_map(capacity);
    let bytes_max = capacities.fold(VISIT_BYTES_MAX, u64::min);
    let slots: Vec<u32> = trainers.iter().map(|trainer| trainer.slots).collect();
    let shares = plan_visits(&placed, &slots, (visits, bytes_max), file.data.spec.seed);
    warnings.extend(unmixed_sources(&placed).filter(|_| visits == Visits::Auto));
    let mut partitions = std::mem::take(&mut shards.partitions);
    let order = shares.iter().flatten().flatten();
    shards.partitions = order.map(|index| std::mem::take(&mut partitions[*index])).collect();
    Some(
        shares.iter().map(|share| share.iter().map(|visit| visit.len() as u32).collect()).collect(),
    )
}

/// A warning if some nodes lack a source that has enough shards for all.
fn unmixed_sources(shards: &[Placed<'_>]) -> Option<String> {
    let places: BTreeSet<&[usize]> = shards.iter().map(|shard| shard.nodes).collect();
    let mut sources: BTreeMap<String, Vec<&Placed<'_>>> = BTreeMap::new();
    for shard in shards {
        sources.entry(source_of(shard.name)).or_default().push(shard);
    }
    let is_apart = |shards: &&Vec<&Placed<'_>>| {
        let found: BTreeSet<&[usize]> = shards.iter().map(|shard| shard.nodes).collect();
        shards.len() >= places.len() && 2 * found.len() <= places.len()
    };
    let apart: Vec<&str> = sources.values().filter(is_apart).map(|shards| shards[0].name).collect();
    (!apart.is_empty()).then(|| {
        format!(
            "shards named like {} are on only some nodes, so a trial trains on them in a row; if their rows \
             differ from the others', spread them over the nodes, or set data.visits = {} for shorter visits",
            truncated_list(apart),
            (8 * places.len()).min(shards.len())
        )
    })
}

/// Fails unless some trainer's cache can hold a unit's shards beside the held-out ones, and warns of those
/// that cannot.
pub(crate) fn require_space(
    file: &StudyFile,
    (shards, visits): (&Arranged<MatchedFile>, Option<&Vec<Vec<u32>>>),
    trainers: &[Trainer],
    warnings: &mut Vec<String>,
) -> Result<(), Error> {
    let mut sizes = shards.partitions.iter().map(|files| bytes_of(files));
    let (unit, what) = match visits.filter(|_| file.workload().is_hopping_command()) {
        Some(visits) => {
            let visits = visits.iter().flatten();
            (visits.map(|length| sizes.by_ref().take(*length as usize).sum()).max(), "visit")
        }
        None => (
            sizes.max(),
            if file.stated.contains("data.partitions") { "partition" } else { "shard" },
        ),
    };
    let (unit, held_out) =
        (unit.unwrap_or(0), bytes_of(&shards.validation) + bytes_of(&shards.test));
    let too_small = trainers.iter().filter_map(|it| Some((it.cache_bytes?, &it.name)));
    let too_small: Vec<_> = too_small.filter(|(bytes, _)| *bytes < unit + held_out).collect();
    let Some((capacity, name)) = too_small.iter().max() else { return Ok(()) };
    let (key, remedy) = match what {
        _ if held_out > unit => ("validation", "hold out fewer shards"),
        "visit" => ("visits", "raise data.visits"),
        "partition" => ("partitions", "raise data.partitions"),
        _ => ("path", "write smaller shards"),
    };
    let problem = format!(
        "training needs {} of disk at once, {} for the largest {what} and {} for the held-out shards, but \
         {name} has room for {}; free some space, or {remedy}",
        bytes_text(unit + held_out),
        bytes_text(unit),
        bytes_text(held_out),
        bytes_text(*capacity),
    );
    if too_small.len() == trainers.len() {
        return Err(data_key_error(file, key, problem));
    }
    warnings.push(format!("some nodes cannot take part: {problem}"));
    Ok(())
}

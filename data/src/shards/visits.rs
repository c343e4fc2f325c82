//! Orders training shards so that a trial reads all that are on one node in a row, with their sources mixed.

use crate::partition::shuffle::permutation;
use std::collections::BTreeMap;

/// How many visits an epoch has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Visits {
    /// One for each node, unless that would be too large.
    Auto,
    Count(u32),
}

/// A training shard with its companions.
#[derive(Debug, Clone, Copy)]
pub struct Placed<'a> {
    pub name: &'a str,
    pub bytes: u64,
    /// The nodes that have it, or else that may get it, by index.
    pub nodes: &'a [usize],
}

/// Divides `shards` into nodes' shares, and those into visits. Returns their indices.
///
/// `slots` has each node's weight. With [`Visits::Auto`], a visit has about `bytes_max` at most.
pub fn plan_visits(
    shards: &[Placed<'_>],
    slots: &[u32],
    (visits, bytes_max): (Visits, u64),
    seed: [u8; 32],
) -> Vec<Vec<Vec<usize>>> {
    let mut groups: BTreeMap<&[usize], Vec<usize>> = BTreeMap::new();
    let order = permutation(shards.len(), blake3::derive_key("wallaby visits 1", &seed));
    for index in order.into_iter().map(|it| it as usize) {
        groups.entry(shards[index].nodes).or_default().push(index);
    }
    let bytes_of = |indices: &[usize]| indices.iter().map(|it| shards[*it].bytes).sum::<u64>();
    let total: u64 = shards.iter().map(|shard| shard.bytes).sum();
    let mut memberships = vec![0u32; slots.len()];
    groups.keys().copied().flatten().for_each(|node| memberships[*node] += 1);
    let mut shares = Vec::new();
    for (nodes, members) in groups {
        let mixed = mixed(shards, members);
        let equal = |count: f64| vec![1; (count.round() as usize).max(1)];
        let weights = match visits {
            Visits::Count(count) => {
                equal(f64::from(count) * bytes_of(&mixed) as f64 / total as f64)
            }
            Visits::Auto
                if !nodes.is_empty() && nodes.iter().all(|node| memberships[*node] == 1) =>
            {
                nodes.iter().map(|node| slots[*node].max(1)).collect()
            }
            // A node that has several groups is split between them.
            Visits::Auto => {
                equal(nodes.iter().map(|node| 1.0 / f64::from(memberships[*node])).sum())
            }
        };
        for share in cut(shards, &mixed, &weights) {
            let count = if visits == Visits::Auto {
                bytes_of(&share).div_ceil(bytes_max.max(1))
            } else {
                1
            };
            shares.push(cut(shards, &share, &vec![1; (count as usize).clamp(1, share.len())]));
        }
    }
    shares
}

/// A shard's folder, and its name without numbers.
pub fn source_of(name: &str) -> String {
    let (folder, file) = name.split_at(name.rfind('/').map_or(0, |slash| slash + 1));
    format!("{folder}{}", file.replace(|it: char| it.is_ascii_digit(), ""))
}

/// Spreads each source evenly over the order. `members` are in random order.
fn mixed(shards: &[Placed<'_>], members: Vec<usize>) -> Vec<usize> {
    let mut sources: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    for (rank, index) in members.iter().enumerate() {
        sources.entry(source_of(shards[*index].name)).or_default().push(rank);
    }
    let mut places = Vec::new();
    for ranks in sources.values() {
        let offset = ranks[ranks.len() / 2] as f64 / members.len() as f64;
        let place =
            |(at, rank): (usize, &usize)| ((at as f64 + offset) / ranks.len() as f64, *rank);
        places.extend(ranks.iter().enumerate().map(place));
    }
    places.sort_by(|a, b| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1)));
    places.into_iter().map(|(_, rank)| members[rank]).collect()
}

/// Cuts `order` into runs whose bytes follow `weights`. None is empty.
fn cut(shards: &[Placed<'_>], order: &[usize], weights: &[u32]) -> Vec<Vec<usize>> {
    let weights = &weights[..weights.len().min(order.len())];
    let bytes = |index: &usize| u128::from(shards[*index].bytes);
    let (total, whole) = (
        order.iter().map(bytes).sum::<u128>(),
        weights.iter().map(|it| u128::from(*it)).sum::<u128>(),
    );
    let mut runs: Vec<Vec<usize>> = Vec::new();
    let (mut passed, mut weight) = (0, 0);
    for (at, index) in order.iter().enumerate() {
        let is_full = (2 * passed + bytes(index)) * whole > 2 * total * weight;
        let lacking = weights.len() - runs.len();
        if lacking > 0 && (is_full || runs.is_empty() || order.len() - at == lacking) {
            weight += u128::from(weights[runs.len()]);
            runs.push(Vec::new());
        }
        runs.last_mut().expect("the first shard starts a run").push(*index);
        passed += bytes(index);
    }
    runs
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(
        names: &[String],
        nodes: &[&[usize]],
        slots: &[u32],
        how: (Visits, u64),
    ) -> Vec<Vec<Vec<usize>>> {
        let placed = names.iter().zip(nodes.iter().cycle()).map(|(name, nodes)| Placed {
            name,
            bytes: 10,
            nodes,
        });
        let shares = plan_visits(&placed.collect::<Vec<_>>(), slots, how, [1; 32]);
        let mut all = shares.concat().concat();
        all.sort_unstable();
        assert_eq!(all, (0..names.len()).collect::<Vec<_>>());
        shares
    }

    fn lengths(shares: &[Vec<Vec<usize>>]) -> Vec<Vec<usize>> {
        shares.iter().map(|share| share.iter().map(Vec::len).collect()).collect()
    }

    fn numbered(source: &str, count: usize) -> Vec<String> {
        (0..count).map(|number| format!("{source}{number}.tar")).collect()
    }

    const AUTO: (Visits, u64) = (Visits::Auto, u64::MAX);

    #[test]
    fn each_visit_has_its_part_of_every_source() {
        let names =
            [numbered("web/", 48), numbered("books/", 8), numbered("web/code-", 8)].concat();
        for visit in plan(&names, &[&[0, 1, 2, 3]], &[1; 4], AUTO).concat() {
            let count = |start| visit.iter().filter(|it| names[**it].starts_with(start)).count();
            assert_eq!((visit.len(), count("books"), count("web/code")), (16, 2, 2));
        }
    }

    #[test]
    fn shares_follow_the_slots_and_visits_the_limit() {
        let names = numbered("", 40);
        assert_eq!(lengths(&plan(&names, &[&[0, 1]], &[3, 1], AUTO)), [[30], [10]]);
        assert_eq!(
            lengths(&plan(&names, &[&[0, 1]], &[3, 1], (Visits::Auto, 100))),
            [vec![10; 3], vec![10]]
        );
        assert_eq!(lengths(&plan(&names, &[&[0, 1]], &[3, 1], (Visits::Count(5), 1))), [[8]; 5]);
        assert_eq!(
            lengths(&plan(&names[..2], &[&[0, 1, 2]], &[1; 3], (Visits::Auto, 1))),
            [[1]; 2]
        );
    }

    #[test]
    fn a_visit_stays_on_the_nodes_that_have_its_shards() {
        let ring: [&[usize]; 3] = [&[0, 1], &[1, 2], &[0, 2]];
        let shares = plan(&numbered("", 30), &ring, &[1; 3], AUTO);
        assert_eq!(lengths(&shares), [[10]; 3]);
        assert!(shares.concat().iter().all(|visit| visit.iter().all(|it| it % 3 == visit[0] % 3)));
    }
}

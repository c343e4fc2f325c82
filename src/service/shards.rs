//! Finds a study's shards on a cluster's nodes, which hash them where they are or list them in
//! S3. Files that only the submitter has are uploaded like other data.

use super::Service;
use crate::api::roles::Operation;
use crate::cluster::{Client, block_on};
use crate::error::Error;
use crate::format::text::truncated_list;
use crate::run::shards::visits::{self, Trainer};
use crate::run::shards::{
    HashedShard, LocalShards, MatchedFile, Matches, Objects, StudyShards, arrange, data_key_error,
};
use crate::study_file::StudyFile;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::task::JoinSet;
use wallaby_actors::cluster::api_types::{NodeInfo, NodeState, ShardsRequest, ShardsResponse};
use wallaby_core::ids::Digest;
use wallaby_core::record::{Manifest, StorePrefixes};
use wallaby_data::shards::{Arranged, full_name, is_s3};

/// A node's name and a pattern.
type NodePattern = (String, String);

/// For each pattern and shard name: the nodes that can read it, and whether each already holds it.
type Readers = BTreeMap<(String, String), Vec<(String, bool)>>;

impl Service {
    /// With a `stored` manifest the study already exists, so an unreachable shard will be detected as a
    /// change.
    pub(super) fn find_shards(
        &self,
        file: &StudyFile,
        stored: Option<&Manifest>,
    ) -> Result<StudyShards, Error> {
        let client = self.client(Operation::BeginStudy)?;
        let (down, nodes): (Vec<NodeInfo>, _) =
            block_on(client.nodes())?.into_iter().partition(|node| node.state == NodeState::Left);
        let mut local = LocalShards::default();
        let mut readers = Readers::new();
        let mut warnings = Vec::new();
        let mut notes = Vec::new();
        let mut objects = Objects::default();
        let mut cache_bytes = BTreeMap::new();
        let mut arranged = arrange(file, &mut warnings, |key, pattern| {
            let failed = |why: String| data_key_error(file, key, format!("{pattern}: {why}"));
            let requests =
                nodes.iter().map(|node| ((node.name.clone(), pattern.to_owned()), Vec::new()));
            let responses = query_nodes(client, requests.collect()).map_err(failed)?;
            let (mut sizes, mut matched): Matches = Default::default();
            let is_allowed = responses.values().any(|response| response.allowed);
            for ((node, _), response) in responses {
                matched.extend(response.matched);
                cache_bytes.extend(response.cache_bytes.map(|bytes| (node.clone(), bytes)));
                for shard in response.shards {
                    objects.0.extend(shard.e_tag.map(|it| (full_name(pattern, &shard.name), it)));
                    let others =
                        readers.entry((pattern.to_owned(), shard.name.clone())).or_default();
                    if sizes
                        .insert(shard.name.clone(), shard.bytes)
                        .is_some_and(|bytes| bytes != shard.bytes)
                    {
                        return Err(failed(mismatch_message(&shard.name, &others[0].0, &node)));
                    }
                    others.push((node.clone(), shard.digest.is_some()));
                }
            }
            if is_s3(pattern) && is_allowed {
                return Ok((sizes, matched));
            }
            if !sizes.is_empty()
                && !down.is_empty()
                && stored.is_none()
                && pattern.contains(['*', '?', '[']) | !pattern.contains('{')
            {
                return Err(failed(format!(
                    "{} may have more shards, and is down; start it, remove it with `wallaby members \
                     remove`, or name all shards with braces, such as train-{{000..127}}.tar",
                    truncated_list(down.iter().map(|node| &node.name))
                )));
            }
            let (local_sizes, local_matched) = match local.list(pattern) {
                Err(_) if !sizes.is_empty() => Matches::default(),
                listing => listing.map_err(failed)?,
            };
            let uploads: Vec<&String> =
                local_sizes.keys().filter(|name| !sizes.contains_key(*name)).collect();
            if !uploads.is_empty() && (is_s3(pattern) || !sizes.is_empty()) {
                notes.push(format!(
                    "no node has these under node.data_roots, so they are uploaded from here: {}",
                    truncated_list(uploads)
                ));
            }
            for (name, bytes) in local_sizes {
                if *sizes.entry(name.clone()).or_insert(bytes) != bytes {
                    return Err(failed(mismatch_message(&name, "this machine", "the nodes")));
                }
            }
            Ok((sizes, &matched | &local_matched))
        })?;
        warnings.extend(notes);
        let nodes_of =
            |shard: &MatchedFile| readers.get(&(shard.pattern.clone(), shard.name.clone()));
        let trainers: Vec<&NodeInfo> = nodes.iter().filter(trains).collect();
        let holders = |shard: &MatchedFile| -> Option<Vec<usize>> {
            let readers = nodes_of(shard)?;
            let reads = |at: &usize| readers.iter().any(|(node, _)| *node == trainers[*at].name);
            Some((0..trainers.len()).filter(reads).collect())
        };
        // A node without access to the store can train only on copies from the others.
        let all_read =
            |shard: &MatchedFile| holders(shard).is_some_and(|it| it.len() == trainers.len());
        let is_cached = match stored {
            Some(manifest) => manifest.is_cached(),
            None => !trainers.is_empty() && all_read(&arranged.partitions[0][0]),
        };
        let mut store = objects.prefixes(&arranged).filter(|_| is_cached);
        if let Some(store) = &mut store {
            let stored = stored.and_then(|it| it.shards.as_ref()?.store.as_ref());
            let stays = stored
                .map_or_else(|| all_read(&arranged.validation[0]), |it| it.validation.is_some());
            store.validation.take_if(|_| !stays);
        }
        let trainer = |node: &&NodeInfo| Trainer {
            name: node.name.clone(),
            slots: node.slots,
            cache_bytes: cache_bytes.get(&node.name).copied().filter(|_| store.is_some()),
        };
        let planned: Vec<Trainer> = trainers.iter().map(trainer).collect();
        let on_disk = |shard: &MatchedFile| holders(shard).filter(|_| !is_s3(&shard.pattern));
        let visits = visits::plan(file, &mut arranged, &planned, on_disk, &mut warnings);
        if stored.is_none() {
            visits::require_space(file, (&arranged, visits.as_ref()), &planned, &mut warnings)?;
        }
        let responses = query_nodes(client, assign(&arranged, store.as_ref(), &readers, &nodes))
            .map_err(|why| data_key_error(file, "path", why))?;
        let mut digests: BTreeMap<(&str, &str), (&str, Digest)> = BTreeMap::new();
        for ((node, pattern), response) in &responses {
            for shard in &response.shards {
                let Some(digest) = shard.digest.as_deref().and_then(Digest::from_hex) else {
                    continue;
                };
                let (first, known) =
                    *digests.entry((pattern, &shard.name)).or_insert((node, digest));
                if known != digest {
                    return Err(data_key_error(
                        file,
                        "path",
                        mismatch_message(&shard.name, first, node),
                    ));
                }
            }
        }
        let shards = objects.identify(&arranged, store.as_ref(), |found| {
            match digests.get(&(&*found.pattern, &*found.name)) {
                Some((_, digest)) => Ok(HashedShard {
                    matched: found.clone(),
                    digest: *digest,
                    content: *digest,
                    path: None,
                }),
                None => local.hash(file, found),
            }
        })?;
        let in_place = shards.partitions.iter().flatten().any(|shard| shard.path.is_none());
        // The store counts as a copy.
        let needs_no_copy = store.is_some() || in_place && !is_s3(&file.data.spec.source.path);
        let replicas = file.data.replicas.or(needs_no_copy.then_some(1));
        Ok(StudyShards { shards, in_place, replicas, visits, store, warnings }.noting_duplicates())
    }
}

pub(super) fn trains(node: &&NodeInfo) -> bool {
    node.programs.is_some() && node.slots > 0 && node.state != NodeState::Draining
}

fn mismatch_message(name: &str, one: &str, other: &str) -> String {
    format!(
        "shard {name} differs between {one} and {other}; remove the outdated copy, or give different shards different names"
    )
}

/// Decides which shards each node registers. A file goes to every node that has it. An S3 object
/// goes to a node that already holds it, or else partitions are spread in proportion to the nodes'
/// slots. What stays in the `store` is not registered.
fn assign(
    arranged: &Arranged<MatchedFile>,
    store: Option<&StorePrefixes>,
    readers: &Readers,
    nodes: &[NodeInfo],
) -> BTreeMap<NodePattern, Vec<String>> {
    let slots = nodes
        .iter()
        .filter(trains)
        .flat_map(|node| std::iter::repeat_n(&node.name, node.slots as usize));
    let slots: Vec<&String> = slots.collect();
    let held_out = [&arranged.validation, &arranged.test];
    let mut requests: BTreeMap<NodePattern, Vec<String>> = BTreeMap::new();
    let staying =
        store.map_or(0, |it| arranged.partitions.len() + usize::from(it.validation.is_some()));
    for (index, shards) in arranged.partitions.iter().chain(held_out).enumerate().skip(staying) {
        for MatchedFile { pattern, name, .. } in shards {
            let Some(all) = readers.get(&(pattern.clone(), name.clone())) else { continue };
            let mut chosen: BTreeSet<&String> = all.iter().map(|(node, _)| node).collect();
            if is_s3(pattern) {
                let eligible: Vec<&String> =
                    slots.iter().copied().filter(|node| chosen.contains(node)).collect();
                let turn = eligible.get(
                    index * eligible.len() / arranged.partitions.len() % eligible.len().max(1),
                );
                let holder = all.iter().find(|(_, holds)| *holds).map(|(node, _)| node);
                chosen = [holder.or(turn.copied()).unwrap_or(&all[0].0)].into();
            }
            for node in chosen {
                requests.entry((node.clone(), pattern.clone())).or_default().push(name.clone());
            }
        }
    }
    requests
}

/// Sends all requests concurrently, and waits until every node is done.
fn query_nodes(
    client: &Arc<Client>,
    requests: BTreeMap<NodePattern, Vec<String>>,
) -> Result<BTreeMap<NodePattern, ShardsResponse>, String> {
    block_on(async {
        let mut in_flight = JoinSet::new();
        for (target, register) in requests {
            let client = Arc::clone(client);
            let request = ShardsRequest { pattern: target.1.clone(), register };
            in_flight.spawn(async move {
                client.shards(&target.0, &request).await.map(|response| (target, response))
            });
        }
        in_flight
            .join_all()
            .await
            .into_iter()
            .map(|response| response.map_err(|error| error.to_string()))
            .collect()
    })
}

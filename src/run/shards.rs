//! Finds the shards of a study with `data.format = "files"`, and assigns them to training,
//! validation and test.

mod companions;
mod objects;
pub(crate) mod visits;

pub(crate) use objects::Objects;

use crate::error::Error;
use crate::format::text::truncated_list;
use crate::run::launch::locate_data_error;
use crate::study_file::StudyFile;
use companions::Companions;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use visits::Trainer;
use wallaby_core::ids::Digest;
use wallaby_core::record::{self, Blob, Manifest, Shards, StorePrefixes};
use wallaby_data::diagnostic::counted;
use wallaby_data::shards::cache::ShardCache;
use wallaby_data::shards::{self, Arranged, full_name, natural_order, unmatched};
use wallaby_data::{DataError, Holdout, PartitionFile};

/// A file that one of a study's patterns matches.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MatchedFile {
    /// The key in `[data]`.
    pub(crate) key: &'static str,
    pub(crate) pattern: String,
    pub(crate) name: String,
    pub(crate) bytes: u64,
    is_companion: bool,
}

impl MatchedFile {
    pub(crate) fn path(&self) -> String {
        full_name(&self.pattern, &self.name)
    }
}

/// The sizes of a pattern's files by name, and the brace alternatives that match.
pub(crate) type Matches = (BTreeMap<String, u64>, BTreeSet<u32>);

/// A shard with its content hash, or the identity of its object.
pub(crate) struct HashedShard {
    pub(crate) matched: MatchedFile,
    pub(crate) digest: Digest,
    /// Equal for shards that are known to be identical.
    pub(crate) content: Digest,
    /// `None` if it is on a cluster's nodes, or stays in its store.
    pub(crate) path: Option<PathBuf>,
}

/// A study's shards.
pub(crate) struct StudyShards {
    pub(crate) shards: Arranged<HashedShard>,
    /// Whether they stay on the nodes that have them.
    pub(crate) in_place: bool,
    pub(crate) replicas: Option<u32>,
    /// As in [`Shards`].
    pub(crate) visits: Option<Vec<Vec<u32>>>,
    pub(crate) store: Option<StorePrefixes>,
    pub(crate) warnings: Vec<String>,
}

pub(crate) fn data_key_error(file: &StudyFile, key: &'static str, problem: String) -> Error {
    locate_data_error(file, DataError::Key { key, problem })
}

/// Lists each pattern with `list`, and assigns each file to a split.
pub(crate) fn arrange(
    file: &StudyFile,
    warnings: &mut Vec<String>,
    mut list: impl FnMut(&'static str, &str) -> Result<Matches, Error>,
) -> Result<Arranged<MatchedFile>, Error> {
    let spec = &file.data.spec;
    let mut companions = Companions::of(file);
    let mut matches = |key, source: &wallaby_data::Source| {
        let pattern = source.absolute().unwrap_or_else(|| source.path.clone());
        let (mut sizes, matched) = list(key, &pattern)?;
        companions.find(key, &pattern, &mut sizes, &mut list);
        let empty: Vec<String> =
            sizes.extract_if(.., |_, bytes| *bytes == 0).map(|entry| entry.0).collect();
        warnings.extend(
            (!empty.is_empty()).then(|| format!("skipped empty files: {}", truncated_list(&empty))),
        );
        if sizes.is_empty() {
            let hint = "`wallaby submit` also looks on a cluster's nodes, under node.data_roots";
            return Err(data_key_error(
                file,
                key,
                format!(
                    "{pattern} matches no file, expected a pattern such as shards/*.tar; {hint}"
                ),
            ));
        }
        let missing = unmatched(&pattern, &matched);
        if !missing.is_empty() && !std::path::Path::new(&pattern).exists() {
            return Err(data_key_error(
                file,
                key,
                format!("missing: {}", truncated_list(&missing)),
            ));
        }
        let to_match = |(name, bytes)| MatchedFile {
            key,
            pattern: pattern.clone(),
            name,
            bytes,
            is_companion: false,
        };
        let mut all: Vec<MatchedFile> = sizes.into_iter().map(to_match).collect();
        all.sort_by(|a, b| natural_order(&a.name, &b.name));
        Ok(all)
    };
    let mut training = matches("path", &spec.source)?;
    let mut held_out = |key, part: &Holdout| match part {
        Holdout::File(source) => matches(key, source),
        Holdout::Share(_) => Ok(Vec::new()),
    };
    let validation = held_out("validation", &spec.validation)?;
    let test = held_out("test", &spec.test)?;
    let held: BTreeSet<String> = validation.iter().chain(&test).map(MatchedFile::path).collect();
    warnings.extend(numbering_gap(training.iter().chain(&validation).chain(&test)));
    if training.iter().any(|shard| !held.contains(&shard.path())) {
        training.retain(|shard| !held.contains(&shard.path()));
    }
    let mut arranged = Arranged::new(spec, training, validation, test)
        .map_err(|error| locate_data_error(file, error))?;
    if let Some(bytes_max) = file.data.validation_max {
        arranged.cap_validation(bytes_max, spec.seed, |shard| shard.bytes);
    }
    if !file.stated.contains("data.validation") {
        let names = truncated_list(arranged.validation.iter().map(|shard| &shard.name));
        warnings.push(format!(
            "data.validation is not set, so these shards are held out for it: {names}"
        ));
    }
    let held_out = [&mut arranged.validation, &mut arranged.test];
    for group in arranged.partitions.iter_mut().chain(held_out) {
        *group =
            companions.with_shards(group).map_err(|why| data_key_error(file, "companions", why))?;
    }
    Ok(arranged)
}

/// A warning if otherwise consecutive shard numbers have a gap.
fn numbering_gap<'a>(shards: impl Iterator<Item = &'a MatchedFile>) -> Option<String> {
    let mut series: BTreeMap<(&str, usize, &str), BTreeSet<u64>> = BTreeMap::new();
    for MatchedFile { name, .. } in shards {
        // `train-00003-of-00016.tar` counts by its first number.
        let file = name.rfind('/').map_or(0, |slash| slash + 1);
        let Some(start) =
            name[file..].find(|c: char| c.is_ascii_digit()).map(|offset| file + offset)
        else {
            continue;
        };
        let end = name[start..].trim_start_matches(|c: char| c.is_ascii_digit());
        let digits = &name[start..name.len() - end.len()];
        series
            .entry((&name[..start], digits.len(), end))
            .or_default()
            .extend(digits.parse::<u64>());
    }
    series.iter().find_map(|((start, width, end), numbers)| {
        let first = *numbers.first()?;
        let last = *numbers.last()?;
        let is_dense = last - first < 3 * numbers.len() as u64 / 2;
        let holes = is_dense.then(|| (first..last).filter(|number| !numbers.contains(number)))?;
        let holes: Vec<String> =
            holes.map(|number| format!("{start}{number:0width$}{end}")).collect();
        (!holes.is_empty())
            .then(|| format!("the numbered shards have a gap: {}", truncated_list(&holes)))
    })
}

/// The matches of patterns on this machine.
#[derive(Default)]
pub(crate) struct LocalShards(BTreeMap<String, shards::Listing>);

impl LocalShards {
    pub(crate) fn list(&mut self, pattern: &str) -> Result<Matches, String> {
        let listing = shards::list(pattern, None)?;
        let sizes =
            listing.shards.values().map(|shard| (shard.name.clone(), shard.bytes)).collect();
        let matches = (sizes, listing.matched.clone());
        self.0.insert(pattern.to_owned(), listing);
        Ok(matches)
    }

    /// Hashes a file that [`LocalShards::list`] has listed.
    pub(crate) fn hash(&self, file: &StudyFile, found: &MatchedFile) -> Result<HashedShard, Error> {
        let opened = self.0[&found.pattern].shards[&found.name].open(None);
        let (path, digest) = opened
            .map_err(|why| data_key_error(file, found.key, format!("{}: {why}", found.path())))?;
        Ok(HashedShard {
            matched: found.clone(),
            digest: Digest(digest),
            content: Digest(digest),
            path: Some(path),
        })
    }

    fn objects(&self) -> Objects {
        let listed = self
            .0
            .iter()
            .flat_map(|(pattern, listing)| listing.shards.values().map(move |it| (pattern, it)));
        Objects(
            listed
                .filter_map(|(pattern, it)| {
                    Some((full_name(pattern, &it.name), it.e_tag()?.to_owned()))
                })
                .collect(),
        )
    }
}

impl StudyShards {
    /// Finds and hashes the shards on this machine. S3 objects are downloaded to the user's cache: with
    /// `data.visits` when a trial needs them, and otherwise now.
    pub(crate) fn find_local(file: &StudyFile) -> Result<Self, Error> {
        let mut local = LocalShards::default();
        let mut warnings = Vec::new();
        let list = |key, pattern: &str| {
            local
                .list(pattern)
                .map_err(|why| data_key_error(file, key, format!("{pattern}: {why}")))
        };
        let mut arranged = arrange(file, &mut warnings, list)?;
        let objects = local.objects();
        let store = objects
            .prefixes(&arranged)
            .filter(|_| file.data.visits.is_some() || file.data.is_cached);
        let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get() as u32);
        let here = [Trainer {
            name: "the cache on this machine".to_owned(),
            slots: file.run.slots.unwrap_or(cores),
            cache_bytes: store.is_some().then(|| ShardCache::of_user().capacity()),
        }];
        let visits = visits::plan(file, &mut arranged, &here, |_| None, &mut warnings);
        // The cache of this machine says nothing about a stored study's nodes.
        if !file.data.is_cached {
            visits::require_space(file, (&arranged, visits.as_ref()), &here, &mut warnings)?;
        }
        let shards =
            objects.identify(&arranged, store.as_ref(), |found| local.hash(file, found))?;
        let (in_place, replicas) =
            (store.is_some(), file.data.replicas.or(store.is_some().then_some(1)));
        Ok(Self { shards, in_place, replicas, visits, store, warnings }.noting_duplicates())
    }

    /// Adds a warning of shards that are identical.
    pub(crate) fn noting_duplicates(mut self) -> Self {
        let Self { shards, warnings, .. } = &mut self;
        let mut first = BTreeMap::new();
        let pairs = shards
            .all()
            .filter(|shard| !shard.matched.is_companion)
            .map(|shard| (*first.entry(shard.content).or_insert(&shard.matched), &shard.matched));
        let duplicates: Vec<_> = pairs.filter(|(a, b)| !std::ptr::eq(*a, *b)).collect();
        let duplicates = duplicates
            .iter()
            .map(|(a, b)| format!("{} (data.{}) and {} (data.{})", a.name, a.key, b.name, b.key));
        let duplicates: Vec<String> = duplicates.collect();
        warnings.extend((!duplicates.is_empty()).then(|| {
            format!(
                "identical shards count twice, and inflate the metrics if one is held out: {}",
                truncated_list(&duplicates)
            )
        }));
        self
    }

    /// The local files, and the manifest of all shards.
    pub(crate) fn manifest(&self) -> (Vec<PartitionFile>, Manifest) {
        let part = |hashed: &HashedShard| {
            Some(PartitionFile {
                path: hashed.path.clone()?,
                digest: hashed.digest.0,
                rows: 0,
                bytes: hashed.matched.bytes,
            })
        };
        let shard = |hashed: &HashedShard| record::Shard {
            name: hashed.matched.name.clone(),
            blob: Blob { digest: hashed.digest, rows: 0, bytes: hashed.matched.bytes },
        };
        let all = |shards: &Vec<HashedShard>| shards.iter().map(shard).collect();
        let Arranged { partitions, validation, test } = &self.shards;
        let shards = Shards {
            partitions: partitions.iter().map(all).collect(),
            validation: all(validation),
            test: all(test),
            in_place: self.in_place,
            replicas: self.replicas,
            visits: self.visits.clone(),
            store: self.store.clone(),
        };
        (self.shards.all().filter_map(part).collect(), Manifest::of_shards(shards))
    }
}

/// Shard counts and sizes per split, if the data is the user's own files.
pub(crate) fn summary(manifest: &Manifest, companions: &[String]) -> Option<String> {
    let shards = manifest.shards.as_ref().filter(|_| manifest.validation.rows == 0)?;
    let describe = |kind: &str, shards: Vec<&record::Shard>| {
        let megabytes = shards.iter().map(|shard| shard.blob.bytes).sum::<u64>() as f64 / 1e6;
        let count =
            shards.iter().filter(|it| !companions::has_suffix(&it.name, companions)).count();
        let count = counted(count as u64, &format!("{kind} shard"), &format!("{kind} shards"));
        (!shards.is_empty()).then(|| format!("{count} ({megabytes:.1} MB)"))
    };
    let parts = [
        describe("training", shards.partitions.iter().flatten().collect()),
        describe("validation", shards.validation.iter().collect()),
        describe("test", shards.test.iter().collect()),
    ];
    Some(parts.into_iter().flatten().collect::<Vec<_>>().join(", "))
}

/// Names the users' files that differ between two studies; `None` if none do.
pub(crate) fn differences(before: &Manifest, after: &Manifest) -> Option<String> {
    let files = |manifest: &Manifest| {
        summary(manifest, &[])?;
        let all =
            manifest.shards.as_ref()?.all().map(|shard| (shard.name.clone(), shard.blob.digest));
        Some(all.collect::<BTreeSet<_>>())
    };
    let before = files(before)?;
    let after = files(after)?;
    let names = |a: &BTreeSet<(String, Digest)>, b| {
        a.difference(b).map(|entry| entry.0.clone()).collect::<BTreeSet<_>>()
    };
    let gone = names(&before, &after);
    let new = names(&after, &before);
    let kinds = [("changed", &gone & &new), ("missing", &gone - &new), ("new", &new - &gone)];
    let parts = kinds
        .iter()
        .filter(|group| !group.1.is_empty())
        .map(|(kind, names)| format!("{kind}: {}", truncated_list(names)));
    Some(parts.collect::<Vec<_>>().join("; ")).filter(|text| !text.is_empty())
}

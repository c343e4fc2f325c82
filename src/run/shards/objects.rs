//! Shards that stay in S3 until a trial needs them. A listing identifies them, so none is downloaded first.

use super::{HashedShard, MatchedFile};
use std::collections::BTreeMap;
use wallaby_core::ids::Digest;
use wallaby_core::record::StorePrefixes;
use wallaby_data::shards::{Arranged, cache};

/// From this length on, an ETag is taken for a hash of the content.
const HASH_DIGITS_MIN: usize = 32;

/// The ETag of each listed object, by its address.
#[derive(Default)]
pub(crate) struct Objects(pub(crate) BTreeMap<String, String>);

impl Objects {
    /// Where a study's shards are, if all that it trains on are among these.
    ///
    /// Test shards are read by the client that asks for the result, maybe without access to the store. They are
    /// downloaded first, like any shard that has no ETag.
    pub(crate) fn prefixes(&self, shards: &Arranged<MatchedFile>) -> Option<StorePrefixes> {
        Some(StorePrefixes {
            training: self.prefix(shards.partitions.iter().flatten())?,
            validation: self.prefix(shards.validation.iter()),
        })
    }

    fn prefix<'a>(&self, shards: impl Iterator<Item = &'a MatchedFile>) -> Option<String> {
        let mut prefixes = shards.map(|shard| {
            let path = Some(shard.path()).filter(|path| self.0.contains_key(path))?;
            path.strip_suffix(&shard.name).map(str::to_owned)
        });
        let first = prefixes.next()??;
        prefixes.all(|prefix| prefix.as_ref() == Some(&first)).then_some(first)
    }

    /// Identifies the shards that stay in the `store` by their ETags, and all others with `hash`.
    pub(crate) fn identify<E>(
        &self,
        shards: &Arranged<MatchedFile>,
        store: Option<&StorePrefixes>,
        hash: impl Fn(&MatchedFile) -> Result<HashedShard, E>,
    ) -> Result<Arranged<HashedShard>, E> {
        let all = |shards: &Vec<MatchedFile>, stay: bool| -> Result<Vec<HashedShard>, E> {
            shards
                .iter()
                .map(|shard| if stay { Ok(self.shard(shard)) } else { hash(shard) })
                .collect()
        };
        Ok(Arranged {
            partitions: shards
                .partitions
                .iter()
                .map(|it| all(it, store.is_some()))
                .collect::<Result<_, E>>()?,
            validation: all(&shards.validation, store.is_some_and(|it| it.validation.is_some()))?,
            test: all(&shards.test, false)?,
        })
    }

    fn shard(&self, matched: &MatchedFile) -> HashedShard {
        let address = matched.path();
        let e_tag = &self.0[&address];
        let digest = Digest(cache::identity(&address, matched.bytes, e_tag));
        let content =
            if e_tag.len() < HASH_DIGITS_MIN { digest } else { Digest::of(e_tag.as_bytes()) };
        HashedShard { matched: matched.clone(), digest, content, path: None }
    }
}

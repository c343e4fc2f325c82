//! The files of `data.companions`, such as an index, which stay beside their shards.

use super::{MatchedFile, Matches};
use crate::error::Error;
use crate::study_file::StudyFile;
use std::collections::BTreeMap;

pub(super) struct Companions<'a> {
    suffixes: &'a [String],
    /// By the key in `[data]` and the name.
    found: BTreeMap<(&'static str, String), MatchedFile>,
}

impl<'a> Companions<'a> {
    pub(super) fn of(file: &'a StudyFile) -> Self {
        let suffixes = file.program.as_ref().and_then(|it| it.spec.companions.as_deref());
        Self { suffixes: suffixes.unwrap_or_default(), found: BTreeMap::new() }
    }

    /// Takes the companions out of the matches of `pattern`, and lists those that it does not match.
    pub(super) fn find(
        &mut self,
        key: &'static str,
        pattern: &str,
        sizes: &mut BTreeMap<String, u64>,
        list: &mut impl FnMut(&'static str, &str) -> Result<Matches, Error>,
    ) {
        let matched = sizes.extract_if(.., |name, _| has_suffix(name, self.suffixes));
        let mut listings = vec![(pattern.to_owned(), matched.collect::<BTreeMap<_, _>>())];
        for pattern in self.suffixes.iter().flat_map(|suffix| spellings(pattern, suffix)) {
            // Usually only one spelling exists. A shard without any is reported later.
            let (sizes, _) = list(key, &pattern).unwrap_or_default();
            listings.push((pattern, sizes));
        }
        for (pattern, sizes) in listings {
            for (name, bytes) in sizes {
                let file =
                    MatchedFile { key, pattern: pattern.clone(), name, bytes, is_companion: true };
                self.found.entry((key, file.name.clone())).or_insert(file);
            }
        }
    }

    /// Each shard, followed by its companions.
    pub(super) fn with_shards(&self, shards: &[MatchedFile]) -> Result<Vec<MatchedFile>, String> {
        let mut all = Vec::new();
        for shard in shards {
            all.push(shard.clone());
            for suffix in self.suffixes {
                let names = spellings(&shard.name, suffix);
                let found =
                    names.iter().find_map(|name| self.found.get(&(shard.key, name.clone())));
                all.push(found.cloned().ok_or_else(|| {
                    format!("expected {} beside {}", names.join(" or "), shard.path())
                })?);
            }
        }
        Ok(all)
    }
}

pub(super) fn has_suffix(name: &str, suffixes: &[String]) -> bool {
    suffixes.iter().any(|suffix| name.ends_with(suffix))
}

/// The suffix after the name, and in place of its extension.
fn spellings(name: &str, suffix: &str) -> Vec<String> {
    let parts = name.rsplit_once('.').filter(|(_, end)| end.chars().all(char::is_alphanumeric));
    let stems = std::iter::once(name).chain(parts.map(|(stem, _)| stem));
    stems.map(|stem| format!("{stem}{suffix}")).collect()
}

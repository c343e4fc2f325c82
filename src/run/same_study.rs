//! Recognises a stored study when its command is repeated after defaults have changed.
//!
//! A fingerprint covers the effective settings, defaults included. Where fingerprints differ, two
//! studies are still the same if the user set none of the keys that differ, then or now.

use crate::run::changes::{Change, changes, value_text, with_current_budget};
use crate::run::code;
use crate::run::launch::{PreparedStudy, prepare_quietly};
use crate::run::recorded::metadata_of;
use crate::system::stderr::report;
use std::collections::BTreeSet;
use wallaby_core::record::{Creation, JournalEntry, Record};
use wallaby_core::spec::{PolicyKind, SamplerKind};
use wallaby_core::study::Study;

/// Replaces the study of `prepared` by the one that `entries` start with, if it is the same one.
/// `current` is that study as it stands, whose budget may have been extended.
pub(crate) fn adopt(
    prepared: &mut PreparedStudy,
    entries: &[JournalEntry],
    current: Option<&Study>,
) -> bool {
    let Some(Record::StudyCreated(stored)) = entries.first().map(|entry| &entry.record) else {
        return false;
    };
    let stored =
        current.filter(|study| study.revision() > 1).map_or(&**stored, |study| &study.creation);
    let new = &prepared.creation;
    let extended = current.map(|study| with_current_budget(study, &prepared.file));
    let documents = std::iter::once(&stored.document).chain(&extended);
    let kept = documents
        .map(|document| changes(document, &new.document))
        .find(|changed| changed.iter().all(|change| is_changed_default(change, stored, new)));
    let same_inputs =
        stored.spec.search.known == new.spec.search.known && has_same_code(stored, new);
    let Some(kept) = kept.filter(|_| same_inputs && match_data(prepared, stored)) else {
        return false;
    };
    for (key, then, now) in kept {
        if let Some(then) = then {
            let now = now.map_or("unset".to_owned(), |now| value_text(&key, &now));
            let then = value_text(&key, &then);
            report(&format!("this study keeps {key} = {then}; the default is now {now}"));
        }
    }
    prepared.creation = stored.clone();
    true
}

/// For code that runs in place, files added since, such as the program's output, are ignored.
fn has_same_code(stored: &Creation, new: &Creation) -> bool {
    let Some(folder) = code::folder_of(&new.spec.models) else { return true };
    let is_unchanged =
        metadata_of(stored).is_ok_and(|facts| code::changed(&facts, folder).is_empty());
    is_unchanged && stored.manifest.code.is_none_or(|snapshot| Some(snapshot) == new.manifest.code)
}

/// Whether the data yields the stored partitions, retrying with the study's original defaults if
/// needed.
pub(crate) fn match_data(prepared: &mut PreparedStudy, stored: &Creation) -> bool {
    // The same partitions can come from data in other units, or with other labels.
    let matches = |candidate: &PreparedStudy| {
        let fitted = |creation| {
            metadata_of(creation)
                .ok()
                .map(|facts| (facts.problem, facts.transform.without_reasons()))
        };
        has_same_blobs(&candidate.creation, stored)
            && (candidate.file.data.is_absent() || fitted(&candidate.creation) == fitted(stored))
    };
    if matches(prepared) {
        return true;
    }
    let mut used = prepared.file.data.clone();
    let mut pinned = prepared.file.clone();
    used.spec.partitions = Some(prepared.creation.manifest.partitions.len() as u32);
    pinned.data.pin_defaults(&stored.manifest);
    if let Ok(facts) = metadata_of(stored) {
        pinned.data.pin_transform(facts.problem, facts.transform);
    }
    let retried = (pinned.data != used).then(|| prepare_quietly(pinned).ok()).flatten();
    let Some(retried) = retried.filter(matches) else { return false };
    if retried.file.data.spec.partitions == used.spec.partitions
        && prepared.creation.manifest.data_identity() != stored.manifest.data_identity()
    {
        report(
            "this study keeps an earlier release's reading of its data, which differs from today's; a new study (--new) reads it as `wallaby check` shows",
        );
    }
    let [then, now] =
        [stored, &prepared.creation].map(|creation| creation.manifest.partitions.len());
    if then != now {
        report(&format!("this study keeps data.partitions = {then}; the default is now {now}"));
    }
    *prepared = retried;
    true
}

/// A study that was stored without the defaults for shards has the same ones in another order, and may hold
/// out more of them.
fn has_same_blobs(new: &Creation, stored: &Creation) -> bool {
    let is_added_default = |(key, then, _): &Change| {
        then.is_none() && matches!(key.as_str(), "data.visits" | "data.validation_max")
    };
    let [mut ours, mut theirs] = [new, stored].map(|creation| creation.manifest.data_identity());
    if changes(&stored.document, &new.document).iter().any(is_added_default) {
        ours.sort_by_key(|blob| blob.digest);
        theirs.sort_by_key(|blob| blob.digest);
    }
    ours == theirs
}

/// Whether a key differs only because its default has changed.
pub(crate) fn is_changed_default((key, ..): &Change, stored: &Creation, new: &Creation) -> bool {
    let is_default =
        |creation: &Creation| creation.stated.as_ref().is_some_and(|keys| !is_stated(key, keys));
    match key.as_str() {
        "study.name" => false,
        // A document leaves out the cohort that follows from the first rung, whose default has changed.
        "search.policy.cohort" if cohort(stored) == cohort(new) => true,
        // A stored study may list `sampler = "auto"` as stated, and the choice depends on the policy.
        "search.sampler" if new.spec.reinvests() && has_default_unpruned_sampler(stored) => {
            is_default(new)
        }
        _ => is_default(stored) && is_default(new),
    }
}

fn has_default_unpruned_sampler(creation: &Creation) -> bool {
    let search = &creation.spec.search;
    let trials = creation.spec.budget.search_trials().unwrap_or(u32::MAX);
    search.policy == PolicyKind::None
        && search.sampler == SamplerKind::fit_for(&search.space, PolicyKind::None, trials)
}

fn cohort(creation: &Creation) -> Option<u32> {
    match creation.spec.search.policy {
        PolicyKind::Halving { cohort, .. } | PolicyKind::Auto { cohort, .. } => Some(cohort),
        _ => None,
    }
}

/// Whether a key of the canonical document follows from one that the user set.
fn is_stated(key: &str, stated: &BTreeSet<String>) -> bool {
    let parts: Vec<&str> = key.splitn(3, '.').collect();
    match parts[..] {
        ["search", "space", "family"] if stated.contains("model.family") => true,
        ["search", "lag_rule"] if stated.contains("search.lag") => true,
        ["search", "policy", setting] if setting != "name" => stated.contains(key),
        [section, name, _] => stated.contains(&format!("{section}.{name}")),
        _ => stated.contains(key),
    }
}

#[cfg(test)]
mod tests;

//! Recognises a stored study when its command is repeated after defaults have changed.
//!
//! A fingerprint covers the effective settings, defaults included. Where fingerprints differ, two
//! studies are still the same if the user set none of the keys that differ, then or now.

use crate::run::changes::{Change, changes, with_current_budget};
use crate::run::code;
use crate::run::launch::{PreparedStudy, prepare_quietly};
use crate::run::recorded::metadata_of;
use crate::system::stderr::report;
use serde_json::Value as Json;
use std::collections::{BTreeMap, BTreeSet};
use wallaby_core::record::{Creation, JournalEntry, Record};
use wallaby_core::spec::{PolicyKind, SamplerKind, Spec};
use wallaby_core::study::Study;

/// The values that each key had by default in format 2, which did not record what the user set.
const FORMAT_2_DEFAULTS: &str = include_str!("same_study/format_2_defaults.json");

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
            let now = now.map_or("unset".to_owned(), |now| now.to_string());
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
        candidate.creation.manifest.data_identity() == stored.manifest.data_identity()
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
    let spec = &retried.file.data.spec;
    if (spec.stored.is_some() || spec.partitions == used.spec.partitions)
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

pub(crate) fn is_changed_default(
    (key, then, _): &Change,
    stored: &Creation,
    new: &Creation,
) -> bool {
    // A document leaves out the cohort that follows from the first rung, whose default has changed.
    if key == "search.policy.cohort" && cohort(stored) == cohort(new) {
        return true;
    }
    let was_default = match &stored.stated {
        Some(stated) => !is_stated(key, stated),
        None => was_default_in_format_2(key, then.as_ref(), &stored.spec),
    };
    let is_default = new.stated.as_ref().is_some_and(|stated| !is_stated(key, stated));
    key != "study.name" && was_default && is_default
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

fn was_default_in_format_2(key: &str, value: Option<&Json>, spec: &Spec) -> bool {
    let defaults: BTreeMap<&str, BTreeMap<&str, Json>> =
        serde_json::from_str(FORMAT_2_DEFAULTS).expect("the table is valid JSON");
    let tables = spec.models.families().chain(["all"]).filter_map(|name| defaults.get(name));
    let mut defaults = tables.filter_map(|table| table.get(key));
    match (key, value) {
        ("search.sampler", _) => spec.search.sampler == sampler_in_format_2(spec),
        (_, Some(value)) => {
            defaults.any(|default| default == unconditional(value).as_ref().unwrap_or(value))
        }
        // A parameter that was searched had no fixed value; its `search.space` key decides.
        (_, None) => key.starts_with("model.") || defaults.next().is_none(),
    }
}

/// A domain without the condition that a study of several families adds to it.
fn unconditional(domain: &Json) -> Option<Json> {
    let mut fields = domain.as_object()?.clone();
    fields.remove("when")?.as_object().filter(|when| when.keys().eq(["family"]))?;
    Some(fields.remove("values").unwrap_or(Json::Object(fields)))
}

/// What `sampler = "auto"` chose in format 2. Frozen, unlike [`SamplerKind::fit_for`].
fn sampler_in_format_2(spec: &Spec) -> SamplerKind {
    let space = &spec.search.space;
    let trials = spec.budget.trials.unwrap_or(u32::MAX);
    let sizes = space
        .domains
        .values()
        .map(|domain| domain.values_len().filter(|n| Some(*n) == domain.grid_len()));
    let points = sizes.map(|size| size.unwrap_or(u64::MAX)).fold(1, u64::saturating_mul);
    let is_small = trials <= 200 && space.len() <= 20 && space.conditions.is_empty();
    match spec.search.policy {
        _ if space.is_empty() => SamplerKind::Random,
        PolicyKind::Population { .. } => SamplerKind::Sobol,
        _ if points <= u64::from(trials) => SamplerKind::Grid,
        PolicyKind::None | PolicyKind::Median { .. } if is_small => SamplerKind::Gp,
        _ => SamplerKind::Tpe,
    }
}

#[cfg(test)]
mod tests;

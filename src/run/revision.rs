//! Compares a study as it is stated now with a stored one, explains the difference, and builds the
//! revision that accepts it.

use crate::error::Error;
use crate::format::text::truncated_list;
use crate::run::changes::{Change, budget_flags, changes, describe, with_current_budget};
use crate::run::code;
use crate::run::launch::PreparedStudy;
use crate::run::recorded::{StudyMetadata, has_rebuildable_partitions, metadata_of};
use crate::run::same_study::{is_changed_default, match_data};
use crate::study_file::StudyFile;
use serde_json::Value as Json;
use std::path::Path;
use wallaby_core::record::{Conclusion, Creation, Manifest, Revision};
use wallaby_core::study::{Phase, Study};
use wallaby_programs::project::archive;
use wallaby_train::Registry;

/// The keys and sections that say what a trial runs.
const CODE_KEYS: [&str; 6] =
    ["model", "resources", "code", "objective.pattern", "objective.file", "budget.grace_period"];
/// Those that say which trials there are.
const SPACE_KEYS: [&str; 3] = ["search.space", "search.constraints", "search.mutable"];

fn is_under(key: &str, parents: &[&str]) -> bool {
    let is_child = |parent| key.strip_prefix(parent).is_some_and(|rest| rest.starts_with('.'));
    parents.iter().any(|&parent| key == parent || is_child(parent))
}

fn is_revisable(key: &str) -> bool {
    is_under(key, &CODE_KEYS) || is_under(key, &SPACE_KEYS)
}

/// How a study differs from a stored one.
#[derive(Debug, Default)]
pub(crate) struct Differences {
    /// The changed code files.
    pub(crate) files: Vec<String>,
    /// The changed keys that a revision can take.
    revisable: Vec<Change>,
    budget: Vec<Change>,
    /// The changed keys that make it another study.
    others: Vec<Change>,
    /// Why its data is not, or may not be, that of the stored study.
    other_data: Option<&'static str>,
}

impl Differences {
    /// `snapshot` is the stored study's archive of code, if it has one that can be read.
    pub(crate) fn of(study: &Study, prepared: &mut PreparedStudy, snapshot: Option<&[u8]>) -> Self {
        let stored = &study.creation;
        let mut differences =
            Self { files: changed_files(stored, prepared, snapshot), ..Self::default() };
        let new = &prepared.creation;
        let since_start = changes(&stored.document, &new.document);
        for change in changes(&with_current_budget(study, &prepared.file), &new.document) {
            // A file that still has the budget from before an extension has not changed.
            let is_unchanged = since_start.iter().all(|other| other.0 != change.0);
            match change.0.as_str() {
                _ if is_unchanged || is_changed_default(&change, stored, new) => {}
                key if is_revisable(key) => differences.revisable.push(change),
                key if is_under(key, &["budget"]) && !is_under(key, &["budget.progress"]) => {
                    differences.budget.push(change)
                }
                _ => differences.others.push(change),
            }
        }
        let [then, now] =
            [stored, new].map(|it| metadata_of(it).map(|it| it.variables).unwrap_or_default());
        if !now.is_empty() && now != then {
            let [then, now] = [then, now].map(|it| Some(it.into_keys().collect()));
            differences.revisable.push(("--env".to_owned(), then, now));
        }
        // These keys change the partitions, whatever the data is.
        let has_data_keys =
            differences.others.iter().any(|change| is_under(&change.0, &["data", "study.seed"]));
        if !has_data_keys && !match_data(prepared, stored) {
            differences.other_data = Some(match has_rebuildable_partitions(study) {
                true => "the data has changed",
                false => {
                    "an earlier release has read its data, which cannot be compared with today's reading"
                }
            });
        }
        differences
    }

    /// Also counts another project folder as a change. Elsewhere it is none, so that a study is
    /// recognised wherever its file is.
    pub(crate) fn with_folder_change(mut self, stored: &Creation, new: &Creation) -> Self {
        let [old, now] = [stored, new].map(|creation| code::folder_of(&creation.spec.models));
        let resolved = |folder: Option<&Path>| folder?.canonicalize().ok();
        if new.manifest.code.is_none() && old != now && resolved(old) != resolved(now) {
            let text = |folder: Option<&Path>| Some(Json::from(folder?.to_str()?));
            self.revisable.push(("model.folder".to_owned(), text(old), text(now)));
        }
        self
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lines().is_empty()
    }

    pub(crate) fn needs_revision(&self) -> bool {
        !self.files.is_empty() || !self.revisable.is_empty()
    }

    /// Whether `study` can continue with all of them.
    pub(crate) fn can_be_accepted(&self, study: &Study) -> bool {
        self.others.is_empty() && self.other_data.is_none() && can_continue(study)
    }

    /// One line for each difference.
    pub(crate) fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if !self.files.is_empty() {
            lines.push(format!("the code has changed: {}", truncated_list(&self.files)));
        }
        lines.extend(self.revisable.iter().chain(&self.budget).map(describe));
        lines.extend(self.obstacles());
        lines
    }

    /// The differences that no revision can take.
    fn obstacles(&self) -> impl Iterator<Item = String> {
        self.others.iter().map(describe).chain(self.other_data.map(str::to_owned))
    }

    /// How to continue the stored study with these differences. `flags` select it on the command line.
    pub(crate) fn remedy(&self, study: &Study, title: &str, flags: &str) -> Option<String> {
        if !self.can_be_accepted(study) {
            None
        } else if self.needs_revision() {
            Some(format!(
                "`{flags}--accept-changes` continues {title} with these changes, and keeps its finished trials"
            ))
        } else {
            let flags = budget_flags(&self.budget)?;
            Some(format!("`wallaby extend {title}{flags}` continues it with the new budget"))
        }
    }

    /// Fails unless `study` can continue with all of them.
    pub(crate) fn require_acceptable(&self, study: &Study, title: &str) -> Result<(), Error> {
        if self.can_be_accepted(study) {
            return Ok(());
        }
        let mut reasons: Vec<String> = self.obstacles().collect();
        if !can_continue(study) {
            reasons.push("it was cancelled, or its partitions cannot be rebuilt".to_owned());
        }
        Err(Error::Unfit(format!(
            "{title} cannot continue with these changes, and is left as it was:\n  {}\n--accept-changes takes \
             other code, and changes of {}; for the rest, start a new study, which can learn from this one \
             through search.known",
            reasons.join("\n  "),
            [CODE_KEYS.as_slice(), &SPACE_KEYS].concat().join(", ")
        )))
    }

    /// The next revision of `study`: its definition, with the code, the variables and the revisable keys of
    /// `prepared`.
    pub(crate) fn revision(
        &self,
        study: &Study,
        prepared: &PreparedStudy,
        registry: &Registry,
    ) -> Result<Creation, Error> {
        let stored = &study.creation;
        let new = &prepared.creation;
        let has_key_under =
            |parents| self.revisable.iter().any(|change| is_under(&change.0, parents));
        let mut keys = vec!["model.folder"];
        if !self.revisable.is_empty() {
            keys.extend(CODE_KEYS.into_iter().chain(SPACE_KEYS));
        }
        let mut document = with_keys_of(&stored.document, &new.document, &keys);
        // Only the user changes how trials resume, and no new default.
        if !has_key_under(&["model.resumes"]) {
            document = with_keys_of(&document, &stored.document, &["model.resumes"]);
        }
        // The default sampler may not suit the new space. It also depends on the study's own policy.
        if has_key_under(&SPACE_KEYS) {
            let mut source = new.document.clone();
            let is_policy = |change: &Change| is_under(&change.0, &["search.policy"]);
            if changes(&document, &source).iter().any(is_policy)
                && !prepared.file.stated.contains("search.sampler")
            {
                let default = ["search.sampler=auto".to_owned()];
                let file = StudyFile::parse_stored(&document, &default, &registry.declared());
                source = file.map_err(Error::StudyFile)?.canonical();
            }
            document = with_keys_of(&document, &source, &["search.sampler"]);
        }
        let stored_facts = metadata_of(stored)?;
        let mut spec = StudyFile::parse_stored(&document, &[], &registry.declared())
            .and_then(|file| file.spec(&stored_facts.problem))
            .map_err(Error::StudyFile)?;
        spec.name.clone_from(&stored.spec.name);
        if let Some(unpruned) =
            spec.search.without_curves().filter(|_| stored.spec.search.promotion.is_none())
        {
            spec.search = unpruned;
        }
        spec.search.policy = stored.spec.search.policy;
        spec.search.promotion = stored.spec.search.promotion;
        spec.search.models_curves = stored.spec.search.models_curves;
        spec.shuffles_order = stored.spec.shuffles_order;
        spec.trains_in_visits = stored.spec.trains_in_visits;

        let StudyMetadata { sources, owner, origin, variables, .. } = metadata_of(new)?;
        let facts = StudyMetadata { sources, owner, origin, variables, ..stored_facts };
        let manifest = Manifest {
            code: new.manifest.code,
            problem: facts.to_json(),
            ..stored.manifest.clone()
        };
        let mut stated = stored.stated.clone();
        if let (Some(stated), Some(now)) = (&mut stated, &new.stated) {
            stated.retain(|key| !is_revisable(key));
            stated.extend(now.iter().filter(|key| is_revisable(key)).cloned());
        }
        let changed_keys = self.revisable.iter().map(|change| change.0.clone());
        let changes_code =
            |(key, ..): &Change| is_under(key, &CODE_KEYS) && !is_under(key, &["resources.labels"]);
        let revision = Revision {
            number: study.revision() + 1,
            changes_code: spec.workload().is_user_code()
                && (!self.files.is_empty() || self.revisable.iter().any(changes_code)),
            changes: self.files.iter().cloned().chain(changed_keys).collect(),
        };
        let fingerprint = stored.fingerprint;
        Ok(Creation { spec, manifest, document, fingerprint, stated, revision: Some(revision) })
    }
}

fn can_continue(study: &Study) -> bool {
    let is_final = matches!(study.phase, Phase::Ended(Conclusion::Cancelled | Conclusion::Misread));
    !is_final && study.can_rebuild_partitions()
}

/// The code files of `prepared` that differ from the stored ones. Comments do not count.
pub(crate) fn changed_files(
    stored: &Creation,
    prepared: &PreparedStudy,
    snapshot: Option<&[u8]>,
) -> Vec<String> {
    let new = &prepared.creation;
    let Some(folder) = code::folder_of(&new.spec.models) else { return Vec::new() };
    if stored.manifest.code.is_none() {
        let Ok(facts) = metadata_of(stored) else { return Vec::new() };
        return code::changed(&facts, folder).into_iter().map(str::to_owned).collect();
    }
    if stored.manifest.code == new.manifest.code {
        return Vec::new();
    }
    let digests = |bytes: Option<&[u8]>| archive::digests(bytes?).ok();
    let (Some(old), Some(new)) = (digests(snapshot), digests(prepared.snapshot().as_deref()))
    else {
        return vec!["the snapshot".to_owned()];
    };
    let changed = old.keys().filter(|name| new.get(*name) != old.get(*name));
    changed.chain(new.keys().filter(|name| !old.contains_key(*name))).cloned().collect()
}

/// The canonical `document` with these keys or sections as they are in `other`.
fn with_keys_of(document: &str, other: &str, keys: &[&str]) -> String {
    let parse = |text| serde_json::from_str::<Json>(text).unwrap_or_default();
    let mut document = parse(document);
    let other = parse(other);
    for key in keys {
        let (table, source, name) = match key.split_once('.') {
            Some((section, name)) => (document.get_mut(section), &other[section], name),
            None => (Some(&mut document), &other, *key),
        };
        let Some(table) = table.and_then(Json::as_object_mut) else { continue };
        match source.get(name) {
            Some(value) => table.insert(name.to_owned(), value.clone()),
            None => table.remove(name),
        };
    }
    format!("{document:#}")
}

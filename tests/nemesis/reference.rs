//! The baseline: the result of a fault-free single-process run, which every cluster must reproduce
//! bit for bit.

use crate::docker::{repository, run};
use std::collections::BTreeMap;
use std::process::Command;
use std::sync::{Arc, Mutex, PoisonError};
use tempfile::TempDir;
use wallaby::wallaby_core::cluster::StudyId;
use wallaby::wallaby_core::study::Study;
use wallaby_actors::history::entries_of;
use wallaby_journal::read_journal;

/// The study file of every run.
pub(crate) const STUDY: &str = "examples/digits.toml";

/// The final state of the study with these settings. Cached per setting.
pub(crate) fn baseline_study(settings: &[String]) -> Arc<Study> {
    static CACHE: Mutex<BTreeMap<String, Arc<Study>>> = Mutex::new(BTreeMap::new());
    let mut cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    Arc::clone(cache.entry(settings.join(" ")).or_insert_with(|| Arc::new(make(settings))))
}

fn make(settings: &[String]) -> Study {
    let folder = TempDir::with_prefix("wallaby-reference-").unwrap();
    let path = folder.path().join("run");
    let mut wallaby = Command::new(env!("CARGO_BIN_EXE_wallaby"));
    for name in ["WALLABY_FAULTS", "WALLABY_CLUSTER"] {
        wallaby.env_remove(name);
    }
    wallaby.args(["run", STUDY, "--quiet", "--run"]).arg(&path).args(settings);
    run(wallaby.current_dir(repository()));
    let (records, _) = read_journal(&path.join("journal.redb")).unwrap();
    Study::replay(&entries_of(StudyId(0), &records).unwrap()).unwrap()
}

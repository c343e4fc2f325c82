//! What a run leaves in its folder: the ranking, the metrics, the best model.

use crate::best_model::kept_test;
use crate::error::Error;
use crate::json;
use crate::printed::BestTrial;
use crate::progress::metrics_csv;
use crate::ranking::{best_result, trials};
use crate::recorded::Facts;
use crate::report;
use crate::run_folder::RunFolder;
use serde_json::{Value as Json, json};
use std::collections::BTreeSet;
use std::path::PathBuf;
use wallaby_actors::blobs::BlobStore;
use wallaby_core::ids::Digest;
use wallaby_core::models::family_of;
use wallaby_core::record::Entry;
use wallaby_core::study::Study;
use wallaby_programs::checkpoint::Checkpoint;
use wallaby_programs::project::archive;
use wallaby_train::program::{FOLDER, is_about_program};
use wallaby_train::{described, exported, kept_files};

/// What the best model's file may be called: its end tells the form.
pub(crate) const MODELS: [&str; 3] =
    ["best/model.safetensors", "best/model.json", "best/model.state"];
const CONFIG: &str = "best/config.json";
/// The folder of the best model.
pub(crate) const BEST: &str = "best";
/// What the program of the best trial has kept.
pub(crate) const FILES: &str = "best/files";
/// The files that it ended with.
pub(crate) const FINAL: &str = "best/final";

/// The code that a study of a cluster has brought along.
pub(crate) const CODE: &str = "best/code";

/// Writes `trials.csv` and `metrics.csv`.
pub(crate) fn write_tables(folder: &RunFolder, study: &Study, facts: &Facts) -> Result<(), Error> {
    let metrics = &facts.metrics(study);
    folder.write("trials.csv", &trials(study, metrics).to_csv())?;
    Ok(folder.write("metrics.csv", metrics_csv(study, metrics).as_bytes())?)
}

/// Writes `report.html`; `entries` is the whole journal.
pub(crate) fn write_report(
    folder: &RunFolder,
    entries: &[Entry],
    study: &Study,
    facts: &Facts,
) -> Result<(), Error> {
    let page = report::html(study, &report::Past::of(entries), facts, folder.label());
    Ok(folder.write(report::FILE, page.as_bytes())?)
}

/// Writes `best/` from the state of the best epoch.
pub(crate) fn write_best(
    folder: &RunFolder,
    study: &Study,
    facts: &Facts,
    state: &[u8],
    blobs: &BlobStore,
) -> Result<(), Error> {
    let model = exported(state)
        .map_err(|error| Error::Unexpected(format!("the state of the best model: {error}")))?;
    let name = format!("best/model.{}", model.ending);
    folder.write(&name, &model.bytes)?;
    for other in MODELS.iter().filter(|other| **other != name) {
        // The best model was of another family before.
        let _ = std::fs::remove_file(folder.join(other));
    }
    let last = final_state(study).map(|state| blobs.get(&state));
    let last = last.and_then(|state| {
        state.map_err(|it| crate::cli::report(&format!("{FINAL} is not written: {it}"))).ok()
    });
    let last = last.and_then(|state| Checkpoint::decode(&state).ok()).unwrap_or_default();
    for (place, files) in [(FILES, kept_files(state)), (FINAL, last.files)] {
        let _ = std::fs::remove_dir_all(folder.join(place));
        files
            .iter()
            .try_for_each(|(path, bytes)| folder.write(&format!("{place}/{path}"), bytes))?;
    }
    let (code, snapshot) = (folder.join(CODE), study.creation.manifest.code);
    let unpacked = match snapshot.and_then(|blob| blobs.get(&blob.digest).ok()) {
        Some(bytes) => archive::unpack(&bytes, &code),
        None => facts.code.unpack(&code),
    };
    unpacked.map_err(|source| Error::file(&code, source))?;
    let weights = Digest::of(&model.bytes);
    if let Some(description) = for_use_elsewhere(folder, study, weights, facts) {
        folder.write(CONFIG, json::text(description).as_bytes())?;
    }
    Ok(())
}

/// The last checkpoint of the best trial, if that is a command or function.
pub(crate) fn final_state(study: &Study) -> Option<Digest> {
    study.trial(study.best()?.0)?.last_state.filter(|_| study.creation.spec.keeps_slots())
}

/// The blobs besides the best checkpoint that cannot be rebuilt: top trials' files, and the code.
pub(crate) fn irreplaceable(study: &Study) -> impl Iterator<Item = Digest> {
    let code = study.creation.manifest.code.map(|blob| blob.digest);
    study.top_states().chain(final_state(study)).chain(code).collect::<BTreeSet<_>>().into_iter()
}

/// The best trial for scripts.
pub(crate) fn best_trial(
    folder: &RunFolder,
    study: &Study,
    weights: Option<Digest>,
) -> Option<BestTrial> {
    let (id, best) = study.best()?;
    let trial = study.trial(id)?;
    let spec = &study.creation.spec;
    // Whoever passes it on wants what a program was given.
    let mut config = trial.config.clone();
    config.retain(|name, _| !is_about_program(&trial.config, name));
    Some(BestTrial {
        study: spec.name.clone(),
        trial: id.0,
        epoch: best.epoch.0,
        objective: best.value,
        metric: spec.objective.metric.clone(),
        direction: format!("{:?}", spec.objective.direction).to_lowercase(),
        metrics: best_result(trial).map(|result| result.metrics.clone()),
        test: kept_test(folder),
        family: family_of(&trial.config).map(str::to_owned),
        config: json::config(&config),
        weights: model_file(folder).map(|path| path.display().to_string()),
        weights_blake3: weights.map(|digest| digest.to_string()),
        state_blake3: best.state.to_string(),
    })
}

/// The best trial, with all that another program needs to use its weights.
fn for_use_elsewhere(
    folder: &RunFolder,
    study: &Study,
    weights: Digest,
    facts: &Facts,
) -> Option<Json> {
    let config = &study.trial(study.best()?.0)?.config;
    let name = model_file(folder).and_then(|path| Some(path.file_name()?.to_str()?.to_owned()));
    let mut best = json!(BestTrial { weights: name, ..best_trial(folder, study, Some(weights))? });
    best["problem"] = json!(facts.problem);
    best["transform"] = json!(facts.transform);
    if let (Some(class), Some(folder)) = (config.get("class"), config.get(FOLDER)) {
        // Beside this file, if it came from elsewhere.
        let folder = if facts.code.is_empty() && study.creation.manifest.code.is_none() {
            json::value(folder)
        } else {
            json!("code")
        };
        let data = described(&facts.problem);
        best["python"] = json!({"class": json::value(class), "folder": folder, "data": data});
    }
    Some(best)
}

/// The file of the best model, if there is one.
fn model_file(folder: &RunFolder) -> Option<PathBuf> {
    MODELS.iter().map(|name| folder.join(name)).find(|path| path.exists())
}

/// The digest of the file of the best model, if there is one.
pub(crate) fn weights_digest(folder: &RunFolder) -> Option<Digest> {
    std::fs::read(model_file(folder)?).ok().map(|bytes| Digest::of(&bytes))
}

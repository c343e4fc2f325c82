//! Writes a run's results to its folder: the best model and its description.

use crate::api::responses::{BestTrial, Repeats, Selection, WithinNoise};
use crate::error::Error;
use crate::format::json;
use crate::run::baseline;
use crate::run::best_model::{Validation, members, saved_standard_error, saved_test_scores};
use crate::run::class_winner::{is_partial, reloaded_objective};
use crate::run::folder::RunFolder;
use crate::run::next_step::advice;
use crate::run::program_files;
use crate::run::recorded::{StudyMetadata, metadata_of};
use crate::system::stderr::report;
use serde_json::{Value as Json, json};
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use wallaby_blobs::BlobStore;
use wallaby_core::ids::{Digest, TrialId};
use wallaby_core::models::family_of;
use wallaby_core::study::{NoiseSource, Study};
use wallaby_core::trial::{EpochResult, Trial};
use wallaby_core::workload::ProgramKind;
use wallaby_programs::checkpoint::{Archive, Moment};
use wallaby_programs::project::archive;
use wallaby_programs::{FOLDER, hyperparameters};
use wallaby_train::{described_with, exported};

/// The possible names of the best model's file, one per format.
pub(crate) const MODEL_FILES: [&str; 4] =
    ["best/model.safetensors", "best/model.json", MODEL_STATE, "best/model.tar"];
/// The checkpoint of user code.
pub(crate) const MODEL_STATE: &str = "best/model.state";
const CONFIG: &str = "best/config.json";
/// The folder of the best model.
pub(crate) const BEST: &str = "best";
/// The files that the best trial's program saved.
pub(crate) const FILES: &str = "best/files";
/// The files in its final checkpoint.
pub(crate) const FINAL: &str = "best/final";

/// The unpacked code snapshot.
pub(crate) const CODE: &str = "best/code";

/// Whether a study's checkpoints are files of user code, which are exported as they are.
pub(crate) fn is_opaque(study: &Study) -> bool {
    let workload = study.creation.spec.workload();
    workload.uses_workers()
        || workload.program_kind().is_some_and(ProgramKind::is_process_per_trial)
}

fn stored_description(folder: &RunFolder) -> Json {
    serde_json::from_slice(&std::fs::read(folder.join(CONFIG)).unwrap_or_default())
        .unwrap_or_default()
}

/// The digest of the best model's file, if that has all its weights.
fn complete_model(folder: &RunFolder) -> Option<Digest> {
    let file = std::fs::File::open(folder.join(MODEL_STATE)).ok()?;
    if is_partial(file) { None } else { weights_digest(folder) }
}

/// Whether the best model's file has all its weights, and is intact.
pub(crate) fn has_complete_model(folder: &RunFolder) -> bool {
    complete_model(folder)
        .is_some_and(|it| stored_description(folder)["weights_blake3"] == it.to_string())
}

/// Removes what `best/` has of another model than the study's best, which may not be available.
/// Its description goes last and is written last, so an interrupted change is noticed too.
pub(crate) fn remove_outdated_best(folder: &RunFolder, study: &Study) -> Result<(), Error> {
    let stored = stored_description(folder);
    let is_current = study.best().is_some_and(|(trial, best)| {
        stored["trial"] == trial.0
            && stored["state_blake3"].as_str().is_none_or(|it| it == best.state.to_string())
    });
    if is_current {
        return Ok(());
    }
    let files =
        super::clean::FILES.into_iter().filter(|name| name.starts_with("best/") && *name != CONFIG);
    for path in files
        .chain([FILES, FINAL, CODE, program_files::COMMAND_FILES, CONFIG])
        .map(|name| folder.join(name))
        .filter(|it| it.exists())
    {
        let removed = if path.is_dir() {
            std::fs::remove_dir_all(&path)
        } else {
            std::fs::remove_file(&path)
        };
        removed.map_err(|source| Error::file(&path, source))?;
    }
    Ok(())
}

/// Writes `best/` from the best epoch's checkpoint, which has been verified. Call
/// [`remove_outdated_best`] first: a completed model is kept.
pub(crate) fn write_best(
    folder: &RunFolder,
    study: &Study,
    facts: &StudyMetadata,
    checkpoint: Digest,
    blobs: &BlobStore,
) -> Result<(), Error> {
    let (name, weights) = if is_opaque(study) {
        let content = || blobs.reader(&checkpoint, 0).map(|(content, _)| content);
        let completed = is_partial(content()?).then(|| complete_model(folder)).flatten();
        if completed.is_none() {
            folder.write_from(MODEL_STATE, &mut content()?)?;
        }
        (MODEL_STATE.to_owned(), completed.unwrap_or(checkpoint))
    } else {
        let state = blobs.get(&checkpoint)?;
        let model = exported(&state)
            .map_err(|error| Error::Unexpected(format!("the state of the best model: {error}")))?;
        let name = format!("best/model.{}", model.ending);
        folder.write(&name, &model.bytes)?;
        (name, Digest::of(&model.bytes))
    };
    for other in MODEL_FILES.iter().filter(|other| **other != name) {
        // An earlier best model may have been of another family.
        let _ = std::fs::remove_file(folder.join(other));
    }
    let last = final_checkpoint(study).filter(|state| {
        let verify = || blobs.copy_to(state, &mut io::sink(), blobs.folder());
        *state == checkpoint
            || verify().map_err(|error| report(&format!("{FINAL} is not written: {error}"))).is_ok()
    });
    let [files, at_end] = [FILES, FINAL].map(|name| folder.join(name));
    for target in [&files, &at_end] {
        let _ = std::fs::remove_dir_all(target);
    }
    // Other models have no files.
    if let Ok(archive) = Archive::open(blobs.reader(&checkpoint, 0)?.0, Moment::Report) {
        let archive = archive.merged();
        let known = (last == Some(checkpoint)).then(|| archive.files.clone());
        program_files::write_files(archive, &files)?;
        if let Some(last) = last
            && let Ok(archive) = Archive::open(blobs.reader(&last, 0)?.0, Moment::End)
        {
            program_files::write_files_beside(
                archive.merged(),
                &at_end,
                (&files, known.as_deref()),
            )?;
        }
    }
    let code = folder.join(CODE);
    let snapshot = study.best_definition().manifest.code;
    let unpacked = match snapshot.and_then(|blob| blobs.get(&blob.digest).ok()) {
        Some(bytes) => archive::unpack(&bytes, &code),
        None => facts.code.unpack(&code),
    };
    unpacked.map_err(|source| Error::file(&code, source))?;
    program_files::write_command_files(folder, study)?;
    if let Some(description) = model_description(folder, study, weights, facts) {
        folder.write(CONFIG, json::text(description).as_bytes())?;
    }
    Ok(())
}

/// The last checkpoint of the best trial, if that is a command or function.
pub(crate) fn final_checkpoint(study: &Study) -> Option<Digest> {
    study
        .trial(study.best()?.0)
        .filter(|trial| !trial.is_cleaned)?
        .last_state
        .filter(|_| study.creation.spec.workload().keeps_slots())
}

/// The blobs besides the best checkpoint that cannot be rebuilt: top trials' files, and the code.
pub(crate) fn irreplaceable(study: &Study) -> impl Iterator<Item = Digest> {
    let code = study.snapshots().map(|blob| blob.digest);
    study
        .top_states()
        .chain(study.excluded_states())
        .chain(final_checkpoint(study))
        .chain(code)
        .collect::<BTreeSet<_>>()
        .into_iter()
}

/// The best trial in machine-readable form.
pub(crate) fn best_trial(
    folder: &RunFolder,
    study: &Study,
    weights: Option<Digest>,
) -> Option<BestTrial> {
    let (id, best) = study.best()?;
    let trial = study.trial(id)?;
    let spec = &study.creation.spec;
    let validation = Validation::saved(folder, study);
    Some(BestTrial {
        study: spec.name.clone(),
        trial: id.0,
        epoch: best.epoch.0,
        objective: best.value,
        metric: spec.objective.metric.clone(),
        direction: format!("{:?}", spec.objective.direction).to_lowercase(),
        metrics: best_result(trial).map(|result| result.metrics.clone()),
        test: saved_test_scores(folder),
        family: family_of(&trial.config).map(str::to_owned),
        // Only what the program received, so that it can be passed on as it is.
        config: hyperparameters(&trial.config),
        attributes: attributes(trial).map(|(name, value)| (name.clone(), value)).collect(),
        selection: selection(study, Some(folder)),
        repeats: repeats(study),
        within_noise: within_noise(study, Some(folder)),
        next_step: advice(study, Some(folder), &folder.path().to_string_lossy()),
        end: crate::format::text::end_name(trial.end.as_ref()).to_owned(),
        ensemble: members(study, Some(folder)),
        ensemble_metrics: validation.as_ref().and_then(|it| it.metrics.clone()),
        baseline: baseline::comparison(study, Some(folder)),
        column_importances: validation.map(|it| it.importances).unwrap_or_default(),
        weights: model_file(folder).map(|path| path.display().to_string()),
        weights_blake3: weights.map(|digest| digest.to_string()),
        revision: (study.revision() > 1).then_some(study.best_definition().revision_number()),
        source_line: best_result(trial).and_then(|result| result.source_line.clone()),
        reloaded_objective: reloaded_objective(folder, best.state),
        files: program_files::best_files(folder, study).map(|path| path.display().to_string()),
        command: program_files::best_command(folder, study, None).map(|shown| shown.command),
        files_note: files_note(study).map(str::to_owned),
        state_blake3: best.state.to_string(),
    })
}

/// Says if the best trial's files may hold another model than the one that was scored.
pub(crate) fn files_note(study: &Study) -> Option<&'static str> {
    let trial = study.trial(study.best()?.0)?;
    if trial.has_saved_only_after_best() {
        return Some(
            "the best trial had saved nothing by the epoch that ranks it, so its files are from its end and may \
             hold another model; save before each report, or set objective.epoch = \"last\"",
        );
    }
    trial.has_unscored_best().then_some(
        "it is not known whether the best trial's files hold the model that was scored, since they were \
         not saved together with that report; save right before each report, and make it with \
         `wallaby.report` if epochs are short",
    )
}

/// What a trial's function has stored besides metrics.
pub(crate) fn attributes(trial: &Trial) -> impl Iterator<Item = (&String, Json)> {
    trial
        .attributes
        .iter()
        .map(|(name, text)| (name, serde_json::from_str(text).unwrap_or_default()))
}

/// How the best score of a built-in model was selected; `None` if there was no choice.
pub(crate) fn selection(study: &Study, folder: Option<&RunFolder>) -> Option<Selection> {
    let creation = &study.creation;
    let (_, best) = study.best()?;
    let candidates: usize = study.trials.iter().map(|trial| trial.results.len()).sum();
    if creation.spec.workload().is_scheduled_as_program() || candidates < 2 {
        return None;
    }
    let folds = metadata_of(creation).ok().and_then(|facts| facts.problem.folds);
    let rows =
        folds.as_ref().map_or(creation.manifest.validation.rows, |folds| folds.rows() as u64);
    // The Agresti-Coull standard error, which stays positive at 100% accuracy.
    let accuracy_error = (creation.spec.objective.metric == "accuracy").then(|| {
        let proportion = (best.value * rows as f64 + 2.0) / (rows as f64 + 4.0);
        (proportion * (1.0 - proportion) / (rows as f64 + 4.0)).sqrt()
    });
    let standard_error = accuracy_error.or_else(|| saved_standard_error(folder?, best.state));
    let folds = folds.map(|folds| folds.validation().count());
    Some(Selection { candidates, rows, folds, standard_error })
}

/// The winner's value on its held-out seeds, if it has any.
pub(crate) fn repeats(study: &Study) -> Option<Repeats> {
    let estimate = study.estimate()?;
    Some(Repeats {
        of: estimate.original.0,
        trials: estimate.trials.iter().map(|trial| trial.0).collect(),
        values: estimate.values,
        failed: estimate.failures,
        mean: estimate.mean,
        interval: estimate.interval.map(Into::into),
    })
}

/// The best trial's lead, if it is at most twice the largest standard deviation that the study shows.
pub(crate) fn within_noise(study: &Study, folder: Option<&RunFolder>) -> Option<WithinNoise> {
    let lead = study.lead()?;
    let seen = lead.noise.map(|(noise, source)| match source {
        NoiseSource::Seeds => (noise, "seeds"),
        NoiseSource::Epochs => (noise, "epochs"),
    });
    let sampling = selection(study, folder).and_then(|selection| selection.standard_error);
    let all = seen.into_iter().chain(sampling.map(|error| (error, "samples")));
    let (noise, between) = all.max_by(|a, b| a.0.total_cmp(&b.0))?;
    let runner_up = lead.runner_up.0;
    (lead.margin <= 2.0 * noise).then_some(WithinNoise {
        runner_up,
        lead: lead.margin,
        noise,
        between,
    })
}

/// The content of `best/config.json`: the best trial, with everything needed to use its weights.
fn model_description(
    folder: &RunFolder,
    study: &Study,
    weights: Digest,
    facts: &StudyMetadata,
) -> Option<Json> {
    let config = &study.trial(study.best()?.0)?.config;
    let name = model_file(folder).and_then(|path| Some(path.file_name()?.to_str()?.to_owned()));
    let mut best = json!(BestTrial {
        weights: name,
        files: None,
        ..best_trial(folder, study, Some(weights))?
    });
    best["problem"] = json!(facts.problem);
    best["transform"] = json!(facts.transform);
    if let (Some(class), Some(folder)) = (ProgramKind::Class.code(config), config.get(FOLDER)) {
        // A snapshot is unpacked next to this file.
        let definition = study.best_definition();
        let folder = if facts.code.is_empty() && definition.manifest.code.is_none() {
            json::value(folder)
        } else {
            json!("code")
        };
        let data = described_with(&facts.problem, facts.dataset(&study.creation.manifest).as_ref());
        best["python"] = json!({"class": class, "folder": folder, "data": data,
            "originals": crate::run::code::originals(definition),
            "is_newest_revision": definition.revision_number() == study.revision()});
    }
    Some(best)
}

/// What it takes to rebuild a trial's model around the checkpoint of its best epoch.
pub(crate) fn trial_description(study: &Study, id: TrialId) -> Option<Json> {
    let trial = study.trial(id)?;
    let result = trial.best_result()?;
    let definition = study.definition(result.revision).unwrap_or(&study.creation);
    let python = ProgramKind::Class.code(&trial.config).map(|class| {
        json!({"class": class, "originals": crate::run::code::originals(definition),
            "is_newest_revision": definition.revision_number() == study.revision()})
    });
    let config = hyperparameters(&trial.config);
    Some(json!({"trial": id.0, "epoch": result.epoch.0, "config": config, "python": python}))
}

/// The file of the best model, if there is one.
pub(crate) fn model_file(folder: &RunFolder) -> Option<PathBuf> {
    MODEL_FILES.iter().map(|name| folder.join(name)).find(|path| path.exists())
}

/// The digest of the file of the best model, if there is one.
pub(crate) fn weights_digest(folder: &RunFolder) -> Option<Digest> {
    let file = std::fs::File::open(model_file(folder)?).ok()?;
    Some(Digest(*blake3::Hasher::new().update_reader(file).ok()?.finalize().as_bytes()))
}

/// The result of a trial's best epoch, or of its last if no epoch satisfies the limits.
pub(crate) fn best_result(trial: &Trial) -> Option<&EpochResult> {
    trial.best_result().or(trial.results.last())
}

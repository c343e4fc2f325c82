//! Which reports have a model of their own among the kept files. Only those rank a trial that saves models.

use super::{Listing, Scored, is_log};

/// The endings of model files, and the words in their paths if they have another ending.
const ENDINGS: [&str; 17] = [
    "pt",
    "pth",
    "ckpt",
    "safetensors",
    "h5",
    "hdf5",
    "keras",
    "onnx",
    "joblib",
    "pkl",
    "msgpack",
    "pb",
    "ubj",
    "cbm",
    "gguf",
    "pdparams",
    "model",
];
const WORDS: [&str; 7] = ["model", "weights", "checkpoint", "checkpoints", "ckpt", "best", "agent"];

/// In a file's own name, these rule it out.
const OTHER_WORDS: [&str; 28] = [
    "png",
    "jpg",
    "pdf",
    "svg",
    "html",
    "md",
    "py",
    "yaml",
    "yml",
    "toml",
    "config",
    "args",
    "hparams",
    "summary",
    "metrics",
    "history",
    "results",
    "score",
    "predictions",
    "tokenizer",
    "vocab",
    "scaler",
    "optimizer",
    "scheduler",
    "rng",
    "losses",
    "stats",
    "cache",
];

fn words(text: &str) -> impl Iterator<Item = String> {
    text.split(['/', '.', '_', '-', '=']).map(str::to_lowercase)
}

/// Whether a file's path suggests a model.
pub fn is_model(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    let has_ending = name.rsplit_once('.').is_some_and(|(_, it)| ENDINGS.contains(&it));
    (has_ending || !is_log(path) && words(path).any(|it| WORDS.contains(&&*it)))
        && !words(name).any(|it| OTHER_WORDS.contains(&&*it))
}

fn models(files: &Listing) -> Listing {
    Listing(
        files.0.iter().filter(|it| is_model(it.0)).map(|(path, it)| (path.clone(), *it)).collect(),
    )
}

fn has_best(models: &Listing) -> bool {
    models.0.keys().any(|path| words(path).any(|it| it == "best"))
}

/// Follows the models that one process saves.
#[derive(Debug, Default)]
pub struct ModelSaves {
    /// The models that belong to earlier reports.
    seen: Listing,
    /// Those at the last capture, whichever report they belong to.
    captured: Listing,
    reports: u32,
    /// No save was made for the last report by its capture.
    is_waiting: bool,
    /// There was a model with "best" in its name before the last report.
    had_best: bool,
    /// The last report has no model.
    pub lacks_model: bool,
    /// The new model belongs to the report before the last.
    pub is_late: bool,
    /// It has saved a model after its first report. One from before may be an input of the training.
    pub saves_models: bool,
}

impl ModelSaves {
    /// For a process that starts with the files of so many reports.
    pub fn new(files: &Listing, reports: u32) -> Self {
        Self { seen: models(files), captured: models(files), reports, ..Self::default() }
    }

    /// Adds a report. It `is_overtaken` if the files may be those of a later one.
    pub fn add_report(&mut self, files: &Listing, scored: Scored, is_overtaken: bool) {
        let now = models(files);
        let is_new = now.since(&self.seen).next().is_some();
        self.note_capture(&now);
        self.is_late = is_new && self.is_waiting && scored.follows_previous;
        self.is_waiting = !is_new || self.is_late;
        self.had_best = has_best(&self.seen) || self.had_best || is_overtaken && has_best(&now);
        // If a later report replaces the best model, that report ranks the trial.
        let is_doubtful = is_overtaken || self.reports == 0 && scored.is_unscored;
        self.lacks_model = self.is_waiting || is_doubtful && !has_best(&now);
        self.reports += 1;
        if !is_overtaken {
            self.seen = now;
        }
    }

    /// Adds the files from after the last report. Returns whether they give it the model that it has lacked.
    pub fn add_later(&mut self, files: &Listing, has_exited: bool) -> bool {
        let now = models(files);
        let is_new = now.since(&self.seen).next().is_some();
        let is_only_result = has_exited && self.reports == 1 && !now.0.is_empty();
        let completes = self.lacks_model && (is_new || is_only_result);
        self.note_capture(&now);
        (self.seen, self.is_late) = (now, false);
        self.lacks_model &= !completes;
        completes
    }

    fn note_capture(&mut self, now: &Listing) {
        self.saves_models |= self.reports > 0 && now.since(&self.captured).next().is_some();
        self.captured.clone_from(now);
    }

    /// At the exit: whether the program has kept its best model in memory, and has saved it only now.
    pub fn has_final_best(&self) -> bool {
        self.reports > 1 && !self.had_best && has_best(&self.seen)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::folder::Entry;
    use std::time::UNIX_EPOCH;

    fn files(all: &[(&str, u64)]) -> Listing {
        let entry = |(path, bytes): &(&str, u64)| {
            ((*path).to_owned(), Entry { bytes: *bytes, modified: UNIX_EPOCH })
        };
        Listing(all.iter().map(entry).collect())
    }

    fn lacking(saves: &mut ModelSaves, reports: &[(&[(&str, u64)], bool)]) -> Vec<bool> {
        let add = |(all, is_overtaken): &(&[_], bool)| {
            saves.add_report(&files(all), Scored::default(), *is_overtaken);
            saves.lacks_model
        };
        reports.iter().map(add).collect()
    }

    #[test]
    fn models_are_told_from_other_files() {
        for path in ["a.pt", "checkpoint.pth.tar", "out/model.pkl", "checkpoint-8/adapter.bin"] {
            assert!(is_model(path), "{path}");
        }
        for path in ["model.png", "best_config.json", "scaler.joblib", "model/train.log", "y.npy"] {
            assert!(!is_model(path), "{path}");
        }
    }

    #[test]
    fn a_report_needs_a_new_model_that_is_its_own() {
        let mut saves = ModelSaves::default();
        let (first, second) = (&[("model.pt", 1)][..], &[("model.pt", 2)][..]);
        let reports =
            [(&[][..], false), (first, false), (first, false), (second, true), (second, false)];
        assert_eq!(lacking(&mut saves, &reports), [true, false, true, true, false]);
        assert!(saves.saves_models && !saves.add_later(&files(second), true));
    }

    #[test]
    fn a_save_at_the_exit_belongs_to_the_last_report_or_to_the_best() {
        for (name, is_best) in [("model.pt", false), ("best.pt", true)] {
            let mut saves = ModelSaves::default();
            assert_eq!(lacking(&mut saves, &[(&[], false), (&[], false)]), [true, true]);
            assert!(!saves.saves_models && saves.add_later(&files(&[(name, 1)]), true));
            assert_eq!((saves.lacks_model, saves.has_final_best()), (false, is_best));
        }
    }
}

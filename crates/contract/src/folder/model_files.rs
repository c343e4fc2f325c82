//! Which of a program's files are models.

use super::{Listing, is_log};

/// While no file has a model's name, those count that have this size or the ending of a binary format.
const UNNAMED_BYTES_MIN: u64 = 64 << 10;
const BINARY_ENDINGS: [&str; 7] = [".npz", ".npy", ".zip", ".bin", ".pickle", ".tar", ".gz"];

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

fn name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

fn is_ruled_out(path: &str) -> bool {
    words(name(path)).any(|it| OTHER_WORDS.contains(&&*it))
}

/// Whether a file's path suggests a model.
pub fn is_model(path: &str) -> bool {
    let has_ending = name(path).rsplit_once('.').is_some_and(|(_, it)| ENDINGS.contains(&it));
    (has_ending || !is_log(path) && words(path).any(|it| WORDS.contains(&&*it)))
        && !is_ruled_out(path)
}

pub(super) fn models(files: &Listing) -> Listing {
    let mut models = files.clone().saves();
    match models.0.keys().any(|path| is_model(path)) {
        true => models.0.retain(|path, _| is_model(path)),
        false => models.0.retain(|path, it| {
            let is_binary = BINARY_ENDINGS.iter().any(|ending| path.ends_with(ending));
            (is_binary || it.bytes >= UNNAMED_BYTES_MIN) && !is_log(path) && !is_ruled_out(path)
        }),
    }
    models
}

pub(super) fn is_best(path: &str) -> bool {
    words(path).any(|it| it == "best")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn models_are_told_from_other_files() {
        for path in ["a.pt", "checkpoint.pth.tar", "out/model.pkl", "checkpoint-8/adapter.bin"] {
            assert!(is_model(path), "{path}");
        }
        for path in ["model.png", "best_config.json", "scaler.joblib", "model/train.log", "y.npy"] {
            assert!(!is_model(path), "{path}");
        }
    }
}

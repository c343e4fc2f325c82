//! Synthetic studies that need no input files. Their trials never finish on their own.

use crate::error::Error;
use std::fmt::Write;
use std::path::{Path, PathBuf};

/// Two partitions per node.
const PARTITIONS: u32 = 6;

/// The parameters of a synthetic study.
pub(super) struct SyntheticStudy {
    pub(super) name: &'static str,
    pub(super) rows: u32,
    pub(super) features: u32,
    /// The hidden layer widths of the MLP, as a TOML array.
    pub(super) hidden: &'static str,
    /// The number of trials, which all run concurrently.
    pub(super) trials: u32,
}

impl SyntheticStudy {
    /// Writes the study file and its data into a new folder. Returns the study file's path.
    ///
    /// # Errors
    /// An I/O error.
    pub(super) fn write(&self, folder: &Path) -> Result<PathBuf, Error> {
        std::fs::create_dir_all(folder).map_err(|source| Error::file(folder, source))?;
        let write = |name: &str, text: String| {
            let path = folder.join(name);
            std::fs::write(&path, text).map_err(|source| Error::file(&path, source))?;
            Ok(path)
        };
        write("data.csv", self.data())?;
        write("study.toml", self.study())
    }

    /// CSV with two classes, separable by the first feature.
    fn data(&self) -> String {
        let mut text: String = (0..self.features).map(|column| format!("x{column},")).collect();
        text += "class\n";
        for row in 0..self.rows {
            for column in 0..self.features {
                // Roughly uniform values; their quality does not matter.
                let value = (row * 7919 + column * 104_729) % 1009;
                let _ = write!(text, "{:.3},", f64::from(value) / 1009.0);
            }
            text += if row * 7919 % 1009 < 505 { "low\n" } else { "high\n" };
        }
        text
    }

    fn study(&self) -> String {
        let Self { name, hidden, trials, .. } = self;
        format!(
            "[study]\nname = \"{name}\"\nseed = 1\n\n\
             [data]\npath = \"data.csv\"\ntarget = \"class\"\ntask = \"classification\"\n\
             partitions = {PARTITIONS}\n\n\
             [model]\nfamily = \"mlp\"\nhidden = {hidden}\noptimizer = \"adam\"\n\n\
             [search]\nsampler = \"random\"\nconcurrency = {trials}\n\n\
             [search.space]\nlearning_rate = {{ low = 1e-5, high = 1e-4, scale = \"log\" }}\n\n\
             [budget]\ntrials = {trials}\nepochs = 100000\n[run]\nspeculative = false\n"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::super::sequence::{BUSY, LARGE, MANY, QUICK, TINY};
    use crate::run::launch::{prepare_quietly, read_study};
    use wallaby_train::Registry;

    #[test]
    fn every_synthetic_study_is_valid() {
        let folder = tempfile::tempdir().unwrap();
        for synthetic in [QUICK, TINY, LARGE, BUSY, MANY] {
            let file = synthetic.write(&folder.path().join(synthetic.name)).unwrap();
            let prepared =
                prepare_quietly(read_study(&file, &[], &Registry::built_in()).unwrap()).unwrap();
            assert_eq!(prepared.creation.manifest.partitions.len(), 6, "{}", synthetic.name);
            assert_eq!(prepared.creation.spec.search.concurrency, Some(synthetic.trials));
        }
    }
}

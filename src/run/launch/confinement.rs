//! Limits on a study from an untrusted caller: built-in models only, and only uploaded files.

use crate::error::Error;
use crate::study_file::StudyFile;
use std::path::{Path, PathBuf};
use wallaby_data::{DataSpec, Holdout};

/// Restricts an untrusted study to built-in models and the files in `uploads`.
pub(crate) fn confine(file: &mut StudyFile, uploads: PathBuf) -> Result<(), Error> {
    if let Some(run) = file.known.first() {
        reject_untrusted(&format!("search.known = {run:?}: not available here"))?;
    }
    if let Some(program) = program_family(file) {
        reject_untrusted(&format!("model.{program}: expected a built-in model family here"))?;
    }
    file.data.confine(Some(uploads));
    Ok(())
}

/// Rejects a setting that would give an untrusted study access to this machine.
fn reject_untrusted(what: &str) -> Result<(), Error> {
    let help = "`wallaby submit` starts such a study where its files are";
    Err(Error::Unfit(format!("{what}: {help}")))
}

/// The name of the model's family, if that is user code.
pub(super) fn program_family(file: &StudyFile) -> Option<&str> {
    file.models.families().next().filter(|_| file.workload().is_user_code())
}

pub(super) fn require_uploaded_files(data: &DataSpec, uploads: &Path) -> Result<(), Error> {
    let holdouts = [("validation", &data.validation), ("test", &data.test)];
    let holdouts = holdouts.into_iter().filter_map(|(key, rows)| match rows {
        Holdout::File(source) => Some((key, source)),
        Holdout::Share(_) => None,
    });
    let uploads = uploads.canonicalize().map_err(|source| Error::file(uploads, source))?;
    for (key, source) in std::iter::once(("path", &data.source)).chain(holdouts) {
        let path = &source.path;
        let part =
            || source.folder.join(path.rsplit_once('#').map_or(path.as_str(), |split| split.0));
        let whole = source.folder.join(path);
        // Resolves symlinks and `..`.
        let resolved = if whole.exists() { whole } else { part() }.canonicalize();
        if !resolved.is_ok_and(|resolved| resolved.is_file() && resolved.starts_with(&uploads)) {
            let expected = "expected a file that was uploaded here";
            return reject_untrusted(&format!("data.{key} = {path:?}: {expected}"));
        }
    }
    Ok(())
}

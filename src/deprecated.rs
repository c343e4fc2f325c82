//! Former names of public items. They stay so that programs written for earlier releases compile.

pub(crate) mod error {
    #[deprecated(note = "renamed to `ErrorSummary`")]
    pub type Failure = crate::error::ErrorSummary;
}

pub(crate) mod run_folder {
    #[deprecated(note = "renamed to `RunMetadata`")]
    pub type About = crate::run_folder::RunMetadata;
}

pub(crate) mod study_file {
    #[deprecated(note = "renamed to `Diagnostic`")]
    pub type Mistake = crate::study_file::Diagnostic;

    #[deprecated(note = "renamed to `Diagnostics`")]
    pub use crate::study_file::Diagnostics as Mistakes;
}

impl crate::run_folder::RunFolder {
    #[deprecated(note = "renamed to `metadata`")]
    pub fn about(
        &self,
    ) -> Result<Option<crate::run_folder::RunMetadata>, crate::run_folder::FolderError> {
        self.metadata()
    }

    #[deprecated(note = "renamed to `set_metadata`")]
    pub fn set_about(
        &self,
        metadata: &crate::run_folder::RunMetadata,
    ) -> Result<(), crate::run_folder::FolderError> {
        self.set_metadata(metadata)
    }
}

impl crate::study_file::StudyFile {
    #[deprecated(note = "renamed to `error_location`")]
    pub fn blame(&self, error: &wallaby_data::DataError) -> String {
        self.error_location(error)
    }
}

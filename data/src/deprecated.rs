//! Former names of public items. They stay so that programs written for earlier releases compile.

pub(crate) mod diagnostic {
    #[deprecated(note = "renamed to `Diagnostic`")]
    pub type Mistake = crate::diagnostic::Diagnostic;

    #[deprecated(note = "renamed to `Diagnostics`")]
    pub use crate::diagnostic::Diagnostics as Mistakes;
}

pub(crate) mod raw {
    #[deprecated(note = "renamed to `ColumnType`")]
    pub use crate::raw::ColumnType as Kind;
}

pub(crate) mod root {
    #[deprecated(note = "renamed to `ProgressCallback`")]
    pub type Tell = crate::ProgressCallback;

    #[deprecated(note = "renamed to `diagnostic`")]
    pub use crate::diagnostic as mistake;

    #[deprecated(note = "renamed to `PartitionFile`")]
    pub type PartFile = crate::PartitionFile;

    #[deprecated(note = "renamed to `PartitionFiles`")]
    pub type Parts = crate::PartitionFiles;

    #[deprecated(note = "renamed to `Holdout`")]
    pub use crate::Holdout as HeldBack;

    #[deprecated(note = "renamed to `ColumnKind`")]
    pub use crate::ColumnKind as KindName;

    #[deprecated(note = "renamed to `ParseOverrides`")]
    pub type Stated = crate::ParseOverrides;
}

pub(crate) mod spec {
    #[deprecated(note = "renamed to `Holdout`")]
    pub use crate::spec::Holdout as HeldBack;

    #[deprecated(note = "renamed to `ColumnKind`")]
    pub use crate::spec::ColumnKind as KindName;
}

pub(crate) mod transform {
    #[deprecated(note = "renamed to `ColumnEncoding`")]
    pub use crate::transform::ColumnEncoding as Becomes;
}

impl crate::DataPlan {
    #[deprecated(note = "renamed to `write_partitions`")]
    pub fn cut(&self, folder: &std::path::Path) -> Result<crate::PartitionFiles, crate::DataError> {
        self.write_partitions(folder)
    }
}

impl crate::Inputs {
    #[deprecated(note = "renamed to `from_numbers`")]
    pub fn of_numbers(names: Vec<String>) -> Self {
        Self::from_numbers(names)
    }
}

impl crate::Partition {
    #[deprecated(note = "renamed to `from_numbers`")]
    pub fn of_numbers(width: usize, numbers: Vec<f32>, target: crate::Target) -> Self {
        Self::from_numbers(width, numbers, target)
    }
}

impl crate::Target {
    #[must_use]
    #[deprecated(note = "renamed to `select`")]
    pub fn of_rows(&self, rows: &[usize]) -> Self {
        self.select(rows)
    }
}

impl crate::Unlabelled {
    #[deprecated(note = "renamed to `location`")]
    pub fn place(&self, example: usize) -> String {
        self.location(example)
    }
}

impl crate::raw::RawPlan {
    #[deprecated(note = "renamed to `write_partitions`")]
    pub fn cut(&self, folder: &std::path::Path) -> Result<crate::PartitionFiles, crate::DataError> {
        self.write_partitions(folder)
    }
}

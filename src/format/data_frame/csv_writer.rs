//! The writer for all CSV output.

use clap::Args;
use schemars::JsonSchema;
use serde::Deserialize;
use wallaby_data::formula;

/// How to write text that a spreadsheet would run as a formula. By default it is escaped.
#[derive(Debug, Clone, Copy, Default, Args, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Formulas {
    /// Write CSV cells exactly, without an apostrophe before text that a spreadsheet would run
    #[arg(long)]
    pub(crate) raw: bool,
}

pub(crate) struct CsvWriter {
    writer: csv::Writer<Vec<u8>>,
    formulas: Formulas,
}

impl CsvWriter {
    pub(crate) fn new(formulas: Formulas) -> Self {
        Self::with_delimiter(formulas, b',')
    }

    pub(crate) fn with_delimiter(formulas: Formulas, delimiter: u8) -> Self {
        Self {
            writer: csv::WriterBuilder::new().delimiter(delimiter).from_writer(Vec::new()),
            formulas,
        }
    }

    pub(crate) fn row(&mut self, cells: impl IntoIterator<Item = impl AsRef<str>>) {
        let raw = self.formulas.raw;
        let text =
            |cell: &str| if raw { cell.to_owned() } else { formula::escape(cell).into_owned() };
        self.writer
            .write_record(cells.into_iter().map(|cell| text(cell.as_ref())))
            .expect("rows have one length");
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        self.writer.into_inner().expect("writing to memory succeeds")
    }
}

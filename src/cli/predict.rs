//! `wallaby predict RUN`.

use super::{CommandResult, RunPath, report, show_bytes};
use crate::error::{Code, Error};
use crate::format::data_frame::Formulas;
use crate::run::predict::{OutputFormat, PredictionInput};
use crate::system::atomic_file::write_out;
use clap::Args;
use std::path::{Path, PathBuf};
use wallaby_data::{ParseOverrides, Source, delimiter_named, is_date_form};
use wallaby_train::Registry;

/// Predict on new data with a run's best model
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby predict runs/digits-1 --data new.csv > predictions.csv
  wallaby predict runs/sales-1 --data new.parquet --keep id --out predictions.csv
  zcat new.csv.gz | wallaby predict runs/digits-1 --data -

The input needs the columns of the study's data; with the target, the metrics are printed too. The output has \
the columns `class` and `probability_LABEL` per label for classification, and `value` for \
regression. For a time series, each row with enough history gets a forecast `data.horizon` steps \
ahead of it. Trailing rows without a target get none.")]
pub(super) struct PredictArgs {
    #[command(flatten)]
    path: RunPath,
    /// The input: a file in any supported format, a glob, a folder, a URL, or - for standard input
    #[arg(long, value_name = "FILE", allow_hyphen_values = true)]
    data: String,
    /// Copy these input columns to the output
    #[arg(long, value_name = "COLUMN", value_delimiter = ',')]
    keep: Vec<String>,
    /// Write the preprocessed model inputs as safetensors instead of predicting
    #[arg(long, value_name = "FILE", conflicts_with_all = ["keep", "out"])]
    rows: Option<PathBuf>,
    /// The output file: .csv, .tsv, .json, .jsonl or .parquet, optionally with .gz [default: CSV on standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    formulas: Formulas,
    /// The decimal mark of numbers such as 1.234 in this file
    #[arg(long, value_name = "MARK", value_parser = [".", ","])]
    decimal: Option<String>,
    /// A date format of this file, such as %m/%d/%Y; may be repeated
    #[arg(long, value_name = "FORMAT", value_parser = date_format)]
    dates: Vec<String>,
    /// The encoding of this file, if it is not UTF-8
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,
    /// The sheet of an xlsx workbook
    #[arg(long, value_name = "NAME")]
    sheet: Option<String>,
    /// The delimiter of this file
    #[arg(long, value_name = "CHARACTER", value_parser = delimiter)]
    delimiter: Option<char>,
    /// Whether this file has a header
    #[arg(long, value_name = "BOOL")]
    header: Option<bool>,
    /// Whether double quotes enclose cells in this file
    #[arg(long, value_name = "BOOL")]
    quoting: Option<bool>,
}

fn date_format(text: &str) -> Result<String, &'static str> {
    is_date_form(text)
        .then(|| text.to_owned())
        .ok_or("expected a strftime format with a year, such as %d.%m.%Y")
}

fn delimiter(text: &str) -> Result<char, &'static str> {
    delimiter_named(text).ok_or("expected one character, or `tab`")
}

impl PredictArgs {
    fn input(&self) -> PredictionInput {
        let source = Source {
            encoding: self.encoding.clone(),
            sheet: self.sheet.clone(),
            delimiter: self.delimiter,
            header: self.header,
            quoting: self.quoting,
            ..Source::at(&self.data)
        };
        let decimal = self.decimal.as_ref().and_then(|mark| mark.chars().next());
        PredictionInput {
            source,
            stated: ParseOverrides { decimal, dates: self.dates.clone(), trained_decimal: None },
        }
    }
}

pub(super) fn predict(args: &PredictArgs, registry: &Registry) -> CommandResult {
    reject_overwriting_input(args)?;
    let format = args.out.as_deref().map(OutputFormat::of).transpose()?;
    let (service, study) = args.path.open(registry)?;
    if let Some(path) = &args.rows {
        write_out(path, &service.preprocess(&study, args.input())?)?;
        return Ok(Code::Done);
    }
    let predictions = service.predict(&study, args.input(), &args.keep)?;
    match args.out.as_ref().zip(format) {
        None => show_bytes(&predictions.to_csv(args.formulas)),
        Some((path, format)) => {
            write_out(path, &predictions.encode(&format, args.formulas)?)?;
            report(&format!("{} predictions written to {}", predictions.rows(), path.display()));
        }
    }
    if let Some(scores) = predictions.scores() {
        report(&scores);
    }
    Ok(Code::Done)
}

/// Rejects an `--out` that would overwrite the input file.
fn reject_overwriting_input(args: &PredictArgs) -> Result<(), Error> {
    let Some(out) = &args.out else { return Ok(()) };
    match (Path::new(&args.data).canonicalize(), out.canonicalize()) {
        (Ok(data), Ok(out_file)) if data == out_file && data.is_file() => {
            let out = out.display();
            let why = "is the file of --data and would be lost, expected another file";
            Err(Error::Usage(format!("--out {out}: {why}")))
        }
        _ => Ok(()),
    }
}

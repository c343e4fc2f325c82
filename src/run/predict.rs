//! Predicts the rows of a file with a run's best model, preprocessed as in training. Trains only to
//! restore a lost best checkpoint from the journal.

mod output;

pub(crate) use output::{OutputFormat, Predictions};

use crate::error::Error;
use crate::run::best_checkpoint::recorded_best_checkpoints;
use crate::run::best_model::BestModel;
use crate::run::code::python_host::{Purpose, PythonHost};
use crate::run::launch::local_execution;
use crate::run::recorded::{RecordedStudy, StudyMetadata};
use crate::study_file::DataLayout;
use crate::system::scratch::ScratchDir;
use std::path::Path;
use std::sync::Arc;
use wallaby_blobs::BlobStore;
use wallaby_data::raw::{RawRows, Schema};
use wallaby_data::{
    ColumnRef, DataError, DataSpec, ParseOverrides, Partition, Problem, Source, Target, Task,
    Unlabelled,
};
use wallaby_train::Registry;

/// A file of rows to predict, with the format options that the user gave for it.
pub(crate) struct PredictionInput {
    pub(crate) source: Source,
    pub(crate) stated: ParseOverrides,
}

const NO_TARGET: &str = "predictions need a table with one target of classes or numbers; for this \
     study, call the model from Python: wallaby.Study(RUN).best.model()";

impl PredictionInput {
    fn read_raw(
        &self,
        study: &DataSpec,
        schema: &Schema,
        keep: &[ColumnRef],
    ) -> Result<RawRows, DataError> {
        let input = &self.source;
        let trained = &study.source;
        let encoding = input.encoding.clone().or(trained.encoding.clone());
        let _input = input.retain_input()?;
        schema.read(
            &Source {
                encoding,
                quoting: input.quoting.or(trained.quoting),
                pad_rows: trained.pad_rows,
                ..input.clone()
            },
            keep,
        )
    }

    /// The study's settings fill in what was not stated. Its delimiter and sheet describe the
    /// training file, so a file that they do not fit is read without them.
    fn read(
        &self,
        study: &DataSpec,
        facts: &StudyMetadata,
        keep: &[ColumnRef],
        warn: impl Fn(&str),
    ) -> Result<Unlabelled, DataError> {
        let input = &self.source;
        let trained = &study.source;
        let inferred = Source {
            encoding: input.encoding.clone().or(trained.encoding.clone()),
            quoting: input.quoting.or(trained.quoting),
            pad_rows: trained.pad_rows,
            ..input.clone()
        };
        let inherited = Source {
            delimiter: input.delimiter.or(trained.delimiter),
            sheet: input.sheet.clone().or(trained.sheet.clone()),
            ..inferred.clone()
        };
        let stated = ParseOverrides { trained_decimal: study.decimal, ..self.stated.clone() };
        let _input = input.retain_input()?;
        let read = |source: &Source| {
            source.read_unlabelled(&stated, &facts.transform, &facts.problem, keep)
        };
        let rows = match read(&inherited) {
            Err(first) if inherited != inferred => read(&inferred).map_err(|second| match first {
                DataError::Diagnostics(_) => first,
                _ => second,
            }),
            result => result,
        }?;
        for warning in rows.warnings.iter() {
            warn(warning);
        }
        Ok(rows)
    }
}

/// Predicts the rows of `data`, which need not have a target, and copies the columns in `keep` to
/// the output. Calls `warn` if the model must be retrained.
///
/// # Errors
/// There is no result yet, the rows are invalid, the family cannot predict, or the model is lost.
pub(crate) fn predict(
    recorded: &RecordedStudy,
    registry: &Registry,
    data: &PredictionInput,
    keep: &[ColumnRef],
    warn: impl Fn(&str),
) -> Result<Predictions, Error> {
    let mut file = recorded.study_file(registry)?;
    let facts = recorded.facts()?;
    file.data.confine(data.source.confined_to.clone());
    if facts.problem.task == Task::Own {
        return Err(Error::Usage(match file.data.is_absent() {
            true => "a program cannot predict rows, expected a study with [data]".to_owned(),
            false => NO_TARGET.to_owned(),
        }));
    }
    if let Some(host) = PythonHost::for_recorded(recorded) {
        host.require(&recorded.title(), Purpose::Predict)?;
    }
    let run_model = |rows: &Partition, table: Option<&Path>| {
        recorded.fetch_best()?;
        let blobs = Arc::new(BlobStore::open(&recorded.folder.blobs())?);
        let execution = local_execution(&recorded.study, &file, &facts, blobs, registry)?;
        let members = recorded_best_checkpoints(recorded, &execution, &warn)?;
        let execution = execution.of_best_trial(&recorded.study)?;
        let model = BestModel { study: &recorded.study, execution: &execution, members };
        model.chosen(&recorded.folder, || recorded.fetch_data())?.predict(rows, table)
    };
    if let Some(schema) = &facts.table {
        let RawRows { partition, rows, kept } = data.read_raw(&file.data.spec, schema, keep)?;
        let scratch = ScratchDir::new(&std::env::temp_dir())?;
        let path = scratch.join("rows.jsonl");
        std::fs::write(&path, partition).map_err(|source| Error::file(&path, source))?;
        let numbers = run_model(
            &Partition::from_numbers(0, Vec::new(), Target::Values(vec![0.0; rows])),
            Some(&path),
        )?;
        let predictions = Predictions::new(facts.problem.clone(), numbers, kept, None, &warn);
        return match predictions.first_non_finite_row() {
            None => Ok(predictions),
            Some(row) => {
                Err(Error::Usage(format!("the model has no finite prediction for row {}", row + 1)))
            }
        };
    }
    let rows = data.read(&file.data.spec, &facts, keep, &warn)?;
    match facts.transform.horizon {
        0 => {}
        1 => warn("each prediction is for the step after its row"),
        steps => warn(&format!("each prediction is for {steps} steps after its row")),
    }
    let numbers = run_model(&rows.rows, None)?;
    let predictions = Predictions::new(
        facts.problem.clone(),
        numbers,
        rows.kept.clone(),
        rows.known.clone(),
        &warn,
    );
    match predictions.first_non_finite_row() {
        None => Ok(predictions),
        Some(row) => {
            let column = most_extreme_column(&rows.rows, &facts.problem, row);
            Err(DataError::NoAnswer { place: rows.location(row), column }.into())
        }
    }
}

/// The rows of `data`, preprocessed for the best model, as a partition file.
///
/// # Errors
/// The rows are invalid.
pub(crate) fn preprocess_rows(
    recorded: &RecordedStudy,
    registry: &Registry,
    data: &PredictionInput,
    warn: impl Fn(&str),
) -> Result<Vec<u8>, Error> {
    let file = recorded.study_file(registry)?;
    let facts = recorded.facts()?;
    if let Some(schema) = &facts.table {
        return Ok(data.read_raw(&file.data.spec, schema, &[])?.partition);
    }
    if file.data.layout == DataLayout::Files {
        return Err(Error::Usage(NO_TARGET.to_owned()));
    }
    let rows = data.read(&file.data.spec, &facts, &[], warn)?;
    Ok(rows.rows.to_bytes(facts.problem.inputs.image.map(|image| image.size)))
}

/// The name of the row's input with the largest magnitude.
fn most_extreme_column(rows: &Partition, problem: &Problem, row: usize) -> String {
    let names = &problem.inputs.numbers;
    let numbers = &rows.numbers[rows.start(row) * names.len()..][..rows.steps * names.len()];
    let largest = (0..numbers.len()).max_by(|a, b| numbers[*a].abs().total_cmp(&numbers[*b].abs()));
    largest.map_or_else(|| "content".to_owned(), |index| names[index % names.len()].clone())
}

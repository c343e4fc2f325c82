//! Reads a file of metrics as rows, and keeps those that have every metric of the study.

use super::{events, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Seek};
use std::os::unix::fs::FileExt;
use std::path::Path;
use wallaby_core::curve::Position;
use wallaby_core::unit::Metrics;
use wallaby_printed::unpaired;

/// The longest JSON document, and the longest line that may be unfinished.
const DOCUMENT_BYTES_MAX: u64 = 64 << 20;
const LINE_BYTES_MAX: u64 = 1 << 20;
/// The columns that order rows, the finest first.
const POSITIONS: [&str; 4] = ["global_step", "step", "_step", "epoch"];
/// Columns that tell rows of one training apart from those of another.
const FOLD_COLUMNS: [&str; 6] = ["fold", "split", "seed", "run", "repeat", "class"];
/// What messages call a column without a name, such as the index of a DataFrame.
const UNNAMED: &str = "the first column";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Table(u8),
    Json,
    JsonLines,
    Events,
}

impl Format {
    pub(super) fn of(path: &Path) -> Option<Self> {
        let name = path.file_name()?.to_str()?;
        match name.rsplit('.').next()? {
            "csv" => Some(Self::Table(b',')),
            "tsv" => Some(Self::Table(b'\t')),
            "json" => Some(Self::Json),
            "jsonl" | "ndjson" => Some(Self::JsonLines),
            _ => name.contains("tfevents").then_some(Self::Events),
        }
    }
}

pub(super) fn position(row: &Metrics) -> Option<f64> {
    POSITIONS.iter().find_map(|name| row.get(*name)).copied()
}

/// The epoch and the step among the values of a report or row.
pub(crate) fn counters(row: &Metrics) -> Position {
    let finite = |name: &&str| row.get(*name).copied().filter(|value| value.is_finite());
    Position { epoch: finite(&"epoch"), step: POSITIONS[..3].iter().find_map(finite) }
}

/// One line, object or event.
#[derive(Debug, Clone, Default)]
pub(super) struct Record {
    pub(super) numbers: Metrics,
    texts: BTreeMap<String, String>,
}

impl Record {
    pub(super) fn add_cell(&mut self, name: &str, cell: &str) {
        if let Ok(number) = cell.parse() {
            self.numbers.insert(name.to_owned(), number);
        } else if !["", "None", "null", "NA", "N/A", "-"].contains(&cell) {
            self.texts.insert(name.to_owned(), cell.chars().take(60).collect());
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Rows {
    required: Vec<String>,
    /// The values at the current step, which may come in several records.
    current: Metrics,
    /// The labels of the last complete row.
    labels: BTreeMap<String, String>,
    pub(super) complete: Vec<Metrics>,
    /// All numeric columns.
    pub(super) names: BTreeSet<String>,
    pub(super) is_unordered: bool,
    /// A column such as `fold`, in which two rows without a rising step differ.
    pub(super) fold_column: Option<String>,
    /// A warning of rows that have only some of the required metrics.
    pub(super) unpaired: Option<String>,
    /// Each record has one value, as in TensorBoard's files.
    pub(super) merges_steps: bool,
    /// The last complete row is of the current step, and gets its other values too.
    is_merging: bool,
}

impl Rows {
    pub(super) fn new(required: &[String]) -> Self {
        Self { required: required.to_vec(), ..Self::default() }
    }

    /// Unless the file `is_final`, a last line without its line break is left out.
    pub(super) fn read(
        path: &Path,
        file: File,
        required: &[String],
        is_final: bool,
    ) -> Result<Self, String> {
        let mut rows = Self::new(required);
        let Some(format) = Format::of(path) else { return Ok(rows) };
        let bytes = file.metadata().map_err(|error| error.to_string())?.len();
        let has_lines = matches!(format, Format::Table(_) | Format::JsonLines);
        let bytes = if has_lines && !is_final { whole_lines(&file, bytes) } else { bytes };
        rows.parse(format, &file, bytes, is_final).map(|()| rows)
    }

    /// Reads the first `bytes` of `source`.
    pub(super) fn parse(
        &mut self,
        format: Format,
        source: impl Read + Seek,
        bytes: u64,
        is_final: bool,
    ) -> Result<(), String> {
        match format {
            Format::Table(delimiter) => self.read_table(source.take(bytes), delimiter),
            Format::JsonLines => {
                for (index, line) in BufReader::new(source.take(bytes)).lines().enumerate() {
                    let read = line
                        .map_err(|error| error.to_string())
                        .and_then(|line| json::read(&line, false, self));
                    read.map_err(|why| format!("line {}: {why}", index + 1))?;
                }
                Ok(())
            }
            Format::Json if bytes > DOCUMENT_BYTES_MAX => {
                Err("it exceeds 64 MiB; write JSON Lines instead".to_owned())
            }
            Format::Json => {
                let text = std::io::read_to_string(source).map_err(|error| error.to_string())?;
                json::read(&text, true, self)
            }
            Format::Events => events::read(BufReader::new(source), self, is_final),
        }
    }

    fn read_table(&mut self, source: impl Read, delimiter: u8) -> Result<(), String> {
        let mut reader = csv::ReaderBuilder::new()
            .delimiter(delimiter)
            .flexible(true)
            .trim(csv::Trim::All)
            .from_reader(source);
        let header = reader.headers().map_err(|error| error.to_string())?.clone();
        if let Some(name) =
            self.required.iter().find(|name| header.iter().filter(|it| it == name).count() > 1)
        {
            return Err(format!("two columns are named {name:?}, expected one"));
        }
        for cells in reader.records() {
            let cells = cells.map_err(|error| error.to_string())?;
            let line = cells.position().map_or(0, |at| at.line());
            if cells.iter().skip(header.len()).any(|cell| !cell.is_empty()) {
                return Err(format!(
                    "line {line} has {} cells, expected {}",
                    cells.len(),
                    header.len()
                ));
            }
            let mut record = Record::default();
            // A restarted logger may write its header again.
            for (index, (name, cell)) in
                header.iter().zip(&cells).enumerate().filter(|_| cells != header)
            {
                if !name.is_empty() {
                    record.add_cell(name, cell);
                } else if index == 0 {
                    // Its numbers only count the rows, but `mean` after them is another label.
                    let label = if cell.parse::<f64>().is_ok() { "a number" } else { cell };
                    record.add_cell(UNNAMED, label);
                }
            }
            self.add(record).map_err(|why| format!("line {line}: {why}"))?;
        }
        Ok(())
    }

    pub(super) fn objective(&self) -> &str {
        self.required.first().map_or("", String::as_str)
    }

    pub(super) fn add(&mut self, Record { numbers, mut texts }: Record) -> Result<(), String> {
        if let Some((name, text)) = texts.iter().find(|(name, _)| self.required.contains(name)) {
            return Err(format!("{name} is {text:?}, expected a number"));
        }
        self.names.extend(numbers.keys().cloned());
        let has_required = self.required.iter().any(|name| numbers.contains_key(name));
        let is_same_step =
            |last: &&mut Metrics| position(last).is_some() && position(last) == position(&numbers);
        if let Some(last) = self
            .complete
            .last_mut()
            .filter(is_same_step)
            .filter(|_| self.is_merging && !has_required)
        {
            for (name, value) in numbers {
                last.entry(name).or_insert(value);
            }
            return Ok(());
        }
        self.is_merging = false;
        if position(&numbers) != position(&self.current) {
            let earlier = self.unpaired.take();
            self.unpaired = earlier.or_else(|| unpaired(&self.required, &self.current));
            self.current.clear();
        }
        self.current.extend(numbers);
        if !self.required.iter().all(|name| self.current.contains_key(name)) {
            return Ok(());
        }
        let row = std::mem::take(&mut self.current);
        texts.retain(|_, text| {
            !text.contains(|it: char| it.is_ascii_digit())
                && text.to_lowercase().parse::<bool>().is_err()
        });
        if let Some(last) = self.complete.last().filter(|last| position(last) >= position(&row)) {
            let differs = |name: &&String| {
                FOLD_COLUMNS.contains(&&*name.to_lowercase()) && last.get(*name) != row.get(*name)
            };
            self.fold_column = self.fold_column.take().or(row.keys().find(differs).cloned());
            self.is_unordered |= position(&row).is_some();
            if let Some((name, text)) = texts
                .iter()
                .find(|(name, text)| self.labels.get(*name).is_some_and(|it| it != *text))
            {
                return Err(format!(
                    "{} is there for {name} = {:?} and {text:?}; give each a column of its own",
                    self.objective(),
                    self.labels[name]
                ));
            }
        }
        (self.labels, self.is_merging) = (texts, self.merges_steps);
        self.complete.push(row);
        Ok(())
    }
}

/// The length of the first `bytes` of a file, up to their last line break.
fn whole_lines(file: &File, bytes: u64) -> u64 {
    let start = bytes.saturating_sub(LINE_BYTES_MAX);
    let mut end = vec![0; (bytes - start) as usize];
    let last = file
        .read_exact_at(&mut end, start)
        .ok()
        .and_then(|()| end.iter().rposition(|byte| *byte == b'\n'));
    last.map_or(0, |at| start + at as u64 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(name: &str, text: &str, is_final: bool) -> Result<String, String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        let rows =
            Rows::read(&path, File::open(&path).unwrap(), &["val.loss".to_owned()], is_final)?;
        Ok(rows
            .complete
            .iter()
            .map(|row| format!("{}@{} ", row["val.loss"], position(row).unwrap_or(0.0)))
            .collect())
    }

    #[test]
    fn each_layout_gives_the_same_rows() {
        for (name, text) in [
            ("a.csv", "\u{feff}step,loss, val.loss\r\n1,9,\r\n1,,nan\nstep,loss,val.loss\n2,,0.5"),
            ("a.tsv", "epoch\tval.loss\n1\tNaN\n2\t5e-1\n"),
            (
                "a.jsonl",
                "{\"step\":1,\"val\":{\"loss\":NaN}}\n\n{\"step\":2,\"val.loss\":0.5,\"note\":\"\\\" NaN\"}\n",
            ),
            ("a.json", r#"{"epoch":[1,2],"val.loss":[NaN,0.5],"layers":[3]}"#),
            (
                "a.json",
                r#"{"step":7,"history":[{"step":1,"val.loss":NaN},{"loss":-Infinity},{"step":2,"val.loss":0.5}]}"#,
            ),
            ("a.json", r#"{"step":1,"val.loss":NaN} {"step":2,"val.loss":0.5}"#),
        ] {
            assert_eq!(values(name, text, true).unwrap(), "NaN@1 0.5@2 ", "{text}");
        }
        assert_eq!(values("a.csv", "val.loss\n0.25\n0.1", false).unwrap(), "0.25@0 ");
    }

    proptest::proptest! {
        #[test]
        fn a_mutated_file_gives_an_error_or_rows_with_the_metric(
            edits in proptest::collection::vec((0usize..200, proptest::prelude::any::<u8>()), 0..6),
        ) {
            for (name, text) in [
                ("a.csv", ",epoch,fold,loss\n0,1,0,0.5\n1,2,0,\"0.25\"\n"),
                ("a.jsonl", "{\"step\":1,\"loss\":NaN}\n{\"step\":2,\"loss\":0.5}\n"),
                ("a.json", r#"{"epoch":[1,2],"loss":[-Infinity,0.5],"all":[{"a":"é"}]}"#),
            ] {
                let mut bytes = text.as_bytes().to_vec();
                edits.iter().for_each(|(at, byte)| bytes[at % text.len()] = *byte);
                let rows = crate::read_metrics_file(name, &bytes, "loss").unwrap_or_default();
                proptest::prop_assert!(rows.iter().all(|row| row.contains_key("loss")));
            }
        }
    }

    #[test]
    fn what_could_be_misread_is_an_error() {
        for (name, text, error) in [
            (
                "a.csv",
                "epoch,split,val.loss\n1,a,3\n1,b,4\n",
                "line 3: val.loss is there for split",
            ),
            ("a.csv", ",val.loss\n0,3\n1,4\nmean,3.5\n", "line 4: val.loss is there for the first"),
            ("a.csv", ",val.loss\nvalidation,3\ntrain,1\n", "\"validation\" and \"train\""),
            ("a.csv", "epoch,val.loss\n1,0,75\n", "line 2 has 3 cells"),
            ("a.csv", "val.loss\ntensor(0.3)\n", "expected a number"),
            ("a.csv", "val.loss,val.loss\n1,2\n", "two columns"),
            ("a.json", r#"{"a":[{"val.loss":1}],"b":[{"val.loss":2}]}"#, "in several places"),
            ("a.jsonl", r#"{"val.loss":[1,2]}"#, "expected a number"),
        ] {
            assert!(values(name, text, true).unwrap_err().contains(error), "{text}");
        }
    }
}

//! Reads a file of metrics as rows, and keeps those that have every metric of the study.

use super::{events, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::os::unix::fs::FileExt;
use std::path::Path;
use wallaby_core::unit::Metrics;

/// The longest JSON document, and the longest line that may be unfinished.
const DOCUMENT_BYTES_MAX: u64 = 64 << 20;
const LINE_BYTES_MAX: u64 = 1 << 20;
/// The columns that order rows, the finest first.
const POSITIONS: [&str; 4] = ["global_step", "step", "_step", "epoch"];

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
}

impl Rows {
    /// Unless the file `is_final`, a last line without its line break is left out.
    pub(super) fn read(
        path: &Path,
        file: File,
        required: &[String],
        is_final: bool,
    ) -> Result<Self, String> {
        let mut rows = Self { required: required.to_vec(), ..Self::default() };
        let bytes = file.metadata().map_err(|error| error.to_string())?.len();
        let lines = || (&file).take(if is_final { bytes } else { whole_lines(&file, bytes) });
        match Format::of(path) {
            Some(Format::Table(delimiter)) => rows.read_table(lines(), delimiter)?,
            Some(Format::JsonLines) => {
                for (index, line) in BufReader::new(lines()).lines().enumerate() {
                    let read = line
                        .map_err(|error| error.to_string())
                        .and_then(|line| json::read(&line, false, &mut rows));
                    read.map_err(|why| format!("line {}: {why}", index + 1))?;
                }
            }
            Some(Format::Json) if bytes > DOCUMENT_BYTES_MAX => {
                return Err("it exceeds 64 MiB; write JSON Lines instead".to_owned());
            }
            Some(Format::Json) => json::read(
                &std::io::read_to_string(&file).map_err(|error| error.to_string())?,
                true,
                &mut rows,
            )?,
            Some(Format::Events) => events::read(BufReader::new(&file), &mut rows)?,
            None => {}
        }
        Ok(rows)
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
            for (name, cell) in
                header.iter().zip(&cells).filter(|(name, _)| !name.is_empty() && cells != header)
            {
                record.add_cell(name, cell);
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
        if position(&numbers) != position(&self.current) {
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
        if self.complete.last().is_some_and(|last| position(last) >= position(&row)) {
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
        self.labels = texts;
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

    #[test]
    fn what_could_be_misread_is_an_error() {
        for (name, text, error) in [
            (
                "a.csv",
                "epoch,split,val.loss\n1,a,3\n1,b,4\n",
                "line 3: val.loss is there for split",
            ),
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

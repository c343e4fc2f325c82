//! Reads published benchmark results: tabular benchmarks, which have a result for every
//! configuration, and learning curves. A file name's prefix selects the format.

use crate::error::Error;
use flate2::read::MultiGzDecoder;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use wallaby_core::replay::Curves;
use wallaby_core::search::Problem;
use wallaby_core::space::{Domain, Space};
use wallaby_core::spec::Direction;
use wallaby_core::value::Value;

/// The layout of a tabular benchmark: one line per configuration, keyed by one digit per parameter.
struct TableFormat {
    /// The prefix of its file names.
    prefix: &'static str,
    /// How many values each parameter has.
    sizes: &'static [u8],
    /// The indices of the categorical parameters.
    unordered: &'static [usize],
    direction: Direction,
}

const FORMATS: [TableFormat; 3] = [
    TableFormat {
        prefix: "hpolib",
        sizes: &[2, 2, 4, 3, 3, 6, 2, 6, 6],
        unordered: &[0, 1, 6],
        direction: Direction::Minimize,
    },
    TableFormat {
        prefix: "hpobench",
        sizes: &[10, 10, 3, 10, 10],
        unordered: &[],
        direction: Direction::Maximize,
    },
    TableFormat {
        prefix: "nasbench201",
        sizes: &[5; 6],
        unordered: &[0, 1, 2, 3, 4, 5],
        direction: Direction::Maximize,
    },
];

/// The benchmarks found in a folder, sorted by name.
#[derive(Default)]
pub(super) struct Tables {
    pub(super) problems: Vec<Problem>,
    pub(super) curves: Vec<(String, Curves)>,
}

impl Tables {
    /// Reads the tables in `folder` whose names pass the filter, and ignores other files.
    pub(super) fn read(folder: &Path, is_selected: impl Fn(&str) -> bool) -> Result<Self, Error> {
        let entries = std::fs::read_dir(folder).map_err(|error| Error::file(folder, error))?;
        let mut paths: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
        paths.sort();
        let mut tables = Self::default();
        for path in paths {
            let file = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let name = file.strip_suffix(".txt.gz").filter(|name| is_selected(name));
            let Some((prefix, _)) = name.and_then(|name| name.split_once('-')) else { continue };
            let name = name.unwrap_or_default().to_owned();
            if let Some(kind) = FORMATS.iter().find(|kind| kind.prefix == prefix) {
                tables.problems.push(kind.problem(name, &path)?);
            } else if ["taskset", "lcbench", "warmup"].contains(&prefix) {
                tables.curves.push((name, curves(&path)?));
            }
        }
        Ok(tables)
    }
}

impl TableFormat {
    fn problem(&self, name: String, path: &Path) -> Result<Problem, Error> {
        let parameter = |(index, size): (usize, &u8)| {
            let values = (0..i64::from(*size)).map(Value::Int).collect();
            let unordered = self.unordered.contains(&index);
            let domain = if unordered { Domain::Choice(values) } else { Domain::Ordered(values) };
            (format!("x{index}"), domain)
        };
        let space: Space = self.sizes.iter().enumerate().map(parameter).collect();
        let len = self.sizes.iter().map(|size| usize::from(*size)).product();
        let mut costs = vec![f64::INFINITY; len];
        for_each_line(path, |line| {
            let (key, results) = line.split_once(' ')?;
            let cost = costs.get_mut(self.index_of(key)?)?;
            let results = numbers(results)?;
            *cost = self.direction.cost(results.iter().sum::<f64>() / results.len() as f64);
            Some(())
        })?;
        Ok(Problem::of_table(name, space, costs))
    }

    /// The row-major index of the configuration with this key, or `None` if the key is invalid.
    fn index_of(&self, key: &str) -> Option<usize> {
        if key.len() != self.sizes.len() {
            return None;
        }
        let mut index = 0;
        for (byte, size) in key.bytes().zip(self.sizes) {
            let digit = byte.wrapping_sub(b'0');
            if digit >= *size {
                return None;
            }
            index = index * usize::from(*size) + usize::from(digit);
        }
        Some(index)
    }
}

/// Reads a task's learning curves. Each line has a configuration's hyperparameters, a `|`, and the
/// validation loss before the first epoch and after each one. Either all lines or none end with another
/// `|` and the duration of an epoch.
fn curves(path: &Path) -> Result<Curves, Error> {
    let (mut configurations, mut durations) = (Vec::new(), Vec::new());
    for_each_line(path, |line| {
        let mut parts = line.splitn(3, '|');
        configurations.push((numbers(parts.next()?)?, numbers(parts.next()?)?.split_off(1)));
        if let Some(text) = parts.next() {
            durations
                .push(text.trim().parse().ok().filter(|it: &f64| it.is_finite() && *it > 0.0)?);
        }
        [0, configurations.len()].contains(&durations.len()).then_some(())
    })?;
    Ok(Curves::new(configurations).with_durations(&durations))
}

fn numbers(text: &str) -> Option<Vec<f64>> {
    let numbers: Option<Vec<f64>> =
        text.split_whitespace().map(|token| token.parse().ok()).collect();
    numbers.filter(|numbers| !numbers.is_empty())
}

/// Calls `read` on each line of a gzipped file. `read` returns `None` for a malformed line.
fn for_each_line(path: &Path, mut read: impl FnMut(&str) -> Option<()>) -> Result<(), Error> {
    let mut text = String::new();
    let file = File::open(path);
    let result = file.and_then(|file| MultiGzDecoder::new(file).read_to_string(&mut text));
    result.map_err(|error| Error::file(path, error))?;
    match text.lines().position(|line| read(line).is_none()) {
        None => Ok(()),
        Some(index) => Err(Error::Usage(format!(
            "{}:{}: not a line of such a table, expected a configuration and its results",
            path.display(),
            index + 1
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::Compression;
    use flate2::write::GzEncoder;
    use std::io::Write;

    fn write(path: PathBuf, text: &str) {
        let mut file = GzEncoder::new(File::create(path).unwrap(), Compression::fast());
        file.write_all(text.as_bytes()).unwrap();
        file.finish().unwrap();
    }

    #[test]
    fn format_is_chosen_by_file_name() {
        let folder = tempfile::tempdir().unwrap();
        let line = |at: usize| {
            let digits = [at / 3125, at / 625 % 5, at / 125 % 5, at / 25 % 5, at / 5 % 5, at % 5];
            digits.map(|digit| digit.to_string()).concat() + &format!(" {at} {at}\n")
        };
        let lines: String = (0..15_625).map(line).collect();
        write(folder.path().join("nasbench201-x.txt.gz"), &lines);
        write(folder.path().join("taskset-x.txt.gz"), "1 2 | 9 3 nan\n2 1 | 9 4 5\n");
        write(folder.path().join("notes.txt.gz"), "nothing");
        let tables = Tables::read(folder.path(), |_| true).unwrap();
        assert_eq!((tables.problems.len(), tables.curves.len()), (1, 1));
        let problem = &tables.problems[0];
        assert_eq!((problem.value)(&problem.space.config_at(&[0.99; 6])), 0.0, "the last is best");
    }

    #[test]
    fn malformed_line_is_reported_with_its_number() {
        let folder = tempfile::tempdir().unwrap();
        write(folder.path().join("hpobench-x.txt.gz"), "00000 0.5\n000a0 0.5\n");
        let error = Tables::read(folder.path(), |_| true).err().unwrap().to_string();
        assert!(error.contains("hpobench-x.txt.gz:2: not a line"), "{error}");
    }
}

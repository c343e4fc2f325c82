//! How the cells of a text table are parted and whether its first record names the columns, as
//! people say it or as the first records show it.

use crate::column_ref::ColumnRef;
use crate::data_file::DataFile;
use crate::error::DataError;
use crate::records::Records;
use csv::StringRecord;

/// What is looked at to notice something.
const RECORDS: usize = 100;
const CELLS: usize = 100_000;

/// The delimiters that are noticed; of equals the first.
const DELIMITERS: [u8; 4] = *b",;\t|";

/// How a text table is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Dialect {
    /// What stands between cells.
    pub(crate) delimiter: u8,
    /// Whether the first record names the columns.
    pub(crate) header: bool,
    /// Records above the header.
    pub(crate) title_rows: usize,
    /// Whether `,,` is a row of missing values, rather than padding.
    pub(crate) keeps_empty_rows: bool,
}

impl Dialect {
    /// Takes what is said and notices the rest; a `target` in the first record makes it a header.
    pub(crate) fn notice(
        file: &DataFile,
        delimiter: Option<char>,
        header: Option<bool>,
        target: Option<&ColumnRef>,
    ) -> Result<Self, DataError> {
        let stated = delimiter.is_some();
        let delimiter = match delimiter {
            Some(delimiter) => usable(delimiter)?,
            None => likely_delimiter(file),
        };
        if let (Some(ColumnRef::Name(name)), None | Some(true)) = (target, header) {
            let mut candidates =
                [delimiter].into_iter().chain(DELIMITERS.into_iter().filter(|_| !stated));
            let found =
                candidates.find_map(|it| Some((it, header_row(&sample(file, it).ok()?, name)?)));
            if let Some((delimiter, title_rows @ 1..)) = found {
                return Ok(Self { delimiter, header: true, title_rows, keeps_empty_rows: false });
            }
        }
        let header = match header {
            Some(header) => header,
            None => has_header(&sample(file, delimiter)?, target),
        };
        Ok(Self { delimiter, header, title_rows: 0, keeps_empty_rows: false })
    }
}

/// The delimiter that `words` stand for: the character itself, `\t` as it is typed, or its name.
pub fn delimiter_named(words: &str) -> Option<char> {
    let mut letters = words.chars();
    if let (Some(letter), None) = (letters.next(), letters.next()) {
        return Some(letter);
    }
    match words.trim().to_ascii_lowercase().as_str() {
        "\\t" | "tab" | "tabs" | "tabulator" | "tsv" => Some('\t'),
        "comma" | "csv" => Some(','),
        "semicolon" => Some(';'),
        "pipe" | "bar" => Some('|'),
        _ => None,
    }
}

fn usable(delimiter: char) -> Result<u8, DataError> {
    let refused = !delimiter.is_ascii() || matches!(delimiter, '"' | '\n' | '\r');
    let byte = u8::try_from(delimiter).ok().filter(|_| !refused);
    byte.ok_or(DataError::Delimiter { delimiter })
}

/// The first records.
fn sample(file: &DataFile, delimiter: u8) -> Result<Vec<StringRecord>, DataError> {
    let mut records = Records::open(file, delimiter)?;
    let (mut sample, mut cells) = (Vec::new(), 0);
    while sample.len() < RECORDS && cells < CELLS && records.advance()? {
        cells += records.record().len();
        sample.push(records.record().clone());
    }
    Ok(sample)
}

/// The delimiter that makes the most regular table.
fn likely_delimiter(file: &DataFile) -> u8 {
    let fitness = |delimiter: &u8| sample(file, *delimiter).map_or((0, 0, 0), |it| fitness(&it));
    // Of equals the last is taken.
    let best = DELIMITERS.into_iter().rev().max_by_key(fitness).unwrap_or(b',');
    // Blanks stand in texts as well: only a regular table of numbers is parted by them.
    match (fitness(&best), fitness(&b' ')) {
        ((_, _, 0), (1000, 500.., _)) => b' ',
        _ => best,
    }
}

/// Per mille of the records that are as long as the first, then of the cells that are numbers or
/// dates (`1,5;2,5` has no comma between cells), then the length.
fn fitness(sample: &[StringRecord]) -> (usize, usize, usize) {
    let width = sample.first().map_or(0, StringRecord::len);
    if width < 2 {
        return (0, 0, 0);
    }
    let regular = sample.iter().filter(|record| record.len() == width).count();
    let cells: usize = sample.iter().map(StringRecord::len).sum();
    let values = sample.iter().flatten().filter(|cell| is_value(cell)).count();
    (1000 * regular / sample.len(), 1000 * values / cells, width)
}

/// Whether a cell is a number or a date rather than a name: digits, and what stands among them.
fn is_value(cell: &str) -> bool {
    let cell = cell.trim();
    let starts = cell.trim_start_matches(['+', '-', '.', ',', '$', '€', '£']);
    starts.starts_with(|letter: char| letter.is_ascii_digit())
        && cell.chars().all(|letter| letter.is_ascii_digit() || "+-.,:/ eETZ%$€£".contains(letter))
}

/// The record that has the column `name`, if all above it have fewer filled cells.
fn header_row(sample: &[StringRecord], name: &str) -> Option<usize> {
    let filled =
        |record: &StringRecord| record.iter().filter(|cell| !cell.trim().is_empty()).count();
    let at = sample.iter().position(|record| record.iter().any(|cell| cell.trim() == name))?;
    sample[..at].iter().all(|title| filled(title) < filled(&sample[at])).then_some(at)
}

/// Whether the first record names the columns.
fn has_header(sample: &[StringRecord], target: Option<&ColumnRef>) -> bool {
    let Some((first, below)) = sample.split_first() else { return true };
    if let Some(ColumnRef::Name(name)) = target
        && first.iter().any(|cell| cell.trim() == name)
    {
        return true;
    }
    let counts = counts_up(first);
    let (mut names, mut cells) = (0, 0);
    for (number, cell) in first.iter().enumerate() {
        let column = || below.iter().filter_map(|record| record.get(number)).map(str::trim);
        match cell.trim() {
            "" => {}
            cell if is_value(cell) => cells += usize::from(!counts),
            // The word for a class comes again, a name does not.
            cell if column().any(|other| other == cell) => cells += 1,
            _ => {
                let mut filled = column().filter(|cell| !cell.is_empty()).peekable();
                names += usize::from(filled.peek().is_some() && filled.all(is_value));
            }
        }
    }
    cells == 0 || names > cells
}

/// Whether the numbers of a record go up by one, as the years of a table or the columns that
/// nobody named do.
fn counts_up(record: &StringRecord) -> bool {
    let numbers: Vec<i64> = record.iter().filter_map(|cell| cell.trim().parse().ok()).collect();
    numbers.len() > 2 && numbers.windows(2).all(|pair| pair[0].checked_add(1) == Some(pair[1]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn notice(text: &str, target: Option<&str>) -> (char, bool) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("t");
        std::fs::write(&path, text).unwrap();
        let target = target.map(|name| ColumnRef::Name(name.into()));
        let noticed = Dialect::notice(&DataFile::new(path), None, None, target.as_ref()).unwrap();
        (noticed.delimiter.into(), noticed.header)
    }

    #[test]
    fn delimiters_are_noticed() {
        for (text, delimiter) in [
            ("a,b\n1,2\n", ','),
            ("a;b\n1,5;2,5\n", ';'),
            ("1,5;2,5;3,5\n2,5;3,5;4,5\n", ';'),
            ("a\tb\nx, y\tz\n", '\t'),
            ("a|b|c\n1|2|3\n", '|'),
            ("id,genres\n1,x|y\n2,x|y|z\n", ','),
            ("a\n1\n", ','),
            ("a b c\n1 2 3\n4 5 6\n", ' '),
            ("to be\nor not\n", ','),
            ("", ','),
        ] {
            assert_eq!(notice(text, None).0, delimiter, "{text:?}");
        }
    }

    #[test]
    fn a_first_record_of_cells_is_no_header() {
        for (text, header) in [
            ("a,b\n1,2\n", true),
            (",a,b\n0,1,2\n", true),
            ("name,city\nann,rome\nbob,oslo\n", true),
            ("0,1,2\n5.1,3.5,x\n", true),
            ("country,1990,1991,1992\nchad,1,2,3\n", true),
            ("39, State-gov, <=50K\n50, Private, <=50K\n", false),
            ("0,0,5,13\n0,0,0,12\n", false),
            ("p,x,s\ne,x,s\np,x,y\ne,b,s\n", false),
            ("1981-01-01,20.7\n1981-01-02,17.9\n", false),
        ] {
            assert_eq!(notice(text, None).1, header, "{text:?}");
        }
    }

    #[test]
    fn a_target_that_stands_in_the_first_record_makes_it_a_header() {
        assert!(notice("1990,x\n5,y\n5,x\n", Some("1990")).1);
        assert!(!notice("5,x\n6,y\n", Some("column_1")).1);
        assert!(notice("a,b\n5,x\n", Some("B")).1, "a misspelt name changes nothing");
    }

    #[test]
    fn a_tab_is_a_tab_however_it_is_written() {
        for words in ["\t", "\\t", "tab", "TAB"] {
            assert_eq!(delimiter_named(words), Some('\t'), "{words:?}");
        }
        assert_eq!((delimiter_named(";"), delimiter_named("ab")), (Some(';'), None));
    }
}

//! The dialect of a text table: as configured, or sniffed from its first records.

use crate::error::DataError;
use crate::readers::delimited::header::{self, is_value, modal_width};
use crate::readers::delimited::record::CsvRecord;
use crate::readers::delimited::records::RecordReader;
use crate::source::Source;
use crate::source::data_file::DataFile;
use crate::transform::rules::Rules;
use std::collections::HashSet;

pub(crate) const SAMPLE_RECORDS: usize = 100;
const SAMPLE_BYTES: usize = 1 << 20;

/// The candidate delimiters. On a tie the first wins.
const DELIMITERS: &[u8] = b",;\t| ";

/// How lines are split into cells.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Syntax {
    pub(crate) delimiter: u8,
    /// Whether `"` encloses cells.
    pub(crate) quoting: bool,
    /// Whether a run of blanks is one delimiter.
    pub(crate) aligned: bool,
    pub(crate) rules: Rules,
    /// Whether blanks at the start of an unquoted cell are part of it.
    pub(crate) verbatim: bool,
}

impl Syntax {
    pub(crate) const CSV: Self = Self {
        delimiter: b',',
        quoting: true,
        aligned: false,
        rules: Rules::CURRENT,
        verbatim: false,
    };
}

/// The syntax and header structure of a text table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Dialect {
    pub(crate) syntax: Syntax,
    /// Records above the table.
    pub(crate) title_rows: usize,
    /// Whether the table's first record names the columns.
    pub(crate) header: bool,
    /// Whether rows have a first cell that the header lacks.
    pub(crate) row_names: bool,
    /// Empty cells at the end of the header that rows do not have.
    pub(crate) header_excess: usize,
    /// Whether empty rows and totals are kept as rows, as they are for prediction.
    pub(crate) keeps_all_rows: bool,
    /// See [`Source::pad_rows`].
    pub(crate) pad_rows: bool,
}

impl Dialect {
    /// Sniffs the dialect. A record with one of the case-folded column `names` is the header.
    pub(crate) fn sniff(
        file: &DataFile,
        source: &Source,
        names: &HashSet<String>,
    ) -> Result<Self, DataError> {
        let configured = source.delimiter.map(delimiter_byte).transpose()?;
        let delimiters = if configured.is_some() { configured.as_slice() } else { DELIMITERS };
        let syntax = |delimiter: &u8| Syntax {
            delimiter: *delimiter,
            quoting: source.quoting != Some(false),
            rules: source.rules(),
            verbatim: source.raw,
            ..Syntax::CSV
        };
        let aligned = delimiters.contains(&b' ').then(|| Syntax { aligned: true, ..syntax(&b' ') });
        let names = Some(names).filter(|names| !names.is_empty() && source.header != Some(false));
        let mut best = Candidate::read(file, syntax(&delimiters[0]), names)?;
        for syntax in delimiters[1..].iter().map(syntax).chain(aligned) {
            let other = Candidate::read(file, syntax, names)?;
            if other.fitness > best.fitness && (configured.is_some() || other.is_convincing(&best))
            {
                best = other;
            }
        }
        let Candidate { syntax, sample, named, .. } = best;
        let title_rows = named.unwrap_or_else(|| header::title_rows(&sample));
        let table = &sample[title_rows..];
        let are_quoted = || {
            let raw = self::sample(file, Syntax { quoting: false, ..syntax }).unwrap_or_default();
            raw.iter().skip(title_rows).take(2).all(|record| record[0].starts_with('"'))
        };
        let row_names = source.header != Some(false) && header::has_row_names(table, are_quoted);
        let header = source
            .header
            .unwrap_or_else(|| named.is_some() || row_names || header::has_header(table));
        let header_excess = if header { header::excess(table) } else { 0 };
        Ok(Self {
            syntax,
            title_rows,
            header,
            row_names,
            header_excess,
            keeps_all_rows: false,
            pad_rows: source.pad_rows,
        })
    }
}

/// The first records, parsed with one candidate syntax.
struct Candidate {
    syntax: Syntax,
    sample: Vec<CsvRecord>,
    /// The index of the record that has an expected column name.
    named: Option<usize>,
    fitness: Fitness,
}

/// How much a sample looks like a table. The fields are compared in order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Fitness {
    has_name: bool,
    has_columns: bool,
    /// Per mille of the records that have the usual width.
    regular: usize,
    /// Per mille of the cells that are numbers or dates: `1,5;2,5` is not split at commas.
    values: usize,
    width: usize,
}

impl Candidate {
    fn read(
        file: &DataFile,
        syntax: Syntax,
        names: Option<&HashSet<String>>,
    ) -> Result<Self, DataError> {
        let sample = sample(file, syntax)?;
        let named = names.and_then(|names| header::find_by_name(&sample, names));
        let table = &sample[named.unwrap_or(0)..];
        let width = modal_width(table);
        let cells = table.iter().map(CsvRecord::len).sum::<usize>();
        let fitness = Fitness {
            has_name: named.is_some(),
            has_columns: width > 1 && named.is_none_or(|at| sample[at].len() > 1),
            regular: 1000 * table.iter().filter(|record| record.len() == width).count()
                / table.len().max(1),
            values: 1000
                * table.iter().flat_map(CsvRecord::iter).filter(|cell| is_value(cell)).count()
                / cells.max(1),
            width,
        };
        Ok(Self { syntax, sample, named, fitness })
    }

    /// Whether this candidate should replace `rival`. Spaces also occur within cells, and any
    /// absent delimiter gives a regular single column.
    fn is_convincing(&self, rival: &Self) -> bool {
        let Fitness { has_name, has_columns, regular, values, .. } = self.fitness;
        let is_regular = regular >= 900
            || self.sample.iter().skip(1).all(|record| record.len() == self.fitness.width);
        match self.syntax.delimiter {
            b' ' if rival.syntax.delimiter != b' ' && rival.fitness.has_columns => {
                has_name && !rival.fitness.has_name && is_regular && values > rival.fitness.values
            }
            b' ' => has_columns && is_regular && (has_name || values >= 500),
            _ => has_columns || has_name && !rival.fitness.has_columns,
        }
    }
}

/// Parses a delimiter: the character itself, the escape `\t`, or a name such as `tab`.
pub fn delimiter_named(text: &str) -> Option<char> {
    let mut characters = text.chars();
    if let (Some(character), None) = (characters.next(), characters.next()) {
        return Some(character);
    }
    match text.trim().to_ascii_lowercase().as_str() {
        "\\t" | "tab" | "tabs" | "tabulator" | "tsv" => Some('\t'),
        "comma" | "csv" => Some(','),
        "semicolon" => Some(';'),
        "space" => Some(' '),
        "pipe" | "bar" => Some('|'),
        _ => None,
    }
}

fn delimiter_byte(delimiter: char) -> Result<u8, DataError> {
    let is_invalid = !delimiter.is_ascii() || matches!(delimiter, '"' | '\n' | '\r');
    let byte = u8::try_from(delimiter).ok().filter(|_| !is_invalid);
    byte.ok_or(DataError::Delimiter { delimiter })
}

/// The first records, up to an unclosed quote: another delimiter may close it.
fn sample(file: &DataFile, syntax: Syntax) -> Result<Vec<CsvRecord>, DataError> {
    let mut records = RecordReader::open(file, syntax)?;
    let mut sample = Vec::new();
    let mut bytes = 0;
    let mut record = CsvRecord::default();
    while sample.len() < SAMPLE_RECORDS && (bytes < SAMPLE_BYTES || sample.len() < 2) {
        match records.read(&mut record) {
            Ok(false) | Err(DataError::OpenQuote { .. }) => break,
            other => other?,
        };
        bytes += record.text().len() + record.len();
        sample.push(record.clone());
    }
    Ok(sample)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sniff(text: &str, target: Option<&str>) -> (char, bool) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("t");
        std::fs::write(&path, text).unwrap();
        let names = target.into_iter().map(crate::cell::case_folded).collect();
        let dialect = Dialect::sniff(&DataFile::new(path), &Source::default(), &names).unwrap();
        (dialect.syntax.delimiter.into(), dialect.header)
    }

    #[test]
    fn delimiters_are_sniffed() {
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
            assert_eq!(sniff(text, None).0, delimiter, "{text:?}");
        }
    }

    #[test]
    fn first_record_of_values_is_not_a_header() {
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
            assert_eq!(sniff(text, None).1, header, "{text:?}");
        }
    }

    #[test]
    fn target_name_in_the_first_record_makes_it_a_header() {
        assert!(sniff("1990,x\n5,y\n5,x\n", Some("1990")).1);
        assert!(!sniff("5,x\n6,y\n", Some("column_1")).1);
        assert!(sniff("a,b\n5,x\n", Some("B")).1, "a misspelt name changes nothing");
    }

    #[test]
    fn tab_delimiter_has_several_spellings() {
        for text in ["\t", "\\t", "tab", "TAB"] {
            assert_eq!(delimiter_named(text), Some('\t'), "{text:?}");
        }
        assert_eq!((delimiter_named(";"), delimiter_named("ab")), (Some(';'), None));
    }
}

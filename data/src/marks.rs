//! What the numbers of a text file show about the mark that parts their decimals. It decides only
//! how numbers such as `1.234` are read: all others can be read in one way.

use crate::cell::{other_mark, parts_decimals, parts_millions};
use crate::error::DataError;
use crate::files::Files;
use crate::format::Format;
use crate::rows::Cells;

const MARKS: [char; 2] = ['.', ','];

/// From this share of its cells on, a column holds numbers (or dates), and the others are mistakes.
pub(crate) const NEARLY_ALL: f64 = 0.95;

/// What the numbers of a column look like.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Marks {
    numbers: u64,
    others: u64,
    /// Whether a point, or a comma, parts decimals in some cell for sure.
    sure: [bool; 2],
    /// Whether there is a cell in which it parts either decimals or thousands.
    open: [bool; 2],
    /// Whether there are numbers without a mark, below 1,000 and above.
    small: bool,
    large: bool,
}

impl Marks {
    fn add(&mut self, text: &str) {
        let digits = text.trim_start_matches(['-', '+']);
        if digits.is_empty() {
            return;
        }
        if digits.bytes().all(|byte| byte.is_ascii_digit()) {
            self.numbers += 1;
            self.small |= digits.len() <= 3;
            self.large |= digits.len() > 3;
            return;
        }
        if !text.contains(MARKS) {
            self.others += 1;
            return;
        }
        let mut is_number = false;
        for (at, mark) in MARKS.into_iter().enumerate() {
            let parts = parts_decimals(text, mark);
            let millions = parts.is_none() && parts_millions(text, mark);
            is_number |= parts.is_some() || millions;
            self.sure[at] |= parts == Some(true);
            self.open[at] |= parts == Some(false);
            self.sure[1 - at] |= millions;
        }
        self.numbers += u64::from(is_number);
        self.others += u64::from(!is_number);
    }

    fn holds_numbers(&self) -> bool {
        self.numbers as f64 > NEARLY_ALL * (self.numbers + self.others) as f64
    }

    /// Whether some of its numbers can be read in two ways.
    pub(crate) fn is_open(&self) -> bool {
        self.holds_numbers() && self.open.contains(&true)
    }

    /// What its other numbers have for sure.
    fn by_others(&self) -> Option<char> {
        match self.sure {
            [true, false] => Some('.'),
            [false, true] => Some(','),
            _ => None,
        }
    }

    /// Whether it looks like `973` and `1.130`, with thousands grouped for this decimal mark.
    fn is_grouped_for(&self, decimal: char) -> bool {
        self.is_open() && self.open[usize::from(decimal == '.')] && self.small && !self.large
    }
}

/// Takes in the cells of each column.
pub(crate) fn add(columns: &mut Vec<Marks>, cells: &[Cells]) {
    columns.resize(cells.len(), Marks::default());
    for (marks, cells) in columns.iter_mut().zip(cells) {
        if let Cells::Texts(texts) = cells {
            texts.iter().for_each(|text| marks.add(text));
        }
    }
}

/// The mark that parts the decimals of the numbers that do not show it; `None` if there are none,
/// or if nothing tells it.
pub(crate) fn decimal(columns: &[Marks], delimiter: Option<char>) -> Option<char> {
    let open: Vec<&Marks> = columns.iter().filter(|column| column.is_open()).collect();
    let all: Vec<&Marks> = columns.iter().filter(|column| column.holds_numbers()).collect();
    let agreed = |columns: &[&Marks], says: fn(&Marks) -> Option<char>| {
        let mut said = columns.iter().filter_map(|column| says(column));
        let first = said.next()?;
        said.all(|other| other == first).then_some(first)
    };
    if open.is_empty() {
        return None;
    }
    let has_points = open.iter().any(|column| column.open[0]);
    agreed(&open, Marks::by_others).or_else(|| agreed(&all, Marks::by_others)).or(match delimiter {
        // Where semicolons part the cells, commas hardly part thousands.
        Some(';') if !has_points => Some(','),
        Some(',') => Some('.'),
        _ => None,
    })
}

/// Goes through `files` to notice their mark.
pub(crate) fn notice(files: &Files) -> Result<Option<char>, DataError> {
    match files.format() {
        // It has one way to write a number.
        Format::JsonLines => Ok(Some('.')),
        Format::Csv => Ok(decimal(&scan(files)?, files.delimiter())),
        _ => Ok(None),
    }
}

/// The mark of rows to predict, and a warning if their delimiter suggests another than training had.
pub(crate) fn for_prediction(
    files: &Files,
    trained: char,
) -> Result<(char, Option<String>), DataError> {
    if files.format() != Format::Csv {
        return Ok((notice(files)?.unwrap_or(trained), None));
    }
    let columns = scan(files)?;
    let mark = decimal(&columns, files.delimiter()).unwrap_or(trained);
    // The transform does not record whether the training file was written like this one.
    let is_like_training =
        columns.iter().any(|it| it.by_others().is_none() && it.is_grouped_for(trained));
    if mark == trained || !is_like_training && decimal(&columns, None).is_some() {
        return Ok((mark, None));
    }
    let mark = if is_like_training { trained } else { mark };
    let warning = format!(
        "{}: numbers such as 1{}234 are ambiguous, and are read with {mark:?} as the decimal mark; if \
         that is wrong, write them without grouping and not with exactly three decimals",
        files.name(),
        other_mark(trained)
    );
    Ok((mark, Some(warning)))
}

fn scan(files: &Files) -> Result<Vec<Marks>, DataError> {
    let (mut rows, mut columns) = (files.open(false)?, Vec::new());
    while let Some(chunk) = rows.next()? {
        add(&mut columns, &chunk.columns);
    }
    Ok(columns)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::Texts;

    /// Columns, what stands between cells, and the decimal mark.
    type Case = (&'static [&'static [&'static str]], char, Option<char>);

    fn noticed(columns: &[&[&str]], delimiter: char) -> Option<char> {
        let cells = |column: &&[&str]| {
            let mut texts = Texts::default();
            column.iter().for_each(|cell| texts.push(cell));
            Cells::Texts(texts)
        };
        let mut marks = Vec::new();
        add(&mut marks, &columns.iter().map(cells).collect::<Vec<_>>());
        decimal(&marks, Some(delimiter))
    }

    #[test]
    fn the_other_numbers_tell_what_a_mark_parts() {
        let cases: [Case; 11] = [
            (&[&["973", "1.130", "8.761"]], ',', Some('.')),
            (&[&["973", "1,130", "8,761"]], ';', Some(',')),
            (&[&["9730", "1.130", "8.761"]], ';', None),
            (&[&["1.130", "1.5"]], ';', Some('.')),
            (&[&["1.130", "1.234.567"]], ';', Some(',')),
            (&[&["6,905", "1,167"]], ';', Some(',')),
            (&[&["6.905", "1.167"]], ',', Some('.')),
            (&[&["1.130"], &["51,28"]], ';', Some(',')),
            (&[&["6,905", "0,5"], &["1.3", "1.4"]], ';', Some(',')),
            (&[&["1.130", "8.761"]], ';', None),
            (&[&["1.5", "7"]], ';', None),
        ];
        for (columns, delimiter, mark) in cases {
            assert_eq!(noticed(columns, delimiter), mark, "{columns:?}");
        }
    }
}

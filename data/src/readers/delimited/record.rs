//! The cells of one CSV record, kept as the line that holds them.

use std::ops::Index;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CsvRecord {
    /// The cells, each followed by a delimiter but the last.
    text: String,
    ends: Vec<usize>,
}

impl CsvRecord {
    /// Splits a line that has no quotes.
    pub(crate) fn split(&mut self, line: &str, delimiter: u8) {
        line.clone_into(&mut self.text);
        self.ends.clear();
        // Cells are too short for `memchr`, so eight bytes are compared at once.
        const LOW: u64 = u64::from_ne_bytes([0x7f; 8]);
        let (words, rest) = line.as_bytes().as_chunks::<8>();
        for (word, start) in words.iter().zip((0..).step_by(8)) {
            let differences = u64::from_le_bytes(*word) ^ u64::from_ne_bytes([delimiter; 8]);
            let mut equal = !((differences & LOW).wrapping_add(LOW) | differences | LOW);
            while equal != 0 {
                self.ends.push(start + equal.trailing_zeros() as usize / 8);
                equal &= equal - 1;
            }
        }
        let rest = rest.iter().zip(8 * words.len()..);
        self.ends.extend(rest.filter(|(byte, _)| **byte == delimiter).map(|(_, at)| at));
        self.ends.push(line.len());
    }

    pub(crate) fn fill<'a>(&mut self, cells: impl Iterator<Item = &'a str>, delimiter: u8) {
        self.text.clear();
        self.ends.clear();
        for cell in cells {
            self.text.push_str(cell);
            self.ends.push(self.text.len());
            self.text.push(delimiter.into());
        }
        self.text.pop();
    }

    /// One empty cell.
    pub(crate) fn blank() -> Self {
        Self { text: String::new(), ends: vec![0] }
    }

    pub(crate) fn len(&self) -> usize {
        self.ends.len()
    }

    /// All cells with delimiters between them, and without quotes.
    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    pub(crate) fn get(&self, at: usize) -> Option<&str> {
        (at < self.len()).then(|| &self[at])
    }

    #[inline]
    pub(crate) fn iter(&self) -> impl Iterator<Item = &str> + Clone {
        let mut start = 0;
        self.ends.iter().map(move |end| &self.text[std::mem::replace(&mut start, end + 1)..*end])
    }
}

impl Index<usize> for CsvRecord {
    type Output = str;

    fn index(&self, at: usize) -> &str {
        &self.text[at.checked_sub(1).map_or(0, |before| self.ends[before] + 1)..self.ends[at]]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn a_line_is_split_at_every_delimiter(line in "[,a¬\\-+]{0,40}") {
            let mut record = CsvRecord::default();
            record.split(&line, b',');
            assert!(record.iter().eq(line.split(',')));
        }
    }
}

//! Maps byte offsets to line numbers.

use super::tree::Origin;

/// The byte offset of each line's start.
pub(super) struct LineIndex(Vec<usize>);

impl LineIndex {
    pub(super) fn of(text: &str) -> Self {
        let breaks = text.bytes().enumerate().filter(|(_, byte)| *byte == b'\n');
        Self(std::iter::once(0).chain(breaks.map(|(offset, _)| offset + 1)).collect())
    }

    /// The line that contains the byte at `offset`.
    pub(super) fn origin(&self, offset: usize) -> Origin {
        let line = self.0.partition_point(|start| *start <= offset);
        Origin::Line(u32::try_from(line).unwrap_or(u32::MAX), offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_break_belongs_to_the_line_it_ends() {
        let index = LineIndex::of("ab\n\nc");
        let lines = [0, 2, 3, 4, 99].map(|offset| index.origin(offset).to_string());
        assert_eq!(lines, [1, 1, 2, 3, 3].map(|line| format!("line {line}")));
    }
}

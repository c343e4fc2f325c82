//! Aligned text tables for the terminal. Callers format and round the cells.

/// Left-aligns the columns, two spaces apart, without trailing whitespace.
pub(crate) fn aligned(rows: &[Vec<String>]) -> String {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column: usize| {
        rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count()).max()
    };
    let widths: Vec<usize> = (0..columns).map(|column| width(column).unwrap_or(0)).collect();
    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}"));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned() + "\n"
    };
    rows.iter().map(line).collect()
}

/// How many leading columns fit in `width` characters.
pub(crate) fn columns_that_fit(rows: &[Vec<String>], width: usize) -> usize {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let line_width = |columns: usize| {
        let first = |row: &Vec<String>| row[..columns.min(row.len())].to_vec();
        let lines = aligned(&rows.iter().map(first).collect::<Vec<_>>());
        lines.lines().map(|line| line.chars().count()).max().unwrap_or(0)
    };
    (1..=columns).rev().find(|columns| line_width(*columns) <= width).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn as_many_columns_fit_as_the_widest_line_allows() {
        let rows = [["a", "bcd", "é"], ["long", "", ""]].map(|row| row.map(str::to_owned).to_vec());
        for (width, columns) in [(99, 3), (12, 3), (11, 2), (9, 2), (8, 1), (4, 1), (3, 0)] {
            assert_eq!(columns_that_fit(&rows, width), columns, "{width}");
        }
        assert_eq!(columns_that_fit(&[], 80), 0);
    }

    #[test]
    fn columns_are_padded_to_the_widest_cell_without_trailing_spaces() {
        let rows = [["a", "bcd", "é"], ["long", "", ""]].map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(aligned(&rows), "a     bcd  é\nlong\n");
        assert_eq!(aligned(&[]), "");
    }
}

//! Seeded property tests: one table in many spellings gives the same partitions and the same rows to
//! predict, and no row's inputs depend on another row.

#![cfg(test)]

use chrono::{Days, NaiveDate};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use std::sync::Arc;
use tempfile::TempDir;
use wallaby_data::{DataPlan, DataSpec, Partition, Source};

const TOWNS: [&str; 4] = ["Zürich", "São Paulo", "Malmö, Skåne", "the \"old\" town"];

#[derive(Debug, Clone)]
struct Row {
    town: usize,
    cents: Option<i64>,
    /// Written with three decimals, which look like a group of thousands.
    thousandths: u32,
    day: u64,
    target: u32,
}

fn rows() -> impl Strategy<Value = Vec<Row>> {
    let cents = prop::option::weighted(0.9, -500_000_000..500_000_000i64);
    let row = (0..TOWNS.len(), cents, 1_000..9_000u32, 0..4_000u64, 0..100_000u32).prop_map(
        |(town, cents, thousandths, day, target)| Row { town, cents, thousandths, day, target },
    );
    prop::collection::vec(row, 50..70)
}

#[derive(Debug, Clone, Copy)]
struct Style {
    delimiter: char,
    decimal: char,
    /// `m` stands for the mark that is not the decimal one.
    grouping: &'static str,
    /// Around the digits of positive and of negative amounts.
    signs: [&'static str; 2],
    date: &'static str,
    missing: &'static str,
    quotes_all: bool,
    escape: &'static str,
    line_end: &'static str,
    above: &'static str,
    encoding: &'static str,
    decomposed: bool,
}

const CLEAN: Style = Style {
    delimiter: ',',
    decimal: '.',
    grouping: "",
    signs: ["#", "-#"],
    date: "%Y-%m-%d",
    missing: "",
    quotes_all: false,
    escape: "\"\"",
    line_end: "\n",
    above: "",
    encoding: "utf-8",
    decomposed: false,
};

prop_compose! {
    fn styles()(
        (delimiter, decimal) in (select(&[',', ';', '\t', '|'][..]), select(&['.', ','][..])),
        grouping in select(&["", "m", " ", "\u{a0}", "'"][..]),
        signs in select(&[["#", "-#"], ["#", "(#)"], ["+#", "−#"], ["$#", "-$#"], ["# €", "-# €"], ["₹#", "(₹#)"]][..]),
        date in select(&[
            "%Y-%m-%d", "%d.%m.%Y", "%m/%d/%Y", "%-d/%-m/%Y", "%d %B %Y", "%b %-d, %Y", "%d-%b-%y", "%Y/%m/%d",
            "%Y-%m-%d 00:00:00.000", "%Y-%m-%dT00:00:00Z", "%Y-%m-%dT05:30:00+0530", "%Y-%m-%d 01:00:00+01",
        ][..]),
        missing in select(&["", "NA", "null", "NaN", "#N/A"][..]),
        (quotes_all, decomposed) in any::<(bool, bool)>(),
        escape in select(&["\"\"", "\\\""][..]),
        line_end in select(&["\n", "\r\n", "\r"][..]),
        above in select(&["", "Sales report\n\n", "# exported\n# by a tool\n", "Sales 2021\nall regions\n"][..]),
        encoding in select(&["utf-8", "utf-8-sig", "utf-16le", "utf-16be", "windows-1252"][..]),
    ) -> Style {
        Style { delimiter, decimal, grouping, signs, date, missing, quotes_all, escape, line_end, above, encoding, decomposed }
    }
}

impl Style {
    fn amount(&self, cents: i64) -> String {
        let digits = (cents.abs() / 100).to_string().into_bytes();
        let groups: Vec<_> = digits.rchunks(3).rev().map(String::from_utf8_lossy).collect();
        let separator = self.grouping.replace('m', if self.decimal == '.' { "," } else { "." });
        let digits = format!("{}{}{:02}", groups.join(&separator), self.decimal, cents.abs() % 100);
        self.signs[usize::from(cents < 0)].replace('#', &digits)
    }

    fn line(&self, cells: &[String]) -> String {
        let quoted = |cell: &String| match self.quotes_all || cell.contains([self.delimiter, '"']) {
            true => format!("\"{}\"", cell.replace('"', self.escape)),
            false => cell.clone(),
        };
        cells.iter().map(quoted).collect::<Vec<_>>().join(&self.delimiter.to_string()) + "\n"
    }

    fn write(&self, rows: &[Row]) -> Vec<u8> {
        let header = ["town", "amount", "rate", "day", "y"].map(str::to_owned);
        let mut text = self.above.to_owned() + &self.line(&header);
        for row in rows {
            let day = NaiveDate::from_ymd_opt(2010, 1, 1).unwrap() + Days::new(row.day);
            text += &self.line(&[
                TOWNS[row.town].to_owned(),
                row.cents.map_or(self.missing.to_owned(), |cents| self.amount(cents)),
                format!("{}{}{:03}", row.thousandths / 1000, self.decimal, row.thousandths % 1000),
                day.format(self.date).to_string(),
                format!("{}{}5", row.target, self.decimal),
            ]);
        }
        self.encode(&text.replace('\n', self.line_end))
    }

    fn encode(&self, text: &str) -> Vec<u8> {
        let (bytes, _, is_lossy) = encoding_rs::WINDOWS_1252.encode(text);
        let text = if self.decomposed { text.replace('ü', "u\u{308}") } else { text.to_owned() };
        let marked = format!("\u{feff}{text}");
        match self.encoding {
            "windows-1252" if !is_lossy => bytes.into(),
            "utf-8-sig" => marked.into(),
            "utf-16le" => marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            "utf-16be" => marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            _ => text.into(),
        }
    }
}

/// A file that lasts as long as the folder.
fn file(name: &str, bytes: &[u8]) -> (TempDir, Source) {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join(name), bytes).unwrap();
    let source = Source { folder: folder.path().into(), path: name.into(), ..Source::default() };
    (folder, source)
}

fn train(bytes: &[u8]) -> (DataPlan, Vec<[u8; 32]>) {
    let (folder, source) = file("t.csv", bytes);
    let spec = DataSpec { target: Some("y".into()), ..DataSpec::of(source) };
    let plan = spec.plan(Arc::new(|_| ())).unwrap();
    let parts = plan.write_partitions(folder.path()).unwrap();
    (plan, parts.partitions.iter().chain([&parts.validation]).map(|file| file.digest).collect())
}

fn predict(plan: &DataPlan, bytes: &[u8]) -> Result<Partition, String> {
    let (_folder, source) = file("new.csv", bytes);
    let read = source.read_unlabelled(&Default::default(), &plan.transform, &plan.problem, &[]);
    read.map(|unlabelled| unlabelled.rows).map_err(|error| error.to_string())
}

const CELLS: [&str; 14] = [
    "1.125",
    "1,125",
    "3",
    "2.5",
    "2,5",
    "4625",
    "1.234,5",
    "1,234.5",
    "",
    "(7)",
    "45000",
    "03/04/2015",
    "13/04/2015",
    "04/13/2015",
];

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 300,
        rng_seed: RngSeed::Fixed(29),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn every_spelling_gives_the_partitions_of_the_clean_file(rows in rows(), style in styles()) {
        prop_assert_eq!(train(&style.write(&rows)).1, train(&CLEAN.write(&rows)).1);
    }

    #[test]
    fn a_model_reads_the_spelling_of_its_training_file(rows in rows(), style in styles()) {
        let (plan, _) = train(&style.write(&rows));
        let expected = predict(&train(&CLEAN.write(&rows)).0, &CLEAN.write(&rows[..1]));
        prop_assert_eq!(predict(&plan, &style.write(&rows[..1])), Ok(expected.unwrap()));
    }

    #[test]
    fn another_spelling_gives_the_same_rows_or_names_a_flag(
        rows in rows(), trained in styles(), style in styles(),
    ) {
        let (plan, _) = train(&trained.write(&rows));
        match predict(&plan, &style.write(&rows)) {
            Ok(found) => prop_assert_eq!(Ok(found), predict(&plan, &trained.write(&rows))),
            Err(error) => prop_assert!(error.contains("--dates") || error.contains("--decimal"), "{error}"),
        }
    }

    #[test]
    fn other_rows_never_change_the_inputs_of_a_row(
        rows in rows(),
        trained in styles(),
        delimiter in select(&[',', ';', '\t'][..]),
        cells in prop::collection::vec((select(&CELLS[..11]), select(&CELLS[..11]), select(&CELLS[10..])), 2..5),
    ) {
        let ((plan, _), style) = (train(&trained.write(&rows)), Style { delimiter, ..CLEAN });
        let file = |cells: &[(&str, &str, &str)]| {
            let lines = [("amount", "rate", "day")].iter().chain(cells).zip(["town"].into_iter().chain(TOWNS));
            let line = |(&(a, b, c), town)| style.line(&[town, a, b, c].map(str::to_owned));
            lines.map(line).collect::<String>().into_bytes()
        };
        if let (Ok(all), Ok(alone)) = (predict(&plan, &file(&cells)), predict(&plan, &file(&cells[..1]))) {
            prop_assert_eq!(all.rows(), cells.len());
            prop_assert_eq!(&all.numbers[..alone.numbers.len()], &alone.numbers[..]);
        }
    }
}

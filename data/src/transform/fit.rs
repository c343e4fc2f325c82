//! The second pass: fits each column's encoding on the training rows, and detects target leakage.

use crate::audit::{LevelUsage, Observations};
use crate::cell::{CellValue, Parser};
use crate::error::DataError;
use crate::inference::kind::InferredKind;
use crate::inference::labels::NO_LABEL;
use crate::inference::leakage::LeakageDetector;
use crate::inference::scan::Scan;
use crate::partition::split::{NO_EXAMPLE, Split, TEST, VALIDATION};
use crate::rows::{Cells, Chunk, ImageSize};
use crate::spec::{DataSpec, ScalingKind};
use crate::transform::scaling::{Moments, ScaleFit};
use crate::transform::target_scaling::TargetScaling;
use crate::transform::{Column, ColumnEncoding, Cycle, Transform};
use foldhash::HashMap;

/// The largest vocabulary of a categorical column.
const VOCABULARY_MAX: usize = 10_000;

/// The most distinct values counted at once. When the table is full, the rare ones are dropped.
const COUNTED_MAX: usize = 20 * VOCABULARY_MAX;

/// In a large table, a category that occurs less often is unknown, unless the study sets `rare`.
const RARE_THRESHOLD: usize = 10;

/// The pixel mean and standard deviation are estimated from this many images.
const IMAGES_MAX: usize = 10_000;

/// The result of the second pass.
pub(crate) struct Fitted {
    pub(crate) transform: Transform,
    pub(crate) target_scaling: Option<TargetScaling>,
    /// The columns excluded for target leakage.
    pub(crate) leaking_columns: Vec<String>,
    /// `None` if the transform was not fitted now.
    pub(crate) observations: Observations,
}

/// Fits the transform on the training rows. For a classification, `classes` has the class of each
/// row.
pub(crate) fn fit(
    spec: &DataSpec,
    scan: &Scan,
    kinds: &[InferredKind],
    split: &Split,
    classes: Option<&[u32]>,
) -> Result<Fitted, DataError> {
    let mut columns: Vec<ColumnFitter> =
        (0..kinds.len()).map(|at| ColumnFitter::new(spec, scan, at, &kinds[at])).collect();
    let target = &scan.columns[scan.roles.target];
    let largest = target.min.abs().max(target.max.abs());
    let mut targets = Moments::new(largest);
    let pixels = kinds.iter().any(|kind| matches!(kind, InferredKind::Image(_)));
    let mut observations = Observations::new(spec, scan, kinds, split);
    scan.rows.for_each_chunk(pixels, |first, _, chunk| {
        observations.add(scan, split, classes, first, chunk);
        let mut rows = Vec::with_capacity(chunk.locations.len());
        for row in 0..chunk.locations.len() {
            // The first steps of a series are inputs, although they are not targets.
            let part = split.parts[first + row];
            if matches!(part, VALIDATION | TEST) || part == NO_EXAMPLE && !spec.is_series() {
                continue;
            }
            let target_value = match classes {
                Some(classes) if classes[first + row] == NO_LABEL => TargetValue::None,
                Some(classes) => TargetValue::Class(classes[first + row]),
                None => {
                    let cells = &chunk.columns[scan.roles.target];
                    let parser = &scan.parsers[scan.roles.target];
                    parser
                        .value(parser.cell(cells, row))
                        .map_or(TargetValue::None, TargetValue::Value)
                }
            };
            if let TargetValue::Value(value) = target_value {
                targets.add(value);
            }
            rows.push((row, target_value));
        }
        for (column, parser) in columns.iter_mut().zip(&scan.parsers) {
            check_numeric_dates(chunk, column, parser)?;
            column.add(&chunk.columns[column.index], &rows, parser);
        }
        Ok(())
    })?;
    // If every column leaks, keep them rather than have no features.
    if !columns.iter().any(ColumnFitter::is_useful) {
        for column in columns.iter_mut() {
            column.leakage = None;
        }
    }
    let training: usize = split.sizes.iter().sum();
    let rare = spec.rare.unwrap_or((training / 100).clamp(2, RARE_THRESHOLD) as u32);
    let mut leaking_columns = Vec::new();
    // In a forecast, the target's history is an input.
    let is_input = |column: &ColumnFitter| column.index != scan.roles.target || spec.horizon > 0;
    for column in &columns {
        if let Accumulator::Category(counts) = &column.accumulator {
            observations.filled.insert(column.index, counts.usage(rare));
        }
    }
    observations.rare = rare;
    let mut finish = |column: ColumnFitter| Column {
        range: match &column.accumulator {
            Accumulator::Number(fit) => fit.range(),
            _ => None,
        },
        name: column.name.clone(),
        place: column.index,
        spelling: scan.parsers[column.index].spelling,
        becomes: column.finish(rare, &mut leaking_columns),
    };
    let finished = columns.into_iter().filter(is_input).map(&mut finish).collect();
    let name = |at: usize| scan.columns[at].head.name.clone();
    let transform = Transform {
        version: super::VERSION,
        notation: scan.notation.clone(),
        columns: finished,
        steps: spec.window.max(1),
        horizon: spec.horizon,
        tone: scan
            .rows
            .data()
            .image()
            .and_then(|image| image.tone)
            .filter(|tone| *tone != Default::default()),
        time: scan.roles.time.filter(|_| spec.is_series()).map(name),
        step: None,
        target_spelling: scan.parsers[scan.roles.target].spelling,
        group: scan.roles.group.filter(|_| spec.is_series()).map(name),
    };
    let scales = classes.is_none() && spec.scaling != ScalingKind::None;
    let target_scaling = scales.then(|| TargetScaling::from_moments(&targets));
    Ok(Fitted { transform, target_scaling, leaking_columns, observations })
}

/// Rejects a number such as 20241341 among dates written as digits.
fn check_numeric_dates(
    chunk: &Chunk,
    column: &ColumnFitter,
    parser: &Parser,
) -> Result<(), DataError> {
    let Some(unit) = parser.spelling.time_unit else { return Ok(()) };
    for row in 0..chunk.locations.len() {
        if let (CellValue::Number(number), _) = parser.cell(&chunk.columns[column.index], row)
            && unit.to_unix_seconds(number).is_none()
        {
            let place = chunk.locations.name(row);
            let name = &column.name;
            let unit = unit.name();
            let problem = format!(
                "{place}: {name} = {number}, expected a date as {unit}; correct it, or add it to data.missing"
            );
            return Err(DataError::Key { key: "kinds", problem });
        }
    }
    Ok(())
}

/// The target of a row.
#[derive(Debug, Clone, Copy)]
pub(crate) enum TargetValue {
    Class(u32),
    Value(f64),
    None,
}

/// Fits the encoding of one column.
struct ColumnFitter {
    index: usize,
    name: String,
    accumulator: Accumulator,
    has_missing: bool,
    /// `None` once leakage is ruled out, or if it is not checked.
    leakage: Option<LeakageDetector>,
}

enum Accumulator {
    Number(ScaleFit),
    Date(ScaleFit, CycleCoverage),
    Category(CategoryCounts),
    Image { size: ImageSize, images: usize, bytes: u64, sum: u64, squares: u64 },
    Unused(String),
}

impl ColumnFitter {
    fn new(spec: &DataSpec, scan: &Scan, at: usize, kind: &InferredKind) -> Self {
        let stats = &scan.columns[at];
        let name = stats.head.name.clone();
        let [low, high] = if stats.dates > 0 { stats.time_range } else { [stats.min, stats.max] };
        let largest = low.abs().max(high.abs());
        let scaling = spec.scalings.get(&name).copied().unwrap_or(spec.scaling);
        let fit = |kind| ScaleFit::new(kind, largest, spec.seed);
        let of_date = spec.scalings.get(&name).copied();
        let is_target_history = at == scan.roles.target && spec.horizon > 0;
        let accumulator = match kind {
            InferredKind::Unused(_) if is_target_history && scan.columns[at].numbers > 0 => {
                Accumulator::Number(fit(scaling))
            }
            InferredKind::Unused(_) if is_target_history => {
                Accumulator::Category(CategoryCounts::default())
            }
            InferredKind::Number => Accumulator::Number(fit(scaling)),
            // Future rows lie beyond the training range. Quantiles clamp them instead of
            // extrapolating.
            InferredKind::Date if Some(at) == scan.roles.time => Accumulator::Date(
                fit(of_date.unwrap_or(ScalingKind::Quantiles)),
                CycleCoverage::default(),
            ),
            InferredKind::Date => Accumulator::Date(
                fit(of_date.unwrap_or(ScalingKind::Deviation)),
                CycleCoverage::default(),
            ),
            InferredKind::Category => Accumulator::Category(CategoryCounts::default()),
            InferredKind::Image(size) => {
                Accumulator::Image { size: *size, images: 0, bytes: 0, sum: 0, squares: 0 }
            }
            InferredKind::Unused(reason) => Accumulator::Unused(reason.to_string()),
        };
        // A column with a declared kind is meant to be used, so it is not checked for leakage.
        let may_leak = !is_target_history && !spec.kinds.contains_key(&name) && spec.horizon == 0;
        let leakage = (may_leak
            && !matches!(kind, InferredKind::Unused(_) | InferredKind::Image(_)))
        .then(LeakageDetector::default);
        Self { index: at, name, accumulator, has_missing: false, leakage }
    }

    fn add(&mut self, cells: &Cells, rows: &[(usize, TargetValue)], parser: &Parser) {
        let Self { accumulator, has_missing: missing, leakage, .. } = self;
        let mut reader = parser.cached();
        let mut add_numbers = |fit: &mut ScaleFit, mut cycles: Option<&mut CycleCoverage>| {
            for (row, target) in rows {
                let Some(number) = parser.value(reader.cell(cells, *row)) else {
                    *missing = true;
                    continue;
                };
                fit.add(number);
                for cycles in cycles.iter_mut() {
                    cycles.add(number);
                }
                check_leakage(leakage, |leakage| leakage.add_number(number, *target));
            }
        };
        match (accumulator, cells) {
            (Accumulator::Number(fit), _) => add_numbers(fit, None),
            (Accumulator::Date(fit, cycles), _) => add_numbers(fit, Some(cycles)),
            (Accumulator::Category(counts), _) => {
                for (row, target) in rows {
                    let Some(category) = parser.category(reader.cell(cells, *row)) else {
                        *missing = true;
                        continue;
                    };
                    counts.add(&category);
                    check_leakage(leakage, |leakage| leakage.add_category(&category, *target));
                }
            }
            (Accumulator::Image { size, images, bytes, sum, squares }, Cells::Pixels(pixels)) => {
                for (row, _) in rows.iter().take(IMAGES_MAX - *images) {
                    *images += 1;
                    let image = &pixels[row * size.bytes()..][..size.bytes()];
                    *bytes += image.len() as u64;
                    *sum += image.iter().map(|byte| u64::from(*byte)).sum::<u64>();
                    *squares += image.iter().map(|byte| u64::from(*byte).pow(2)).sum::<u64>();
                }
            }
            _ => {}
        }
    }

    /// Whether the column will be a feature.
    fn is_useful(&self) -> bool {
        let reason = self.leakage.as_ref().and_then(LeakageDetector::reason);
        reason.is_none() && !matches!(self.accumulator, Accumulator::Unused(_))
    }

    fn finish(self, rare: u32, leaking_columns: &mut Vec<String>) -> ColumnEncoding {
        if let Some(reason) = self.leakage.and_then(|leakage| leakage.reason()) {
            leaking_columns.push(self.name);
            return ColumnEncoding::Unused { why: reason };
        }
        let has_missing = self.has_missing;
        match self.accumulator {
            Accumulator::Number(fit) => {
                ColumnEncoding::Number { scale: fit.finish(), gaps: has_missing }
            }
            Accumulator::Date(fit, cycles) => ColumnEncoding::Date {
                scale: fit.finish(),
                gaps: has_missing,
                cycles: cycles.covered_cycles(),
            },
            Accumulator::Category(counts) => counts.finish(rare, has_missing),
            Accumulator::Image { size, bytes, sum, squares, .. } => {
                let count = bytes.max(1) as f64;
                let mean = sum as f64 / count;
                let std_dev = (squares as f64 / count - mean * mean).max(0.0).sqrt();
                let std_dev = if std_dev > 0.0 { std_dev as f32 } else { 1.0 };
                ColumnEncoding::Image { size, mean: mean as f32, deviation: std_dev }
            }
            Accumulator::Unused(reason) => ColumnEncoding::Unused { why: reason },
        }
    }
}

/// Feeds the leakage detector, and drops it once leakage is ruled out.
fn check_leakage(
    leakage: &mut Option<LeakageDetector>,
    add: impl FnOnce(&mut LeakageDetector) -> bool,
) {
    if let Some(detector) = leakage
        && !add(detector)
    {
        *leakage = None;
    }
}

/// The range of phases that a column's dates cover in each cycle.
#[derive(Default)]
struct CycleCoverage([Option<(f64, f64)>; 3]);

impl CycleCoverage {
    fn add(&mut self, timestamp: f64) {
        for (range, cycle) in self.0.iter_mut().zip(Cycle::ALL) {
            let phase = cycle.phase(timestamp);
            let (low, high) = range.get_or_insert((phase, phase));
            (*low, *high) = (low.min(phase), high.max(phase));
        }
    }

    /// The cycles of which the dates cover more than 30%.
    fn covered_cycles(&self) -> Vec<Cycle> {
        let covered =
            |range: &Option<(f64, f64)>| range.is_some_and(|(low, high)| high - low > 0.3);
        let pairs = self.0.iter().zip(Cycle::ALL).filter(|(range, _)| covered(range));
        pairs.map(|(_, cycle)| cycle).collect()
    }
}

/// How often each category occurs.
#[derive(Default)]
struct CategoryCounts {
    counts: HashMap<Box<str>, u32>,
    /// The number of cells, including those of categories that were dropped.
    filled: u64,
}

impl CategoryCounts {
    fn add(&mut self, category: &str) {
        self.filled += 1;
        if let Some(count) = self.counts.get_mut(category) {
            *count += 1;
            return;
        }
        // Frequent categories have recurred by now, so they survive the pruning.
        if self.counts.len() >= COUNTED_MAX {
            let mut least = 1;
            while self.counts.len() > COUNTED_MAX / 2 {
                self.counts.retain(|_, count| *count > least);
                least *= 2;
            }
        }
        self.counts.insert(category.into(), 1);
    }

    fn usage(&self, rare: u32) -> LevelUsage {
        let mut counts: Vec<u32> =
            self.counts.values().copied().filter(|count| *count >= rare).collect();
        counts.sort_unstable();
        LevelUsage {
            filled: self.filled,
            commonest: counts.last().map_or(0, |count| u64::from(*count)),
            kept: counts.into_iter().rev().take(VOCABULARY_MAX).map(u64::from).sum(),
        }
    }

    fn finish(self, rare: u32, has_missing: bool) -> ColumnEncoding {
        let distinct = self.counts.len();
        let frequent = self.counts.into_iter().filter(|(_, count)| *count >= rare.max(1));
        let mut words: Vec<(Box<str>, u32)> = frequent.collect();
        words.sort_by(|(a, m), (b, n)| n.cmp(m).then(a.cmp(b)));
        words.truncate(VOCABULARY_MAX);
        match words.len() {
            0 => ColumnEncoding::Unused {
                why: format!(
                    "no value occurs {rare} times in the training rows, and free text needs a class with data.raw = true"
                ),
            },
            1 if distinct == 1 && !has_missing => {
                ColumnEncoding::Unused { why: "constant in the training rows".to_owned() }
            }
            _ => {
                let words = words.into_iter().map(|(word, _)| word.into_string()).collect();
                ColumnEncoding::Category { words }
            }
        }
    }
}

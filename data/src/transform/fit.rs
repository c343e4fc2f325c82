//! The second pass: fits each column's encoding on the training rows, and detects target leakage.

use crate::cell::{Cell, Parser};
use crate::error::DataError;
use crate::inference::giveaway::Giveaway;
use crate::inference::kind::Kind;
use crate::inference::labels::NO_LABEL;
use crate::inference::look::Look;
use crate::partition::split::{NO_EXAMPLE, Split, TEST, VALIDATION};
use crate::rows::{Cells, Chunk, ImageSize};
use crate::spec::{DataSpec, ScalingKind};
use crate::transform::scaling::{Moments, ScaleFit};
use crate::transform::target_scaling::TargetScaling;
use crate::transform::{Becomes, Column, Cycle, Transform, VERSION};
use foldhash::HashMap;

/// The largest vocabulary of a categorical column.
const WORDS_MAX: usize = 10_000;

/// The most distinct values counted at once. When the table is full, the rare ones are dropped.
const COUNTED_MAX: usize = 20 * WORDS_MAX;

/// In a large table, a category that occurs less often is unknown, unless the study sets `rare`.
const RARE: usize = 10;

/// The pixel mean and standard deviation are estimated from this many images.
const IMAGES_MAX: usize = 10_000;

/// The result of the second pass.
pub(crate) struct Fitted {
    pub(crate) transform: Transform,
    pub(crate) target_scaling: Option<TargetScaling>,
    /// The columns excluded for target leakage.
    pub(crate) giveaways: Vec<String>,
}

/// Fits the transform on the training rows. For a classification, `classes` has the class of each
/// row.
pub(crate) fn fit(
    spec: &DataSpec,
    look: &Look,
    kinds: &[Kind],
    split: &Split,
    classes: Option<&[u32]>,
) -> Result<Fitted, DataError> {
    let mut columns: Vec<Fitting> =
        (0..kinds.len()).map(|at| Fitting::new(spec, look, at, &kinds[at])).collect();
    let target = &look.columns[look.roles.target];
    let largest = target.low.abs().max(target.high.abs());
    let mut targets = Moments::new(largest);
    let pixels = kinds.iter().any(|kind| matches!(kind, Kind::Image(_)));
    look.rows.go_through(pixels, |first, _, chunk| {
        let mut rows = Vec::with_capacity(chunk.places.len());
        for row in 0..chunk.places.len() {
            // The first steps of a series are inputs, although they are not targets.
            let part = split.parts[first + row];
            if matches!(part, VALIDATION | TEST) || part == NO_EXAMPLE && !spec.is_series() {
                continue;
            }
            let answer = match classes {
                Some(classes) if classes[first + row] == NO_LABEL => Answer::None,
                Some(classes) => Answer::Class(classes[first + row]),
                None => {
                    let cells = &chunk.columns[look.roles.target];
                    let parser = &look.parsers[look.roles.target];
                    parser.value(parser.cell(cells, row)).map_or(Answer::None, Answer::Value)
                }
            };
            if let Answer::Value(value) = answer {
                targets.add(value);
            }
            rows.push((row, answer));
        }
        for (column, parser) in columns.iter_mut().zip(&look.parsers) {
            check_numeric_dates(chunk, column, parser)?;
            column.add(&chunk.columns[column.at], &rows, parser);
        }
        Ok(())
    })?;
    // If every column leaks, keep them rather than have no features.
    if !columns.iter().any(Fitting::is_useful) {
        for column in columns.iter_mut() {
            column.giveaway = None;
        }
    }
    let training: usize = split.sizes.iter().sum();
    let rare = spec.rare.unwrap_or((training / 100).clamp(2, RARE) as u32);
    let mut giveaways = Vec::new();
    // In a forecast, the target's history is an input.
    let is_input = |column: &Fitting| column.at != look.roles.target || spec.horizon > 0;
    let mut finish = |column: Fitting| Column {
        name: column.name.clone(),
        place: column.at,
        spelling: look.parsers[column.at].spelling,
        becomes: column.finish(rare, &mut giveaways),
    };
    let finished = columns.into_iter().filter(is_input).map(&mut finish).collect();
    let name = |at: usize| look.columns[at].head.name.clone();
    let transform = Transform {
        version: VERSION,
        notation: look.notation.clone(),
        columns: finished,
        steps: spec.window.max(1),
        horizon: spec.horizon,
        tone: look
            .rows
            .data()
            .image()
            .and_then(|it| it.tone)
            .filter(|it| *it != Default::default()),
        time: look.roles.time.filter(|_| spec.is_series()).map(name),
        step: None,
        group: look.roles.group.filter(|_| spec.is_series()).map(name),
    };
    let scales = classes.is_none() && spec.scaling != ScalingKind::None;
    let target_scaling = scales.then(|| TargetScaling::of(&targets));
    Ok(Fitted { transform, target_scaling, giveaways })
}

/// Rejects a number such as 20241341 among dates written as digits.
fn check_numeric_dates(chunk: &Chunk, column: &Fitting, parser: &Parser) -> Result<(), DataError> {
    let Some(unit) = parser.spelling.time_unit else { return Ok(()) };
    for row in 0..chunk.places.len() {
        if let (Cell::Number(number), _) = parser.cell(&chunk.columns[column.at], row)
            && unit.time(number).is_none()
        {
            let place = chunk.places.name(row);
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
pub(crate) enum Answer {
    Class(u32),
    Value(f64),
    None,
}

/// Fits the encoding of one column.
struct Fitting {
    at: usize,
    name: String,
    learning: Learning,
    missing: bool,
    /// `None` once leakage is ruled out, or if it is not checked.
    giveaway: Option<Giveaway>,
}

enum Learning {
    Number(ScaleFit),
    Date(ScaleFit, Cycles),
    Category(Words),
    Image { size: ImageSize, images: usize, bytes: u64, sum: u64, squares: u64 },
    Nothing(String),
}

impl Fitting {
    fn new(spec: &DataSpec, look: &Look, at: usize, kind: &Kind) -> Self {
        let seen = &look.columns[at];
        let name = seen.head.name.clone();
        let [low, high] = if seen.dates > 0 { seen.times } else { [seen.low, seen.high] };
        let largest = low.abs().max(high.abs());
        let scaling = spec.scalings.get(&name).copied().unwrap_or(spec.scaling);
        let fit = |kind| ScaleFit::new(kind, largest, spec.seed);
        let is_past = at == look.roles.target && spec.horizon > 0;
        let learning = match kind {
            Kind::Unused(_) if is_past && look.columns[at].numbers > 0 => {
                Learning::Number(fit(scaling))
            }
            Kind::Unused(_) if is_past => Learning::Category(Words::default()),
            Kind::Number => Learning::Number(fit(scaling)),
            // Future rows lie beyond the training range. Quantiles clamp them instead of
            // extrapolating.
            Kind::Date if Some(at) == look.roles.time => {
                Learning::Date(fit(ScalingKind::Quantiles), Cycles::default())
            }
            Kind::Date => Learning::Date(fit(ScalingKind::Deviation), Cycles::default()),
            Kind::Category => Learning::Category(Words::default()),
            Kind::Image(size) => {
                Learning::Image { size: *size, images: 0, bytes: 0, sum: 0, squares: 0 }
            }
            Kind::Unused(why) => Learning::Nothing(why.to_string()),
        };
        // A column with a declared kind is meant to be used, so it is not checked for leakage.
        let suspect = !is_past && !spec.kinds.contains_key(&name) && spec.horizon == 0;
        let giveaway =
            (suspect && !matches!(kind, Kind::Unused(_) | Kind::Image(_))).then(Giveaway::default);
        Self { at, name, learning, missing: false, giveaway }
    }

    fn add(&mut self, cells: &Cells, rows: &[(usize, Answer)], parser: &Parser) {
        let Self { learning, missing, giveaway, .. } = self;
        let mut reader = parser.reader();
        let mut add_numbers = |fit: &mut ScaleFit, mut cycles: Option<&mut Cycles>| {
            for (row, answer) in rows {
                let Some(number) = parser.value(reader.cell(cells, *row)) else {
                    *missing = true;
                    continue;
                };
                fit.add(number);
                for cycles in cycles.iter_mut() {
                    cycles.add(number);
                }
                suspect(giveaway, |giveaway| giveaway.add_number(number, *answer));
            }
        };
        match (learning, cells) {
            (Learning::Number(fit), _) => add_numbers(fit, None),
            (Learning::Date(fit, cycles), _) => add_numbers(fit, Some(cycles)),
            (Learning::Category(words), _) => {
                for (row, answer) in rows {
                    let Some(word) = parser.category(reader.cell(cells, *row)) else {
                        *missing = true;
                        continue;
                    };
                    words.add(&word);
                    suspect(giveaway, |giveaway| giveaway.add_word(&word, *answer));
                }
            }
            (Learning::Image { size, images, bytes, sum, squares }, Cells::Pixels(pixels)) => {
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
        let reason = self.giveaway.as_ref().and_then(Giveaway::reason);
        reason.is_none() && !matches!(self.learning, Learning::Nothing(_))
    }

    fn finish(self, rare: u32, giveaways: &mut Vec<String>) -> Becomes {
        if let Some(why) = self.giveaway.and_then(|giveaway| giveaway.reason()) {
            giveaways.push(self.name);
            return Becomes::Unused { why };
        }
        let gaps = self.missing;
        match self.learning {
            Learning::Number(fit) => Becomes::Number { scale: fit.finish(), gaps },
            Learning::Date(fit, cycles) => {
                Becomes::Date { scale: fit.finish(), gaps, cycles: cycles.that_matter() }
            }
            Learning::Category(words) => words.finish(rare, gaps),
            Learning::Image { size, bytes, sum, squares, .. } => {
                let count = bytes.max(1) as f64;
                let mean = sum as f64 / count;
                let deviation = (squares as f64 / count - mean * mean).max(0.0).sqrt();
                let deviation = if deviation > 0.0 { deviation as f32 } else { 1.0 };
                Becomes::Image { size, mean: mean as f32, deviation }
            }
            Learning::Nothing(why) => Becomes::Unused { why },
        }
    }
}

/// Feeds the leakage detector, and drops it once leakage is ruled out.
fn suspect(giveaway: &mut Option<Giveaway>, add: impl FnOnce(&mut Giveaway) -> bool) {
    if let Some(suspicion) = giveaway
        && !add(suspicion)
    {
        *giveaway = None;
    }
}

/// The range of phases that a column's dates cover in each cycle.
#[derive(Default)]
struct Cycles([Option<(f64, f64)>; 3]);

impl Cycles {
    fn add(&mut self, moment: f64) {
        for (range, cycle) in self.0.iter_mut().zip(Cycle::ALL) {
            let share = cycle.share(moment);
            let (low, high) = range.get_or_insert((share, share));
            (*low, *high) = (low.min(share), high.max(share));
        }
    }

    /// The cycles of which the dates cover more than 30%.
    fn that_matter(&self) -> Vec<Cycle> {
        let covered =
            |range: &Option<(f64, f64)>| range.is_some_and(|(low, high)| high - low > 0.3);
        let pairs = self.0.iter().zip(Cycle::ALL).filter(|(range, _)| covered(range));
        pairs.map(|(_, cycle)| cycle).collect()
    }
}

/// How often each category occurs.
#[derive(Default)]
struct Words(HashMap<Box<str>, u32>);

impl Words {
    fn add(&mut self, word: &str) {
        if let Some(count) = self.0.get_mut(word) {
            *count += 1;
            return;
        }
        // Frequent categories have recurred by now, so they survive the pruning.
        if self.0.len() >= COUNTED_MAX {
            let mut least = 1;
            while self.0.len() > COUNTED_MAX / 2 {
                self.0.retain(|_, count| *count > least);
                least *= 2;
            }
        }
        self.0.insert(word.into(), 1);
    }

    fn finish(self, rare: u32, gaps: bool) -> Becomes {
        let different = self.0.len();
        let frequent = self.0.into_iter().filter(|(_, count)| *count >= rare.max(1));
        let mut words: Vec<(Box<str>, u32)> = frequent.collect();
        words.sort_by(|(a, m), (b, n)| n.cmp(m).then(a.cmp(b)));
        words.truncate(WORDS_MAX);
        match words.len() {
            0 => Becomes::Unused {
                why: format!(
                    "no value occurs {rare} times in the training rows, and free text needs a class with data.raw = true"
                ),
            },
            1 if different == 1 && !gaps => {
                Becomes::Unused { why: "constant in the training rows".to_owned() }
            }
            _ => {
                let words = words.into_iter().map(|(word, _)| word.into_string()).collect();
                Becomes::Category { words }
            }
        }
    }
}

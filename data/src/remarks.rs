//! Warnings about a data set that can be read, but perhaps not as its owner means it.

use crate::cell::as_iso;
use crate::look::Look;
use crate::mistake::{counted, grouped};
use crate::spec::{DataSpec, HeldBack};
use crate::split::Split;
use crate::transform::Transform;

/// A step this many times the median is a gap. Months differ by less.
const GAP: f64 = 1.5;

/// The same where long steps are frequent: weekends and most holidays are shorter.
const IRREGULAR_GAP: f64 = 5.0;

/// Parts that lie beside the data, and that the study does not name.
pub(crate) fn unused_parts(spec: &DataSpec, look: &Look) -> Option<String> {
    let is_named = |path: &&String| {
        let is_it = |part: &HeldBack| match part {
            HeldBack::File(source) => source.path.trim_end_matches('/') == **path,
            HeldBack::Share(_) => false,
        };
        is_it(&spec.validation) || is_it(&spec.test)
    };
    let others = look.rows.data().others.iter().filter(|path| !is_named(path));
    let others: Vec<&str> = others.map(String::as_str).collect();
    let names = others.join(", ");
    (!others.is_empty())
        .then(|| format!("not used: {names}; data.test and data.validation may name them"))
}

/// Steps of a series at one time: several series, most likely.
pub(crate) fn repeated_times(spec: &DataSpec, look: &Look) -> Option<String> {
    if !spec.is_series() || look.notes.times.is_empty() {
        return None;
    }
    let time = |row: &u32| look.notes.times[*row as usize];
    let same =
        |rows: &Vec<u32>| rows.windows(2).filter(|two| time(&two[0]) == time(&two[1])).count();
    let repeated: usize = look.notes.series().iter().map(same).sum();
    let (name, of) = (&look.columns[look.roles.time?].head.name, grouped(look.notes.rows as u64));
    (repeated > 0).then(|| {
        format!(
            "in {} of {of} rows column {name} is as in the row before; if the file holds several series, \
             data.group names the column that tells them apart",
            grouped(repeated as u64)
        )
    })
}

/// Labels that no training row has, so that no model can learn them.
pub(crate) fn unlearnt(labels: &[String], classes: &[u32], split: &Split) -> Option<String> {
    let mut is_learnt = vec![false; labels.len()];
    for (class, part) in classes.iter().zip(&split.parts) {
        if (*part as usize) < split.sizes.len() {
            is_learnt[*class as usize] = true;
        }
    }
    let others = labels.iter().zip(is_learnt).filter(|(_, is_learnt)| !is_learnt);
    let others: Vec<String> = others.map(|(label, _)| format!("{label:?}")).collect();
    (!others.is_empty()).then(|| {
        let some = others[..others.len().min(5)].join(", ");
        format!("no training row has the label {some}: a model can only be wrong about these rows")
    })
}

/// Labels that only case or a final `.0` tells apart.
pub(crate) fn alike(labels: &[String]) -> Option<String> {
    let mut lower: Vec<(String, &str)> = labels
        .iter()
        .map(|label| (label.strip_suffix(".0").unwrap_or(label).to_lowercase(), &**label))
        .collect();
    lower.sort_unstable();
    let two = lower.windows(2).find(|two| two[0].0 == two[1].0)?;
    Some(format!(
        "{:?} and {:?} are two classes, as they are written differently",
        two[0].1, two[1].1
    ))
}

/// Files to compare models by that are the data itself.
pub(crate) fn copies(look: &Look) -> impl Iterator<Item = String> {
    let copy = |path: &str| {
        format!(
            "{path} holds the same rows as the data: no model is tried on rows that are new to it"
        )
    };
    look.rows.copies().into_iter().map(copy)
}

/// Windows are consecutive rows, however far apart in time.
pub(crate) fn gaps(spec: &DataSpec, look: &Look) -> Option<String> {
    let column = &look.columns[look.roles.time.filter(|_| spec.is_series())?];
    let series = look.notes.series();
    let pairs = series.iter().flat_map(|rows| rows.windows(2));
    let steps = pairs.map(|rows| [0, 1].map(|at| look.notes.times[rows[at] as usize]));
    let length = |[from, to]: &[f64; 2]| to - from;
    let mut steps: Vec<_> = steps.filter(|step| length(step) > 0.0).collect();
    steps.sort_unstable_by(|a, b| length(a).total_cmp(&length(b)));
    let median = length(steps.get(steps.len() / 2)?);
    let longer = |factor: f64| steps.iter().filter(|step| length(step) > factor * median).count();
    let factor = if 10 * longer(GAP) > steps.len() { IRREGULAR_GAP } else { GAP };
    let count = longer(factor);
    let has_dates = column.dates > 0 || look.parsers[look.roles.time?].spelling.time_unit.is_some();
    let [from, to] =
        steps.last()?.map(|time| if has_dates { as_iso(time) } else { time.to_string() });
    (count > 0).then(|| format!(
        "column {} has {} of over {factor} median steps, the longest from {from} to {to}; windows span \
         gaps unless a data.group column separates the stretches",
        column.head.name, counted(count as u64, "gap", "gaps")
    ))
}

/// What the readers skipped or guessed, and rows that are probably not examples.
pub(crate) fn of_reading(look: &Look) -> Vec<String> {
    let skipped =
        look.rows.files().flat_map(|it| it.left_out().iter().cloned().chain(it.skipped()));
    let mut remarks: Vec<String> = skipped.map(|what| format!("left out: {what}")).collect();
    remarks.extend(look.rows.files().flat_map(|it| it.warnings()));
    remarks.extend(look.notes.suspects.warnings("set data.quoting = false"));
    if look.columns[look.roles.target].ends_with_total() {
        remarks.push(
            "the last target is the sum of all others; delete the last row if it is a total"
                .to_owned(),
        );
    }
    remarks
}

/// Images that have one value in every pixel.
pub(crate) fn blank_images(transform: &Transform) -> Option<String> {
    let image =
        transform.inputs().image.filter(|it| it.deviation == 1.0 && it.mean.fract() == 0.0)?;
    Some(format!("the images have next to no contrast: their pixels are about {}", image.mean))
}

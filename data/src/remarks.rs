//! Warnings about a data set that can be read, but perhaps not as its owner means it.

use crate::cell::as_iso;
use crate::look::Look;
use crate::mistake::{counted, grouped};
use crate::spec::{DataSpec, HeldBack};
use crate::split::Split;

/// A step this many times the median is a gap. Weekends and most holidays are shorter.
const GAP: f64 = 5.0;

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

/// Labels that only a capital letter tells apart.
pub(crate) fn alike(labels: &[String]) -> Option<String> {
    let mut lower: Vec<(String, &str)> =
        labels.iter().map(|label| (label.to_lowercase(), &**label)).collect();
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
    let count = steps.iter().filter(|step| length(step) > GAP * median).count();
    let [from, to] =
        steps.last()?.map(|time| if column.dates > 0 { as_iso(time) } else { time.to_string() });
    (count > 0).then(|| format!(
        "column {} has {} of over {GAP} median steps, the longest from {from} to {to}; windows span \
         gaps unless a data.group column separates the stretches",
        column.head.name, counted(count as u64, "gap", "gaps")
    ))
}

/// Inferred date formats whose year could be another field, or in another century.
pub(crate) fn short_years(spec: &DataSpec, look: &Look) -> Option<String> {
    let form =
        look.notation.dates.iter().find(|it| it.contains("%y") && !spec.dates.contains(it))?;
    Some(format!(
        "dates are read as {form:?}, with years from 1970 to 2069; data.dates sets another order, and \
         other years need four digits"
    ))
}

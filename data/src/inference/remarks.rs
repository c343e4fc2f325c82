//! Warnings about a data set that can be read, but perhaps not as the user intends.

use crate::inference::look::Look;
use crate::partition::split::Split;
use crate::spec::{DataSpec, HeldBack};
use crate::transform::Transform;

/// Warns of test or validation files beside the data that the study does not name.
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

/// Warns of labels that no training row has, so that no model can learn them.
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
        format!("no training row has the label {some}: these rows will always be misclassified")
    })
}

/// Warns of labels that differ only in case or a trailing `.0`.
pub(crate) fn alike(labels: &[String]) -> Option<String> {
    let mut lower: Vec<(String, &str)> = labels
        .iter()
        .map(|label| (label.strip_suffix(".0").unwrap_or(label).to_lowercase(), &**label))
        .collect();
    lower.sort_unstable();
    let two = lower.windows(2).find(|two| two[0].0 == two[1].0)?;
    Some(format!(
        "{:?} and {:?} are two classes, as they are spelled differently",
        two[0].1, two[1].1
    ))
}

/// Warns of holdout files that are copies of the training data.
pub(crate) fn copies(look: &Look) -> impl Iterator<Item = String> {
    let copy = |path: &str| {
        format!("{path} holds the same rows as the data: models are not evaluated on held-out rows")
    };
    look.rows.copies().into_iter().map(copy)
}

/// What the readers skipped or guessed, and rows that are probably not examples.
pub(crate) fn of_reading(look: &Look) -> Vec<String> {
    let skipped =
        look.rows.files().flat_map(|it| it.left_out().iter().cloned().chain(it.skipped()));
    let mut remarks: Vec<String> = skipped.map(|what| format!("excluded: {what}")).collect();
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

/// Warns of images whose pixels all have the same value.
pub(crate) fn blank_images(transform: &Transform) -> Option<String> {
    let image =
        transform.inputs().image.filter(|it| it.deviation == 1.0 && it.mean.fract() == 0.0)?;
    Some(format!("the images have almost no contrast: their pixel values are about {}", image.mean))
}

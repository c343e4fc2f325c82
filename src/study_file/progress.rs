//! `budget.progress`: the program's own counter, and how much of it makes an epoch.

use super::field::Field;
use super::overrides::table_at;
use super::section::Section;
use super::sink::DiagnosticSink;
use super::tree::{NodeValue, Table};
use wallaby_core::program::ProgressAxis;
use wallaby_core::spec::{Budget, EPOCHS};

const EXAMPLE: &str = r#"{ name = "step", every = 500, total = 10000 }"#;

/// Of `every`, `total` and `budget.epochs`, any two give the third.
pub(super) fn check(
    root: &Table,
    budget: &mut Budget,
    is_program: bool,
    report: &mut DiagnosticSink,
) -> Option<ProgressAxis> {
    let table = table_at(root, &["budget"])?;
    let field = Field { key: "budget.progress".to_owned(), node: table.get("progress")? };
    let (name, every, total) = match &field.node.content {
        NodeValue::Table(_) => {
            let section = Section::from_field(&field, report);
            section.reject_keys_except(&["name", "every", "total"], report);
            let expected = "the name under which the program reports its progress";
            let name = section.require("name", expected, report)?.text(expected, report)?;
            let [every, total] = ["every", "total"].map(|key| positive(&section.get(key)?, report));
            (name, every, total)
        }
        _ => (field.text(&format!("a table such as {EXAMPLE}"), report)?, None, None),
    };
    if !is_program {
        field.reject(
            "has no effect on this model, expected it only with model.command or function",
            report,
        );
        return None;
    }
    let epochs = table
        .get("epochs")
        .map(|_| budget.epochs)
        .filter(|epochs| total.is_none() || epochs != EPOCHS.end());
    let every = every
        .or(total.zip(epochs).map(|(total, epochs)| total / f64::from(epochs)))
        .or((name == "epoch").then_some(1.0));
    let Some(every) = every.filter(|_| total.is_some() || epochs.is_some()) else {
        field.reject(format!("expected the interval at which trials are compared and a trial's length, as in {EXAMPLE}"), report);
        return None;
    };
    let axis = ProgressAxis { name: name.to_owned(), every };
    let Some(total) = total else { return Some(axis) };
    let count = (total / every).round() as u32;
    if !EPOCHS.contains(&count) || (axis.mark(count) - total).abs() > total * 1e-9 {
        let fitting = axis.mark(((total / every).ceil() as u32).clamp(1, *EPOCHS.end()));
        field.reject_key(
            format!(
                "total = {total}, expected a multiple of every = {every}, at most {} times, such as {fitting}",
                EPOCHS.end()
            ),
            report,
        );
    } else if epochs.is_some_and(|epochs| epochs != count) {
        field.reject_key(
            format!(
                "makes {count} epochs, but budget.epochs = {}; remove that or `total`",
                budget.epochs
            ),
            report,
        );
    } else {
        budget.epochs = count;
    }
    Some(axis)
}

fn positive(field: &Field<'_>, report: &mut DiagnosticSink) -> Option<f64> {
    let number = field.number(report)?;
    if number <= 0.0 {
        field.reject("expected a number above 0", report);
    }
    (number > 0.0).then_some(number)
}

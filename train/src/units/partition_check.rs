//! Checks that a partition matches a problem. One that passes can be gathered and trained on
//! without a panic. Categories are checked when they are gathered, since they may not be in memory.

use crate::UnitError;
use wallaby_data::{Inputs, PartitionRows, Problem, Target, Task, Width};

/// Checks that `partition` matches `problem` and has at least one row.
pub(crate) fn check(problem: &Problem, partition: &dyn PartitionRows) -> Result<(), UnitError> {
    check_inputs(&problem.inputs, partition)?;
    if partition.rows() == 0 {
        return bad_partition("has no rows, expected at least one".to_owned());
    }
    match (&problem.task, partition.target()) {
        (Task::Regression, Target::Values(_)) | (Task::Own, _) => Ok(()),
        (Task::Classification { labels }, Target::Classes(classes)) => {
            match classes.iter().find(|class| **class as usize >= labels.len()) {
                Some(class) => {
                    bad_partition(format!("has class {class}, expected below {}", labels.len()))
                }
                None => Ok(()),
            }
        }
        (Task::Regression, Target::Classes(_)) => {
            bad_partition("has class labels, expected regression targets".to_owned())
        }
        (_, Target::Values(_)) => {
            bad_partition("has regression targets, expected class labels".to_owned())
        }
    }
}

/// Checks everything but the target and the categories.
pub(crate) fn check_inputs(
    inputs: &Inputs,
    partition: &dyn PartitionRows,
) -> Result<(), UnitError> {
    let width = partition.width();
    let expected = inputs.width();
    if expected == Width::default() {
        return bad_partition(
            "belongs to a problem without features, expected at least one".to_owned(),
        );
    }
    if width != expected {
        return bad_partition(format!(
            "has {} per step, expected {}",
            describe(width),
            describe(expected)
        ));
    }
    let steps = partition.steps();
    let expected = inputs.steps.max(1) as usize;
    if steps != expected {
        return bad_partition(format!("has examples of {steps} steps, expected {expected}"));
    }
    if !partition.is_whole() {
        return bad_partition(format!(
            "lacks inputs for its {} rows, or has too many",
            partition.rows()
        ));
    }
    Ok(())
}

fn describe(Width { numbers, categories, pixels }: Width) -> String {
    format!(
        "{numbers} numeric features, {categories} categorical features and {pixels} image bytes"
    )
}

/// Checks that the categories of whole steps are within their embedding tables.
pub(crate) fn check_categories(inputs: &Inputs, categories: &[i32]) -> Result<(), UnitError> {
    for step in categories.chunks_exact(inputs.categories.len().max(1)) {
        for (class, column) in step.iter().zip(&inputs.categories) {
            // The cast turns a negative index into a large one.
            if *class as u32 >= column.classes {
                let name = &column.name;
                let classes = column.classes;
                return bad_partition(format!(
                    "has category {class} in {name}, expected 0 to below {classes}"
                ));
            }
        }
    }
    Ok(())
}

fn bad_partition(reason: String) -> Result<(), UnitError> {
    Err(UnitError::BadPartition { reason })
}

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_data::Partition;

    fn problem() -> Problem {
        let labels = vec!["no".to_owned(), "yes".to_owned()];
        Problem::new(vec!["a".to_owned()], Task::Classification { labels })
    }

    fn partition(width: usize, numbers: usize, target: Target) -> Partition {
        Partition::from_numbers(width, vec![0.0; numbers], target)
    }

    #[test]
    fn partition_of_another_problem_is_rejected() {
        let classes = |class| Target::Classes(vec![class, 0]);
        assert_eq!(check(&problem(), &partition(1, 2, classes(1))), Ok(()));
        for wrong in [
            partition(2, 4, classes(1)),
            partition(1, 3, classes(1)),
            partition(1, 2, classes(2)),
            partition(1, 2, classes(-1)),
            partition(1, 2, Target::Values(vec![0.0, 1.0])),
            partition(1, 0, Target::Classes(vec![])),
            Partition { steps: 2, ..partition(1, 3, classes(1)) },
            Partition { steps: 0, ..partition(1, 1, classes(1)) },
        ] {
            let error = check(&problem(), &wrong).unwrap_err();
            assert!(matches!(error, UnitError::BadPartition { .. }), "{error}");
        }
    }
}

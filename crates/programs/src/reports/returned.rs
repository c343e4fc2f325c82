//! Compares a function's return value, which ranks the trial, with what the function has reported.
//! The warnings hold no numbers, so that a study shows each once for all its trials.

use std::collections::BTreeMap;
use wallaby_core::unit::Metrics;
use wallaby_printed::Options;

/// Bounds the memory for the names of other metrics.
const NAMES_MAX: usize = 1000;

#[derive(Debug, Default)]
pub(super) struct ReportedValues {
    objective: Vec<f64>,
    /// The last, lowest and highest value of each other metric.
    others: BTreeMap<String, [f64; 3]>,
    /// An earlier process of the trial has reported values too.
    pub(super) is_partial: bool,
}

/// Whether they are equal but for a conversion to `float32`.
fn is_same(a: f64, b: f64) -> bool {
    (a - b).abs() <= 1e-6 * a.abs().max(b.abs())
}

fn is_rounded(exact: f64, short: f64) -> bool {
    (2..=6).any(|digits| format!("{exact:.digits$}").parse() == Ok(short))
}

impl ReportedValues {
    pub(super) fn add(&mut self, metrics: &Metrics, options: &Options) {
        for (name, &value) in metrics {
            if options.metrics.first() == Some(name) {
                self.objective.push(value);
            } else if let Some([last, lowest, highest]) = self.others.get_mut(name) {
                (*last, *lowest, *highest) = (value, lowest.min(value), highest.max(value));
            } else if self.others.len() < NAMES_MAX && !["epoch", "step"].contains(&name.as_str()) {
                self.others.insert(name.clone(), [value; 3]);
            }
        }
    }

    /// A warning, unless the returned objective is one of its reported values.
    pub(super) fn contradiction(&self, returned: &Metrics, options: &Options) -> Option<String> {
        let objective = options.metrics.first()?;
        let value = *returned.get(objective).filter(|value| value.is_finite())?;
        if self.objective.iter().any(|&reported| is_same(reported, value)) {
            return None;
        }
        for (name, values) in &self.others {
            // A dictionary that holds both names has not mixed them up.
            if !returned.contains_key(name) && values.iter().any(|&other| is_same(other, value)) {
                return Some(format!(
                    "the function returned its reported {name:?}, but a return value is recorded as the \
                     objective {objective:?}; return {objective:?} or None, or set the metric to {name:?}"
                ));
            }
        }
        // A resumed function may return the best value of an earlier process.
        let is_explained = self.objective.is_empty()
            || self.is_partial && options.resumes
            || self.objective.iter().any(|&reported| is_rounded(reported, value));
        (!is_explained).then(|| {
            format!(
                "the function returned a value that it never reported as {objective:?}; the return \
                 value ranks the trial, unless you return None or set objective.epoch"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warning(returned: &[(&str, f64)], is_resumed: bool) -> Option<String> {
        let metrics = |pairs: &[(&str, f64)]| -> Metrics {
            pairs.iter().map(|&(name, value)| (name.to_owned(), value)).collect()
        };
        let options =
            Options { metrics: vec!["accuracy".to_owned()], resumes: true, ..Options::default() };
        let mut reported = ReportedValues { is_partial: is_resumed, ..Default::default() };
        for (accuracy, loss) in [(0.5, 2.0), (0.91237, 0.3), (0.8, 0.5), (0.7, 0.4)] {
            reported.add(&metrics(&[("accuracy", accuracy), ("loss", loss)]), &options);
        }
        reported.contradiction(&metrics(returned), &options)
    }

    #[test]
    fn any_reported_value_of_the_objective_may_be_returned() {
        for value in [0.7, 0.91237, 0.912, f64::from(0.91237_f32), 0.5] {
            assert_eq!(warning(&[("accuracy", value)], false), None, "{value}");
        }
    }

    #[test]
    fn the_last_or_best_value_of_another_metric_is_named() {
        for (value, is_resumed) in [(0.4, false), (0.3, false), (0.4, true)] {
            let warning = warning(&[("accuracy", value)], is_resumed).unwrap();
            assert!(warning.contains("reported \"loss\"") && warning.contains("\"accuracy\""));
        }
    }

    #[test]
    fn a_value_that_was_never_reported_is_said_unless_an_earlier_process_may_have() {
        assert!(warning(&[("accuracy", 0.95)], false).unwrap().contains("never reported"));
        assert_eq!(warning(&[("accuracy", 0.95)], true), None);
        assert_eq!(warning(&[("loss", 0.95)], false), None);
    }
}

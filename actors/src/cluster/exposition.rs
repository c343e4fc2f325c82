//! The Prometheus text exposition format.
//!
//! Source: Prometheus, "Exposition formats", text format 0.0.4.

use std::fmt::Write;

/// The `content-type` of a page of metrics.
pub(crate) const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The Prometheus type of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MetricKind {
    /// Only increases, until the process restarts. Its name ends in `_total`.
    Counter,
    /// Goes up and down.
    Gauge,
}

/// A page of metrics.
#[derive(Debug, Default)]
pub(crate) struct Page(String);

impl Page {
    /// Adds a metric without labels.
    pub(crate) fn add(&mut self, kind: MetricKind, name: &str, help: &str, value: f64) {
        self.family(kind, name, help, "", [("", value)]);
    }

    /// Adds a metric that has a value for each value of a label.
    pub(crate) fn family<'a>(
        &mut self,
        kind: MetricKind,
        name: &str,
        help: &str,
        label: &str,
        samples: impl IntoIterator<Item = (&'a str, f64)>,
    ) {
        let type_name = match kind {
            MetricKind::Counter => "counter",
            MetricKind::Gauge => "gauge",
        };
        assert_eq!(kind == MetricKind::Counter, name.ends_with("_total"), "{name}");
        let page = &mut self.0;
        let mut written = writeln!(page, "# HELP {name} {help}\n# TYPE {name} {type_name}");
        for (label_value, value) in samples {
            written = written.and(match label {
                "" => writeln!(page, "{name} {value}"),
                label => writeln!(page, "{name}{{{label}=\"{}\"}} {value}", escaped(label_value)),
            });
        }
        written.expect("writing to a string cannot fail");
    }

    /// The text.
    pub(crate) fn into_text(self) -> String {
        self.0
    }
}

fn escaped(value: &str) -> String {
    value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_have_a_help_a_type_and_labels_that_hold_any_text() {
        let mut page = Page::default();
        page.add(MetricKind::Gauge, "wallaby_slots", "Slots.", 4.0);
        let samples = [("a\"b\\\n", 0.5), ("c", 1e18)];
        page.family(MetricKind::Counter, "wallaby_x_total", "Xs.", "of", samples);
        assert_eq!(
            page.into_text(),
            "# HELP wallaby_slots Slots.\n# TYPE wallaby_slots gauge\nwallaby_slots 4\n\
             # HELP wallaby_x_total Xs.\n# TYPE wallaby_x_total counter\n\
             wallaby_x_total{of=\"a\\\"b\\\\\\n\"} 0.5\nwallaby_x_total{of=\"c\"} 1000000000000000000\n"
        );
    }
}

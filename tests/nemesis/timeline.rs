//! A run's timeline as a self-contained HTML page: nodes × time, with units, hops, faults and
//! leader changes.

use crate::drive::NemesisResult;
use crate::measure::{commits, cost};
use crate::report::{describe_fault, time};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use wallaby::wallaby_core::ids::TrialId;
use wallaby::wallaby_core::unit::UnitStep;

const LEFT: f64 = 90.0;
const WIDTH: f64 = 1300.0;
const ROW: f64 = 26.0;
const TOP: f64 = 40.0;

const STYLE: &str = "body{font:14px system-ui,sans-serif;margin:24px;color:#1d2733;background:#fff}\
table{border-collapse:collapse;margin:16px 0}td,th{border:1px solid #ccd3da;padding:4px 10px;\
text-align:left}svg text{font:11px system-ui,sans-serif;fill:currentColor}.axis{stroke:#8894a0}\
.hop{stroke:#55606b;stroke-width:.6;opacity:.35;fill:none}.fault{fill:#d43a2f;opacity:.22}\
.leader{fill:#222}.term{stroke:#222;stroke-dasharray:3 3}.validation{opacity:.45}\
@media(prefers-color-scheme:dark){body{color:#dfe6ec;background:#14191f}td,th{border-color:#3a444e}\
.leader{fill:#fff}.term{stroke:#fff}}";

/// The whole page.
pub(crate) fn page(outcome: &NemesisResult) -> String {
    let name = escape(&outcome.plan.name);
    let verdict = match &outcome.verdict {
        Ok(checked) => escape(&format!("all promises kept: {checked:?}")),
        Err(violations) => format!("<b>broken:</b> {}", escape(&violations.join("; "))),
    };
    let mut page = format!(
        "<!doctype html><html lang=en><meta charset=utf-8><title>{name}</title>\
         <style>{STYLE}</style><h1>{name}</h1><p>{verdict}</p>"
    );
    page += &picture(outcome);
    page += "<p>A bar is a unit in the colour of its trial, pale if it is a validation; a line is a \
             hop; red is a fault on the nodes that it hit; the black line in a row says who \
             leads.</p><table><tr><th>Fault<th>At<th>Detected after<th>Running again after\
             <th>Units redone";
    let from = bounds(outcome).0;
    for injected in &outcome.faults {
        let cost = cost(&outcome.observed, injected);
        let _ = write!(
            page,
            "<tr><td>{}<td>{:.1} s<td>{}<td>{}<td>{}",
            escape(&describe_fault(injected)),
            injected.began.saturating_sub(from) as f64 / 1e3,
            time(cost.detected),
            time(cost.running),
            cost.redone
        );
    }
    page + "</table></html>\n"
}

/// The time range of the chart, in milliseconds since the Unix epoch.
fn bounds(outcome: &NemesisResult) -> (u64, u64) {
    let units = commits(&outcome.observed).map(|(at, commit)| (commit.started.0, at.0));
    let faults = outcome.faults.iter().map(|fault| (fault.began, fault.healed));
    let all: Vec<(u64, u64)> = units.chain(faults).collect();
    let from = all.iter().map(|(from, _)| *from).min().unwrap_or_default();
    (from, all.iter().map(|(_, to)| *to).max().unwrap_or(from + 1).max(from + 1))
}

struct Scale {
    from: u64,
    to: u64,
}

impl Scale {
    fn x(&self, at: u64) -> f64 {
        let share = at.saturating_sub(self.from) as f64 / (self.to - self.from) as f64;
        LEFT + WIDTH * share.min(1.0)
    }
}

fn picture(outcome: &NemesisResult) -> String {
    let (from, to) = bounds(outcome);
    let scale = Scale { from, to };
    let rows = rows(outcome);
    let y = |label: &str| rows.get(label).map(|row| TOP + ROW * *row as f64);
    let height = TOP + ROW * rows.len() as f64 + 30.0;
    let mut svg = format!(
        "<svg width=\"{}\" height=\"{height}\" role=img aria-label=\"nodes over time\">",
        LEFT + WIDTH + 20.0
    );
    axis(&mut svg, &scale, height);
    for injected in &outcome.faults {
        for node in &injected.nodes {
            let Some(y) = y(node) else { continue };
            let x = scale.x(injected.began);
            let end = scale.x(injected.healed);
            let description = escape(&describe_fault(injected));
            let _ = write!(
                svg,
                "<rect class=fault x=\"{x:.1}\" y=\"{y}\" width=\"{:.1}\" height=\"{ROW}\">\
                 <title>{description}</title></rect>",
                (end - x).max(2.0)
            );
        }
    }
    units(&mut svg, outcome, &scale, y);
    leaders(&mut svg, outcome, &scale, height, y);
    for (label, row) in &rows {
        let y = TOP + ROW * *row as f64 + 17.0;
        let _ = write!(svg, "<text x=4 y=\"{y}\">{}</text>", escape(label));
    }
    svg + "</svg>"
}

/// Assigns a row to each node that ran a unit or was hit by a fault.
fn rows(outcome: &NemesisResult) -> BTreeMap<String, usize> {
    let observed = &outcome.observed;
    let worked = commits(observed).map(|(_, commit)| observed.label(commit.slot.node.0));
    let hit = outcome.faults.iter().flat_map(|fault| fault.nodes.iter().cloned());
    let mut labels: Vec<String> = worked.chain(hit).collect();
    labels.sort();
    labels.dedup();
    labels.into_iter().enumerate().map(|(row, label)| (label, row)).collect()
}

fn axis(svg: &mut String, scale: &Scale, height: f64) {
    let seconds = (scale.to - scale.from) / 1000;
    let step = [1, 2, 5, 10, 20, 60, 120, 300].into_iter().find(|step| seconds / step <= 14);
    let step = step.unwrap_or(600);
    for second in (0..=seconds).step_by(step as usize) {
        let x = scale.x(scale.from + second * 1000);
        let _ = write!(
            svg,
            "<line class=axis x1=\"{x:.1}\" x2=\"{x:.1}\" y1=30 y2=\"{}\" opacity=.25 />\
             <text x=\"{x:.1}\" y=\"{}\" text-anchor=middle>{second} s</text>",
            height - 24.0,
            height - 10.0
        );
    }
}

fn units(
    svg: &mut String,
    outcome: &NemesisResult,
    scale: &Scale,
    y: impl Fn(&str) -> Option<f64>,
) {
    let mut last: BTreeMap<TrialId, (f64, f64, u64)> = BTreeMap::new();
    let mut hops = String::new();
    for (at, commit) in commits(&outcome.observed) {
        let node = commit.slot.node.0;
        let Some(top) = y(&outcome.observed.label(node)) else { continue };
        let x = scale.x(commit.started.0);
        let end = scale.x(at.0);
        let middle = top + ROW / 2.0;
        if let Some((from_x, from_y, _)) =
            last.get(&commit.unit.trial).filter(|previous| previous.2 != node)
        {
            let _ = write!(hops, "M{from_x:.1} {from_y:.0}L{x:.1} {middle:.0}");
        }
        last.insert(commit.unit.trial, (end, middle, node));
        let colour = u64::from(commit.unit.trial.0) * 137 % 360;
        let pale = if commit.unit.step == UnitStep::Validate { " class=validation" } else { "" };
        let _ = write!(
            svg,
            "<rect{pale} x=\"{x:.1}\" y=\"{:.0}\" width=\"{:.1}\" height=\"{}\" \
             fill=\"hsl({colour} 60% 55%)\"><title>{}, {}</title></rect>",
            top + 4.0,
            (end - x).max(0.7),
            ROW - 10.0,
            commit.unit,
            commit.fence
        );
    }
    let _ = write!(svg, "<path class=hop d=\"{hops}\"/>");
}

/// Draws each term's leader, from the first observation of that term.
fn leaders(
    svg: &mut String,
    outcome: &NemesisResult,
    scale: &Scale,
    height: f64,
    y: impl Fn(&str) -> Option<f64>,
) {
    let mut terms: BTreeMap<u64, (u64, u64)> = BTreeMap::new();
    for (at, _, term, leader) in &outcome.observed.leader_views {
        terms.entry(*term).or_insert((*at, *leader));
    }
    let all: Vec<(u64, (u64, u64))> = terms.into_iter().collect();
    for (index, (term, (at, leader))) in all.iter().enumerate() {
        let until = all.get(index + 1).map_or(scale.to, |(_, (at, _))| *at);
        let x = scale.x(*at);
        let end = scale.x(until);
        if let Some(y) = y(&outcome.observed.label(*leader)) {
            let y = y + ROW - 5.0;
            let width = (end - x).max(1.0);
            let _ = write!(
                svg,
                "<rect class=leader x=\"{x:.1}\" y=\"{y}\" width=\"{width:.1}\" height=3 />"
            );
        }
        let _ = write!(
            svg,
            "<line class=term x1=\"{x:.1}\" x2=\"{x:.1}\" y1=24 y2=\"{}\" opacity=.5 />\
             <text x=\"{x:.1}\" y=18>term {term}</text>",
            height - 26.0
        );
    }
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

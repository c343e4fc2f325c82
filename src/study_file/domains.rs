//! `[search.space]`: each searched parameter's domain and conditions. Checks that the parameter
//! accepts every value, and that the sampler supports the whole space.

use super::field::{Field, Words};
use super::model_section::{ModelSection, accepted, find};
use super::node::Content;
use super::report::Report;
use super::section::Section;
use wallaby_core::models::FAMILY;
use wallaby_core::parameter::{Accepts, Parameter};
use wallaby_core::search::MAX_DIMENSIONS;
use wallaby_core::space::{Condition, Domain, POINTS_MAX, Scale, Space};
use wallaby_core::spec::{GRID_MAX, SamplerKind};
use wallaby_core::value::Value;

pub(super) const SCALES: &Words<Scale> = &[("linear", Scale::Linear), ("log", Scale::Log)];

/// Parses the space in `field`, and validates it against the model and the sampler, if one is
/// named.
pub(super) fn check(
    field: &Field<'_>,
    model: &ModelSection<'_>,
    sampler: Option<SamplerKind>,
    report: &mut Report,
) -> Space {
    let section = Section::inside(field, report);
    let Some(parameters) = &model.parameters else { return Space::default() };
    let mut space = Space::default();
    for (name, entry) in section.fields() {
        let Some(parameter) = find(parameters, name, &entry, report) else { continue };
        if model.fixed.contains_key(name) {
            let problem = format!("is also fixed by model.{name}, expected only one of the two");
            entry.remark(problem, report);
        }
        let domain = domain(parameter, &entry, report);
        if let Some(domain) = domain.filter(|domain| is_sound(domain, &entry, sampler, report)) {
            space.domains.insert(name.to_owned(), domain);
        }
    }
    model.add_choice(&mut space);
    for (name, entry) in section.fields() {
        let conditions = conditions(name, model, &space, &section, &entry, report);
        if !conditions.is_empty() {
            space.conditions.insert(name.to_owned(), conditions);
        }
    }
    model.add_choice(&mut space);
    if let Some(entry) = space.circle().and_then(|name| section.get(name)) {
        entry.remark("its conditions form a cycle, expected no dependency on itself", report);
    }
    check_size(&space, field, sampler, report);
    space
}

/// The values that other parameters must have: `when = { optimizer = "sgd" }`.
fn conditions(
    conditional: &str,
    model: &ModelSection<'_>,
    space: &Space,
    searched: &Section<'_>,
    entry: &Field<'_>,
    report: &mut Report,
) -> Vec<Condition> {
    let Content::Table(table) = &entry.node.content else { return Vec::new() };
    let Some(node) = table.get("when") else { return Vec::new() };
    let when = Section::inside(&Field { key: format!("{}.when", entry.key), node }, report);
    let mut conditions = Vec::new();
    for (name, field) in when.fields() {
        let parameters = model.parameters.as_deref().unwrap_or_default();
        let Some(parameter) = find(parameters, name, &field, report) else { continue };
        if searched.get(name).is_none() && !space.domains.contains_key(name) {
            field.remark("is not searched, expected a parameter of [search.space]", report);
        }
        // An invalid domain has already been reported.
        let Some(domain) = space.domains.get(name) else { continue };
        let mut values = Vec::new();
        for item in field.items() {
            let Some(value) = accepted(parameter, &item, report) else { continue };
            if domain.unit_of(&value).is_none() {
                item.wrong(format!("expected a value in the search space of {name}"), report);
            }
            let having = model.having(conditional);
            if name == FAMILY && !having.iter().any(|family| value == (*family).into()) {
                let having = having.join(", ");
                item.wrong(format!("has no {conditional}, expected one of {having}"), report);
            }
            values.push(value);
        }
        conditions.push(Condition { parameter: name.to_owned(), values });
    }
    conditions
}

fn domain(parameter: &Parameter, field: &Field<'_>, report: &mut Report) -> Option<Domain> {
    match &field.node.content {
        Content::List(_) => values(parameter, field, report).map(Domain::of),
        Content::Table(table) if table.contains_key("values") => {
            let section = Section::inside(field, report);
            section.refuse_others(&["values", "ordered", "when"], report);
            let values = values(parameter, &section.get("values")?, report)?;
            let is_ordered = section.get("ordered").and_then(|field| field.flag(report));
            Some(match is_ordered {
                None => Domain::of(values),
                Some(true) => Domain::Ordered(values),
                Some(false) => Domain::Choice(values),
            })
        }
        Content::Table(_) => range(parameter, field, report),
        _ => {
            let or_range = if is_number(parameter) { " or a range { low, high }" } else { "" };
            let problem =
                format!("expected a list of choices{or_range}; a fixed value belongs in [model]");
            field.wrong(problem, report);
            None
        }
    }
}

fn values(parameter: &Parameter, field: &Field<'_>, report: &mut Report) -> Option<Vec<Value>> {
    let Content::List(items) = &field.node.content else {
        field.wrong("expected a list", report);
        return None;
    };
    // Collected first, so that every wrong item is reported.
    let values = items.iter().map(|item| accepted(parameter, &field.item(item), report));
    let values: Vec<Option<Value>> = values.collect();
    values.into_iter().collect()
}

fn is_number(parameter: &Parameter) -> bool {
    matches!(parameter.accepts, Accepts::Int { .. } | Accepts::Float { .. } | Accepts::Any)
}

fn range(parameter: &Parameter, field: &Field<'_>, report: &mut Report) -> Option<Domain> {
    if !is_number(parameter) {
        let each = parameter.accepts.expected();
        field.wrong(format!("expected a list of choices, each {each}"), report);
        return None;
    }
    let section = Section::inside(field, report);
    if let Some(log) = section.get("log") {
        log.wrong("expected `scale = \"log\"` instead", report);
    }
    section.refuse_others(&["low", "high", "scale", "step", "points", "when", "log"], report);
    let mut bound = |key| {
        let expected = match parameter.accepts {
            Accepts::Any => "a number".to_owned(),
            _ => parameter.accepts.expected(),
        };
        let field = section.require(key, &expected, report)?;
        let bound = accepted(parameter, &field, report)?;
        if bound.as_f64().is_none() {
            field.wrong("expected a number", report);
        }
        Some(bound)
    };
    let low = bound("low");
    let high = bound("high");
    let scale = scale(&section, report);
    let points = section.get("points").and_then(|field| field.whole(1..=POINTS_MAX as u32, report));
    match (low?, high?) {
        (Value::Int(low), Value::Int(high)) => Some(Domain::Int { low, high, scale, points }),
        (low, high) => {
            Some(Domain::Float { low: low.as_f64()?, high: high.as_f64()?, scale, points })
        }
    }
}

fn scale(section: &Section<'_>, report: &mut Report) -> Scale {
    let scale = section.get("scale");
    let word = scale.as_ref().and_then(|field| field.word(SCALES, report));
    let Some(step) = section.get("step") else { return word.unwrap_or(Scale::Linear) };
    if let (Some(field), Some(Scale::Log)) = (scale, word) {
        field.remark("expected either `step` or a logarithmic scale", report);
    }
    match step.node.content {
        Content::Int(number) => Scale::Step(number as f64),
        Content::Float(number) => Scale::Step(number),
        _ => {
            step.wrong("expected a number above 0", report);
            Scale::Linear
        }
    }
}

fn is_sound(
    domain: &Domain,
    field: &Field<'_>,
    sampler: Option<SamplerKind>,
    report: &mut Report,
) -> bool {
    let grid = sampler == Some(SamplerKind::Grid);
    let checked = if grid { domain.check_for_grid() } else { domain.check() };
    if let Err(error) = &checked {
        field.remark(error.to_string(), report);
    }
    checked.is_ok()
}

fn check_size(space: &Space, field: &Field<'_>, sampler: Option<SamplerKind>, report: &mut Report) {
    let parameters = space.len();
    let is_free = space.conditions.is_empty();
    match sampler {
        Some(SamplerKind::Grid)
            if !is_free && space.grid_len().is_some_and(|points| points > POINTS_MAX) =>
        {
            let problem = format!(
                "the grid has more than {POINTS_MAX} points and conditions that exclude some, \
                 expected fewer points: shorten the lists or lower `points`"
            );
            field.remark(problem, report);
        }
        Some(SamplerKind::Grid) if space.grid_len().is_some_and(|points| points > GRID_MAX) => {
            let problem = format!(
                "the grid has more than {GRID_MAX} points, expected fewer: shorten the lists or \
                 lower `points`"
            );
            field.remark(problem, report);
        }
        Some(SamplerKind::Sobol) if parameters > MAX_DIMENSIONS => {
            let problem = format!(
                "{parameters} parameters, \
                 expected at most {MAX_DIMENSIONS} for a Sobol sequence"
            );
            field.remark(problem, report);
        }
        _ => {}
    }
}

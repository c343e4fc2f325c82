//! `[search.space]`: each searched parameter's domain, conditions and best guess. Checks that the parameter
//! accepts every value, and that the sampler supports the whole space.

use super::field::{EnumNames, Field};
use super::model_section::{ModelSection, accepted_value, find};
use super::section::Section;
use super::sink::DiagnosticSink;
use super::tree::NodeValue;
use crate::format::text::domain_text;
use wallaby_core::models::FAMILY;
use wallaby_core::parameter::{Accepts, Parameter};
use wallaby_core::search::MAX_DIMENSIONS;
use wallaby_core::space::{Condition, Domain, POINTS_MAX, Scale, Space};
use wallaby_core::spec::{GRID_MAX, SamplerKind};
use wallaby_core::value::{Config, Value};

pub(super) const SCALES: &EnumNames<Scale> = &[("linear", Scale::Linear), ("log", Scale::Log)];

/// Parses the space in `field`, and validates it against the model and the sampler, if one is
/// named. Also returns the guesses.
pub(super) fn check(
    field: &Field<'_>,
    model: &ModelSection<'_>,
    sampler: Option<SamplerKind>,
    report: &mut DiagnosticSink,
) -> (Space, Config) {
    let section = Section::from_field(field, report);
    let Some(parameters) = &model.parameters else { return Default::default() };
    let mut space = Space::default();
    let mut guesses = Config::new();
    for (name, entry) in section.fields() {
        let Some(parameter) = find(parameters, name, &entry, report) else { continue };
        if model.fixed.contains_key(name) {
            let problem = format!("is also fixed by model.{name}, expected only one of the two");
            entry.reject_key(problem, report);
        }
        let domain = domain(parameter, &entry, report);
        if let Some(domain) =
            domain.filter(|domain| validate_domain(domain, &entry, sampler, report))
        {
            let guess = guess(parameter, &domain, &entry, report);
            guesses.extend(guess.map(|guess| (name.to_owned(), guess)));
            space.domains.insert(name.to_owned(), domain);
        }
    }
    model.add_family_choice(&mut space);
    for (name, entry) in section.fields() {
        let conditions = conditions(name, model, &space, &section, &entry, report);
        if !conditions.is_empty() {
            space.conditions.insert(name.to_owned(), conditions);
        }
    }
    model.add_family_choice(&mut space);
    if let Some(entry) = space.find_invalid_condition().and_then(|name| section.get(name)) {
        entry.reject_key("its conditions form a cycle, expected no dependency on itself", report);
    }
    check_size(&space, field, sampler, report);
    (space, guesses)
}

/// The user's best guess, as the domain has it: `guess = 1e-3`.
fn guess(
    parameter: &Parameter,
    domain: &Domain,
    entry: &Field<'_>,
    report: &mut DiagnosticSink,
) -> Option<Value> {
    let NodeValue::Table(table) = &entry.node.content else { return None };
    let field = Field { key: format!("{}.guess", entry.key), node: table.get("guess")? };
    let stated = accepted_value(parameter, &field, report)?;
    let guess =
        domain.nearest(&stated).filter(|nearest| match nearest.as_f64().zip(stated.as_f64()) {
            // Multiples of a step differ from their decimal form by rounding.
            Some((nearest, stated)) => (nearest - stated).abs() <= 1e-9 * stated.abs(),
            None => true,
        });
    if guess.is_none() {
        field.reject(
            format!("expected a value in the search space, {}", domain_text(domain)),
            report,
        );
    }
    guess
}

/// The values that other parameters must have: `when = { optimizer = "sgd" }`.
fn conditions(
    conditional: &str,
    model: &ModelSection<'_>,
    space: &Space,
    searched: &Section<'_>,
    entry: &Field<'_>,
    report: &mut DiagnosticSink,
) -> Vec<Condition> {
    let NodeValue::Table(table) = &entry.node.content else { return Vec::new() };
    let Some(node) = table.get("when") else { return Vec::new() };
    let when = Section::from_field(&Field { key: format!("{}.when", entry.key), node }, report);
    let mut conditions = Vec::new();
    for (name, field) in when.fields() {
        let parameters = model.parameters.as_deref().unwrap_or_default();
        let Some(parameter) = find(parameters, name, &field, report) else { continue };
        if searched.get(name).is_none() && !space.domains.contains_key(name) {
            field.reject_key("is not searched, expected a parameter of [search.space]", report);
        }
        // An invalid domain has already been reported.
        let Some(domain) = space.domains.get(name) else { continue };
        let mut values = Vec::new();
        for item in field.items() {
            let Some(value) = accepted_value(parameter, &item, report) else { continue };
            if domain.unit_of(&value).is_none() {
                item.reject(format!("expected a value in the search space of {name}"), report);
            }
            let families = model.families_with(conditional);
            if name == FAMILY && !families.iter().any(|family| value == (*family).into()) {
                let families = families.join(", ");
                item.reject(format!("has no {conditional}, expected one of {families}"), report);
            }
            values.push(value);
        }
        conditions.push(Condition { parameter: name.to_owned(), values });
    }
    conditions
}

fn domain(parameter: &Parameter, field: &Field<'_>, report: &mut DiagnosticSink) -> Option<Domain> {
    match &field.node.content {
        NodeValue::List(_) => values(parameter, field, report).map(Domain::of),
        NodeValue::Table(table) if table.contains_key("values") => {
            let section = Section::from_field(field, report);
            section.reject_keys_except(&["values", "ordered", "when", "guess"], report);
            let values = values(parameter, &section.get("values")?, report)?;
            let is_ordered = section.get("ordered").and_then(|field| field.boolean(report));
            Some(match is_ordered {
                None => Domain::of(values),
                Some(true) => Domain::Ordered(values),
                Some(false) => Domain::Choice(values),
            })
        }
        NodeValue::Table(_) => range(parameter, field, report),
        _ => {
            let or_range = if is_number(parameter) { " or a range { low, high }" } else { "" };
            let problem =
                format!("expected a list of choices{or_range}; a fixed value belongs in [model]");
            field.reject(problem, report);
            None
        }
    }
}

fn values(
    parameter: &Parameter,
    field: &Field<'_>,
    report: &mut DiagnosticSink,
) -> Option<Vec<Value>> {
    let NodeValue::List(items) = &field.node.content else {
        field.reject("expected a list", report);
        return None;
    };
    // Collected first, so that every wrong item is reported.
    let values = items.iter().map(|item| accepted_value(parameter, &field.item(item), report));
    let values: Vec<Option<Value>> = values.collect();
    values.into_iter().collect()
}

fn is_number(parameter: &Parameter) -> bool {
    matches!(parameter.accepts, Accepts::Int { .. } | Accepts::Float { .. } | Accepts::Any)
}

fn range(parameter: &Parameter, field: &Field<'_>, report: &mut DiagnosticSink) -> Option<Domain> {
    if !is_number(parameter) {
        let each = parameter.accepts.expected();
        field.reject(format!("expected a list of choices, each {each}"), report);
        return None;
    }
    let section = Section::from_field(field, report);
    if let Some(log) = section.get("log") {
        log.reject("expected `scale = \"log\"` instead", report);
    }
    section.reject_keys_except(
        &["low", "high", "scale", "step", "points", "when", "guess", "log"],
        report,
    );
    let mut bound = |key| {
        let expected = match parameter.accepts {
            Accepts::Any => "a number".to_owned(),
            _ => parameter.accepts.expected(),
        };
        let field = section.require(key, &expected, report)?;
        let bound = accepted_value(parameter, &field, report)?;
        if bound.as_f64().is_none() {
            field.reject("expected a number", report);
        }
        Some(bound)
    };
    let low = bound("low");
    let high = bound("high");
    let scale = scale(&section, report);
    let points =
        section.get("points").and_then(|field| field.integer(1..=POINTS_MAX as u32, report));
    match (low?, high?) {
        (Value::Int(low), Value::Int(high)) => Some(Domain::Int { low, high, scale, points }),
        (low, high) => {
            Some(Domain::Float { low: low.as_f64()?, high: high.as_f64()?, scale, points })
        }
    }
}

fn scale(section: &Section<'_>, report: &mut DiagnosticSink) -> Scale {
    let scale = section.get("scale");
    let named_scale = scale.as_ref().and_then(|field| field.enum_value(SCALES, report));
    let Some(step) = section.get("step") else { return named_scale.unwrap_or(Scale::Linear) };
    if let (Some(field), Some(Scale::Log)) = (scale, named_scale) {
        field.reject_key("expected either `step` or a logarithmic scale", report);
    }
    match step.node.content {
        NodeValue::Int(number) => Scale::Step(number as f64),
        NodeValue::Float(number) => Scale::Step(number),
        _ => {
            step.reject("expected a number above 0", report);
            Scale::Linear
        }
    }
}

fn validate_domain(
    domain: &Domain,
    field: &Field<'_>,
    sampler: Option<SamplerKind>,
    report: &mut DiagnosticSink,
) -> bool {
    let grid = sampler == Some(SamplerKind::Grid);
    let checked = if grid { domain.check_for_grid() } else { domain.check() };
    if let Err(error) = &checked {
        field.reject_key(error.to_string(), report);
    }
    checked.is_ok()
}

fn check_size(
    space: &Space,
    field: &Field<'_>,
    sampler: Option<SamplerKind>,
    report: &mut DiagnosticSink,
) {
    let parameters = space.len();
    let is_unconditional = space.conditions.is_empty();
    match sampler {
        Some(SamplerKind::Grid)
            if !is_unconditional && space.grid_len().is_some_and(|points| points > POINTS_MAX) =>
        {
            let problem = format!(
                "the grid has more than {POINTS_MAX} points and conditions that exclude some, \
                 expected fewer points: shorten the lists or lower `points`"
            );
            field.reject_key(problem, report);
        }
        Some(SamplerKind::Grid) if space.grid_len().is_some_and(|points| points > GRID_MAX) => {
            let problem = format!(
                "the grid has more than {GRID_MAX} points, expected fewer: shorten the lists or \
                 lower `points`"
            );
            field.reject_key(problem, report);
        }
        Some(SamplerKind::Sobol) if parameters > MAX_DIMENSIONS => {
            let problem = format!(
                "{parameters} parameters, \
                 expected at most {MAX_DIMENSIONS} for a Sobol sequence"
            );
            field.reject_key(problem, report);
        }
        _ => {}
    }
}

//! `[model]`: the families and their fixed parameters. Knows parameters by their declaration only.

use super::field::Field;
use super::node::{Content, Node, Table};
use super::overrides::{SPACE, inner};
use super::report::Report;
use super::section::{Section, refuse};
use crate::format::nearest;
use std::path::Path;
use wallaby_core::models::{FAMILY, Models};
use wallaby_core::parameter::{Accepts, Parameter, complete};
use wallaby_core::space::{Condition, Domain, Space};
use wallaby_core::value::{Config, Value};
use wallaby_train::Declared;
use wallaby_train::program::FOLDER;

const FAMILY_DEFAULT: &str = "mlp";

/// The section, read from the file.
pub(super) struct ModelSection<'a> {
    /// The families that trials may be of.
    families: Vec<&'a Declared>,
    /// What can be set: the family, and all that any of the families has. `None` if no family is
    /// known: then nothing can be said of parameters.
    pub(super) parameters: Option<Vec<Parameter>>,
    /// The parameters that are given.
    pub(super) fixed: Config,
}

impl ModelSection<'_> {
    /// The names of the families that have this parameter.
    pub(super) fn having(&self, parameter: &str) -> Vec<&'static str> {
        let has = |family: &&&Declared| find_in(&family.parameters, parameter).is_some();
        self.families.iter().filter(has).map(|family| family.name).collect()
    }

    /// Whether one of the families learns from all rows at once.
    pub(super) fn wants_all_rows(&self) -> bool {
        self.families.iter().any(|family| family.wants_all_rows)
    }

    /// The parameter that names the program of the user's that learns, if one does.
    pub(super) fn program(&self) -> Option<&'static str> {
        self.families.iter().find_map(|family| family.program)
    }

    /// The same, if that program reads data of its own.
    pub(super) fn reader(&self) -> Option<&'static str> {
        self.program().filter(|_| self.families.iter().any(|family| family.reads_own_data))
    }

    /// Adds to a space the choice between the families, if there are several, and that parameters are
    /// there only with a family that has them.
    pub(super) fn add_choice(&self, space: &mut Space) {
        if self.families.len() < 2 {
            return;
        }
        let names = |names: &[&'static str]| names.iter().map(|name| (*name).into()).collect();
        let all: Vec<&'static str> = self.families.iter().map(|family| family.name).collect();
        space.domains.entry(FAMILY.to_owned()).or_insert_with(|| Domain::Choice(names(&all)));
        for parameter in space.domains.keys().filter(|parameter| *parameter != FAMILY) {
            let (having, parameter) = (self.having(parameter), parameter.clone());
            let conditions = space.conditions.get(&parameter).into_iter().flatten();
            if having.len() < all.len() && !conditions.clone().any(|it| it.parameter == FAMILY) {
                let condition = Condition { parameter: FAMILY.to_owned(), values: names(&having) };
                space.conditions.entry(parameter).or_default().push(condition);
            }
        }
    }

    /// The fixed settings of each family with all defaults, without the parameters that all trials
    /// bring themselves. A whole trial has so many epochs.
    pub(super) fn models(&self, space: &Space, epochs: u32) -> Models {
        let model = |Declared { name: family, parameters: own, .. }: &&Declared| {
            let mut fixed = self.fixed.clone();
            fixed.retain(|name, _| find_in(own, name).is_some());
            for parameter in own.iter().filter(|parameter| parameter.is_whole_trial) {
                fixed.entry(parameter.name.to_owned()).or_insert(i64::from(epochs).into());
            }
            let mut model = complete(own, &fixed);
            model.retain(|name, _| !space.domains.contains_key(name));
            model.insert(FAMILY.to_owned(), (*family).into());
            model
        };
        Models(self.families.iter().map(model).collect())
    }
}

/// The section and every value in it; `folder` is that of the file.
pub(super) fn check<'a>(
    root: &Table,
    folder: &str,
    families: &'a [Declared],
    report: &mut Report,
) -> ModelSection<'a> {
    let section = Section::of(root, "model", report);
    let mut fixed = Config::new();
    let Some(families) = chosen(&section, root, families, report) else {
        return ModelSection { families: Vec::new(), parameters: None, fixed };
    };
    let named = section.get(FAMILY).or_else(|| searched_family(root));
    let parameters = parameters(&families, named.as_ref(), report);
    for (name, field) in section.fields().filter(|(name, _)| *name != FAMILY) {
        let parameter = find(&parameters, name, &field, report);
        if let Some(value) = parameter.and_then(|parameter| accepted(parameter, &field, report)) {
            fixed.insert(name.to_owned(), value);
        }
    }
    if let ([family], None) = (families.as_slice(), searched_family(root)) {
        fixed.insert(FAMILY.to_owned(), family.name.into());
    }
    let model = ModelSection { families, parameters: Some(parameters), fixed };
    match model.program() {
        Some(program) => of_program(model, program, folder, named.as_ref(), &section, report),
        None => model,
    }
}

/// The same for a program of the user's: it is there, is alone, and runs in a folder that is valid from
/// everywhere.
fn of_program<'a>(
    mut model: ModelSection<'a>,
    program: &str,
    folder: &str,
    named: Option<&Field<'_>>,
    section: &Section<'_>,
    report: &mut Report,
) -> ModelSection<'a> {
    let own = model.parameters.iter().flatten().find(|parameter| parameter.name == program);
    let help = own.map_or("", |parameter| parameter.help);
    section.require(program, &format!("{}{}", help[..1].to_lowercase(), &help[1..]), report);
    if let Some(field) = named.filter(|_| model.families.len() > 1) {
        let problem = format!("expected {program} alone: it has parameters of its own");
        field.wrong(problem, report);
    }
    let given = model.fixed.get(FOLDER).and_then(Value::as_text).unwrap_or(".");
    let place = Path::new(folder).join(given);
    let place = std::path::absolute(&place).unwrap_or(place);
    model.fixed.insert(FOLDER.to_owned(), Value::Text(place.display().to_string()));
    model
}

/// The family as one of the searched parameters, if it stands there.
fn searched_family(root: &Table) -> Option<Field<'_>> {
    let mut node = inner(root, SPACE)?.get(FAMILY)?;
    if let Content::Table(table) = &node.content {
        node = table.get("values")?;
    }
    Some(Field { key: format!("{}.{FAMILY}", SPACE.join(".")), node })
}

/// The families that trials may be of: one, several to choose from, or the usual one.
fn chosen<'a>(
    section: &Section<'_>,
    root: &Table,
    families: &'a [Declared],
    report: &mut Report,
) -> Option<Vec<&'a Declared>> {
    let words: Vec<_> = families.iter().map(|family| (family.name, family)).collect();
    let names = || words.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
    let named = families.iter().find(|it| it.program.is_some_and(|key| section.get(key).is_some()));
    let default = words.iter().find(|(name, _)| *name == FAMILY_DEFAULT).map(|(_, family)| *family);
    let default = named.or(default);
    let field = match (section.get(FAMILY), searched_family(root), default) {
        (None, None, Some(default)) => return Some(vec![default]),
        (None, Some(searched), _) => searched,
        (Some(given), Some(searched), _) => {
            let problem = format!("is also set by model.{FAMILY}, expected only one of the two");
            searched.remark(problem, report);
            given
        }
        _ => section.require(FAMILY, &format!("one of {}", names()), report)?,
    };
    let chosen: Vec<_> = field.items().map(|item| item.word(&words, report)).collect();
    let is_twice = |(at, family): (usize, &Option<&Declared>)| chosen[..at].contains(family);
    if chosen.iter().enumerate().any(is_twice) {
        field.wrong("lists a family twice, expected different families", report);
        return None;
    }
    if chosen.is_empty() {
        field.wrong(format!("expected at least one of {}", names()), report);
        return None;
    }
    chosen.into_iter().collect()
}

/// The parameters of all these families, each once, after the family itself. `named` is where they
/// are named.
fn parameters(
    families: &[&Declared],
    named: Option<&Field<'_>>,
    report: &mut Report,
) -> Vec<Parameter> {
    let names: Vec<&'static str> = families.iter().map(|family| family.name).collect();
    let family = Parameter::new(FAMILY, Accepts::Words(names.clone()), names[0], "").shaping();
    let mut all = vec![family];
    for Declared { name, parameters: own, .. } in families {
        for parameter in own {
            match all.iter().find(|other| other.name == parameter.name) {
                None => all.push(parameter.clone()),
                Some(other) if other.is_like(parameter) => {}
                Some(_) => {
                    let problem = format!(
                        "{} is defined differently by {name} and the families before it, \
                         expected families that agree on it",
                        parameter.name
                    );
                    named.into_iter().for_each(|field| field.wrong(problem.as_str(), report));
                }
            }
        }
    }
    all
}

/// The parameter of that name, or the one that stands for all others.
fn find_in<'a>(parameters: &'a [Parameter], name: &str) -> Option<&'a Parameter> {
    let named = parameters.iter().find(|parameter| parameter.name == name);
    named.or_else(|| parameters.iter().find(|parameter| parameter.name.is_empty()))
}

/// The parameter `name`; reported as an unknown key if there is none.
pub(super) fn find<'a>(
    parameters: &'a [Parameter],
    name: &str,
    field: &Field<'_>,
    report: &mut Report,
) -> Option<&'a Parameter> {
    let found = find_in(parameters, name);
    if found.is_none() {
        let known: Vec<&str> = parameters.iter().map(|parameter| parameter.name).collect();
        refuse(name, field, &known, report);
    }
    found
}

/// The value of `field`, if `parameter` accepts it.
pub(super) fn accepted(
    parameter: &Parameter,
    field: &Field<'_>,
    report: &mut Report,
) -> Option<Value> {
    let value = value_of(field.node).map(|value| in_its_form(value, &parameter.accepts));
    let accepted = value.filter(|value| parameter.accepts.contains(value));
    if accepted.is_none() {
        let hint = word_hint(&parameter.accepts, field);
        field.wrong_with_hint(format!("expected {}", parameter.accepts.expected()), hint, report);
    }
    accepted
}

fn word_hint(accepts: &Accepts, field: &Field<'_>) -> Option<String> {
    match (accepts, &field.node.content) {
        (Accepts::Words(words), Content::Text(text)) => {
            nearest(text, words.iter().copied()).map(|word| format!("{word:?}"))
        }
        _ => None,
    }
}

/// `None` for what no parameter takes: a table, a date, a number past 64 bits.
pub(super) fn value_of(node: &Node) -> Option<Value> {
    match &node.content {
        Content::Bool(flag) => Some(Value::Bool(*flag)),
        Content::Int(number) => i64::try_from(*number).ok().map(Value::Int),
        Content::Float(number) => Some(Value::Float(*number)),
        Content::Text(text) => Some(Value::Text(text.clone())),
        Content::List(items) => items.iter().map(value_of).collect::<Option<_>>().map(Value::List),
        Content::Foreign(text) => (text == "null").then_some(Value::Null),
        // TOML has no null.
        Content::Table(_) => (node.content.to_string() == "{ none = true }").then_some(Value::Null),
    }
}

/// One value in one form, `1` and `1.0` alike: so that doubles are seen, and that the effective
/// study does not depend on how its author writes numbers.
fn in_its_form(value: Value, accepts: &Accepts) -> Value {
    match (accepts, value) {
        (Accepts::Int { .. }, value) => whole(value),
        (Accepts::Float { .. }, Value::Int(number)) => Value::Float(number as f64),
        (Accepts::Ints { .. }, Value::List(items)) => {
            Value::List(items.into_iter().map(whole).collect())
        }
        (_, value) => value,
    }
}

fn whole(value: Value) -> Value {
    value.as_i64().map_or(value, Value::Int)
}

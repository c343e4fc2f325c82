//! `[model]`: the families and their fixed parameters, validated against the families'
//! declarations.

use super::field::Field;
use super::overrides::{SPACE, table_at};
use super::section::{Section, report_unknown_key};
use super::sink::DiagnosticSink;
use super::tree::{NodeValue, Table, TreeNode};
use crate::format::nearest;
use std::path::Path;
use wallaby_core::models::{FAMILY, Models};
use wallaby_core::parameter::{Accepts, Parameter, complete};
use wallaby_core::space::{Condition, Domain, Space};
use wallaby_core::value::{Config, Value};
use wallaby_core::workload::ProgramKind;
use wallaby_programs::FOLDER;
use wallaby_train::Declared;

const FAMILY_DEFAULT: &str = "mlp";

/// The validated `[model]` section.
pub(super) struct ModelSection<'a> {
    /// The families that trials may use.
    families: Vec<&'a Declared>,
    /// `family` and the parameters of all the families. `None` if the family is invalid, in which
    /// case parameters cannot be validated.
    pub(super) parameters: Option<Vec<Parameter>>,
    /// The parameters that the file fixes.
    pub(super) fixed: Config,
    has_data: bool,
    has_files: bool,
}

impl ModelSection<'_> {
    /// The names of the families that have this parameter.
    pub(super) fn families_with(&self, parameter: &str) -> Vec<&'static str> {
        let has = |family: &&&Declared| find_in(&family.parameters, parameter).is_some();
        self.families.iter().filter(has).map(|family| family.name).collect()
    }

    /// Whether some family trains on all rows at once.
    pub(super) fn needs_all_rows(&self) -> bool {
        self.families.iter().any(|family| family.wants_all_rows)
    }

    /// The key that names the user's program, if the model is one.
    pub(super) fn program(&self) -> Option<&'static str> {
        self.families.iter().find_map(|family| family.program)
    }

    pub(super) fn program_kind(&self) -> Option<ProgramKind> {
        match self.program().and_then(ProgramKind::of_setting) {
            Some(ProgramKind::Function) if self.has_data => Some(ProgramKind::HoppingFunction),
            Some(ProgramKind::Command) if self.has_files => Some(ProgramKind::HoppingCommand),
            kind => kind,
        }
    }

    /// Like [`ModelSection::program`], but only for a program that loads its own data.
    pub(super) fn self_loading_program(&self) -> Option<&'static str> {
        let hops = self.program_kind().is_some_and(ProgramKind::hops_with_folder);
        self.program().filter(|_| !hops && self.families.iter().any(|family| family.reads_own_data))
    }

    /// With several families, adds `family` to the space, and makes each parameter conditional on
    /// the families that have it.
    pub(super) fn add_family_choice(&self, space: &mut Space) {
        if self.families.len() < 2 {
            return;
        }
        let names = |names: &[&'static str]| names.iter().map(|name| (*name).into()).collect();
        let all: Vec<&'static str> = self.families.iter().map(|family| family.name).collect();
        space.domains.entry(FAMILY.to_owned()).or_insert_with(|| Domain::Choice(names(&all)));
        for parameter in space.domains.keys().filter(|parameter| *parameter != FAMILY) {
            let families = self.families_with(parameter);
            let parameter = parameter.clone();
            let conditions = space.conditions.get(&parameter).into_iter().flatten();
            if families.len() < all.len()
                && !conditions.clone().any(|condition| condition.parameter == FAMILY)
            {
                let condition =
                    Condition { parameter: FAMILY.to_owned(), values: names(&families) };
                space.conditions.entry(parameter).or_default().push(condition);
            }
        }
    }

    /// Each family's fixed settings, with defaults and without the searched parameters. `epochs` is
    /// the length of a full trial.
    pub(super) fn models(&self, space: &Space, epochs: u32) -> Models {
        let model = |Declared { name: family, parameters: declared, .. }: &&Declared| {
            let mut fixed = self.fixed.clone();
            fixed.retain(|name, _| find_in(declared, name).is_some());
            for parameter in declared.iter().filter(|parameter| parameter.is_whole_trial) {
                fixed.entry(parameter.name.to_owned()).or_insert(i64::from(epochs).into());
            }
            let mut model = complete(declared, &fixed);
            model.retain(|name, _| !space.domains.contains_key(name));
            model.insert(FAMILY.to_owned(), (*family).into());
            model
        };
        Models(self.families.iter().map(model).collect())
    }
}

/// Validates `[model]`. `folder` is the study file's folder.
pub(super) fn check<'a>(
    root: &Table,
    folder: &str,
    families: &'a [Declared],
    report: &mut DiagnosticSink,
) -> ModelSection<'a> {
    let section = Section::of(root, "model", report);
    let mut fixed = Config::new();
    let (has_data, has_files) = (root.get("data").is_some(), super::data_layout::has_files(root));
    let Some(families) = selected_families(&section, root, families, report) else {
        return ModelSection { families: Vec::new(), parameters: None, fixed, has_data, has_files };
    };
    let named = section.get(FAMILY).or_else(|| searched_family(root));
    let parameters = parameters(&families, named.as_ref(), report);
    for (name, field) in section.fields().filter(|(name, _)| *name != FAMILY) {
        let parameter = find(&parameters, name, &field, report);
        if let Some(value) =
            parameter.and_then(|parameter| accepted_value(parameter, &field, report))
        {
            fixed.insert(name.to_owned(), value);
        }
    }
    if let ([family], None) = (families.as_slice(), searched_family(root)) {
        fixed.insert(FAMILY.to_owned(), family.name.into());
    }
    let model = ModelSection { families, parameters: Some(parameters), fixed, has_data, has_files };
    match model.program() {
        Some(program) => check_program(model, program, folder, named.as_ref(), &section, report),
        None => model,
    }
}

/// Further checks for a user program: its key is set and it is the only family. Also makes its
/// folder absolute.
fn check_program<'a>(
    mut model: ModelSection<'a>,
    program: &str,
    folder: &str,
    named: Option<&Field<'_>>,
    section: &Section<'_>,
    report: &mut DiagnosticSink,
) -> ModelSection<'a> {
    let parameter = model.parameters.iter().flatten().find(|parameter| parameter.name == program);
    let help = parameter.map_or("", |parameter| parameter.help);
    section.require(program, &format!("{}{}", help[..1].to_lowercase(), &help[1..]), report);
    if let Some(field) = named
        && model.families.len() > 1
    {
        let problem = format!("expected {program} alone: it has parameters of its own");
        field.reject(problem, report);
    }
    let configured = model.fixed.get(FOLDER).and_then(Value::as_text).unwrap_or(".");
    if let Some(field) = section.get(FOLDER)
        && let Err(problem) = wallaby_util::local_path::check(configured.as_ref())
    {
        field.reject(problem, report);
    }
    let path = Path::new(folder).join(configured);
    let path = std::path::absolute(&path).unwrap_or(path);
    model.fixed.insert(FOLDER.to_owned(), Value::Text(path.display().to_string()));
    model
}

/// The `family` entry of the search space, if any.
fn searched_family(root: &Table) -> Option<Field<'_>> {
    let mut node = table_at(root, SPACE)?.get(FAMILY)?;
    if let NodeValue::Table(table) = &node.content {
        node = table.get("values")?;
    }
    Some(Field { key: format!("{}.{FAMILY}", SPACE.join(".")), node })
}

/// The families that trials may use: those named in the file, or the default.
fn selected_families<'a>(
    section: &Section<'_>,
    root: &Table,
    families: &'a [Declared],
    report: &mut DiagnosticSink,
) -> Option<Vec<&'a Declared>> {
    let variants: Vec<_> = families.iter().map(|family| (family.name, family)).collect();
    let names = || variants.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
    let named =
        families.iter().find(|family| family.program.is_some_and(|key| section.get(key).is_some()));
    let default =
        variants.iter().find(|(name, _)| *name == FAMILY_DEFAULT).map(|(_, family)| *family);
    let default = named.or(default);
    let field = match (section.get(FAMILY), searched_family(root), default) {
        (None, None, Some(default)) => return Some(vec![default]),
        (None, Some(searched), _) => searched,
        (Some(fixed), Some(searched), _) => {
            let problem = format!("is also set by model.{FAMILY}, expected only one of the two");
            searched.reject_key(problem, report);
            fixed
        }
        _ => section.require(FAMILY, &format!("one of {}", names()), report)?,
    };
    let chosen: Vec<_> = field.items().map(|item| item.enum_value(&variants, report)).collect();
    let is_duplicate =
        |(index, family): (usize, &Option<&Declared>)| chosen[..index].contains(family);
    if chosen.iter().enumerate().any(is_duplicate) {
        field.reject("lists a family twice, expected different families", report);
        return None;
    }
    if chosen.is_empty() {
        field.reject(format!("expected at least one of {}", names()), report);
        return None;
    }
    chosen.into_iter().collect()
}

/// `family`, then the union of the families' parameters. Conflicts are reported on `named`, the
/// field that lists the families.
fn parameters(
    families: &[&Declared],
    named: Option<&Field<'_>>,
    report: &mut DiagnosticSink,
) -> Vec<Parameter> {
    let names: Vec<&'static str> = families.iter().map(|family| family.name).collect();
    let family = Parameter::new(FAMILY, Accepts::Words(names.clone()), names[0], "").shaping();
    let mut all = vec![family];
    for Declared { name, parameters: declared, .. } in families {
        for parameter in declared {
            match all.iter().find(|other| other.name == parameter.name) {
                None => all.push(parameter.clone()),
                Some(other) if other.is_like(parameter) => {}
                Some(_) => {
                    let problem = format!(
                        "{} is defined differently by {name} and the families before it, \
                         expected families that agree on it",
                        parameter.name
                    );
                    if let Some(field) = named {
                        field.reject(problem.as_str(), report);
                    }
                }
            }
        }
    }
    all
}

/// The parameter `name`, or else the wildcard parameter, whose name is empty.
fn find_in<'a>(parameters: &'a [Parameter], name: &str) -> Option<&'a Parameter> {
    let named = parameters.iter().find(|parameter| parameter.name == name);
    named.or_else(|| parameters.iter().find(|parameter| parameter.name.is_empty()))
}

/// Looks up the parameter `name`, and reports an unknown key if there is none.
pub(super) fn find<'a>(
    parameters: &'a [Parameter],
    name: &str,
    field: &Field<'_>,
    report: &mut DiagnosticSink,
) -> Option<&'a Parameter> {
    let found = find_in(parameters, name);
    if found.is_none() {
        let known: Vec<&str> = parameters.iter().map(|parameter| parameter.name).collect();
        report_unknown_key(name, field, &known, report);
    }
    found
}

/// The value of `field`, if `parameter` accepts it.
pub(super) fn accepted_value(
    parameter: &Parameter,
    field: &Field<'_>,
    report: &mut DiagnosticSink,
) -> Option<Value> {
    let value = value_of(field.node).map(|value| normalize(value, &parameter.accepts));
    let accepted = value.filter(|value| parameter.accepts.contains(value));
    if accepted.is_none() {
        let hint = enum_hint(&parameter.accepts, field);
        field.reject_with_hint(format!("expected {}", parameter.accepts.expected()), hint, report);
    }
    accepted
}

fn enum_hint(accepts: &Accepts, field: &Field<'_>) -> Option<String> {
    match (accepts, &field.node.content) {
        (Accepts::Words(words), NodeValue::Text(text)) => {
            nearest(text, words.iter().copied()).map(|word| format!("{word:?}"))
        }
        _ => None,
    }
}

/// `None` for values that no parameter accepts: tables, dates, and integers beyond 64 bits.
pub(super) fn value_of(node: &TreeNode) -> Option<Value> {
    match &node.content {
        NodeValue::Bool(flag) => Some(Value::Bool(*flag)),
        NodeValue::Int(number) => i64::try_from(*number).ok().map(Value::Int),
        NodeValue::Float(number) => Some(Value::Float(*number)),
        NodeValue::Text(text) => Some(Value::Text(text.clone())),
        NodeValue::List(items) => {
            items.iter().map(value_of).collect::<Option<_>>().map(Value::List)
        }
        NodeValue::Other(text) => (text == "null").then_some(Value::Null),
        // TOML has no null.
        NodeValue::Table(_) => {
            (node.content.to_string() == "{ none = true }").then_some(Value::Null)
        }
    }
}

/// Converts numbers to the parameter's type, so that `1` and `1.0` count as duplicates and give the
/// same effective study.
fn normalize(value: Value, accepts: &Accepts) -> Value {
    match (accepts, value) {
        (Accepts::Int { .. }, value) => to_int_if_exact(value),
        (Accepts::Float { .. }, Value::Int(number)) => Value::Float(number as f64),
        (Accepts::Ints { .. }, Value::List(items)) => {
            Value::List(items.into_iter().map(to_int_if_exact).collect())
        }
        (_, value) => value,
    }
}

fn to_int_if_exact(value: Value) -> Value {
    value.as_i64().map_or(value, Value::Int)
}

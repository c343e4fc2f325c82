//! `[search]`: the sampler, policy, lag, search space, initial configurations and prior results.

use super::budget_section::planned_trials;
use super::constraints;
use super::domains;
use super::dynamic;
use super::field::{EnumNames, Field, enum_name};
use super::lag;
use super::model_section::{ModelSection, accepted_value, find, value_of};
use super::policy_section::{self, PolicyBudget};
use super::section::Section;
use super::sink::DiagnosticSink;
use super::tree::NodeValue;
use super::warmup::warmup_epochs;
use std::collections::BTreeSet;
use std::path::Path;
use wallaby_core::parameter::default_space;
use wallaby_core::program::Resume;
use wallaby_core::space::{Domain, Space};
use wallaby_core::spec::{
    Budget, CONCURRENCY, EPOCHS, PolicyKind, Promotion, SamplerKind, Search, UnprunedSearch,
};
use wallaby_core::study::CURVE_EPOCHS_MIN;
use wallaby_core::value::Config;
use wallaby_core::workload::ProgramKind;
use wallaby_programs::{own_name, stored_name};

/// The sampler names. `auto` chooses one.
pub(super) const SAMPLERS: &EnumNames<Option<SamplerKind>> = &[
    ("auto", None),
    ("grid", Some(SamplerKind::Grid)),
    ("random", Some(SamplerKind::Random)),
    ("sobol", Some(SamplerKind::Sobol)),
    ("tpe", Some(SamplerKind::Tpe)),
    ("gp", Some(SamplerKind::Gp)),
    ("cma-es", Some(SamplerKind::CmaEs)),
    ("nsga2", Some(SamplerKind::Nsga2)),
    (CURVE, Some(SamplerKind::Tpe)),
];

/// The model of learning curves. Where it does not apply, TPE takes its place.
const CURVE: &str = "curve";

/// The name of a search's sampler.
pub(crate) fn sampler_name(search: &Search) -> &'static str {
    match search.models_curves.is_some() && search.sampler == SamplerKind::Tpe {
        true => CURVE,
        false => enum_name(SAMPLERS, &Some(search.sampler)),
    }
}

/// Parses the sampler first, because the budget depends on it. `None` means `auto`.
pub(super) fn sampler(section: &Section<'_>, report: &mut DiagnosticSink) -> Option<SamplerKind> {
    section.get("sampler").and_then(|field| field.enum_value(SAMPLERS, report)).flatten()
}

/// Validates the rest of the section.
pub(super) fn check(
    section: &Section<'_>,
    (sampler, is_dynamic): (Option<SamplerKind>, bool),
    model: &ModelSection<'_>,
    (budget, objectives): (&Budget, usize),
    report: &mut DiagnosticSink,
) -> Search {
    section.reject_unknown_keys(report);
    let (mut space, guess) = match section.get("space") {
        _ if is_dynamic => (Space::default(), Config::new()),
        Some(field) => domains::check(&field, model, sampler, report),
        None => (suggested_space(model), Config::new()),
    };
    if let Some(field) = section.get("constraints")
        && !is_dynamic
    {
        let names = model.parameters.iter().flatten().map(|parameter| parameter.name);
        // A program's parameters are undeclared, so they come from the space.
        let names = names.chain(space.domains.keys().map(String::as_str));
        let names: Vec<&str> = names.collect();
        space.constraints =
            constraints::check(&field, Some(&names), "batch_size * 4 <= width", report);
        constraints::check_feasible(&space, model, budget.epochs, &field, report);
    }
    let integer = |key, range, report: &mut DiagnosticSink| {
        section.get(key).and_then(|field| field.integer(range, report))
    };
    let trials = planned_trials(budget).unwrap_or(u32::MAX);
    let is_grid = sampler.unwrap_or_else(|| SamplerKind::fit_for(&space, PolicyKind::None, trials))
        == SamplerKind::Grid;
    let grid_len = space.grid_len().filter(|_| is_grid).and_then(|len| u32::try_from(len).ok());
    let policy_budget = PolicyBudget {
        trials: budget.search_trials(),
        planned_trials: trials.min(grid_len.unwrap_or(trials)).max(1),
        epochs: budget.epochs,
        first_rung: warmup_epochs(model, &space, budget.epochs)
            .min(budget.epochs.saturating_sub(1))
            .max(1),
    };
    let policy = section
        .get("policy")
        .and_then(|field| policy_section::check(&field, policy_budget, report));
    let has_choice = is_dynamic || !is_grid && !space.is_empty();
    let policy = policy.unwrap_or(match budget.trainings {
        Some(_) if has_choice && budget.epochs >= CURVE_EPOCHS_MIN => {
            policy_section::auto(policy_budget)
        }
        _ => PolicyKind::None,
    });
    let is_auto = matches!(policy, PolicyKind::Auto { .. });
    if budget.trainings.is_some() && !is_auto && policy != PolicyKind::None {
        let problem = "expected \"auto\" or \"none\" with budget.trainings; other policies take budget.trials";
        section.get("policy").inspect(|field| field.reject(problem, report));
    }
    let is_named_curve =
        |field: &Field<'_>| field.node.content == NodeValue::Text(CURVE.to_owned());
    let stated_curve = section.get("sampler").filter(is_named_curve);
    if let Some(field) = stated_curve.as_ref().filter(|_| objectives > 1) {
        field.reject("models one objective, expected auto, gp, tpe or nsga2 for several", report);
    }
    if let (PolicyKind::Population { .. }, Some(_), Some(field)) =
        (policy, budget.repeats, section.get("policy"))
    {
        let problem = "expected another policy with budget.repeats: a population's trials continue \
             from each other, and cannot be repeated";
        field.reject(problem, report);
    }
    let needs_length =
        matches!(policy, PolicyKind::Hyperband { .. } | PolicyKind::Population { .. });
    if needs_length
        && !is_dynamic
        && budget.epochs == *wallaby_core::spec::EPOCHS.end()
        && model.self_loading_program().is_some()
    {
        let problem = "needs budget.epochs, the number of reports of a whole trial";
        section.get("policy").inspect(|field| field.reject(problem, report));
    }
    let waits = sampler.is_some_and(|kind| kind.learns() || kind == SamplerKind::Grid);
    if let (PolicyKind::Population { .. }, true, Some(field)) =
        (policy, waits, section.get("sampler"))
    {
        let problem = "expected random or sobol: a population needs a sampler that neither waits for \
             results nor runs out of configurations";
        field.reject(problem, report);
    }
    let shaping = match (policy, model.program(), section.get("policy")) {
        (PolicyKind::Population { .. }, Some(_), Some(field)) => {
            immutable(section, &field, model, &space, report)
        }
        _ => {
            let problem =
                "has no effect, expected it only with PBT or PB2 on model.class or model.function";
            section
                .get("mutable")
                .filter(|field| validate_name_list(field, report))
                .inspect(|field| field.reject_key(problem, report));
            shaping(model, &space)
        }
    };
    let mut search = Search {
        sampler: sampler
            .or(is_dynamic.then_some(SamplerKind::Tpe))
            .unwrap_or_else(|| SamplerKind::fit_for(&space, policy, trials)),
        policy,
        patience: integer("patience", EPOCHS, report),
        concurrency: integer("concurrency", CONCURRENCY, report),
        shaping,
        guess: Some(guess).filter(|guess| !guess.is_empty()),
        first: section.get("first").map_or_else(Vec::new, |field| {
            initial_configs(&field, model, (!is_dynamic).then_some(&space), report)
        }),
        ..Search::new(space)
    };
    if is_dynamic {
        dynamic::check(section, &search, (model.program_kind(), budget.epochs), report);
    }
    let chooses_curve = sampler.is_none() && objectives == 1 && (is_auto || is_dynamic);
    let models_curves =
        stated_curve.is_some() || chooses_curve && search.sampler == SamplerKind::Tpe;
    search.models_curves = models_curves.then_some(true);
    lag::check(section, &mut search, budget, report);
    if is_auto && budget.trainings.is_some() && budget.epochs == *EPOCHS.end() {
        let sampler = match models_curves && !is_dynamic {
            true => SamplerKind::fit_for(&search.space, PolicyKind::None, trials),
            false => search.sampler,
        };
        let Search { inputs, adaptation, .. } = lag::without_policy(&search, sampler, budget);
        let without_curves = Some(UnprunedSearch { sampler, inputs, adaptation });
        search.promotion = Some(Promotion { without_curves, ..Promotion::default() });
    }
    search
}

/// The default space: the families' suggested ranges, minus the fixed parameters.
fn suggested_space(model: &ModelSection<'_>) -> Space {
    let mut space = default_space(model.parameters.as_deref().unwrap_or_default());
    space.domains.retain(|name, _| !model.fixed.contains_key(name));
    model.add_family_choice(&mut space);
    space
}

fn validate_name_list(field: &Field<'_>, report: &mut DiagnosticSink) -> bool {
    let is_text = |item: Field<'_>| matches!(item.node.content, NodeValue::Text(_));
    let is_valid = field.items().next().is_some() && field.items().all(is_text);
    if !is_valid {
        field.reject("expected a list of hyperparameter names", report);
    }
    is_valid
}

/// The hyperparameters of user code that PBT or PB2 must not mutate.
fn immutable(
    section: &Section<'_>,
    policy: &Field<'_>,
    model: &ModelSection<'_>,
    space: &Space,
    report: &mut DiagnosticSink,
) -> BTreeSet<String> {
    match model.program_kind() {
        Some(ProgramKind::Command | ProgramKind::HoppingCommand | ProgramKind::Worker) => policy.reject(
            "expected another policy: a population needs a built-in model, model.class or model.function",
            report,
        ),
        Some(ProgramKind::Function) if Resume::of(&model.fixed) == Resume::Never => policy.reject(
            "a population continues from checkpoints, expected a function that loads them from \
             wallaby.folder(), with model.resumes = true",
            report,
        ),
        _ => {}
    }
    let mut kept: BTreeSet<String> = space.domains.keys().cloned().collect();
    let Some(field) = section.get("mutable") else {
        kept.retain(|name| !matches!(space.domains[name], Domain::Float { .. }));
        if kept.len() == space.domains.len() {
            let problem = "has nothing to mutate, expected a real-valued range in search.space, or search.mutable";
            policy.reject_key(problem, report);
        }
        return kept;
    };
    let searched = format!("expected one of {}", Vec::from_iter(kept.clone()).join(", "));
    let items = field.items().collect::<Vec<_>>();
    for item in if validate_name_list(&field, report) { items } else { Vec::new() } {
        match item.text("the name of a hyperparameter", report) {
            Some(name) if !space.domains.contains_key(name) => {
                item.reject(format!("is not searched, {searched}"), report)
            }
            name => kept.retain(|other| Some(other.as_str()) != name),
        }
    }
    kept
}

fn shaping(model: &ModelSection<'_>, space: &Space) -> BTreeSet<String> {
    let shape = model.parameters.iter().flatten().filter(|parameter| parameter.shapes);
    let names = shape.map(|parameter| parameter.name.to_owned());
    names.filter(|name| space.domains.contains_key(name)).collect()
}

/// The absolute paths of `search.known`, resolved against the study file's `folder`.
pub(super) fn known(
    section: &Section<'_>,
    folder: &str,
    report: &mut DiagnosticSink,
) -> Vec<String> {
    let Some(field) = section.get("known") else { return Vec::new() };
    let path = |item: Field<'_>| {
        let path =
            Path::new(folder).join(item.local_path("a run folder or a table of trials", report)?);
        let absolute = std::path::absolute(&path).unwrap_or(path);
        absolute.into_os_string().into_string().ok()
    };
    field.items().filter_map(path).collect()
}

/// `search.first`: the initial configurations, each a table of some parameters.
fn initial_configs(
    field: &Field<'_>,
    model: &ModelSection<'_>,
    space: Option<&Space>,
    report: &mut DiagnosticSink,
) -> Vec<Config> {
    let is_program = model.program().is_some();
    let config = |item| match is_program {
        true => program_config(&item, space, report),
        false => config(&item, model, report),
    };
    field.items().map(config).collect()
}

/// For a program, only searched parameters are allowed. Its other settings define what runs.
fn program_config(field: &Field<'_>, space: Option<&Space>, report: &mut DiagnosticSink) -> Config {
    let section = Section::from_field(field, report);
    let mut config = Config::new();
    let mut entries: Vec<_> =
        section.fields().map(|(name, field)| (name.to_owned(), field)).collect();
    entries.reverse();
    while let Some((name, entry)) = entries.pop() {
        let is_searched = |name: &str| space.is_some_and(|space| space.domains.contains_key(name));
        let name = if is_searched(&name) { name } else { stored_name(&name) };
        let value = value_of(entry.node);
        match (space.map(|space| (space, space.domains.get(&name))), &entry.node.content) {
            (Some((_, None)), NodeValue::Table(members)) if value.is_none() => {
                entries.extend(members.iter().map(|(key, node)| {
                    (format!("{name}.{key}"), Field { key: format!("{}.{key}", entry.key), node })
                }));
            }
            (Some((space, None)), _) => {
                let names: Vec<&str> = space.domains.keys().map(|key| own_name(key)).collect();
                entry.reject(
                    format!("is not searched, expected one of {}", names.join(", ")),
                    report,
                );
            }
            (searched, _) => {
                let domain = searched.and_then(|lookup| lookup.1);
                match value
                    .filter(|value| domain.is_none_or(|domain| domain.unit_of(value).is_some()))
                {
                    Some(value) => drop(config.insert(name, value)),
                    None => entry.reject("expected a value within search.space", report),
                }
            }
        }
    }
    config
}

fn config(field: &Field<'_>, model: &ModelSection<'_>, report: &mut DiagnosticSink) -> Config {
    let section = Section::from_field(field, report);
    let mut config = Config::new();
    for (name, entry) in section.fields() {
        let parameters = model.parameters.as_deref().unwrap_or_default();
        let parameter = find(parameters, name, &entry, report);
        if let Some(value) =
            parameter.and_then(|parameter| accepted_value(parameter, &entry, report))
        {
            config.insert(name.to_owned(), value);
        }
    }
    config
}

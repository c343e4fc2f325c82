//! Says how a new study has read its request: the direction, the search space, the search and the split.

use crate::format::table::aligned;
use crate::format::text::{domain_text, one_of};
use crate::study_file::{StudyFile, policy_section, sampler_name};
use std::collections::BTreeSet;
use wallaby_core::space::Domain;
use wallaby_core::spec::{Direction, Objective, PolicyKind, Spec};
use wallaby_data::{DataSpec, Holdout};
use wallaby_programs::own_name;

/// Further hyperparameters and choices are only counted.
const PARAMETERS_MAX: usize = 12;
const CHOICES_MAX: usize = 8;

/// Indented lines. `stated` has the keys that the user has set.
pub(crate) fn text(spec: &Spec, file: &StudyFile, stated: &BTreeSet<String>) -> String {
    let goal = |objective: &Objective| match objective.direction {
        Direction::Maximize => format!("maximise {}", objective.metric),
        Direction::Minimize => format!("minimise {}", objective.metric),
    };
    let goals = spec.objectives().map(goal).collect::<Vec<_>>().join(" and ");
    let is_inferred = !stated.contains("objective.direction") && spec.workload().is_user_code();
    let mut rows = vec![("goal", goals + if is_inferred { " (no direction is set)" } else { "" })];
    rows.push(("budget", budget(spec)));
    let labels = std::iter::once("space").chain(std::iter::repeat(""));
    rows.extend(labels.zip(space(spec)));
    if !file.data.is_absent() && file.data.spec.target.is_some() {
        rows.push(("rows", split(&file.data.spec)));
    }
    let rows = rows.into_iter().map(|(label, text)| vec![format!("  {label}"), text]);
    aligned(&rows.collect::<Vec<_>>())
}

fn budget(spec: &Spec) -> String {
    let seconds = spec.budget.wall_clock_seconds.filter(|_| spec.budget.limits_time());
    let time = seconds.map(|it| format!(", within {}", crate::format::text::duration(it as f64)));
    let size = match spec.reinvests() && !spec.budget.limits_time() {
        true => format!("as much training as {} full trials", spec.trainings_max()),
        false => super::data_table::size_of(spec),
    };
    let pruner = match spec.search.policy {
        PolicyKind::None => "no pruning".to_owned(),
        PolicyKind::Auto { .. } => "trials that fall behind are pruned".to_owned(),
        policy => format!("policy {}", policy_section::name_and_settings(policy).0),
    };
    let is_open = spec.dynamic().is_some_and(|dynamic| dynamic.chooses_sampler);
    let sampler = if is_open { "auto" } else { sampler_name(&spec.search) };
    format!("{size}{}; sampler {sampler}; {pruner}", time.unwrap_or_default())
}

fn space(spec: &Spec) -> Vec<String> {
    let space = &spec.search.space;
    if spec.dynamic().is_some() {
        return vec!["what the function suggests".to_owned()];
    }
    let line = |(name, domain): (&String, &Domain)| {
        let values = match domain {
            Domain::Choice(values) | Domain::Ordered(values) => {
                let more = if values.len() > CHOICES_MAX { " | …" } else { "" };
                let shown = one_of(&values[..values.len().min(CHOICES_MAX)]);
                let noun = if values.len() == 1 { "choice" } else { "choices" };
                format!("{} {noun}: {shown}{more}", values.len())
            }
            Domain::Int { .. } => format!("integers from {}", domain_text(domain)),
            Domain::Float { .. } => format!("range from {}", domain_text(domain)),
        };
        let conditions = space.conditions.get(name).into_iter().flatten();
        let conditions: String = conditions.map(super::description::condition_text).collect();
        format!("{}: {values}{conditions}", own_name(name))
    };
    let more = space.len().checked_sub(PARAMETERS_MAX).filter(|more| *more > 0);
    let more = more.map(|more| format!("and {more} more, which `wallaby show` lists"));
    space.domains.iter().take(PARAMETERS_MAX).map(line).chain(more).collect()
}

/// How the validation rows are chosen.
pub(super) fn split(data: &DataSpec) -> String {
    match (&data.split, &data.validation, &data.time, &data.group) {
        (Some(column), ..) => format!("split by column {column}"),
        (_, Holdout::File(_), ..) => "validated on separate data".to_owned(),
        (_, _, Some(column), _) => format!("split by time: the latest by {column} are held out"),
        (.., Some(column)) => format!("split at random, and each {column} stays together"),
        _ if data.window > 1 || data.horizon > 0 => {
            "split in order: the last are held out".to_owned()
        }
        _ => "split at random".to_owned(),
    }
}

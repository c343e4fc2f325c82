//! Warnings about settings that are valid but probably unintended. They never stop a study.

use crate::run::launch::Understood;
use crate::study_file::usual_direction;
use wallaby_core::space::Domain;
use wallaby_core::spec::{Direction, PolicyKind};
use wallaby_core::value::Value;
use wallaby_programs::{RESUMES, template};

/// All warnings about an inspected study, one sentence each.
pub(crate) fn doubts(understood: &Understood) -> Vec<String> {
    understood
        .remarks
        .iter()
        .cloned()
        .chain(backwards(understood))
        .chain(idle(understood))
        .chain(unread(understood))
        .chain(unstopped(understood))
        .chain(restarts(understood))
        .chain(empty_flag(understood))
        .chain(misread_placeholder(understood))
        .chain(single_epoch(understood))
        .collect()
}

/// Several trials over an empty search space.
fn idle(understood: &Understood) -> Option<String> {
    let space = &understood.spec.search.space;
    let trials = understood.spec.trials_max();
    (space.domains.is_empty() && trials > 1 && understood.spec.dynamic().is_none()).then(|| {
        format!(
            "search.space is empty: all {trials} trials have the same settings, and differ by their \
             random numbers alone"
        )
    })
}

/// A policy that cannot stop anything, because trials have one epoch.
fn unstopped(understood: &Understood) -> Option<String> {
    let spec = &understood.spec;
    (spec.search.policy != PolicyKind::None && spec.budget.epochs == 1).then(|| {
        "search.policy stops nothing: a trial has one epoch; budget.epochs sets how many reports each of \
         them makes"
            .to_owned()
    })
}

/// Unknown placeholders in a command, and parameters that it never receives.
fn unread(understood: &Understood) -> Option<String> {
    let model = understood.spec.models.0.first()?;
    let command = model.get("command").and_then(Value::as_text)?;
    let names = understood.spec.search.space.domains.keys();
    let is_known = |name: &str| {
        model.contains_key(name)
            || names.clone().any(|it| it == name)
            || template::BUILTINS.contains(&name)
    };
    let used = template::names(command, &is_known);
    if let Some(name) = used.iter().find(|name| !is_known(name)) {
        return Some(format!("{{{name}}} in model.command is not a parameter, and stays as it is"));
    }
    let unread = names.filter(|name| !used.contains(name));
    let unread: Vec<String> = unread.map(|name| format!("{{{name}}}")).collect();
    let (is, it) = if unread.len() == 1 { ("is", "it") } else { ("are", "them") };
    (!unread.is_empty() && !command.contains("WALLABY")).then(|| {
        format!(
            "{} {is} not in model.command: the program learns of {it} only from the variable \
             WALLABY_CONFIG",
            unread.join(", ")
        )
    })
}

/// An objective whose direction is the opposite of its metric's usual one.
fn backwards(understood: &Understood) -> Option<String> {
    let objective = &understood.spec.objective;
    let better = usual_direction(&objective.metric)?;
    let word = |direction| match direction {
        Direction::Maximize => "maximize",
        Direction::Minimize => "minimize",
    };
    (objective.direction != better).then(|| {
        let metric = &objective.metric;
        let given = word(objective.direction);
        let meant = word(better);
        format!(
            "objective.direction = \"{given}\": looks for the worst {metric}; is \"{meant}\" meant?"
        )
    })
}

/// A policy that parks trials, with a program that cannot resume.
fn restarts(understood: &Understood) -> Option<String> {
    let spec = &understood.spec;
    let parks =
        matches!(spec.search.policy, PolicyKind::Halving { .. } | PolicyKind::Hyperband { .. });
    let resumes = spec.models.0.first()?.get(RESUMES)? == &Value::Bool(true);
    (parks && !resumes && spec.budget.epochs > 1).then(|| {
        "search.policy parks trials at each rung, and this program cannot resume: promoted trials restart \
         and repeat their epochs. Use policy = \"asha\" or \"median\", which keep a trial running, or \
         checkpoint to $WALLABY_FOLDER and set model.resumes = true".to_owned()
    })
}

/// A flag that is meant to be left out, and would become an empty argument.
fn empty_flag(understood: &Understood) -> Option<String> {
    let command = understood.spec.models.0.first()?.get("command")?.as_text()?;
    understood.spec.search.space.domains.iter().find_map(|(name, domain)| {
        let Domain::Choice(values) = domain else { return None };
        let flag = values.iter().filter_map(Value::as_text).find(|it| it.starts_with('-'))?;
        let is_argument = command.split_whitespace().any(|word| word == format!("{{{name}}}"));
        (is_argument && values.contains(&"".into())).then(|| {
            format!(
                "search.space.{name}: \"\" is passed as an empty argument; for an on/off flag, search \
                 [true, false] and write {{{name}:{flag}}} in model.command"
            )
        })
    })
}

/// A placeholder whose value the script would misinterpret.
fn misread_placeholder(understood: &Understood) -> Option<String> {
    let spec = &understood.spec;
    let command = spec.models.0.first()?.get("command")?.as_text()?;
    let folder = crate::run::code::folder_of(&spec.models)?;
    spec.search.space.domains.iter().find_map(|(name, domain)| {
        if command.contains(&format!("{{{name}:.")) {
            return Some(format!("model.command: number formats are not supported; write {{{name}}}"));
        }
        matches!(domain, Domain::Choice(values) if values.contains(&false.into())).then_some(())?;
        let (before, _) = ["", ":py"].iter().find_map(|form| command.split_once(&format!("{{{name}{form}}}")))?;
        let option = before.split_whitespace().next_back()?.trim_end_matches('=');
        let is_trap = |call: &str| call.contains("type=bool") && call.split(['"', '\'']).any(|it| it == option);
        let sources = crate::run::code::sources_of(&understood.file);
        let path = sources.paths().find(|path| std::fs::read_to_string(folder.join(path)).is_ok_and(|it| it.split("add_argument").any(is_trap)))?;
        Some(format!(
            "{path} parses {option} with type=bool, which reads \"false\" as true; use action=\"store_true\" \
             there, and {{{name}:{option}}} in model.command"
        ))
    })
}

fn single_epoch(understood: &Understood) -> Option<String> {
    let spec = &understood.spec;
    let wants_best = understood.file.objective.epoch == Some(None);
    (wants_best && spec.workload().keeps_slots() && spec.budget.epochs == 1).then(|| {
        "objective.epoch = \"best\" has no effect with one epoch, where the last value counts; set \
         budget.epochs to the number of reports"
            .to_owned()
    })
}

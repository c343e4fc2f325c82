//! Warnings about settings that are valid but probably unintended. They never stop a study.

mod pruning;

use crate::run::launch::InspectedStudy;
use crate::study_file::usual_direction;
use wallaby_core::program::Resume;
use wallaby_core::space::Domain;
use wallaby_core::spec::Direction;
use wallaby_core::value::Value;
use wallaby_core::workload::ProgramKind;
use wallaby_programs::template;

pub(crate) use pruning::pruning_hint;

/// All warnings about an inspected study, one sentence each.
pub(crate) fn study_warnings(inspection: &InspectedStudy) -> Vec<String> {
    inspection
        .warnings
        .iter()
        .cloned()
        .chain(reversed_direction(inspection))
        .chain(empty_space(inspection))
        .chain(unit_interval_of_integers(inspection))
        .chain(unused_parameters(inspection))
        .chain(pruning::warnings(inspection))
        .chain(empty_flag(inspection))
        .chain(misread_placeholder(inspection))
        .chain(single_epoch(inspection))
        .chain(deepspeed_launcher(inspection))
        .chain(repeats_after_a_limit(inspection))
        .chain(unseen_partitions(inspection))
        .chain(window_without_horizon(inspection))
        .collect()
}

/// A window alone does not make a forecast.
fn window_without_horizon(inspection: &InspectedStudy) -> Option<String> {
    let file = &inspection.file;
    (file.data.spec.window > 1 && !file.stated.contains("data.horizon")).then(|| {
        "data.window without data.horizon predicts the target of a window's last row, and the target's history \
         is not an input; set data.horizon = 1 to forecast, or 0 to keep this"
            .to_owned()
    })
}

/// The repeats come last, so another limit may end the study before them.
fn repeats_after_a_limit(inspection: &InspectedStudy) -> Option<String> {
    let budget = &inspection.spec.budget;
    let limits = [
        ("wall_clock", budget.wall_clock_seconds.is_some()),
        ("compute", budget.compute_seconds.is_some()),
        ("target", budget.target.is_some()),
    ];
    let (key, _) = limits.into_iter().find(|(_, is_set)| *is_set && budget.repeats.is_some())?;
    Some(format!(
        "budget.repeats are the last trials: they do not run if budget.{key} ends the study first"
    ))
}

/// Short epochs that do not add up to one pass over the data, or that are not short.
fn unseen_partitions(inspection: &InspectedStudy) -> Option<String> {
    let visits = u64::from(inspection.spec.partitions_per_epoch?);
    let partitions = inspection.data.partitions() as u64;
    let seen = visits * u64::from(inspection.spec.budget.epochs);
    if visits >= partitions {
        return Some(format!(
            "data.partitions_per_epoch has no effect with data.partitions = {partitions}: each epoch is a \
             whole pass"
        ));
    }
    (seen < partitions).then(|| {
        format!(
            "a trial trains on only {seen} of the {partitions} partitions; one pass over the data takes \
             budget.epochs = {}",
            partitions.div_ceil(visits)
        )
    })
}

/// Several trials over an empty search space.
fn empty_space(inspection: &InspectedStudy) -> Option<String> {
    let space = &inspection.spec.search.space;
    let trials = inspection.spec.trials_max();
    (space.domains.is_empty() && trials > 1 && inspection.spec.dynamic().is_none()).then(|| {
        format!(
            "search.space is empty: all {trials} trials have the same settings, and differ by their \
             random numbers alone"
        )
    })
}

/// `low = 0, high = 1` is usually meant as the unit interval. Built-in models know their types.
fn unit_interval_of_integers(inspection: &InspectedStudy) -> Vec<String> {
    let mut warnings = Vec::new();
    for (name, domain) in &inspection.spec.search.space.domains {
        if matches!(domain, Domain::Int { low: 0, high: 1, .. })
            && inspection.spec.workload().is_user_code()
        {
            warnings.push(format!(
                "search.space.{name}: low = 0, high = 1 is an integer range of two values; write 0.0 and 1.0 for \
                 real numbers, or the list [0, 1] for these two"
            ));
        }
    }
    warnings
}

/// Unknown placeholders in a command, and parameters that it never receives.
fn unused_parameters(inspection: &InspectedStudy) -> Option<String> {
    let model = inspection.spec.models.0.first()?;
    let command = ProgramKind::Command.code(model)?;
    let names = inspection.spec.search.space.domains.keys();
    let is_known = |name: &str| {
        model.contains_key(name)
            || names.clone().any(|parameter| parameter == name)
            || template::BUILTINS.contains(&name)
            || inspection.spec.workload().is_hopping_command()
                && template::SHARD_LISTS.contains(&name)
            || template::is_save(name)
            || template::template_path(name).is_some()
    };
    let mut used = template::names(command, &is_known);
    if let Some(name) = used.iter().find(|name| !is_known(name)) {
        return Some(format!("{{{name}}} in model.command is not a parameter, and stays as it is"));
    }
    let folder = crate::run::code::folder_of(&inspection.spec.models)?;
    let templates = used.iter().filter_map(|name| template::template_path(name));
    let templates: Vec<String> =
        templates.flat_map(|it| std::fs::read_to_string(folder.join(it))).collect();
    used.extend(templates.iter().flat_map(|text| template::names(text, &is_known)));
    let is_parameter =
        |name: &String| model.contains_key(name) || names.clone().any(|it| it == name);
    if Resume::of(model) == Resume::Never
        && !inspection.spec.workload().is_hopping_command()
        && used.iter().any(|it| template::is_save(it) && !is_parameter(it))
    {
        return Some(
            "{checkpoint} never has a value, since a restarted program gets an empty folder; set \
             model.resumes = \"latest\""
                .to_owned(),
        );
    }
    let unread = names.filter(|name| !used.contains(name));
    let unread: Vec<String> = unread.map(|name| format!("{{{name}}}")).collect();
    let (verb, pronoun) = if unread.len() == 1 { ("is", "it") } else { ("are", "them") };
    (!unread.is_empty() && !command.contains("WALLABY")).then(|| {
        format!(
            "{} {verb} not in model.command: the program learns of {pronoun} only from the variable \
             WALLABY_CONFIG",
            unread.join(", ")
        )
    })
}

/// An objective whose direction is the opposite of its metric's usual one.
fn reversed_direction(inspection: &InspectedStudy) -> Option<String> {
    let objective = &inspection.spec.objective;
    let better = usual_direction(&objective.metric)?;
    let direction_name = |direction| match direction {
        Direction::Maximize => "maximize",
        Direction::Minimize => "minimize",
    };
    (objective.direction != better).then(|| {
        let metric = &objective.metric;
        let given = direction_name(objective.direction);
        let meant = direction_name(better);
        format!(
            "objective.direction = \"{given}\": looks for the worst {metric}; is \"{meant}\" meant? If the values are \
             negated, call the metric neg_{metric}"
        )
    })
}

/// A flag that is meant to be left out, and would become an empty argument.
fn empty_flag(inspection: &InspectedStudy) -> Option<String> {
    let command = ProgramKind::Command.code(inspection.spec.models.0.first()?)?;
    inspection.spec.search.space.domains.iter().find_map(|(name, domain)| {
        let Domain::Choice(values) = domain else { return None };
        let flag = values.iter().filter_map(Value::as_text).find(|value| value.starts_with('-'))?;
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
fn misread_placeholder(inspection: &InspectedStudy) -> Option<String> {
    let spec = &inspection.spec;
    let command = ProgramKind::Command.code(spec.models.0.first()?)?;
    let folder = crate::run::code::folder_of(&spec.models)?;
    spec.search.space.domains.iter().find_map(|(name, domain)| {
        if command.contains(&format!("{{{name}:.")) {
            return Some(format!("model.command: number formats are not supported; write {{{name}}}"));
        }
        matches!(domain, Domain::Choice(values) if values.contains(&false.into())).then_some(())?;
        let (before, _) = ["", ":py"].iter().find_map(|form| command.split_once(&format!("{{{name}{form}}}")))?;
        let option = before.split_whitespace().next_back()?.trim_end_matches('=');
        let is_trap = |call: &str| call.contains("type=bool") && call.split(['"', '\'']).any(|argument| argument == option);
        let sources = crate::run::code::sources_of(&inspection.file);
        let path = sources.paths().find(|path| std::fs::read_to_string(folder.join(path)).is_ok_and(|source| source.split("add_argument").any(is_trap)))?;
        Some(format!(
            "{path} parses {option} with type=bool, which reads \"false\" as true; use action=\"store_true\" \
             there, and {{{name}:{option}}} in model.command"
        ))
    })
}

/// DeepSpeed's launcher reads neither the trial's port nor its grace period.
fn deepspeed_launcher(inspection: &InspectedStudy) -> Option<String> {
    let command = ProgramKind::Command.code(inspection.spec.models.0.first()?)?;
    let mut statements = command.split([';', '&', '|', '\n']);
    let is_launcher = |statement: &str| {
        let program = statement.split_whitespace().find(|word| !word.contains('='));
        program.and_then(|it| it.rsplit('/').next()) == Some("deepspeed")
    };
    let launch = statements.find(|statement| is_launcher(statement))?;
    (!launch.contains("MASTER_PORT") || launch.contains("--num_gpus")).then(|| {
        "the deepspeed launcher uses one port for all trials, and with --num_gpus ignores the trial's GPUs; \
         start the script with torchrun, or pass `--master_port $MASTER_PORT` and no --num_gpus"
            .to_owned()
    })
}

fn single_epoch(inspection: &InspectedStudy) -> Option<String> {
    let spec = &inspection.spec;
    let wants_best = inspection.file.objective.epoch == Some(None);
    (wants_best && spec.workload().keeps_slots() && spec.budget.epochs == 1).then(|| {
        "objective.epoch = \"best\" has no effect with one epoch, where the last value counts; set \
         budget.epochs to the number of reports, or to \"any\""
            .to_owned()
    })
}

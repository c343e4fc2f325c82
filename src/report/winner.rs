//! Says how far the best trial can be trusted: its value over seeds, or the noise around its lead.

use crate::api::responses::{Repeats, WithinNoise};
use crate::format::text::number;
use crate::run::folder::RunFolder;
use crate::run::next_step::is_from_python;
use crate::run::results::{repeats, within_noise};
use wallaby_core::record::Conclusion;
use wallaby_core::spec::PolicyKind;
use wallaby_core::study::{Estimate, Group, Phase, Study};
use wallaby_core::trial::Trial;
use wallaby_data::diagnostic::counted;
use wallaby_programs::template::quoted;

/// The number of repeats that advice suggests.
const SUGGESTED_REPEATS: u32 = 12;

/// Says if the winner's lead is within the noise. `title` names the study in commands.
pub(crate) fn noise(study: &Study, folder: Option<&RunFolder>, title: &str) -> Option<String> {
    let within = within_noise(study, folder).filter(|_| repeats(study).is_none())?;
    let spec = &study.creation.spec;
    let can_repeat = spec.budget.repeats.is_none()
        && !matches!(spec.search.policy, PolicyKind::Population { .. });
    let command = match is_from_python(study) {
        true => "study.repeat()".to_owned(),
        false => format!("wallaby extend {} --repeats {SUGGESTED_REPEATS}", quoted(title)),
    };
    let advice = format!("; `{command}` compares the top configurations over seeds");
    Some(noise_text(&within) + if can_repeat { &advice } else { "" })
}

pub(crate) fn estimate_lines(repeats: &Repeats) -> [String; 2] {
    let seeds = counted(repeats.values.len() as u64, "seed", "seeds");
    let interval = repeats.interval.map_or(String::new(), |[low, high]| {
        format!(", 95 % interval {} to {}", number(low), number(high))
    });
    let failed = match repeats.failed {
        0 => String::new(),
        failed => format!("; {failed} more gave no value"),
    };
    [
        format!("a repeat of trial {}, which won by its mean over seeds;", repeats.of),
        format!(
            "on {seeds} that did not choose it: mean {}{interval}{failed}",
            number(repeats.mean)
        ),
    ]
}

pub(crate) fn noise_text(within: &WithinNoise) -> String {
    let WithinNoise { runner_up, lead, noise, between } = within;
    if *lead == 0.0 {
        return format!("it ties with trial {runner_up}");
    }
    let rows = if *between == "samples" { " of validation rows" } else { "" };
    format!(
        "its lead over trial {runner_up}, {}, is within the noise: the standard deviation between {between}{rows} is {}",
        number(*lead),
        number(*noise)
    )
}

/// Warnings about the repeats of a study that has ended.
pub(crate) fn repeat_warnings(study: &Study, title: &str) -> Vec<String> {
    let Some(planned) = study.creation.spec.budget.repeats else { return Vec::new() };
    if !matches!(study.phase, Phase::Ended(_)) || study.best().is_none() {
        return Vec::new();
    }
    let title = quoted(title);
    let mut warnings = Vec::new();
    if study.repeats < planned && study.phase != Phase::Ended(Conclusion::Cancelled) {
        let limit = match study.phase {
            Phase::Ended(Conclusion::WallClockSpent) => " --wall-clock none",
            Phase::Ended(Conclusion::ComputeSpent) => " --compute none",
            Phase::Ended(Conclusion::TargetReached) => " --target none",
            _ => "",
        };
        warnings.push(format!(
            "only {} of {planned} repeats have run; `wallaby extend {title} --repeats {planned}{limit}` runs the rest",
            study.repeats
        ));
    }
    let groups = study.repeated_groups();
    let own =
        study.best().and_then(|(id, _)| groups.iter().find(|group| group.trials.contains(&id)));
    if let Some(failures) = own.map(|group| group.failures).filter(|failures| *failures > 0) {
        let seeds = counted(failures.into(), "seed", "seeds");
        warnings
            .push(format!("the best configuration failed or broke objective.limits on {seeds}"));
    }
    let race = format!("`wallaby extend {title} --repeats +{SUGGESTED_REPEATS}`");
    let Some(estimate) = study.estimate() else {
        let remedy = match study.trials.iter().any(Trial::is_held_out) {
            true => format!(
                ": those of the first winner have failed or are excluded; {race} measures it"
            ),
            false => String::new(),
        };
        warnings.push(format!(
            "the best trial's value is that of one seed, without held-out repeats{remedy}"
        ));
        return warnings;
    };
    if estimate.interval.is_none() && estimate.values.len() > 1 {
        warnings.push(
            "every repeat of the winner has the same value, so there is no interval; if your code fixes \
             its seed, take it from {seed}, WALLABY_SEED or wallaby.context().seed"
                .to_owned(),
        );
    }
    if let Some((rival, value)) = rival(study, &estimate, &groups) {
        let remedy = match rival.from {
            None => format!("{race} compares them"),
            Some(_) => format!(
                "it cannot be repeated, as it started from other weights; `wallaby weights {title} {}` exports it",
                rival.id.0
            ),
        };
        warnings.push(format!(
            "{} has {}, and may beat the winner; {remedy}",
            rival.id,
            number(value)
        ));
    }
    warnings
}

/// The best trial that the race has not ruled out: one that could not take part and is better than the
/// winner's mean, or one whose own mean is beyond the winner's interval.
fn rival<'a>(study: &'a Study, estimate: &Estimate, groups: &[Group]) -> Option<(&'a Trial, f64)> {
    let direction = study.creation.spec.objective.direction;
    let unrepeated = study.trials.iter().filter(|trial| {
        (trial.id > estimate.trials[0] || trial.own_epochs.is_some())
            && groups.iter().all(|group| !group.trials.contains(&trial.id))
    });
    let singles = unrepeated.filter_map(|trial| Some((trial, trial.best?.value)));
    let singles = singles.filter(|(_, value)| direction.better(*value, estimate.mean));
    let (low, high) = estimate.interval.unwrap_or((estimate.mean, estimate.mean));
    let others = groups
        .iter()
        .filter(|group| group.failures == 0 && !group.trials.contains(&estimate.original));
    let means = others.map(|group| (&study.trials[group.original.0 as usize], group.mean()));
    let means =
        means.filter(|(_, mean)| direction.better(*mean, low) && direction.better(*mean, high));
    singles.chain(means).min_by(|a, b| direction.compare(a.1, b.1))
}

//! The one summary of a study's result for people: the score, the searched values, the model, how to reproduce
//! it, and the caveat that matters most. `run`, `watch`, `best`, `show`, Python and the pages all use it.

use super::{model_quality, ranking, winner};
use crate::format::text::{duration, number};
use crate::run::best_model::saved_test_scores;
use crate::run::folder::RunFolder;
use crate::run::{next_step, program_files, results};
use crate::study_file::rules_out;
use wallaby_core::record::TrialEnd;
use wallaby_core::spec::Direction;
use wallaby_core::study::Study;
use wallaby_core::workload::ProgramKind::Command;
use wallaby_data::diagnostic::counted;
use wallaby_programs::template::quoted;

/// A label and a text.
pub(crate) type Line = (&'static str, String);

pub(crate) struct Summary {
    /// The winner and its scores, or why there is none.
    best: Result<String, String>,
    /// How many trials it took, and how long.
    effort: String,
    parameters: Option<String>,
    /// The objective on the test rows.
    pub(crate) test: Option<f64>,
    pub(crate) details: Vec<Line>,
    /// The most important one first.
    pub(crate) caveats: Vec<String>,
    /// What the search did, and what to do next.
    outlook: Vec<Line>,
    place: String,
}

impl Summary {
    /// `folder` is `None` on a cluster, and `title` names the study in commands.
    pub(crate) fn of(study: &Study, folder: Option<&RunFolder>, title: &str) -> Self {
        let metric = &study.creation.spec.objective.metric;
        let test = folder.and_then(saved_test_scores).and_then(|test| test.get(metric)?.as_f64());
        let seconds = study.active_millis as f64 / 1000.0;
        let took = if seconds < 60.0 { format!("{seconds:.1}s") } else { duration(seconds) };
        let outlook = [
            ("pruning", next_step::pruning(study)),
            ("next", next_step::advice(study, folder, title)),
        ];
        Self {
            best: best_text(study, test).ok_or_else(|| ranking::no_best_reason(study)),
            effort: format!("{} in {took}", counted(study.trials.len() as u64, "trial", "trials")),
            parameters: ranking::best_parameters(study),
            test,
            details: details(study, folder, title),
            caveats: caveats(study, folder, title),
            outlook: present(outlook),
            place: place(study, folder, title),
        }
    }

    /// At most 14 lines.
    pub(crate) fn text(&self) -> String {
        let best = self.best.as_ref().map_or_else(String::clone, |best| format!("best: {best}"));
        let mut lines = vec![format!("{best}; {}", self.effort)];
        lines.extend(self.parameters.iter().map(|pairs| format!("with {pairs}")));
        let caveat = self.caveats.first().map(|caveat| ("note", caveat.clone()));
        let labelled = self.details.iter().chain(&caveat).chain(&self.outlook);
        lines.extend(labelled.map(|(label, text)| format!("{label}: {text}")));
        format!("{}\n{}\n", lines.join("\n"), self.place)
    }

    /// The same with all caveats, for a table.
    pub(crate) fn facts(self) -> Vec<Line> {
        let mut facts = vec![("best", self.best.unwrap_or_else(|why| why))];
        facts.extend(self.parameters.map(|pairs| ("", format!("with {pairs}"))));
        facts.extend(self.details);
        facts.extend(self.caveats.into_iter().map(|caveat| ("note", caveat)));
        facts.extend(self.outlook);
        facts
    }
}

fn present(lines: impl IntoIterator<Item = (&'static str, Option<String>)>) -> Vec<Line> {
    lines.into_iter().filter_map(|(label, text)| Some((label, text?))).collect()
}

fn best_text(study: &Study, test: Option<f64>) -> Option<String> {
    let (id, best) = study.best()?;
    let trial = study.trial(id)?;
    let position = trial.curve.position_of(best.epoch);
    let own = match position.is_known() && position.epoch != Some(best.epoch.0.into()) {
        true => format!(" (the program's {position})"),
        false => String::new(),
    };
    let has_failed = matches!(trial.end, Some(TrialEnd::Failed(_)));
    Some(format!(
        "{id}, {} {} at {}{own}{}{}",
        study.creation.spec.objective.metric,
        number(best.value),
        best.epoch,
        if has_failed { ", before it failed" } else { "" },
        test.map_or(String::new(), |score| format!(", {} on the test rows", number(score)))
    ))
}

fn details(study: &Study, folder: Option<&RunFolder>, title: &str) -> Vec<Line> {
    let Some(trial) = study.best().and_then(|(id, _)| study.trial(id)) else { return Vec::new() };
    let spec = &study.creation.spec;
    let users = match study.creation.manifest.test {
        Some(_) => "predict and the test score average",
        None => "predict averages",
    };
    let front = || {
        let count = counted(study.front().len() as u64, "trial", "trials");
        let command = match next_step::is_from_python(study) {
            true => "study.pareto_front".to_owned(),
            false => format!("wallaby trials {} --pareto", quoted(title)),
        };
        format!("{count}, which `{command}` shows")
    };
    present([
        ("repeats", results::repeats(study).map(|it| winner::estimate_lines(&it).join(" "))),
        ("Pareto front", (!spec.others.is_empty()).then(front)),
        ("baseline", model_quality::baseline(study, folder).into_iter().next()),
        ("ensemble", model_quality::ensemble(study, folder).map(|it| format!("{users} {it}"))),
        ("read from the line", results::best_result(trial).and_then(|it| it.source_line.clone())),
        ("its files", folder.and_then(|folder| files(study, folder))),
        ("model", folder.and_then(|folder| model(study, folder, title))),
        ("command", program_files::command_of(study, trial, folder, None).map(|it| it.command)),
        ("reproduce", folder.and_then(|_| reproduction(study, title))),
    ])
}

fn files(study: &Study, folder: &RunFolder) -> Option<String> {
    let (files, last) = (program_files::best_files(folder, study)?, folder.join(results::FINAL));
    Some(match last != files && last.exists() {
        true => format!("{}, and as of its end {}", files.display(), last.display()),
        false => files.display().to_string(),
    })
}

/// The weights of a built-in model or a class.
fn model(study: &Study, folder: &RunFolder, title: &str) -> Option<String> {
    let workload = study.creation.spec.workload();
    let file = results::model_file(folder).filter(|_| !workload.keeps_slots())?;
    let has_table = study.creation.manifest.validation.rows > 0;
    Some(match next_step::is_from_python(study) {
        _ if !has_table => file.display().to_string(),
        true => format!("{}; `study.best.predict(data)` uses it", file.display()),
        false => {
            format!("{}; `wallaby predict {} --data FILE` uses it", file.display(), quoted(title))
        }
    })
}

/// For a winner that has no command of its own.
fn reproduction(study: &Study, title: &str) -> Option<String> {
    let (spec, (id, _)) = (&study.creation.spec, study.best()?);
    match (spec.workload().keeps_slots(), next_step::is_from_python(study)) {
        _ if spec.dynamic().is_some() || spec.workload().program_kind() == Some(Command) => None,
        (true, true) => Some("call the function with `study.best.config`".to_owned()),
        (false, true) => Some("`study.best.config` has its exact hyperparameters".to_owned()),
        (_, false) => study.is_replayable(id).then(|| {
            format!("`wallaby verify {} --trial {}` trains it again", quoted(title), id.0)
        }),
    }
}

fn caveats(study: &Study, folder: Option<&RunFolder>, title: &str) -> Vec<String> {
    let selection =
        results::selection(study, folder).filter(|_| study.creation.manifest.test.is_none());
    let selection = selection.map(|selection| {
        let how = ranking::selection_text(&selection);
        format!("a selection score, {how}; it is optimistic, and data.test holds out rows for an unbiased one")
    });
    let quality = model_quality::baseline(study, folder).into_iter().skip(1);
    let quality = quality.reduce(|one, other| format!("{one}; {other}"));
    let noise = winner::noise(study, folder, title);
    contradicted_direction(study).into_iter().chain(quality).chain(selection).chain(noise).collect()
}

/// A value whose sign the metric's name rules out, if that name has decided the direction.
pub(crate) fn contradicted_direction(study: &Study) -> Option<String> {
    let (creation, spec) = (&study.creation, &study.creation.spec);
    let is_stated = creation.stated.as_ref().is_some_and(|it| it.contains("objective.direction"));
    let trial =
        study.trial(study.best()?.0).filter(|_| !is_stated && spec.workload().is_user_code())?;
    let mut values = spec.objectives().zip(study.values(trial)?);
    let (objective, value) =
        values.find(|(objective, value)| rules_out(&objective.metric, *value))?;
    let (metric, sign) = (&objective.metric, if value < 0.0 { "negative" } else { "positive" });
    let (used, other) = match objective.direction {
        Direction::Minimize => ("minimised", "maximize"),
        Direction::Maximize => ("maximised", "minimize"),
    };
    let name = metric.strip_prefix("neg_").map_or(format!("neg_{metric}"), str::to_owned);
    Some(format!(
        "the worst trial may have won: {metric} is {used}, but it has {sign} values, which its name rules out; if \
         its sign is reversed, call it {name}, or set objective.direction = \"{other}\""
    ))
}

fn place(study: &Study, folder: Option<&RunFolder>, title: &str) -> String {
    if folder.is_none() {
        return format!("`wallaby fetch {title} DIR` fetches it with its best model");
    }
    let model = if study.best().is_some() { "best/, " } else { "" };
    let curves = if study.creation.spec.workload().keeps_slots() { ", curves.csv" } else { "" };
    format!("results in {title}: {model}report.html, trials.csv, metrics.csv{curves}")
}

//! The full description of one study, as text or JSON. Only reads the journal and the run folder.

use crate::api::responses::{self, Sizes};
use crate::error::Error;
use crate::format::table::aligned;
use crate::format::text::{
    bytes_text, domain_text, duration, end_name, folds_text, numerics_text, one_of, times_epochs,
};
use crate::format::{json, timestamp};
use crate::report::progress::problem_lines;
use crate::report::states::counts_text;
use crate::report::summary::Summary;
use crate::report::{hopping, winner};
use crate::run::code::python_host::PythonHost;
use crate::run::folder::disk_usage;
use crate::run::overview::{RunProgress, RunState};
use crate::run::recorded::{RecordedStudy, StudyMetadata};
use crate::run::results;
use crate::run::shards;
use crate::study_file::search_summary;
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use wallaby_actors::cluster::api_types::FailureGroup;
use wallaby_core::models::{FAMILY, family_of};
use wallaby_core::record::Conclusion;
use wallaby_core::search::importance::{Share, Undetermined};
use wallaby_core::space::{Condition, Domain, Scale};
use wallaby_core::spec::{Direction, Objective, SamplerKind};
use wallaby_core::study::Phase;
use wallaby_core::value::Config;
use wallaby_data::Task;
use wallaby_programs::own_name;

/// A study with its metadata, status and disk usage.
pub(crate) struct Description<'a> {
    recorded: &'a RecordedStudy,
    facts: StudyMetadata,
    state: RunState,
    progress: RunProgress,
    sizes: Option<Sizes>,
    /// The trials that train now.
    running: Vec<u32>,
}

impl<'a> Description<'a> {
    /// Describes a loaded study. `running` finds the trials that train now.
    ///
    /// # Errors
    /// The study's stored metadata cannot be decoded.
    pub(crate) fn of(
        recorded: &'a RecordedStudy,
        running: impl FnOnce() -> Vec<u32>,
    ) -> Result<Self, Error> {
        let facts = recorded.facts()?;
        let state = RunState::of(recorded);
        let progress = RunProgress::of(recorded);
        let sizes = recorded.run_folder().map(|folder| {
            let (blob_count, blobs) = disk_usage(&folder.blobs());
            let journal = std::fs::metadata(folder.journal()).map_or(0, |file| file.len());
            Sizes { journal, blobs, blob_count, whole: disk_usage(folder.path()).1 }
        });
        let mut running =
            if matches!(state, RunState::Running(_)) { running() } else { Vec::new() };
        running.sort_unstable();
        running.dedup();
        Ok(Self { recorded, facts, state, progress, sizes, running })
    }

    /// The text form: one labelled fact per line.
    pub(crate) fn text(&self) -> String {
        let study = &self.recorded.study;
        let (done, total) = study.progress_units();
        let percent = (100.0 * done / total.max(1.0)).floor();
        let mut facts = vec![
            ("run", self.recorded.title()),
            ("study", format!("{}, seed {}", study.creation.spec.name, study.creation.spec.seed)),
            ("state", self.state_text()),
            ("label", self.label_text()),
            ("progress", format!("{percent}%, {} epochs trained", study.epochs_trained())),
            ("trials", self.trials_text()),
        ];
        let summary = Summary::of(study, self.recorded.run_folder(), &self.recorded.title());
        facts.extend(summary.facts());
        facts.push(("data", self.data_text()));
        let labels = std::iter::once("problems").chain(std::iter::repeat(""));
        let host = PythonHost::for_recorded(self.recorded);
        facts.extend(labels.zip(problem_lines(study, &self.recorded.title(), host.as_ref())));
        facts.extend(self.model_lines());
        facts.push(("search", self.search_text()));
        facts.extend(self.space_lines());
        facts.extend(self.importance_lines());
        let classes = study.numerics.len() + study.other_numerics.len();
        facts.extend((classes > 1).then(|| ("numerics", numerics_text(study))));
        facts.push(("time", self.time_text()));
        facts.extend(hopping::slot_time_text(study).map(|text| ("slot time", text)));
        if let Some(sizes) = self.sizes {
            facts.push(("size", Self::size_text(sizes)));
        }
        let rows = facts.into_iter().map(|(name, fact)| vec![name.to_owned(), fact]);
        aligned(&rows.collect::<Vec<_>>())
    }

    fn state_text(&self) -> String {
        match &self.state {
            RunState::Running(process) if !process.is_empty() => {
                format!("running, process {process}")
            }
            RunState::Paused(why) => format!("paused ({why})"),
            state => state.name().to_owned(),
        }
    }

    fn label_text(&self) -> String {
        let label = self.recorded.label();
        let tags = label.tags.iter().map(|tag| format!("#{tag}")).chain([label.note.clone()]);
        let text = tags.filter(|text| !text.is_empty()).collect::<Vec<_>>().join(" ");
        if text.is_empty() { "-".to_owned() } else { text }
    }

    /// The number of trials in each final state.
    fn trial_counts_by_end(&self) -> BTreeMap<&'static str, u64> {
        let mut ends = BTreeMap::new();
        for trial in &self.recorded.study.trials {
            *ends.entry(end_name(trial.end.as_ref())).or_default() += 1;
        }
        ends
    }

    fn trials_text(&self) -> String {
        let study = &self.recorded.study;
        let epochs = times_epochs(study.creation.spec.budget.epochs);
        format!("{}{epochs}: {}", self.progress.trials, counts_text(study, &self.running))
    }

    fn data_text(&self) -> String {
        let manifest = &self.recorded.study.creation.manifest;
        let rows: u64 = manifest.partitions.iter().map(|partition| partition.rows).sum();
        let task = match &self.facts.problem.task {
            Task::Classification { labels } => format!("{} classes", labels.len()),
            Task::Regression => "regression".to_owned(),
            Task::Own if self.facts.table.is_some() => "a custom task".to_owned(),
            Task::Own => {
                let companions = self.recorded.study.creation.spec.companions();
                return shards::summary(manifest, companions)
                    .unwrap_or("loaded by your code".to_owned());
            }
        };
        if let Some(folds) = &self.facts.problem.folds {
            return format!("{}, {} features, {task}", folds_text(folds), self.facts.features());
        }
        format!(
            "{rows} training rows in {} partitions, {} validation rows, {} features, {task}",
            manifest.partitions.len(),
            manifest.validation.rows,
            self.facts.features(),
        )
    }

    /// Each family with its fixed settings.
    fn model_lines(&self) -> impl Iterator<Item = (&'static str, String)> {
        let line = |model: &Config| {
            if self.recorded.study.caller.is_some() {
                return "the objective of a script that uses wallaby.optuna".to_owned();
            }
            let fixed = model.iter().filter(|(name, _)| *name != FAMILY);
            let fixed: Vec<String> = fixed.map(|(name, value)| format!("{name} {value}")).collect();
            let colon = if fixed.is_empty() { "" } else { ": " };
            format!("{}{colon}{}", family_of(model).unwrap_or_default(), fixed.join(", "))
        };
        let labels = std::iter::once("model").chain(std::iter::repeat(""));
        labels.zip(self.recorded.study.creation.spec.models.0.iter().map(line))
    }

    fn search_text(&self) -> String {
        match &self.recorded.study.caller {
            Some(caller) => format!("{}, {}", caller.sampler_name, caller.pruner_name),
            None => search_summary(&self.recorded.study.creation.spec),
        }
    }

    fn space_lines(&self) -> impl Iterator<Item = (&'static str, String)> {
        let search = &self.recorded.study.creation.spec.search;
        let space = &search.space;
        let line = |(name, domain): (&String, &Domain)| {
            let conditions = space.conditions.get(name).into_iter().flatten().map(condition_text);
            let conditions: String = conditions.collect();
            let guess = search.guess.as_ref().and_then(|guess| guess.get(name));
            let guess = guess.map_or(String::new(), |guess| format!(", guess {guess}"));
            format!("{}: {}{guess}{conditions}", own_name(name), domain_text(domain))
        };
        let limits = space.constraints.iter().map(ToString::to_string);
        let labels = std::iter::once("space").chain(std::iter::repeat(""));
        labels.zip(space.domains.iter().map(line).chain(limits))
    }

    /// Hyperparameter importances in percent, highest first.
    fn importance_lines(&self) -> Vec<(&'static str, String)> {
        let study = &self.recorded.study;
        let mut shares: Vec<_> = match study.importance_for(&study.creation.spec.objective) {
            Ok(shares) => shares.into_iter().collect(),
            Err(Undetermined::NoParameters) => Vec::new(),
            Err(why) => return vec![("importance", why.to_string())],
        };
        shares.sort_by(|(_, a), (_, b)| b.value.total_cmp(&a.value));
        let lines = shares.into_iter().map(|(name, Share { value, standard_error })| {
            format!("{:3.0}% {} (± {:.0})", 100.0 * value, own_name(name), 100.0 * standard_error)
        });
        std::iter::once("importance").chain(std::iter::repeat("")).zip(lines).collect()
    }

    fn time_text(&self) -> String {
        let seconds = duration(self.recorded.study.active_millis as f64 / 1000.0);
        let started = timestamp::minute(self.progress.started_at);
        let last = timestamp::minute(self.progress.updated_at);
        format!("{seconds} of running, started {started}, last {last} (UTC)")
    }

    fn size_text(sizes: Sizes) -> String {
        let Sizes { journal, blobs, blob_count, whole } = sizes;
        let journal = bytes_text(journal);
        let blobs = bytes_text(blobs);
        let whole = bytes_text(whole);
        format!("{whole}: journal {journal}, {blob_count} blobs {blobs}")
    }

    /// The machine-readable form.
    pub(crate) fn to_response(&self) -> responses::Study {
        let recorded = self.recorded;
        let study = &self.recorded.study;
        let manifest = &study.creation.manifest;
        let document: Json = serde_json::from_str(&study.creation.document).unwrap_or(Json::Null);
        let weights = results::weights_digest(&recorded.folder);
        let causes = recorded.causes().iter();
        let causes: Vec<String> =
            causes.map(|cause| format!("{}; {}", cause.words, cause.help)).collect();
        let why = match (&self.state, &study.phase) {
            (RunState::Paused(why), _) => Some(why.clone()),
            (_, Phase::Ended(Conclusion::Cancelled)) => Some("it was cancelled".to_owned()),
            _ => (!causes.is_empty()).then(|| causes.join("\n")),
        };
        let search = &study.creation.spec.search;
        let shares = study.importance_for(&study.creation.spec.objective);
        let by_name = |part: fn(&Share) -> f64| {
            let shares = shares.as_ref().ok()?.iter();
            Some(shares.map(|(name, share)| (own_name(name).to_owned(), part(share))).collect())
        };
        let domains = study.overall_space().domains.iter();
        let direction = |objective: &Objective| match objective.direction {
            Direction::Minimize => (objective.metric.clone(), "minimize"),
            Direction::Maximize => (objective.metric.clone(), "maximize"),
        };
        responses::Study {
            run: recorded.title(),
            study: study.creation.spec.name.clone(),
            fingerprint: study.creation.fingerprint.to_string(),
            state: self.state.name(),
            process: self.state.process(),
            why,
            done: self.progress.done,
            seconds_left: self.progress.time_left.map(|it| it.seconds),
            seconds_left_range: self.progress.time_left.and_then(|it| it.range),
            running_trials: self.running.clone(),
            units: study.commits,
            trials: self.progress.trials,
            epochs: study.creation.spec.budget.epochs,
            trials_by_end: self.trial_counts_by_end(),
            grid_points: search.space.grid_len().filter(|_| search.sampler == SamplerKind::Grid),
            failures: FailureGroup::all_of(study),
            warnings: study
                .warnings
                .keys()
                .cloned()
                .chain(crate::report::ranking::mixed_revisions(study))
                .chain(winner::repeat_warnings(study, &recorded.title()))
                .collect(),
            repeated_epochs: study.repeated_epochs,
            best: recorded.best_trial(weights),
            importance: by_name(|share| share.value),
            importance_errors: by_name(|share| share.standard_error),
            no_importance: shares.as_ref().err().map(ToString::to_string),
            space: domains
                .map(|(name, domain)| (own_name(name).to_owned(), domain_json(domain)))
                .collect(),
            objectives: study.creation.spec.objectives().map(direction).collect(),
            data: responses::Data {
                rows: manifest.partitions.iter().map(|partition| partition.rows).sum(),
                partitions: manifest.partitions.len(),
                validation_rows: manifest.validation.rows,
                problem: json!(self.facts.problem),
            },
            document,
            label: recorded.label(),
            priority: recorded.priority(),
            began: timestamp::iso(self.progress.started_at),
            last: timestamp::iso(self.progress.updated_at),
            seconds: self.progress.seconds,
            sizes: self.sizes,
            slot_time: hopping::slot_time(study),
        }
    }
}

fn domain_json(domain: &Domain) -> Json {
    let (kind, low, high, scale) = match domain {
        Domain::Choice(values) | Domain::Ordered(values) => {
            return json!({"choices": values.iter().map(json::value).collect::<Vec<_>>()});
        }
        Domain::Int { low, high, scale, .. } => ("int", json!(low), json!(high), *scale),
        Domain::Float { low, high, scale, .. } => ("float", json!(low), json!(high), *scale),
    };
    let step = if let Scale::Step(step) = scale { Some(step) } else { None };
    json!({"type": kind, "low": low, "high": high, "log": scale == Scale::Log, "step": step})
}

pub(super) fn condition_text(condition: &Condition) -> String {
    format!(", if {} is {}", condition.parameter, one_of(&condition.values))
}

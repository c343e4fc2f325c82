//! Operations that only read studies.

use super::Service;
use crate::api::requests::{FiguresRequest, ListRequest, StudyRef, TrialsRequest};
use crate::api::responses::{self, BestTrial, ListedBest, ListedStudy, TrialHash};
use crate::api::roles::Operation;
use crate::cluster::block_on;
use crate::error::Error;
use crate::format::data_frame::{DataFrame, FrameCell};
use crate::format::filter::Filter;
use crate::format::timestamp;
use crate::report::description::Description;
use crate::report::html::{self, Content, Viewport};
use crate::report::ranking;
use crate::report::states::state_name;
use crate::report::summary::Summary;
use crate::run::overview::{Overview, RunState};
use crate::system::atomic_file::write_out;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use std::borrow::Cow;
use std::path::{Path, PathBuf};
use wallaby_actors::cluster::api_types::StudyInfo;
use wallaby_core::ids::Timestamp;
use wallaby_core::spec::Spec;
use wallaby_core::trial::Trial;

/// How many of the newest studies a server loads before they are requested.
const PREFETCHED: usize = 3;

/// A table of trials. Its columns depend on the study.
#[derive(Serialize)]
#[serde(transparent)]
pub(crate) struct TrialsTable {
    pub(crate) sheet: DataFrame,
    #[serde(skip)]
    pub(crate) spec: Spec,
    /// Each trial's state in words for people, by its number.
    #[serde(skip)]
    states: Vec<&'static str>,
}

impl TrialsTable {
    pub(crate) fn state_of(&self, row: &[FrameCell]) -> &'static str {
        let number =
            self.sheet.column_index("trial").ok().and_then(|at| row[at].as_ref()?.as_f64());
        number.and_then(|it| self.states.get(it as usize)).copied().unwrap_or_default()
    }
}

impl JsonSchema for TrialsTable {
    fn schema_name() -> Cow<'static, str> {
        "Trials".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        ranking::trials_schema(generator)
    }
}

impl Service {
    /// Local runs, then cluster studies. Beside local runs, a cluster's error is returned with them.
    pub(crate) fn list(
        &self,
        request: &ListRequest,
    ) -> Result<(Vec<ListedStudy>, Option<Error>), Error> {
        self.caller.authorize(Operation::ListStudies)?;
        let runs = self.runs().map(|runs| self.overviews(runs, request.all)).transpose()?;
        let mut all: Vec<_> = runs.iter().flatten().map(Overview::to_response).collect();
        let client = self.has_cluster().then(|| self.records_client(Operation::ListStudies));
        match client.transpose()?.map(|client| block_on(client.studies())).transpose() {
            Ok(studies) => {
                let studies = studies.into_iter().flatten();
                all.extend(
                    studies
                        .filter(|study| request.all || !study.label.archived)
                        .map(to_listed_study),
                );
                Ok((all, None))
            }
            Err(error) if runs.is_some() => Ok((all, Some(error.into()))),
            Err(error) => Err(error.into()),
        }
    }

    /// Loads the newest of these studies in the background: a reader of a list often opens one.
    pub(crate) fn prefetch(&self, studies: &[ListedStudy]) {
        let mut newest: Vec<&ListedStudy> = studies.iter().collect();
        newest.sort_by(|a, b| b.began.cmp(&a.began));
        let study = |listed: &&ListedStudy| match listed.cluster {
            true => StudyRef::Cluster(listed.run.clone()),
            false => StudyRef::Local(listed.run.clone().into()),
        };
        let missing =
            newest.iter().take(PREFETCHED).map(study).filter(|study| !self.cache.contains(study));
        let missing = missing.collect::<Vec<_>>();
        let service = self.clone();
        if !missing.is_empty() {
            // An error recurs when the study is requested.
            let load = move |study| drop(service.view(Operation::ShowStudy, &study, |_| Ok(())));
            std::thread::spawn(move || missing.into_iter().for_each(load));
        }
    }

    pub(crate) fn show(&self, study: &StudyRef) -> Result<responses::Study, Error> {
        self.describe(study, |description| description.to_response())
    }

    /// [`Service::show`] as text.
    pub(crate) fn summary(&self, study: &StudyRef) -> Result<String, Error> {
        self.describe(study, |description| description.text())
    }

    fn describe<T>(
        &self,
        study: &StudyRef,
        form: impl Fn(&Description<'_>) -> T,
    ) -> Result<T, Error> {
        let handle = self.open(Operation::ShowStudy, study)?;
        self.view(Operation::ShowStudy, study, |snapshot| {
            Ok(form(&Description::of(&snapshot.recorded, || handle.running_trials())?))
        })
    }

    /// [`Service::best`] for people.
    pub(crate) fn best_summary(&self, study: &StudyRef) -> Result<String, Error> {
        self.view(Operation::ShowBest, study, |snapshot| {
            let recorded = &snapshot.recorded;
            let no_result =
                || Error::NoResult { run: study.to_string().into(), why: String::new() };
            recorded.study.best().ok_or_else(no_result)?;
            if let Some(note) = ranking::mixed_revisions(&recorded.study) {
                self.warn(&note);
            }
            Ok(Summary::of(&recorded.study, recorded.run_folder(), &recorded.title()).text())
        })
    }

    pub(crate) fn trials(
        &self,
        study: &StudyRef,
        request: &TrialsRequest,
    ) -> Result<TrialsTable, Error> {
        let handle = self.open(Operation::ListTrials, study)?;
        let mut table = self.view(Operation::ListTrials, study, |snapshot| {
            let study = &snapshot.recorded.study;
            let facts = snapshot.recorded.facts()?;
            if let Some(note) = ranking::mixed_revisions(study) {
                self.warn(&note);
            }
            let rows = if request.pareto { ranking::pareto_front } else { ranking::trials };
            let mut spec = study.creation.spec.clone();
            spec.search.space = study.overall_space().clone();
            let is_running = matches!(RunState::of(&snapshot.recorded), RunState::Running(_));
            let running = if is_running { handle.running_trials() } else { Vec::new() };
            let states = study.trials.iter().map(|it| state_name(&spec, it, &running)).collect();
            Ok(TrialsTable { sheet: rows(study, &facts.metrics(study)), spec, states })
        })?;
        let parse = |text: &String| {
            Filter::parse(text, &table.sheet, &table.spec.search.space)
                .map_err(|why| Error::Usage(format!("--where '{text}': {why}")))
        };
        let filters: Vec<Filter> = request.filters.iter().map(parse).collect::<Result<_, _>>()?;
        for name in filters.iter().filter_map(|it| it.hidden_hyperparameter(&table.sheet)) {
            self.warn(&format!(
                "--where: {name} is not the hyperparameter of that name, which is config.{name}"
            ));
        }
        let mut rows = std::mem::take(&mut table.sheet.rows);
        let all = rows.len();
        rows.retain(|row| filters.iter().all(|filter| filter.accepts(row, table.state_of(row))));
        if rows.is_empty() && !filters.is_empty() {
            self.warn(&format!("--where: 0 of {all} trials match"));
        }
        table.sheet.rows = rows;
        if let Some(name) = &request.sort {
            // The column of that name holds a checkpoint's hash.
            let column = table.sheet.column_index(if name == "state" { "end" } else { name });
            let column = column.map_err(|e| Error::Usage(format!("--sort: {e}")))?;
            table.sheet.sort(column, request.descending);
        }
        Ok(table)
    }

    pub(crate) fn best(&self, study: &StudyRef) -> Result<BestTrial, Error> {
        let handle = self.open(Operation::ShowBest, study)?;
        self.view(Operation::ShowBest, study, |snapshot| {
            if let Some(note) = ranking::mixed_revisions(&snapshot.recorded.study) {
                self.warn(&note);
            }
            let best = snapshot.recorded.best_trial(handle.best_weights(&snapshot.recorded)?);
            best.ok_or_else(|| Error::NoResult {
                run: study.to_string().into(),
                why: String::new(),
            })
        })
    }

    pub(crate) fn hashes(&self, study: &StudyRef) -> Result<Vec<TrialHash>, Error> {
        let hash = |trial: &Trial| {
            let state = trial.last_state.map(|state| state.to_string());
            TrialHash { trial: trial.id.0, epochs: trial.results.len(), state }
        };
        self.view(Operation::ListHashes, study, |snapshot| {
            Ok(snapshot.recorded.study.trials.iter().map(hash).collect())
        })
    }

    /// The data behind the plots; if `brief`, downsampled to what they can show.
    pub(crate) fn figures(
        &self,
        study: &StudyRef,
        request: &FiguresRequest,
        brief: bool,
    ) -> Result<Content, Error> {
        let number = |text: &str| {
            text.parse()
                .map_err(|_| Error::Usage(format!("--trials {text}: expected a trial number")))
        };
        let trials = request.trials.iter().flat_map(|list| list.split(',')).map(number);
        let window = request.time.as_deref().map(parse_window).transpose()?;
        let view = Viewport {
            downsample: brief,
            window,
            marked_trials: trials.collect::<Result<_, _>>()?,
        };
        self.view(Operation::ShowFigures, study, |snapshot| {
            let recorded = &snapshot.recorded;
            Ok(html::content(
                &recorded.study,
                &snapshot.timeline,
                &recorded.facts()?,
                recorded.run_folder(),
                recorded.label(),
                &view,
            ))
        })
    }

    /// Writes the HTML report, by default into the run folder, and returns its path.
    pub(crate) fn report(&self, study: &StudyRef, out: Option<&Path>) -> Result<PathBuf, Error> {
        let handle = self.open(Operation::ShowFigures, study)?;
        let recorded = if out.is_some() {
            handle.read()?
        } else {
            handle.require_default_output("FILE")?;
            handle.acquire()?
        };
        let timeline = html::Timeline::from_entries(&recorded.entries);
        let page = html::html(
            &recorded.study,
            &timeline,
            &recorded.facts()?,
            recorded.run_folder(),
            recorded.label(),
        );
        match out {
            Some(path) => write_out(path, page.as_bytes())?,
            None => recorded.folder.write(html::FILE, page.as_bytes())?,
        }
        Ok(out.map_or_else(|| recorded.folder.join(html::FILE), Path::to_owned))
    }

    /// Passes a trial's output to `out`; with `follow`, until the study ends.
    pub(crate) fn log(
        &self,
        study: &StudyRef,
        trial: u32,
        follow: bool,
        mut out: impl FnMut(&str),
    ) -> Result<(), Error> {
        match self.open(Operation::ReadLog, study)?.log(trial, follow, &mut out)? {
            true => Ok(()),
            false => Err(Error::Usage(format!(
                "{study}: trial {trial} has printed nothing, or does not exist; only your own code produces output"
            ))),
        }
    }
}

fn parse_window(text: &str) -> Result<(u64, u64), Error> {
    let ends = text.split_once('-').and_then(|(from, to)| from.parse().ok().zip(to.parse().ok()));
    let invalid = || Error::Usage(format!("--time {text}: expected two numbers, as in 0-60000"));
    ends.filter(|(from, to)| from <= to).ok_or_else(invalid)
}

fn to_listed_study(study: StudyInfo) -> ListedStudy {
    let metric = study.metric;
    ListedStudy {
        run: study.name.clone(),
        study: study.name,
        cluster: true,
        state: study.phase.as_str(),
        process: None,
        why: study.cause.or_else(|| Some(study.causes.first()?.words.clone())),
        trials_ended: Some(study.trials_done),
        trials_failed: Some(study.trials_failed),
        trials: Some(study.trials_max),
        done: Some(study.done),
        seconds: Some(study.seconds),
        seconds_left: study.seconds_left,
        seconds_left_range: study.seconds_left_range,
        best: study.best.map(|best| ListedBest {
            trial: best.trial,
            objective: best.objective,
            metric,
        }),
        curve: Some(study.curve),
        owner: Some(study.label.owner().to_owned()).filter(|it| !it.is_empty()),
        label: study.label,
        priority: Some(study.priority),
        slots: Some(study.slots_in_use),
        began: Some(timestamp::iso(Timestamp(study.created_at))),
        last: study.updated_at.map(|at| timestamp::iso(Timestamp(at))),
        bytes: study.bytes_stored,
    }
}

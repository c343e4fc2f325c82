//! Turns a program's metrics into reports. One source counts: `objective.file` if it is set, else
//! `wallaby.report` if it is used, else printed lines.

mod backlog;
mod returned;

use crate::channel::{Numbers, ProgramMessage};
use crate::metrics_file::{MetricsFile, counters};
use crate::{Error, Job};
use returned::ReportedValues;
use std::collections::{BTreeSet, VecDeque};
use std::time::SystemTime;
use wallaby_contract::{Header, Occasion, Readings, Report, Source};
use wallaby_core::curve::Position;
use wallaby_core::spec::EPOCHS;
use wallaby_core::unit::Metrics;
use wallaby_printed::{Epochs, MetricReader, Options};

/// A trial that reports NaN more often before its first value has diverged.
const LEADING_NANS_MAX: u32 = 10;

#[derive(Debug)]
pub(crate) struct Reports {
    options: Options,
    /// Also takes the rows of `file`.
    channel: Epochs,
    file: Option<MetricsFile>,
    /// Set if the last message calls for a snapshot.
    pub(crate) occasion: Option<Occasion>,
    /// In a study of one epoch, the last values of an earlier process.
    inherited: Metrics,
    /// How many values of the objective have come, and when the last two did.
    count: u32,
    times: [SystemTime; 2],
    /// How many more reports without a finite objective are skipped, and the last such.
    nans_left: u32,
    skipped: Option<Metrics>,
    /// `None` for functions, and from the first report on.
    printed: Option<MetricReader>,
    /// In a study of one epoch: the same as if it had many, only for the curve.
    curve: Option<MetricReader>,
    /// In a study of one epoch: the values so far, which are only points of the curve.
    points: Vec<Report>,
    /// Reports of an earlier process, which come first.
    recovered: VecDeque<Report>,
    /// How many of the queued reports [`Self::take_unnoted`] has returned.
    noted: usize,
    /// Prints count only if the program exits without having used `wallaby.report`.
    expects_channel: bool,
    has_printed_epochs: bool,
    /// The process resumes after numbered epochs, and has printed no value yet. One without a number is then
    /// a summary, as the reader would have concluded from the earlier lines.
    expects_counter: bool,
    returned: Option<Metrics>,
    /// `None` for define-by-run functions, whose reports need not be the quantity that they return.
    reported: Option<ReportedValues>,
    is_pruned: bool,
    warnings: BTreeSet<String>,
    warned: BTreeSet<String>,
}

impl Reports {
    pub(crate) fn new(job: &Job<'_>, reads_output: bool, epochs: u32) -> Result<Self, Error> {
        let hosting = job.hosting;
        let options = Options {
            metrics: hosting.metrics.clone(),
            patterns: hosting.spec.iter().flat_map(|spec| spec.patterns.clone()).collect(),
            epochs,
            single_epoch: epochs <= 1 && hosting.progress().is_none(),
            resumes: job.resumes(),
            is_open: job.terms(false).is_open(epochs),
            searched_words: searched_words(job),
            trace: hosting.trace,
        };
        let printed = reads_output.then(|| MetricReader::new(options.clone()));
        let printed = printed.transpose().map_err(Error::Misread)?;
        let has_curve = reads_output && options.single_epoch && !hosting.hops_with_folder();
        let as_epochs = || Options {
            epochs: *EPOCHS.end(),
            single_epoch: false,
            is_open: true,
            trace: None,
            ..options.clone()
        };
        let curve = has_curve.then(as_epochs).and_then(|options| MetricReader::new(options).ok());
        Ok(Self {
            file: None,
            occasion: None,
            inherited: Metrics::new(),
            count: 0,
            times: [SystemTime::now(); 2],
            nans_left: LEADING_NANS_MAX,
            skipped: None,
            channel: Epochs::new(&options),
            printed,
            options,
            expects_channel: false,
            has_printed_epochs: false,
            expects_counter: false,
            curve,
            points: Vec::new(),
            recovered: VecDeque::new(),
            noted: 0,
            returned: None,
            reported: (!hosting.is_dynamic()).then(ReportedValues::default),
            is_pruned: false,
            warnings: BTreeSet::new(),
            warned: BTreeSet::new(),
        })
    }

    /// Called before the process starts, with the checkpoint that it resumes from.
    pub(crate) fn prepare(&mut self, resumed: Option<&Header>, file: Option<MetricsFile>) {
        if file.is_some() {
            (self.printed, self.curve, self.file) = (None, None, file);
            self.nans_left = u32::MAX;
        }
        if let Some(before) = resumed.filter(|it| it.reports > 0 || !it.pending.is_empty()) {
            self.nans_left = 0;
            if let Some(reported) = &mut self.reported {
                reported.is_partial = true;
            }
            self.expects_counter = before.is_numbered() && self.options.patterns.is_empty();
            self.inherited =
                if self.options.single_epoch { before.pending.clone() } else { Metrics::new() };
        }
    }

    /// Reads the new rows of `objective.file`. `exit` is whether the program has succeeded, once it has exited.
    pub(crate) fn read_file(&mut self, exit: Option<bool>) -> Result<(), Error> {
        let Some(file) = &mut self.file else { return Ok(()) };
        for row in file.read(exit, &mut self.warnings)? {
            self.options
                .trace
                .inspect(|trace| trace(&format!("objective.file: {}", serde_json::json!(row))));
            if self.options.single_epoch {
                self.note_value();
                self.points.push(report_of(row.clone(), Source::File));
            }
            self.channel.add(row);
        }
        Ok(())
    }

    fn note_value(&mut self) {
        (self.count, self.times) = (self.count + 1, [self.times[1], SystemTime::now()]);
    }

    /// When the last two values came; `None` for a program that evaluates only once.
    pub(crate) fn last_interval(&self) -> Option<[SystemTime; 2]> {
        (self.count > u32::from(self.options.single_epoch)).then_some(self.times)
    }

    /// What the process has given besides complete reports.
    pub(crate) fn readings(&mut self) -> Readings {
        let mut last = self.skipped.clone().unwrap_or_else(|| self.inherited.clone());
        last.extend(self.source().current.clone());
        Readings {
            last,
            line: self.source().line.clone(),
            calls: if self.options.single_epoch && self.uses_channel() { self.count } else { 0 },
            has_any: self.count > 0
                || self.returned.is_some()
                || self.is_pruned
                || self.printed_objective().is_some(),
            returned: self.returned.clone(),
            is_pruned: self.is_pruned,
        }
    }

    /// The new points of a study of one epoch.
    pub(crate) fn take_points(&mut self) -> Vec<Report> {
        if let Some(reader) = self.curve.as_mut().filter(|_| !self.expects_channel) {
            let epochs = &mut reader.findings_mut().epochs;
            self.points.extend(std::iter::from_fn(|| pop(epochs, Source::Print)));
        }
        std::mem::take(&mut self.points)
    }

    fn printed_objective(&self) -> Option<u64> {
        let current = &self.printed.as_ref()?.findings().epochs.current;
        current.get(self.options.metrics.first()?).map(|value| value.to_bits())
    }

    pub(crate) fn uses_channel(&self) -> bool {
        self.printed.is_none() && self.file.is_none()
    }

    pub(crate) fn add_line(&mut self, line: &str) -> Result<(), Error> {
        let before = self.printed_objective();
        for reader in [&mut self.printed, &mut self.curve].into_iter().flatten() {
            reader.add_line(line);
        }
        if self.options.single_epoch && !self.expects_channel && self.printed_objective() != before
        {
            self.note_value();
        }
        self.check_printed()
    }

    fn check_printed(&mut self) -> Result<(), Error> {
        let Some(reader) = self.printed.as_mut().filter(|_| !self.expects_channel) else {
            return Ok(());
        };
        reader.findings_mut().flush_trace();
        reader.findings().error.clone().map_or(Ok(()), |error| Err(Error::Misread(error)))
    }

    /// Returns a line for the log.
    pub(crate) fn add_message(&mut self, message: ProgramMessage) -> Result<String, Error> {
        let (source, metrics) = match message {
            ProgramMessage::Note(_) => return Ok(String::new()),
            ProgramMessage::Announce {} => {
                self.expects_channel = !self.has_printed_epochs;
                return Ok(String::new());
            }
            ProgramMessage::Checkpoint {} => {
                self.occasion = Some(Occasion::Request);
                return Ok(String::new());
            }
            ProgramMessage::Report(_) if self.file.is_some() => {
                self.warn("wallaby.report is ignored, since objective.file is set".to_owned());
                return Ok(String::new());
            }
            ProgramMessage::Pruned {} => {
                self.is_pruned = true;
                return Ok("pruned by the function\n".to_owned());
            }
            ProgramMessage::Suggest(_)
            | ProgramMessage::Peers {}
            | ProgramMessage::Attributes(_) => return Ok(String::new()),
            ProgramMessage::Report(_) if self.has_printed_epochs => {
                return Err(Error::Misread(
                    "a printed metric was counted as an epoch before the first `wallaby.report`; put \
                     `from wallaby import report` at the top of the script, so that prints are ignored".to_owned(),
                ));
            }
            ProgramMessage::Report(Numbers(metrics)) => {
                if !self.uses_channel() {
                    (self.printed, self.curve) = (None, None);
                    (self.count, self.noted) = (0, 0);
                }
                if self.options.single_epoch
                    && self.options.metrics.first().is_some_and(|name| metrics.contains_key(name))
                {
                    self.note_value();
                    self.occasion = Some(Occasion::Report);
                    self.points.push(report_of(metrics.clone(), Source::Call));
                }
                self.channel.add(metrics.clone());
                if let Some(reported) = &mut self.reported {
                    reported.add(&metrics, &self.options);
                }
                ("wallaby.report", metrics)
            }
            ProgramMessage::Returned(Numbers(metrics)) => {
                if let Some(reported) = &self.reported {
                    self.warnings.extend(reported.contradiction(&metrics, &self.options));
                }
                ("return", self.returned.insert(metrics).clone())
            }
        };
        let line = serde_json::json!(metrics).to_string();
        self.options.trace.inspect(|trace| trace(&format!("{source}: {line}")));
        Ok(line + "\n")
    }

    /// The program has exited successfully.
    pub(crate) fn finish(&mut self) -> Result<(), Error> {
        for reader in [&mut self.printed, &mut self.curve].into_iter().flatten() {
            reader.finish();
        }
        let is_late = std::mem::take(&mut self.expects_channel);
        if is_late
            && self.printed.as_ref().is_some_and(|reader| reader.findings().epochs.ready.len() > 1)
        {
            self.warn(
                "epochs were read only after the program exited, so none could be pruned: call \
                 `wallaby.report`, or do not import it"
                    .to_owned(),
            );
        }
        self.check_printed()
    }

    fn source(&mut self) -> &mut Epochs {
        match &mut self.printed {
            Some(reader) if !self.expects_channel => &mut reader.findings_mut().epochs,
            _ => &mut self.channel,
        }
    }

    /// Whether an epoch is only known to be over once the next has started.
    pub(crate) fn lags(&self) -> bool {
        self.has_lagging_prints() || self.file.as_ref().is_some_and(|file| file.lags)
    }

    /// The same for printed values. The program has then always begun to print a further one.
    pub(crate) fn has_lagging_prints(&self) -> bool {
        self.printed.as_ref().is_some_and(|reader| reader.findings().lags)
    }

    fn kind(&self) -> Source {
        match (&self.file, &self.printed) {
            (Some(_), _) => Source::File,
            (None, Some(_)) => Source::Print,
            (None, None) => Source::Call,
        }
    }

    /// How many reports have not been taken yet.
    pub(crate) fn queued(&mut self) -> usize {
        self.recovered.len() + self.source().ready.len()
    }

    pub(crate) fn has_next(&mut self) -> bool {
        self.queued() > 0
    }

    /// The next report. A study of one epoch has only [`Reports::readings`].
    pub(crate) fn next(&mut self) -> Option<Report> {
        if let Some(report) = self.recovered.pop_front() {
            self.nans_left = 0;
            return Some(report);
        }
        let kind = self.kind();
        let report = loop {
            let report = pop(self.source(), kind)?;
            self.noted = self.noted.saturating_sub(1);
            let expects_counter =
                std::mem::take(&mut self.expects_counter) && kind == Source::Print;
            if expects_counter && !report.position.is_known() {
                continue;
            }
            if self.nans_left == 0 || is_finite(&report.metrics, &self.options) {
                break report;
            }
            (self.nans_left, self.skipped) = (self.nans_left - 1, Some(report.metrics));
        };
        if self.skipped.take().is_some() {
            self.warn("reports of NaN or infinity before the first value were skipped, and count as no epoch".to_owned());
        }
        self.nans_left = 0;
        self.note_value();
        self.has_printed_epochs |= !self.uses_channel();
        Some(report)
    }

    /// The error for a program that has exited without this metric.
    pub(crate) fn explain_absence(&mut self, missing: &str) -> Error {
        if let Some(file) = &self.file {
            return Error::Misread(file.explain_absence(missing));
        }
        let Readings { mut last, returned, .. } = self.readings();
        last.extend(returned.unwrap_or_default());
        let found = last.into_keys().take(20).collect::<Vec<_>>().join(", ");
        let found = if found.is_empty() { "none" } else { &found };
        let hint = self.printed.as_ref().map(|reader| reader.hint(missing)).unwrap_or_default();
        Error::Failed(format!(
            "the program exited without reporting {missing:?}; metrics found: {found}{hint}"
        ))
    }

    pub(crate) fn warn(&mut self, warning: String) {
        self.warnings.insert(warning);
    }

    /// The warnings that have not been returned before.
    pub(crate) fn take_warnings(&mut self) -> Vec<String> {
        if let Some(name) = &self.channel.dropped {
            self.warn(format!(
                "{name:?} was reported separately from the objective and could not be assigned \
                 to an epoch; pass both to one `wallaby.report`"
            ));
        }
        let unpaired = self.source().unpaired.clone();
        self.warnings.extend(unpaired);
        let printed = self.printed.iter().flat_map(|reader| &reader.findings().warnings);
        self.warnings
            .iter()
            .chain(printed)
            .filter(|warning| self.warned.insert((*warning).clone()))
            .cloned()
            .collect()
    }
}

fn is_finite(metrics: &Metrics, options: &Options) -> bool {
    options.metrics.iter().all(|name| metrics.get(name).is_some_and(|value| value.is_finite()))
}

fn report_of(metrics: Metrics, source: Source) -> Report {
    let (position, time) = (counters(&metrics), Some(SystemTime::now()));
    Report { number: position.epoch, position, metrics, source, time, ..Report::default() }
}

fn queued_report(epochs: &Epochs, at: usize, source: Source) -> Option<Report> {
    let report = report_of(epochs.ready.get(at)?.clone(), source);
    let printed = *epochs.ready_counters.get(at)?;
    let Position { epoch, step } = report.position;
    let finite = |counter: Option<f64>| counter.filter(|it| it.is_finite());
    Some(Report {
        position: Position {
            epoch: finite(printed.epoch).or(epoch),
            step: finite(printed.step).or(step),
        },
        number: *epochs.numbers.get(at)?,
        line: epochs.lines.get(at)?.clone(),
        may_be_fold: printed.may_be_folds,
        ..report
    })
}

fn pop(epochs: &mut Epochs, source: Source) -> Option<Report> {
    let report = queued_report(epochs, 0, source)?;
    epochs.discard_first();
    Some(report)
}

/// The searched values that are text. A line that shows one reads differently in the next trial.
fn searched_words(job: &Job<'_>) -> Vec<String> {
    let mut words = Vec::new();
    for name in &job.hosting.parameters {
        let Some(value) = job.config.get(name) else { continue };
        words.push(value.to_string().trim_matches('"').to_owned());
    }
    words.retain(|word| word.contains(char::is_alphabetic));
    words
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Hosting;
    use wallaby_core::seed::Seed;
    use wallaby_core::value::Config;

    fn reports_after(log: &str, epochs: u32) -> Result<Reports, Error> {
        let hosting = Hosting { metrics: vec!["loss".to_owned()], ..Hosting::default() };
        let job = Job {
            config: &Config::default(),
            seed: Seed::of_study(1),
            hosting: &hosting,
            heartbeat: &|_| true,
        };
        let mut reports = Reports::new(&job, true, epochs)?;
        for line in log.lines() {
            reports.add_line(line)?;
        }
        reports.finish().map(|()| reports)
    }

    #[test]
    fn similar_lines_with_different_values_are_an_error() {
        let log = "all: loss: 2\ndog: loss: 1";
        assert!(matches!(reports_after(log, 1), Err(Error::Misread(_))));
    }

    #[test]
    fn a_printed_result_comes_with_its_line_and_a_reported_one_does_not() {
        let log = "epoch 1 loss: 2\nepoch 2 loss: 1\nbye";
        let mut reports = reports_after(log, 2).unwrap();
        for line in log.lines().take(2) {
            assert_eq!(reports.next().unwrap().line.unwrap(), line);
        }
        let mut reports = reports_after(log, 1).unwrap();
        assert_eq!(reports.readings().line.unwrap(), "epoch 2 loss: 1");

        let mut reports = reports_after(log, 1).unwrap();
        let report = Numbers([("loss".to_owned(), 3.0)].into());
        reports.add_message(ProgramMessage::Report(report)).unwrap();
        let readings = reports.readings();
        assert_eq!((readings.last["loss"], readings.line), (3.0, None));
    }
}

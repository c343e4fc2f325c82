//! `objective.file`: follows the file that a program writes its metrics to. Loggers append to such a
//! file or write it again, so each change is read in full and compared with the rows before.

mod events;
mod json;
mod rows;

use crate::private_directory::PREFIX;
use crate::workspace::{Workspace, open_no_follow};
use crate::{Error, Job, is_inside};
use glob::Pattern;
pub(crate) use rows::counters;
use rows::{Format, Rows, position};
use rustix::fs::CWD;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};
use wallaby_contract::Header;
use wallaby_core::unit::Metrics;

const FOLDER: &str = "$WALLABY_FOLDER/";
const TRIAL: &str = "{trial}";
const INTERVAL_MIN: Duration = Duration::from_millis(20);
/// How many files are searched for a metric that a program has not reported.
const CANDIDATES_MAX: usize = 50;

/// Checks the value of `objective.file`.
///
/// # Errors
/// What was expected instead.
pub fn check_metrics_file(path: &str) -> Result<(), String> {
    if !is_inside(path) || path.trim_start_matches(FOLDER).replace(TRIAL, "").contains(['{', '$']) {
        return Err("expected a path within $WALLABY_FOLDER or the working directory, such as \"out/{trial}/metrics.csv\"".to_owned());
    }
    Pattern::new(path)
        .map_err(|error| format!("expected a path or glob pattern: {}", error.msg))?;
    let expected = "expected a name that ends in .csv, .tsv, .json or .jsonl, or TensorBoard's \"**/*tfevents*\"";
    Format::of(Path::new(path)).map(drop).ok_or_else(|| expected.to_owned())
}

/// A node reads only what the program's own user has written.
pub(crate) fn open(path: &Path, user: Option<u32>) -> Option<(File, (u64, SystemTime))> {
    let file = File::from(open_no_follow(CWD, path).ok()?);
    let about = file
        .metadata()
        .ok()
        .filter(|it| it.is_file() && user.is_none_or(|user| it.uid() == user))?;
    Some((file, (about.len(), about.modified().ok()?)))
}

#[derive(Debug, Default)]
struct Followed {
    stamp: Option<(u64, SystemTime)>,
    rows: Vec<Metrics>,
    /// Its stamp before the process started, as long as it has only the rows from then.
    inherited: Option<(u64, SystemTime)>,
}

#[derive(Debug)]
pub(crate) struct MetricsFile {
    pattern: String,
    /// The checkpoint folder, and perhaps the working directory.
    roots: Vec<PathBuf>,
    /// Concurrent trials would write the same file in the working directory.
    is_shared: bool,
    is_resumed: bool,
    /// Each row is the next of several epochs.
    counts_rows: bool,
    /// The last row is the trial's result.
    is_single: bool,
    /// Rows need a rising step or epoch to be a curve.
    is_open: bool,
    required: Vec<String>,
    user: Option<u32>,
    files: BTreeMap<PathBuf, Followed>,
    /// The file that this process's rows come from.
    source: Option<PathBuf>,
    /// Rows that an earlier process has written after the last recorded one, and the last one's step.
    backlog: (Vec<Metrics>, Option<f64>),
    /// The step of the last row from TensorBoard, and the file that had it.
    last_event: Option<(f64, PathBuf)>,
    names: BTreeSet<String>,
    next_read: Instant,
    /// Rows have come in a batch, so the program may be ahead of them.
    pub(crate) lags: bool,
}

impl MetricsFile {
    /// Call it before the process starts.
    pub(crate) fn new(
        job: &Job<'_>,
        workspace: &Workspace,
        directory: &Path,
        resumed: Option<&Header>,
    ) -> Option<Self> {
        let hosting = job.hosting;
        let path = hosting.spec.as_ref()?.metrics_file.as_ref()?;
        let view =
            workspace.private.as_ref().map_or(directory.to_owned(), |it| it.files.root.clone());
        let mut file = Self {
            pattern: path.trim_start_matches(FOLDER).replace(TRIAL, &hosting.trial.to_string()),
            roots: [workspace.files()]
                .into_iter()
                .chain((!path.starts_with(FOLDER)).then_some(view))
                .collect(),
            is_shared: hosting.slots > 1 && workspace.private.is_none() && !path.contains(TRIAL),
            is_resumed: resumed.is_some(),
            counts_rows: hosting.progress().is_none() && hosting.epochs != Some(1),
            is_single: hosting.progress().is_none() && hosting.epochs == Some(1),
            is_open: !hosting.hops_with_folder()
                && hosting.epochs.is_some_and(|epochs| job.terms(false).is_open(epochs)),
            last_event: None,
            required: hosting.metrics.clone(),
            user: hosting.user,
            files: BTreeMap::new(),
            source: None,
            backlog: Default::default(),
            names: BTreeSet::new(),
            next_read: Instant::now(),
            lags: false,
        };
        // An overlay copies a file of the project, with its rows, once the trial appends to it.
        let originals =
            file.roots.get(1).filter(|it| *it != directory).into_iter().flat_map(|view| {
                let in_view = |it: PathBuf| Some((view.join(it.strip_prefix(directory).ok()?), it));
                file.paths_in(directory).into_iter().filter_map(in_view).collect::<Vec<_>>()
            });
        let all: Vec<_> =
            originals.chain(file.paths().into_iter().map(|it| (it.clone(), it))).collect();
        for (path, source) in all {
            // Restored files get their owner later. These rows are only compared, unless they are the trial's own.
            let Some((opened, stamp)) = open(&source, None) else { continue };
            let rows = Rows::read(&path, opened, &file.required, true)
                .map(|it| it.complete)
                .unwrap_or_default();
            file.files.insert(path, Followed { stamp: Some(stamp), rows, inherited: Some(stamp) });
        }
        if let Some(before) = resumed.filter(|_| job.resumes_latest() && hosting.epochs != Some(1))
        {
            file.catch_up(workspace, before);
        }
        Some(file)
    }

    fn catch_up(&mut self, workspace: &Workspace, before: &Header) {
        let mut last = position(&before.pending).or(position(&before.metrics));
        let own = workspace.list().0.into_keys();
        let own = own.filter_map(|name| self.files.get(&workspace.locate(&name)));
        for row in own.flat_map(|file| &file.rows) {
            if position(row) > last {
                last = position(row);
                self.backlog.0.push(row.clone());
                self.backlog.1 = last;
            }
        }
    }

    /// The rows that an earlier process has written after the last recorded one.
    pub(crate) fn take_backlog(&mut self) -> Vec<Metrics> {
        std::mem::take(&mut self.backlog).0
    }

    fn paths(&self) -> Vec<PathBuf> {
        self.roots.iter().flat_map(|root| self.paths_in(root)).collect()
    }

    fn paths_in(&self, root: &Path) -> Vec<PathBuf> {
        let pattern = format!("{}/{}", Pattern::escape(&root.to_string_lossy()), self.pattern);
        // A run folder in the project has the files of all trials.
        let is_in_run = |path: &PathBuf| {
            path.ancestors()
                .take_while(|it| *it != root)
                .any(|it| it.join("run.json").exists() && it.join("blobs").exists())
        };
        glob::glob(&pattern).into_iter().flatten().flatten().filter(|it| !is_in_run(it)).collect()
    }

    fn name(&self, path: &Path) -> String {
        self.roots
            .iter()
            .find_map(|root| path.strip_prefix(root).ok())
            .unwrap_or(path)
            .display()
            .to_string()
    }

    /// The new rows. `exit` is whether the program has succeeded, once it has exited. Until then,
    /// reading takes at most a twentieth of the time.
    pub(crate) fn read(
        &mut self,
        exit: Option<bool>,
        warnings: &mut BTreeSet<String>,
    ) -> Result<Vec<Metrics>, Error> {
        let (start, is_final) = (Instant::now(), exit == Some(true));
        let mut new = Vec::new();
        if start < self.next_read && exit.is_none() {
            return Ok(new);
        }
        for path in self.paths() {
            let name = self.name(&path);
            let mut rows = self
                .read_one(&path, is_final, warnings)
                .map_err(|why| Error::Misread(format!("objective.file: {name}: {why}")))?;
            if Format::of(&path) == Some(Format::Events) {
                rows.retain(|row| self.is_new_event(&path, row));
            }
            new.extend(
                rows.into_iter()
                    .filter(|row| self.backlog.1.is_none() || position(row) > self.backlog.1),
            );
        }
        // Until the program gets further, the files that it has started from may be torn.
        if is_final || !new.is_empty() {
            new.splice(..0, std::mem::take(&mut self.backlog.0));
        }
        self.lags |= new.len() > 1;
        self.next_read = start + (start.elapsed() * 20).max(INTERVAL_MIN);
        Ok(new)
    }

    /// Each rank may write the same steps to a file of its own. The first file to have a step counts.
    fn is_new_event(&mut self, path: &Path, row: &Metrics) -> bool {
        let step = position(row).unwrap_or_default();
        let is_new = self
            .last_event
            .as_ref()
            .is_none_or(|(last, file)| step > *last || file == path && self.files.len() == 1);
        if is_new {
            self.last_event = Some((step, path.to_owned()));
        }
        is_new
    }

    fn read_one(
        &mut self,
        path: &Path,
        is_final: bool,
        warnings: &mut BTreeSet<String>,
    ) -> Result<Vec<Metrics>, String> {
        let Some((opened, stamp)) = open(path, self.user) else { return Ok(Vec::new()) };
        let file = self.files.entry(path.to_owned()).or_default();
        if file.inherited == Some(stamp) || file.stamp.replace(stamp) == Some(stamp) && !is_final {
            return Ok(Vec::new());
        }
        let Rows { complete: rows, names, is_unordered, fold_column, unpaired, .. } =
            match Rows::read(path, opened, &self.required, is_final) {
                // It may be half written.
                Err(_) if !is_final && Format::of(path) == Some(Format::Json) => {
                    return Ok(Vec::new());
                }
                read => read?,
            };
        self.names.extend(names);
        warnings.extend(unpaired.filter(|_| !self.is_single));
        // A logger may add a column to all rows.
        let key = |row: &Metrics| {
            (
                position(row),
                self.required.iter().map(|name| row[name].to_bits()).collect::<Vec<_>>(),
            )
        };
        let mut known = rows.iter().zip(&file.rows).take_while(|(a, b)| key(a) == key(b)).count();
        if file.inherited.is_some() && !self.is_resumed && !file.rows.is_empty() {
            let is_rewritten = known < file.rows.len()
                || known == rows.len() && is_final
                || Format::of(path) == Some(Format::Json);
            if is_rewritten {
                (known, file.rows) = (0, Vec::new());
            } else if known < rows.len() {
                warnings.insert("objective.file had rows before the trial started, which were skipped; write it to $WALLABY_FOLDER".to_owned());
            }
        }
        // A file that is written again may round or drop its earlier rows.
        if let Some(last) = file
            .rows
            .last()
            .and_then(position)
            .filter(|_| known < file.rows.len() && file.inherited.is_none())
        {
            known += rows[known..]
                .iter()
                .take_while(|row| {
                    position(row).is_some_and(|it| it < last || it == last && rows.len() > 1)
                })
                .count();
        }
        let new = rows[known..].to_vec();
        if new.is_empty() {
            return Ok(new);
        }
        // With budget.epochs, the user has said that the rows are epochs.
        let needs_counter = self.is_single || self.is_open;
        if let Some(name) = fold_column.filter(|_| needs_counter) {
            return Err(format!(
                "it has a row for each {name}, expected one result or rows with a rising step or epoch; write \
                 only their mean"
            ));
        }
        if self.is_single && rows.len() > 1 && rows.iter().all(|row| position(row).is_none()) {
            warnings.insert("objective.file has several rows without a step or epoch, which may be folds or splits, and the \
                last one counts; if they are epochs, number them or set budget.epochs".to_owned());
        }
        let is_numbered = self.is_open && rows.iter().all(|row| position(row).is_some());
        if self.counts_rows && !is_numbered && rows.len() == 1 && !file.rows.is_empty() {
            warnings.insert("objective.file is overwritten with each value, so one that is repeated or soon replaced goes unnoticed \
                and shifts the later epochs; append rows, or write a step and set budget.progress".to_owned());
        }
        if is_unordered && !self.is_resumed && !self.is_open {
            warnings.insert("the step or epoch in objective.file does not rise with each row, so its rows may be folds or splits".to_owned());
        }
        (file.rows, file.inherited) = (rows, None);
        self.check_source(path).map(|()| new)
    }

    fn check_source(&mut self, path: &Path) -> Result<(), String> {
        if self.is_shared && !path.starts_with(&self.roots[0]) {
            return Err("concurrent trials share this file; write it to $WALLABY_FOLDER or to a path with {trial}, or remove \
                code.working_directory = \"shared\"".to_owned());
        }
        // A TensorBoard run is all event files of a folder.
        let source =
            path.parent().filter(|_| Format::of(path) == Some(Format::Events)).unwrap_or(path);
        match self.source.replace(source.to_owned()) {
            Some(other) if other != source => Err(format!(
                "{} has the metric too, expected a pattern that matches only one of them",
                self.name(&other)
            )),
            _ => Ok(()),
        }
    }

    pub(crate) fn explain_absence(&self, metric: &str) -> String {
        let pattern = &self.pattern;
        if self.names.is_empty() {
            return format!(
                "objective.file: the program wrote no metrics to {pattern}, in $WALLABY_FOLDER or its working directory"
            );
        }
        let names: Vec<&str> = self.names.iter().take(30).map(String::as_str).collect();
        format!(
            "objective.file: {pattern} has no new row with {metric:?}; set objective.metric to one of: {}",
            names.join(", ")
        )
    }
}

/// Advice for a program that has reported no metric, but has written it to a file.
pub(crate) fn suggestion(job: &Job<'_>, workspace: &Workspace) -> Option<String> {
    let hosting = job.hosting;
    let trial = hosting.trial.to_string();
    let general = |name: &str| {
        name.split('/')
            .map(|part| if part == trial { TRIAL } else { part })
            .collect::<Vec<_>>()
            .join("/")
    };
    let all = workspace.list().0.into_keys().map(|name| {
        let in_project = name.strip_prefix(PREFIX).and_then(|it| it.strip_prefix('/'));
        (in_project.map_or_else(|| name.clone(), general), workspace.locate(&name))
    });
    let has_metric = |path: &Path| {
        let rows = open(path, hosting.user)
            .and_then(|(file, _)| Rows::read(path, file, &hosting.metrics, true).ok());
        rows.is_some_and(|rows| !rows.complete.is_empty())
    };
    let candidates = all.filter(|(_, path)| Format::of(path).is_some()).take(CANDIDATES_MAX);
    let pattern = |name: String| match name.split_once("tfevents") {
        Some((start, _)) => format!("{start}tfevents*"),
        None => name,
    };
    let mut found: Vec<String> =
        candidates.filter(|it| has_metric(&it.1)).map(|it| pattern(it.0)).collect();
    // Keras writes the same tags to `train` and `validation`.
    found.sort_by_key(|name| (!is_validation(name), name.clone()));
    found.dedup();
    Some(match found.as_slice() {
        [] => return None,
        [only] => format!("the metric is only in {only}: set objective.file = {only:?}"),
        [first, ..] if is_validation(first) => {
            format!("the metric is in {}: set objective.file = {first:?}", found.join(" and "))
        }
        _ => format!(
            "the metric is in {}: set objective.file to the one from validation",
            found.join(" and ")
        ),
    })
}

fn is_validation(path: &str) -> bool {
    let mut words = path.split(['/', '_', '-', '.']);
    words.any(|word| ["val", "valid", "validation", "eval", "dev"].contains(&word))
}

/// Reads `bytes` as a file of metrics of this name, for fuzzing. Returns the rows that have `metric`.
///
/// # Errors
/// It cannot be read unambiguously.
pub fn read_metrics_file(name: &str, bytes: &[u8], metric: &str) -> Result<Vec<Metrics>, String> {
    let mut rows = Rows::new(&[metric.to_owned()]);
    if let Some(format) = Format::of(Path::new(name)) {
        rows.parse(format, std::io::Cursor::new(bytes), bytes.len() as u64, true)?;
    }
    Ok(rows.complete)
}

//! One table of the file: gives access to its fields, and reports unknown keys.

use super::field::Field;
use super::sink::DiagnosticSink;
use super::synonyms;
use super::tree::{NodeValue, Origin, Table, TreeNode};
use crate::format::nearest;

static EMPTY: Table = Table::new();

/// A file's sections, each with its keys and their descriptions.
pub type Sections = &'static [(&'static str, &'static [(&'static str, &'static str)])];

/// The sections of a study file. `model` and `search.space` also accept parameter names.
pub const SECTIONS: Sections = &[
    (
        "study",
        &[
            ("name", "The study's name; default: the name of its data, or else of the study file"),
            ("seed", "The random seed from which all others are derived"),
        ],
    ),
    (
        "data",
        &[
            (
                "path",
                "A file, a glob such as `data/*.csv`, a folder or a URL; required, except for a command or function",
            ),
            ("folder", "The base of relative data paths; default: the folder of the study file"),
            (
                "target",
                "The target column, by name or 0-based index; -1 is the last column. A list of \
                 columns implies `raw`",
            ),
            ("raw", "Pass the table to a class as it is, without scaling or encoding"),
            ("weight", "With `raw`: the column of sample weights"),
            ("task", "The task; default: inferred from the target"),
            (
                "positive",
                "The positive class for binary `precision`, `recall` and `f1`; default: the last \
                 in sort order, such as `1`, `true` or `yes`",
            ),
            ("validation", "The validation set: a fraction of the rows, or a file; default: 0.2"),
            (
                "folds",
                "Cross-validate over so many folds instead: stratified, or by `group`, or by `time`",
            ),
            (
                "test",
                "The test set, likewise. The search never sees it; the best model is evaluated on \
                 it once",
            ),
            ("split", "A column that assigns each row to `train`, `validation` or `test`"),
            (
                "time",
                "A column that orders the rows for a chronological split: the latest are held out",
            ),
            (
                "group",
                "A column for a grouped split: rows with the same value stay on the same side",
            ),
            ("leave_out", "Columns to exclude"),
            ("kinds", "Overrides of inferred column types: number, category or date"),
            (
                "missing",
                "Missing-value markers besides empty cells and defaults such as `NA`; `[]` \
                 disables the default markers",
            ),
            (
                "present",
                "Default missing-value markers to treat as ordinary values, such as `None`",
            ),
            (
                "rare",
                "The minimum count of a category in the training rows; rarer ones count as \
                 unknown. Default: 1 % of those rows, within 2 to 10",
            ),
            (
                "scaling",
                "Scaling of numeric columns: one method, or a table of methods by column; \
                 default: `deviation` (z-score)",
            ),
            (
                "standardize",
                "Alias: `true` is `scaling = \"deviation\"`, `false` is `scaling = \"none\"`",
            ),
            ("window", "Time series: the number of time steps per example; default: 1"),
            ("horizon", "Time series: the forecast horizon, in steps after an example's last step"),
            ("size", "The height and width to which images are resized"),
            (
                "partitions",
                "Number of partitions of the training rows; default: 8, fewer for small data and more for large",
            ),
            (
                "partitions_per_epoch",
                "Shortens an epoch to this many partitions, so that trials are validated and pruned \
                 within a pass over the data; default: all",
            ),
            (
                "shuffle_partitions",
                "`false` visits the partitions in the same cycle in every epoch, which needs \
                 the fewest hops; default: `true`",
            ),
            (
                "format",
                "The file format, or `files` to pass the files to your code unopened, as shards; \
                 default: detected from the name or content",
            ),
            (
                "replicas",
                "With `files` or `raw`: the copies of each partition on a cluster; default: 1 for \
                 shards that are on its nodes already or in S3, else `cluster.replicas`",
            ),
            (
                "visits",
                "With `files`: `auto` groups the shards by node, so that a trial hops once for each node; a \
                 number sets the visits in an epoch. Default: `auto`, unless `partitions` is set",
            ),
            (
                "validation_max",
                "With `files`: the most bytes that a fraction holds out for validation, in whole shards and at \
                 least one; default: `1GB`, unless `validation` or `partitions` is set",
            ),
            (
                "companions",
                "With `files`: the suffixes of files that go beside each shard, such as `.idx`",
            ),
            ("header", "Whether the first line is a header; default: inferred"),
            ("delimiter", "The field delimiter; default: inferred"),
            ("quoting", "`false` reads double quotes as ordinary characters; default: `true`"),
            (
                "pad_rows",
                "`true` reads the cells that a short row lacks as missing; default: `false`",
            ),
            (
                "encoding",
                "The encoding of text that is not UTF-8, such as `windows-1252`; default: guessed, with a warning",
            ),
            ("sheet", "The sheet of an xlsx workbook; default: the first that has the target"),
            ("decimal", "The decimal mark of numbers such as `1.234`; default: inferred"),
            ("dates", "A `strftime` format such as `%d/%m/%Y`, or a list; default: inferred"),
        ],
    ),
    (
        "model",
        &[(
            "family",
            "The model family, a list of them, or `auto` to choose from the data; default: mlp",
        )],
    ),
    (
        "search",
        &[
            ("sampler", "The search algorithm that proposes configurations"),
            ("policy", "The early-stopping policy (pruner, scheduler); a table sets its options"),
            ("patience", "Stop a trial after this many epochs without improvement"),
            (
                "concurrency",
                "The most trials that run at once, also on a cluster; default: up to twice the slots",
            ),
            ("space", "The hyperparameter search space, or `dynamic` if model.function defines it"),
            ("constraints", "Constraints on hyperparameters that every configuration must satisfy"),
            (
                "mutable",
                "For PBT and PB2 on your own code: the hyperparameters that may change during \
                 training; default: all real-valued ranges",
            ),
            (
                "first",
                "Configurations to try first, such as `[{ lr = 0.003 }]`. Omitted hyperparameters are sampled, and the trials can be pruned",
            ),
            (
                "known",
                "Warm start from the results of earlier runs, such as `runs/digits-1`, or of \
                 trial tables",
            ),
            (
                "order",
                "`named`: each decision uses a fixed set of earlier results, so the search is \
                 deterministic; `arrival`: it uses whichever results have arrived, and is the default with \
                 `asha`, or with a time budget and no `search.lag`",
            ),
            (
                "lag",
                "How many of the latest trials an adaptive sampler does not wait for, or `slots` to keep \
                 all slots busy; default: 11 for 20 `budget.trainings`, else 3, or a sixteenth of the trials, and at least 8 with `auto`, `halving` or `hyperband`",
            ),
            (
                "lag_rule",
                "`growing`: the lag is at least an eighth of the trial's number, and proposals wait for \
                 the whole initial design; default: `growing` unless `lag` is set",
            ),
        ],
    ),
    (
        "objective",
        &[
            (
                "metric",
                "The metric that ranks trials; default: accuracy, or loss for regression. With a \
                 list, the first ranks them and the Pareto front is shown too",
            ),
            ("direction", "The direction of optimisation; default: inferred from the metric"),
            ("limits", "Constraints on metrics that a feasible trial must satisfy"),
            (
                "epoch",
                "Which epoch ranks a trial; default: a function's return value, else the best epoch",
            ),
            (
                "pattern",
                "Reads a command's metric from the first group of a regular expression; a list has one per metric",
            ),
            (
                "file",
                "Reads a program's metrics from this CSV, JSON, JSON Lines or TensorBoard file, in `$WALLABY_FOLDER` or the working directory",
            ),
            (
                "keep",
                "How many top trials keep the checkpoint of their best epoch; default: 3 for your own code, 1 for built-in models, or four times `average` for an ensemble",
            ),
            (
                "average",
                "`predict` and the test score average up to so many top trials; default: 1",
            ),
        ],
    ),
    (
        "budget",
        &[
            (
                "trials",
                "Number of trials, including pruned and failed ones; without it, a grid search runs every point",
            ),
            (
                "trainings",
                "The total training, as a number of full-length trials. A pruned trial uses only a part of one, so more trials run; default: 20, or 10,000 with a time limit, unless `trials` or another policy than `auto` is set",
            ),
            (
                "repeats",
                "How many of the budget's trials repeat the top configurations on new seeds, to choose the \
                 winner by its mean and report an interval; default: none",
            ),
            (
                "node_failures",
                "A trial fails once it has lost its node this many times without a new checkpoint; default: 16",
            ),
            (
                "epochs",
                "Epochs per trial, unless it is stopped early; default: 10. For a command or function without `[data]`, the default is `\"any\"`, which leaves the length to the code",
            ),
            (
                "progress",
                "Measures a command or function by its own counter, as in `{ name = \"step\", every = 500, total = 10000 }`; default: by its number of reports",
            ),
            (
                "wall_clock",
                "The study's wall-clock time limit, excluding interruptions; default: no limit",
            ),
            ("compute", "The limit on compute time, summed over all units; default: no limit"),
            ("target", "Stop the study when a trial reaches this value of the metric"),
            (
                "stall",
                "How long a trial may make no progress before it is killed and retried; at most a day. A hang that uses CPU, as on a GPU, may need `trial_timeout`",
            ),
            ("trial_timeout", "A trial fails once it has trained for this long; default: no limit"),
            (
                "grace_period",
                "The time that a command or function has to save, between SIGTERM and SIGKILL; default: 10s",
            ),
        ],
    ),
    (
        "resources",
        &[
            (
                "gpus",
                "GPUs per trial of your own code; 0.25 runs four trials on each GPU; default: 1 if there are any, or an equal share for each slot if the number of slots is set",
            ),
            ("cpus", "CPU cores reserved per trial, and its number of threads"),
            ("memory", "Memory reserved per trial"),
            ("labels", "The labels that a cluster's nodes must have, such as `{ gpu = \"A100\" }`"),
        ],
    ),
    (
        "code",
        &[
            ("include", "Files to send and track besides the defaults"),
            ("exclude", "Files never to send or track"),
            (
                "snapshot",
                "Run locally from a copy of the project, as on a cluster, so that it can be edited meanwhile",
            ),
            (
                "working_directory",
                "Whether each trial writes to a private view of the project, the default, or all share it",
            ),
        ],
    ),
    (
        "run",
        &[
            (
                "slots",
                "How many trials train at once in a local run; default: one per CPU core. On GPUs, it is as many as `resources.gpus` allows for your own code, and up to four per GPU for built-in networks",
            ),
            (
                "device",
                "The training device: the CPU, GPUs through WebGPU or CUDA, or `auto` for the \
                 best available, which is the default for built-in networks; on a cluster, built-in models use only nodes with the device that you name",
            ),
            ("order", "The order in which a trial visits the partitions"),
            (
                "numerics",
                "`mixed` runs built-in models on all nodes of a cluster, whatever their CPU or GPU; \
                 results are then not bit-reproducible",
            ),
            (
                "preemptible",
                "Whether a command or function gives up a cluster's slots above its share: `true` if it \
                 resumes, or \"auto\" to observe that; default: `true` if you set `model.resumes`, else \"auto\"",
            ),
            (
                "speculative",
                "Whether an unusually slow unit also starts on a second node of a cluster",
            ),
            (
                "memory",
                "The run's memory limit; default: 3/4 of the container's or machine's memory",
            ),
            (
                "tensorboard",
                "Whether to write TensorBoard event files to the run folder during the run",
            ),
            (
                "mirror",
                "Keeps a copy of a local run, from which the same command continues on a new machine",
            ),
            ("notice", "The cloud whose preemption notice pauses a local run, as SIGTERM does"),
            (
                "webhook",
                "A URL, such as a chat webhook, that receives a POST when the run ends, pauses or \
                 fails",
            ),
        ],
    ),
];

/// A table with its dotted key. A missing or invalid table reads as empty.
pub(crate) struct Section<'a> {
    pub(crate) key: String,
    origin: Origin,
    pub(crate) table: &'a Table,
    /// The table itself was reported as invalid, so its missing keys are not reported.
    is_invalid: bool,
}

impl<'a> Section<'a> {
    /// The top-level section `name`.
    pub(crate) fn of(root: &'a Table, name: &str, report: &mut DiagnosticSink) -> Self {
        match root.get(name) {
            Some(node) => Self::from_field(&Field { key: name.to_owned(), node }, report),
            None => {
                let key = name.to_owned();
                let origin = Origin::File;
                Self { key, origin, table: &EMPTY, is_invalid: false }
            }
        }
    }

    /// The table in `field`. Reports an error if it is not a table.
    pub(crate) fn from_field(field: &Field<'a>, report: &mut DiagnosticSink) -> Self {
        let key = field.key.clone();
        let origin = field.node.origin;
        match &field.node.content {
            NodeValue::Table(table) => Self { key, origin, table, is_invalid: false },
            _ => {
                field.reject("expected a table", report);
                Self { key, origin, table: &EMPTY, is_invalid: true }
            }
        }
    }

    pub(crate) fn get(&self, key: &str) -> Option<Field<'a>> {
        self.table.get(key).map(|node| self.field(key, node))
    }

    /// The value of `key`. Reports an error if it is missing.
    pub(crate) fn require(
        &self,
        key: &str,
        expected: &str,
        report: &mut DiagnosticSink,
    ) -> Option<Field<'a>> {
        let field = self.get(key);
        if field.is_none() && !self.is_invalid {
            let problem = format!("missing, expected {expected}");
            report.add(self.origin, &format!("{}.{key}", self.key), None, problem, None);
        }
        field
    }

    pub(crate) fn fields(&self) -> impl Iterator<Item = (&'a str, Field<'a>)> {
        self.table.iter().map(|(key, node)| (key.as_str(), self.field(key, node)))
    }

    /// Reports every key that is not among `known`.
    pub(crate) fn reject_keys_except(&self, known: &[&str], report: &mut DiagnosticSink) {
        for (key, field) in self.fields().filter(|(key, _)| !known.contains(key)) {
            report_unknown_key(key, &field, known, report);
        }
    }

    /// Reports every key that is not declared for this section.
    pub(crate) fn reject_unknown_keys(&self, report: &mut DiagnosticSink) {
        let section = report.sections.iter().find(|(name, _)| *name == self.key);
        let keys = section.into_iter().flat_map(|(_, keys)| *keys).map(|(key, _)| *key);
        self.reject_keys_except(&keys.collect::<Vec<_>>(), report);
    }

    fn field(&self, key: &str, node: &'a TreeNode) -> Field<'a> {
        Field { key: format!("{}.{key}", self.key), node }
    }
}

/// Reports every top-level key that is not a section.
pub(crate) fn reject_unknown_sections(root: &Table, report: &mut DiagnosticSink) {
    let known: Vec<&str> = report.sections.iter().map(|(name, _)| *name).collect();
    for (key, node) in root.iter().filter(|(key, _)| !known.contains(&key.as_str())) {
        report_unknown_key(key, &Field { key: key.clone(), node }, &known, report);
    }
}

/// Reports `key` as unknown, and suggests a similar key or the section that has it.
pub(crate) fn report_unknown_key(
    key: &str,
    field: &Field<'_>,
    known: &[&str],
    report: &mut DiagnosticSink,
) {
    let is_in_file = |name: &&str| {
        name.split_once('.')
            .is_none_or(|(section, _)| report.sections.iter().any(|(name, _)| *name == section))
    };
    let synonym = synonyms::lookup(key, known.iter().copied()).filter(is_in_file);
    let near = synonym.or_else(|| nearest(key, known.iter().copied())).map(str::to_owned);
    let hint = near.or_else(|| qualified_key(key, report.sections)).map(|key| format!("`{key}`"));
    let problem = match hint {
        Some(_) => "unknown key".to_owned(),
        None => format!("unknown key, expected one of {}", known.join(", ")),
    };
    report.add_about_key(field, problem, hint);
}

/// The dotted key in the section that declares exactly this name.
fn qualified_key(key: &str, sections: Sections) -> Option<String> {
    let section = sections.iter().find(|(_, keys)| keys.iter().any(|(name, _)| *name == key));
    section.map(|(section, _)| format!("{section}.{key}"))
}

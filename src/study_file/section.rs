//! A table of the file: hands out its fields, and reports keys that it does not have.

use super::field::Field;
use super::nearest::nearest;
use super::node::{Content, Node, Origin, Table};
use super::report::Report;

static EMPTY: Table = Table::new();

/// The sections of a file; of each key its name and what it is for.
pub type Sections = &'static [(&'static str, &'static [(&'static str, &'static str)])];

/// Those of a study file. `model` and `search.space` take the names of parameters besides.
pub const SECTIONS: Sections = &[
    (
        "study",
        &[
            ("name", "The name of the study; if absent, that of its data"),
            ("seed", "All random numbers follow from it"),
        ],
    ),
    (
        "data",
        &[
            ("path", "A file, a pattern such as `data/*.csv`, a folder or an address"),
            ("folder", "The base of relative data paths; default: the folder of the study file"),
            ("target", "The column to predict; numbers count from 0, and -1 is the last column"),
            ("task", "What to learn; if absent, this follows from the target"),
            (
                "positive",
                "The class of two that `precision`, `recall` and `f1` are about; if absent, the last in \
                 order, such as `1`, `true` or `yes`",
            ),
            (
                "validation",
                "The share of the rows that models are compared by (0.2 if absent), or a file of them",
            ),
            (
                "test",
                "The same for rows that no search sees: the best model is scored by them once",
            ),
            ("split", "A column that says `train`, `validation` or `test` of each row"),
            ("time", "A column by which rows are ordered: the latest are held back"),
            ("group", "A column: rows in which it is the same are not parted"),
            ("leave_out", "Columns that are not used"),
            ("kinds", "What columns are, if not what they look like: number, category or date"),
            (
                "missing",
                "What stands for a missing cell, beside an empty one and words such as `NA`; `[]` takes these as they are",
            ),
            (
                "present",
                "Words that stand for themselves though they are among those, such as `None`",
            ),
            (
                "rare",
                "A word that comes up less often in the training rows counts as unknown; if absent, 2 to 10 times",
            ),
            (
                "scaling",
                "How numbers are scaled: one word (`deviation` if absent), or a table with a word for each column",
            ),
            (
                "standardize",
                "Alias: `true` is `scaling = \"deviation\"`, `false` is `scaling = \"none\"`",
            ),
            ("window", "How many steps of a series an example has; 1 if absent"),
            ("horizon", "How many steps after its last one the target of an example lies"),
            ("size", "Height and width to which images are brought"),
            (
                "partitions",
                "How many partitions the training rows are cut into; if absent, 8, or more for large data",
            ),
            ("format", "The format; if absent, it is seen from the name or the content"),
            ("header", "Whether the first line names the columns; if absent, this is noticed"),
            ("delimiter", "The character between two cells; if absent, it is noticed"),
            ("quoting", "`false` reads double quotes as ordinary characters; default: `true`"),
            (
                "encoding",
                "The encoding of text that is not UTF-8, such as `windows-1252`; default: guessed, with a warning",
            ),
            ("sheet", "The sheet of an xlsx workbook; default: the first that has the target"),
            ("decimal", "The decimal mark of numbers such as `1.234`; default: inferred"),
            ("dates", "A `strftime` format such as `%d/%m/%Y`, or a list; default: inferred"),
        ],
    ),
    ("model", &[("family", "The kind of model")]),
    (
        "search",
        &[
            ("sampler", "How configurations are chosen"),
            ("policy", "Which trials are stopped early; a table changes its settings"),
            ("patience", "A trial ends that has not improved for so many epochs"),
            ("concurrency", "How many trials are under way at once; if absent, twice the slots"),
            ("space", "The parameters to search"),
            ("constraints", "Comparisons that every configuration satisfies"),
            ("first", "Configurations to try first; what they lack is chosen"),
            (
                "known",
                "Runs, such as `runs/digits-1`, or tables of trials: what came of them is known from \
                 the beginning",
            ),
            (
                "order",
                "`named`: decisions rest on results that a rule names beforehand, so that equal \
                 studies end equally; `arrival`: on whatever has arrived",
            ),
            ("lag", "How many of the newest trials a sampler does not wait for"),
        ],
    ),
    (
        "objective",
        &[
            (
                "metric",
                "What ranks the trials; if absent, accuracy, or loss for a regression. Of a list, \
                 the first ranks, and the best trials in all of them are shown besides",
            ),
            ("direction", "What is better; if absent, this follows from the metric"),
            ("limits", "Comparisons that the metrics of a usable model satisfy"),
            (
                "epoch",
                "Which epoch ranks a trial; default: a function's return value, else the best epoch",
            ),
            (
                "pattern",
                "Reads a command's metric from the first group of a regular expression; a list has one per metric",
            ),
            (
                "keep",
                "How many top trials keep their best checkpoint; default: 3 for your own code, else 1",
            ),
        ],
    ),
    (
        "budget",
        &[
            ("trials", "How many trials; a grid without it runs every point"),
            ("epochs", "How many epochs a trial runs if it is not stopped"),
            (
                "wall_clock",
                "When the study ends at the latest; if absent, there is no limit. Interruptions \
                 do not count",
            ),
            ("compute", "The same, for the time that all units took together"),
            ("target", "The study ends when a trial reaches this value of the metric"),
            ("stall", "How long a unit may make no progress before it is given up, at most a day"),
            ("trial_timeout", "A trial fails once it has trained for this long; default: no limit"),
            (
                "grace_period",
                "The time between SIGTERM and SIGKILL for a command or function; default: 10s",
            ),
        ],
    ),
    (
        "resources",
        &[
            (
                "gpus",
                "GPUs per trial of your own code; default: 1 if there are any, or an equal share of explicit slots",
            ),
            ("cpus", "CPU cores reserved per trial, and its number of threads"),
            ("memory", "Memory reserved per trial"),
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
        ],
    ),
    (
        "run",
        &[
            ("slots", "How many units run at once; if absent, one for each core or graphics card"),
            (
                "device",
                "What computes: the processor, graphics cards through WebGPU or CUDA, or `auto`, the best there is",
            ),
            ("order", "In which order a trial visits the partitions"),
            (
                "memory",
                "How much memory the run may take; if absent, 3/4 of what its container or its machine has",
            ),
            ("tensorboard", "Whether the run folder gets files for TensorBoard as the run goes on"),
            (
                "webhook",
                "An address that is told by POST when the run ends, pauses or fails, such as one of a chat",
            ),
        ],
    ),
];

/// A table under its dotted key; an absent or a wrong one reads as empty.
pub(crate) struct Section<'a> {
    pub(crate) key: String,
    origin: Origin,
    pub(crate) table: &'a Table,
    /// The table itself has been reported: that its keys are missing is no news.
    broken: bool,
}

impl<'a> Section<'a> {
    /// The section `name` of the file.
    pub(crate) fn of(root: &'a Table, name: &str, report: &mut Report) -> Self {
        match root.get(name) {
            Some(node) => Self::inside(&Field { key: name.to_owned(), node }, report),
            None => {
                let (key, origin) = (name.to_owned(), Origin::File);
                Self { key, origin, table: &EMPTY, broken: false }
            }
        }
    }

    /// The table that `field` should be.
    pub(crate) fn inside(field: &Field<'a>, report: &mut Report) -> Self {
        let (key, origin) = (field.key.clone(), field.node.origin);
        match &field.node.content {
            Content::Table(table) => Self { key, origin, table, broken: false },
            _ => {
                field.wrong("expected a table", report);
                Self { key, origin, table: &EMPTY, broken: true }
            }
        }
    }

    /// The value of `key`, if it is given.
    pub(crate) fn get(&self, key: &str) -> Option<Field<'a>> {
        self.table.get(key).map(|node| self.field(key, node))
    }

    /// The value of `key`; reported if it is not given.
    pub(crate) fn require(
        &self,
        key: &str,
        expected: &str,
        report: &mut Report,
    ) -> Option<Field<'a>> {
        let field = self.get(key);
        if field.is_none() && !self.broken {
            let problem = format!("missing, expected {expected}");
            report.add(self.origin, &format!("{}.{key}", self.key), None, problem, None);
        }
        field
    }

    /// All keys with their values.
    pub(crate) fn fields(&self) -> impl Iterator<Item = (&'a str, Field<'a>)> {
        self.table.iter().map(|(key, node)| (key.as_str(), self.field(key, node)))
    }

    /// Reports every key that is not among `known`.
    pub(crate) fn refuse_others(&self, known: &[&str], report: &mut Report) {
        for (key, field) in self.fields().filter(|(key, _)| !known.contains(key)) {
            refuse(key, &field, known, report);
        }
    }

    /// Reports every key that this section of the file does not have.
    pub(crate) fn refuse_unknown(&self, report: &mut Report) {
        let section = report.sections.iter().find(|(name, _)| *name == self.key);
        let keys = section.into_iter().flat_map(|(_, keys)| *keys).map(|(key, _)| *key);
        self.refuse_others(&keys.collect::<Vec<_>>(), report);
    }

    fn field(&self, key: &str, node: &'a Node) -> Field<'a> {
        Field { key: format!("{}.{key}", self.key), node }
    }
}

/// Reports every key of the file that is no section.
pub(crate) fn refuse_other_sections(root: &Table, report: &mut Report) {
    let known: Vec<&str> = report.sections.iter().map(|(name, _)| *name).collect();
    for (key, node) in root.iter().filter(|(key, _)| !known.contains(&key.as_str())) {
        refuse(key, &Field { key: key.clone(), node }, &known, report);
    }
}

/// Reports `key` as unknown, with the known key or the section that was likely meant.
pub(crate) fn refuse(key: &str, field: &Field<'_>, known: &[&str], report: &mut Report) {
    let near = nearest(key, known.iter().copied()).map(str::to_owned);
    let hint = near.or_else(|| home_of(key, report.sections)).map(|key| format!("`{key}`"));
    let problem = match hint {
        Some(_) => "unknown key".to_owned(),
        None => format!("unknown key, expected one of {}", known.join(", ")),
    };
    field.wrong_with_hint(problem, hint, report);
}

/// Where a key of that very name belongs.
fn home_of(key: &str, sections: Sections) -> Option<String> {
    let home = sections.iter().find(|(_, keys)| keys.iter().any(|(name, _)| *name == key));
    home.map(|(section, _)| format!("{section}.{key}"))
}

//! The keys for users' own code: `[resources]`, `[code]`, and some of `[objective]` and `[budget]`.

use super::budget_section::duration;
use super::field::{EnumNames, Field, enum_name};
use super::memory_size::memory_bytes;
use super::model_section::ModelSection;
use super::overrides::table_at;
use super::section::Section;
use super::sink::DiagnosticSink;
use super::tree::{NodeValue, Table};
use serde_json::{Map, Value as Json, json};
use wallaby_core::program::{ProgramSpec, ProgressAxis};
use wallaby_core::resources::{Request, WHOLE_GPU};
use wallaby_core::workload::ProgramKind;
use wallaby_printed::Pattern;
use wallaby_programs::project::Rules;

const COUNT_MAX: u32 = 4096;
const GRACE_SECONDS_MAX: u64 = 3600;

/// The values of `code.working_directory`.
const DIRECTORIES: &EnumNames<bool> = &[("shared", false), ("private", true)];

/// How a study's program runs.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ProgramSections {
    /// `None` for a user's Rust family that starts a program of another kind.
    pub(crate) kind: Option<ProgramKind>,
    pub(crate) spec: ProgramSpec,
    pub(crate) rules: Rules,
    pub(crate) snapshot: bool,
}

/// `None` for built-in models, which take none of these keys.
pub(super) fn check(
    root: &Table,
    model: &ModelSection<'_>,
    progress: Option<ProgressAxis>,
    report: &mut DiagnosticSink,
) -> Option<ProgramSections> {
    for name in ["resources", "code"] {
        Section::of(root, name, report).reject_unknown_keys(report);
    }
    let (setting, kind) = (model.program(), model.program_kind());
    let function_hops = kind.is_some_and(ProgramKind::hops_with_folder);
    if function_hops && let Some(field) = Section::of(root, "data", report).get("test") {
        field.reject_key(
            format!(
                "a {} is not tested: evaluate the files in best/files yourself",
                setting.unwrap_or_default()
            ),
            report,
        );
    }
    let is_command = matches!(kind, Some(ProgramKind::Command | ProgramKind::HoppingCommand));
    let keeps_slots = kind.is_some_and(ProgramKind::is_process_per_trial);
    let for_user_code = (setting.is_some(), "model.command, function, class or worker");
    let mut keys = KeyReader { root, report };
    let resources = Request {
        milligpus: keys.read("resources.gpus", for_user_code, milligpus),
        cpus: keys.read("resources.cpus", for_user_code, |field, report| {
            field.integer(1..=COUNT_MAX, report)
        }),
        memory: keys.read("resources.memory", for_user_code, memory_bytes),
    };
    let [include, exclude] = ["code.include", "code.exclude"].map(|key| {
        keys.read(key, for_user_code, |field, report| {
            texts(field, "glob patterns", Rules::check, report)
        })
        .unwrap_or_default()
    });
    let snapshot = keys
        .read("code.snapshot", for_user_code, |field, report| field.boolean(report))
        .unwrap_or(false);
    let patterns =
        keys.read("objective.pattern", (is_command, "model.command"), |field, report| {
            texts(field, "a regular expression", |text| Pattern::new(text).map(drop), report)
        });
    let companions = keys.read("data.companions", for_user_code, |field, report| {
        texts(field, "a suffix, such as \".idx\"", check_suffix, report)
    });
    let for_processes = match function_hops {
        true => (
            false,
            if is_command {
                "a command that has no [data]"
            } else {
                "a function that has no [data]"
            },
        ),
        false => (keeps_slots, "model.command or function"),
    };
    let grace_seconds = keys.read("budget.grace_period", for_processes, grace_seconds);
    let private_directory = keys.read("code.working_directory", for_processes, |field, report| {
        field.enum_value(DIRECTORIES, report)
    });
    let metrics_file = keys.read(
        "objective.file",
        (for_processes.0 || is_command, for_processes.1),
        |field, report| {
            let path =
                field.text("the path of a file with metrics", report)?.trim_start_matches("./");
            if patterns.is_some() {
                field.reject("expected either this or objective.pattern", report);
            }
            wallaby_programs::check_metrics_file(path)
                .map_err(|problem| field.reject(problem, report))
                .ok()?;
            Some(path.to_owned())
        },
    );
    let spec = ProgramSpec {
        progress,
        metrics_file,
        resources,
        patterns: patterns.unwrap_or_default(),
        grace_seconds,
        keeps_slots,
        companions,
        function_hops: function_hops.then_some(true),
        private_directory,
        ..ProgramSpec::default()
    };
    setting.map(|_| ProgramSections { kind, spec, rules: Rules { include, exclude }, snapshot })
}

fn check_suffix(suffix: &str) -> Result<(), String> {
    let is_valid = !suffix.is_empty() && !suffix.contains(['/', '*', '?', '[', '{']);
    is_valid.ok_or_else(|| "expected a suffix, such as \".idx\"".to_owned())
}

struct KeyReader<'a> {
    root: &'a Table,
    report: &'a mut DiagnosticSink,
}

impl KeyReader<'_> {
    fn read<T>(
        &mut self,
        key: &str,
        (applies, models): (bool, &str),
        read: impl Fn(&Field<'_>, &mut DiagnosticSink) -> Option<T>,
    ) -> Option<T> {
        let (section, name) = key.split_once('.')?;
        let field =
            Field { key: key.to_owned(), node: table_at(self.root, &[section])?.get(name)? };
        let value = read(&field, self.report)?;
        if !applies {
            field.reject(
                format!("has no effect on this model, expected it only with {models}"),
                self.report,
            );
        }
        Some(value)
    }
}

fn milligpus(field: &Field<'_>, report: &mut DiagnosticSink) -> Option<u32> {
    let gpus = match field.node.content {
        NodeValue::Int(count) => count as f64,
        NodeValue::Float(share) => share,
        _ => f64::NAN,
    };
    let is_valid = (0.01..1.0).contains(&gpus)
        || gpus.fract() == 0.0 && (0.0..=COUNT_MAX.into()).contains(&gpus);
    if !is_valid {
        field.reject("expected 0, a share of one GPU such as 0.5, or whole GPUs", report);
    }
    // Rounded down, so that six sixths fit.
    is_valid.then(|| (gpus * f64::from(WHOLE_GPU) + 1e-6) as u32)
}

fn grace_seconds(field: &Field<'_>, report: &mut DiagnosticSink) -> Option<u32> {
    let seconds = duration(field, report)?;
    if seconds > GRACE_SECONDS_MAX {
        field.reject("expected at most \"1h\"", report);
    }
    u32::try_from(seconds).ok()
}

fn texts(
    field: &Field<'_>,
    expected: &str,
    check: impl Fn(&str) -> Result<(), String>,
    report: &mut DiagnosticSink,
) -> Option<Vec<String>> {
    let valid = field.items().filter_map(|item| {
        let text = item.text(expected, report)?;
        check(text).map_err(|problem| item.reject(problem, report)).ok().map(|()| text.to_owned())
    });
    Some(valid.collect::<Vec<_>>()).filter(|valid| !valid.is_empty())
}

impl ProgramSections {
    /// The canonical `[resources]` and `[code]`. Defaults are omitted, which keeps old fingerprints.
    pub(super) fn canonical(&self) -> [Map<String, Json>; 2] {
        let Request { milligpus, cpus, memory } = self.spec.resources;
        let gpus = milligpus.map(|milligpus| f64::from(milligpus) / f64::from(WHOLE_GPU));
        let directory = self.spec.private_directory.map(|value| enum_name(DIRECTORIES, &value));
        let resources =
            vec![("gpus", json!(gpus)), ("cpus", json!(cpus)), ("memory", json!(memory))];
        let code = vec![
            ("include", json!(self.rules.include)),
            ("exclude", json!(self.rules.exclude)),
            ("snapshot", json!(self.snapshot)),
            ("working_directory", json!(directory)),
        ];
        [resources, code].map(|keys| {
            let stated = keys
                .into_iter()
                .filter(|(_, value)| ![Json::Null, json!([]), json!(false)].contains(value));
            stated.map(|(key, value)| (key.to_owned(), value)).collect()
        })
    }
}

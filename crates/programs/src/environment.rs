//! The environment variables of users' processes.

use crate::job::seed_number;
use crate::machine::Lease;
use crate::workspace::Workspace;
use crate::{Hosting, Job, package};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::env;
use std::ffi::{OsStr, OsString};
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;

pub(crate) type Variables = BTreeMap<OsString, OsString>;

/// Inherited by everything that a program starts, so that strays can be found.
pub(crate) const MARK: &str = "WALLABY_PROCESS";

/// What submitted code always inherits from the node.
const ALWAYS_PASSED: [&str; 22] = [
    "PATH",
    "LANG",
    "LC_*",
    "TZ",
    "LD_LIBRARY_PATH",
    "PYTHONPATH",
    "WALLABY_NO_HOOKS",
    "KERAS_BACKEND",
    "CUDA_VISIBLE_DEVICES",
    "HIP_VISIBLE_DEVICES",
    "ROCR_VISIBLE_DEVICES",
    "CUDA_DEVICE_ORDER",
    "CUDA_HOME",
    "HSA_*",
    "NCCL_*",
    "PYTORCH_*",
    "XLA_*",
    "TF_FORCE_GPU_ALLOW_GROWTH",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
    "REQUESTS_CA_BUNDLE",
    "CURL_CA_BUNDLE",
];

/// These describe Wallaby's own place in a job. A trial that saw them would take itself for one of
/// that job's ranks, and Lightning would start no ranks of its own.
const SLURM_TASK: [&str; 4] = ["SLURM_NTASKS", "SLURM_PROCID", "SLURM_LOCALID", "SLURM_NODEID"];
const TORCH_RANK: [&str; 7] = [
    "RANK",
    "LOCAL_RANK",
    "NODE_RANK",
    "GROUP_RANK",
    "WORLD_SIZE",
    "LOCAL_WORLD_SIZE",
    "TORCHELASTIC_RUN_ID",
];

/// Otherwise TensorFlow reserves nearly all of a GPU, and JAX three quarters.
const FOR_A_SHARE: [(&str, &str); 2] =
    [("TF_FORCE_GPU_ALLOW_GROWTH", "true"), ("XLA_PYTHON_CLIENT_PREALLOCATE", "false")];

/// How long `torchrun` waits for its ranks after SIGTERM, and its default.
const LAUNCHER_SHUTDOWN: &str = "TORCH_ELASTIC_SHUTDOWN_TIMEOUT";
const LAUNCHER_SHUTDOWN_SECONDS: u64 = 30;

/// Shorter values, such as `1` or `offline`, are no secrets, and occur by chance.
const SECRET_BYTES_MIN: usize = 8;

/// Names and values that a study brings. The values may be secret.
#[derive(Clone, Default)]
pub struct StudyVariables(pub BTreeMap<String, String>);

impl StudyVariables {
    /// Without the values that metrics are read from: numbers, and the names of metrics.
    pub(crate) fn secrets(&self, metrics: &[String]) -> Self {
        let mut secrets = self.0.clone();
        secrets.retain(|_, value| {
            value.parse::<f64>().is_err()
                && !metrics.iter().any(|name| name.contains(value.as_str()))
        });
        Self(secrets)
    }

    /// Replaces each value by its name; also its parts between line breaks and what `repr` escapes.
    pub(crate) fn redact<'a>(&self, text: &'a str) -> Cow<'a, str> {
        let is_escaped = |it: char| !(' '..='~').contains(&it) || "\\\"'".contains(it);
        let parts = self.0.iter().flat_map(|(name, value)| {
            value.lines().chain(value.split(is_escaped)).map(move |it| (name, it.trim()))
        });
        let mut found: Vec<_> =
            parts.filter(|(_, it)| it.len() >= SECRET_BYTES_MIN && text.contains(it)).collect();
        // One value may be a part of another.
        found.sort_by_key(|(_, it)| std::cmp::Reverse(it.len()));
        found
            .iter()
            .fold(text.into(), |text, (name, it)| text.replace(it, &format!("${name}")).into())
    }
}

impl std::fmt::Debug for StudyVariables {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_list().entries(self.0.keys()).finish()
    }
}

/// The variables that no trial inherits.
pub(crate) fn withheld() -> Vec<&'static str> {
    // On its own, `RANK` may be the user's.
    let is_rank = ["WORLD_SIZE", "LOCAL_RANK"].iter().any(|name| env::var_os(name).is_some());
    SLURM_TASK.into_iter().chain(TORCH_RANK.into_iter().filter(|_| is_rank)).collect()
}

/// A port for the ranks of one trial.
pub(crate) fn free_port() -> Option<u16> {
    Some(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).ok()?.local_addr().ok()?.port())
}

pub(crate) fn is_free(port: u16) -> bool {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
}

/// That port, as PyTorch and `torchrun` read it.
pub(crate) fn rendezvous_variables(port: u16) -> [(OsString, OsString); 2] {
    ["MASTER_PORT", "PET_MASTER_PORT"].map(|name| (name.into(), port.to_string().into()))
}

/// What does not depend on the trial. `threads` overrides the trial's share of the cores.
pub(crate) fn base(hosting: &Hosting, workspace: &Workspace, threads: Option<u32>) -> Variables {
    let mut all: Variables = env::vars_os().collect();
    if hosting.is_foreign {
        restrict(&mut all, hosting, workspace);
    }
    all.extend(hosting.variables.0.iter().map(|(name, value)| (name.into(), value.into())));
    for name in withheld() {
        all.remove(OsStr::new(name));
    }
    prepend(&mut all, "PYTHONPATH", &package::module_path(workspace.path()));
    prepend(&mut all, "PYTHONPATH", &package::startup_path(workspace.path()));
    all.insert("PYTHONUNBUFFERED".into(), "1".into());
    all.insert(MARK.into(), workspace.path().into());
    all.entry("USER".into()).or_insert("wallaby".into());
    // Without a terminal, rich wraps metrics at 80 columns.
    all.entry("COLUMNS".into()).or_insert("240".into());
    if let Some(stale) =
        hosting.project.as_ref().and_then(|project| env::join_paths(&project.stale).ok())
        && !stale.is_empty()
    {
        all.insert("WALLABY_STALE".into(), stale);
    }
    all.extend(
        objectives(hosting).map(|objectives| ("WALLABY_OBJECTIVES".into(), objectives.into())),
    );
    let capacity = hosting.machine().capacity();
    let request = hosting.request();
    let share = capacity.cpus.checked_div(hosting.slots.min(capacity.fits(&request, &[])));
    for name in ["OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS"] {
        if let Some(threads) = request.cpus.or(threads) {
            all.insert(name.into(), threads.to_string().into());
        } else if let Some(share) = share {
            all.entry(name.into()).or_insert(share.max(1).to_string().into());
        }
    }
    all
}

/// Tells a define-by-run function's process the metric and direction of each value that it returns.
fn objectives(hosting: &Hosting) -> Option<String> {
    let directions = hosting.spec.as_ref()?.dynamic.as_ref()?.directions.iter();
    let directions = directions.map(|direction| format!("{direction:?}").to_lowercase());
    Some(serde_json::json!(hosting.metrics.iter().zip(directions).collect::<Vec<_>>()).to_string())
}

fn restrict(all: &mut Variables, hosting: &Hosting, workspace: &Workspace) {
    let user = env::var_os("USER").unwrap_or("wallaby".into());
    let user = hosting.user.map_or(user, |id| format!("wallaby{id}").into());
    all.retain(|name, _| {
        let name = name.to_string_lossy();
        let mut passed = hosting.passed_variables.iter().map(String::as_str).chain(ALWAYS_PASSED);
        passed.any(|pattern| {
            pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix))
        })
    });
    let home = hosting.home.clone().unwrap_or_else(|| workspace.home());
    for (name, value) in [
        ("HOME", home.into()),
        ("TMPDIR", workspace.home().into()),
        ("USER", user.clone()),
        ("LOGNAME", user),
    ] {
        all.entry(name.into()).or_insert(value);
    }
    // `python` and `torchrun` in a command are those of the node's virtual environment.
    let bin =
        hosting.interpreter.as_deref().and_then(Path::parent).filter(|folder| folder.is_absolute());
    if let Some(bin) = bin.filter(|bin| {
        ["../pyvenv.cfg", "../conda-meta"].iter().any(|marker| bin.join(marker).exists())
    }) {
        prepend(all, "PATH", bin);
    }
}

fn prepend(all: &mut Variables, name: &str, first: &Path) {
    let paths = all.entry(name.into()).or_default();
    let rest = std::mem::replace(paths, first.into());
    if !rest.is_empty() {
        paths.extend([":".into(), rest]);
    }
}

/// What a process must know before it imports code that its forks will run on these GPUs.
pub(crate) fn of_imports(hosting: &Hosting, lease: &Lease) -> Variables {
    // Otherwise `torch.cuda.is_available()` starts CUDA, after which no fork can use it.
    let forkable =
        [("PYTORCH_NVML_BASED_CUDA_CHECK", "1")].into_iter().filter(|_| !lease.gpus.is_empty());
    let defaults = forkable.chain(FOR_A_SHARE.into_iter().filter(|_| lease.is_share()));
    let defaults = defaults.filter(|it| !is_set(hosting, it.0));
    let gpus = lease.variables.iter().map(|(name, value)| (*name, value.as_str()));
    gpus.chain(defaults)
        .chain([("WALLABY_HOPS", "1")])
        .map(|(name, value)| (name.into(), value.into()))
        .collect()
}

/// Gives a process a temporary folder that is removed with it. That links to what the usual one holds, since a job
/// may have staged its data there.
pub(crate) fn own_temporary_folder(hosting: &Hosting, workspace: &Workspace) -> Variables {
    let (usual, own) = (env::temp_dir(), workspace.home());
    if hosting.variables.0.contains_key("TMPDIR") {
        return Variables::new();
    }
    for entry in std::fs::read_dir(&usual).into_iter().flatten().flatten() {
        if !workspace.path().starts_with(entry.path()) {
            let _ = std::os::unix::fs::symlink(entry.path(), own.join(entry.file_name()));
        }
    }
    // Otherwise each trial would repeat `torch.compile`.
    let compiled = usual.join(format!("torchinductor_{}", env::var("USER").unwrap_or_default()));
    let cache = Some(("TORCHINDUCTOR_CACHE_DIR", compiled)).filter(|it| !is_set(hosting, it.0));
    cache.into_iter().chain([("TMPDIR", own)]).map(|(name, it)| (name.into(), it.into())).collect()
}

fn is_set(hosting: &Hosting, name: &str) -> bool {
    env::var_os(name).is_some() || hosting.variables.0.contains_key(name)
}

/// The variables that describe a process's trial.
pub(crate) fn of_trial(job: &Job<'_>, workspace: &Workspace, lease: &Lease) -> Variables {
    let hosting = job.hosting;
    let texts = [
        ("WALLABY_CONFIG", job.hyperparameters().to_string()),
        ("WALLABY_SEED", seed_number(job.seed).to_string()),
        ("WALLABY_METRIC", hosting.metrics.first().map_or("objective", String::as_str).to_owned()),
        ("WALLABY_TRIAL", hosting.trial.to_string()),
        ("WALLABY_SLOT", hosting.slot.to_string()),
        ("WALLABY_GPUS", lease.gpus.len().to_string()),
    ];
    let texts =
        texts.into_iter().chain(lease.variables.clone()).map(|(name, text)| (name, text.into()));
    let texts = texts
        .chain(objectives(hosting).map(|objectives| ("WALLABY_OBJECTIVES", objectives.into())));
    let given = lease.variables.iter().filter(|it| it.0 == "CUDA_VISIBLE_DEVICES");
    let is_set = |name: &str| is_set(hosting, name);
    let defaults = FOR_A_SHARE.into_iter().filter(|it| lease.is_share() && !is_set(it.0));
    let gpus = given.map(|it| ("WALLABY_GPU_IDS", it.1.as_str())).chain(defaults);
    let texts = texts.chain(gpus.map(|(name, text)| (name, OsString::from(text))));
    // The launcher gets SIGTERM too, and would kill its ranks before their grace period is over.
    let shutdown = hosting.grace().as_secs().max(LAUNCHER_SHUTDOWN_SECONDS).to_string();
    let texts =
        texts.chain((!is_set(LAUNCHER_SHUTDOWN)).then(|| (LAUNCHER_SHUTDOWN, shutdown.into())));
    let paths = [(MARK, workspace.path().into()), ("WALLABY_FOLDER", workspace.files().into())];
    texts.chain(paths).map(|(name, value)| (name.into(), value)).collect()
}

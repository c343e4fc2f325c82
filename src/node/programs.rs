//! How a node hosts submitted code: its interpreter, its user, its variables and its home directory.

use super::interpreter;
use crate::cluster::config::NodeConfig;
use crate::error::Error;
use crate::run::launch::{Execution, ExecutionHost};
use crate::run::recorded::{StudyMetadata, metadata_of};
use rustix::process::geteuid;
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};
use std::time::Duration;
use wallaby_actors::executor::RestoreBlob;
use wallaby_blobs::BlobStore;
use wallaby_core::ids::Digest;
use wallaby_core::record::Creation;
use wallaby_links::secret::Secret;
use wallaby_train::Registry;
use wallaby_util::scratch::remove_stale;

/// Other users cannot enter the node's own folder.
const SYSTEM_CACHE: &str = "/var/cache/wallaby";
/// The folder in the cache with the checkpoint folders of running trials.
const TRIALS: &str = "trials";
const SWEEP_INTERVAL: Duration = Duration::from_secs(600);

/// This node's settings for running user code.
pub(super) struct ProgramHost {
    python: PathBuf,
    /// The first uid of the range that programs run as.
    user: Option<u32>,
    /// The versions of Python and of its ML frameworks.
    pub(super) versions: String,
    variables: Vec<String>,
    groups: Vec<u32>,
    secret: Secret,
    cache: Option<PathBuf>,
    /// Clears the projects that an earlier release has left, which have no lock file.
    cleared: Once,
}

/// The default start and the size of the uid range for programs. Each submitter is hashed to a uid,
/// so that their studies cannot reach each other's processes and files.
const DEFAULT_BASE_UID: u32 = 60_000;
const UID_COUNT: u32 = 1_000;

/// The groups without which a GPU cannot be opened, such as `render`.
fn device_groups() -> Vec<u32> {
    let files =
        ["/dev", "/dev/dri", "/dev/accel"].into_iter().flat_map(fs::read_dir).flatten().flatten();
    let gpus = files.filter(|file| {
        let name = file.file_name();
        ["kfd", "nvidia", "renderD", "accel"]
            .iter()
            .any(|it| name.to_string_lossy().starts_with(it))
    });
    let closed = gpus.flat_map(|file| file.metadata()).filter(|it| it.mode() & 0o066 == 0o060);
    closed.map(|it| it.gid()).filter(|group| *group != 0).collect()
}

impl ProgramHost {
    /// `None` if this node does not run user code.
    pub(super) fn from_config(config: &NodeConfig, secret: Secret) -> Result<Option<Self>, Error> {
        let Some(python) = config.python.clone() else { return Ok(None) };
        let own = geteuid().as_raw();
        let is_root = geteuid().is_root();
        let user = config.user.or(is_root.then_some(DEFAULT_BASE_UID)).filter(|user| *user != own);
        if let Some(user) = user
            && !is_root
        {
            return Err(Error::Usage(format!(
                "node.user = {user}: only root can start programs as another user, expected {own} or nothing"
            )));
        }
        let versions = interpreter::versions(&python, user)?;
        if user.is_none() {
            tracing::warn!(
                "user code runs as the node's own user and can read the cluster's secret"
            );
        }
        Ok(Some(Self {
            python,
            user,
            versions,
            variables: config.env.clone(),
            groups: [device_groups(), config.groups.clone()].concat(),
            secret,
            cache: config.cache.clone(),
            cleared: Once::new(),
        }))
    }

    /// Whether all users' code runs under the node's own account.
    pub(super) fn shares_account(&self) -> bool {
        self.user.is_none()
    }

    /// Sets up a study that runs a program.
    pub(super) fn execution(
        &self,
        mut site: ExecutionHost,
        creation: &Creation,
        blobs: Arc<BlobStore>,
        source: Box<RestoreBlob>,
        registry: &Registry,
    ) -> Result<Execution, Error> {
        // A submitter's paths mean nothing here.
        let facts = StudyMetadata { sources: Default::default(), ..metadata_of(creation)? };
        let [first, second, ..] =
            facts.owner.as_deref().and_then(Digest::from_hex).unwrap_or(creation.fingerprint).0;
        let user =
            self.user.map(|base| base + u32::from(u16::from_le_bytes([first, second])) % UID_COUNT);
        let folders = self.folders(blobs.folder(), user).inspect_err(|error| {
            tracing::warn!(%error, "programs get temporary home directories; set node.cache to a writable folder");
        });
        let (home, projects) = folders.ok().unzip();
        let name = format!("{:.16}-{}", creation.fingerprint.to_string(), user.unwrap_or(0));
        let trials = projects.as_ref().map(|it| it.with_file_name(TRIALS).join(name));
        site.projects = projects.unwrap_or(site.projects);
        let scratch = user.map(|_| site.projects.clone());
        let mut execution = site.execution(creation, &facts, blobs, source, registry)?;
        let hosting = &mut execution.hosting;
        (hosting.is_foreign, hosting.user, hosting.home) = (true, user, home);
        hosting.scratch = scratch.or(hosting.scratch.take());
        hosting.folders = trials;
        hosting.interpreter = Some(self.python.clone());
        hosting.passed_variables.clone_from(&self.variables);
        hosting.groups.clone_from(&self.groups);
        for (name, value) in facts.variables {
            let value = self.secret.decrypt(&value).ok_or_else(|| {
                Error::Unfit(format!(
                    "{name} was encrypted with another cluster's secret: submit the study again with `--env \
                     {name} --accept-changes`"
                ))
            })?;
            hosting.variables.0.insert(name, value);
        }
        Ok(execution)
    }

    /// Removes the unpacked projects that killed processes have left for the node folder `data`,
    /// and from now on the folders of trials that have not come back.
    pub(super) fn remove_leftovers(&self, data: &Path) {
        if let Ok((cache, projects)) = self.cache_and_projects(&data.join("blobs")) {
            remove_stale(&projects);
            std::thread::spawn(move || {
                let mut unused = Vec::new();
                loop {
                    unused = wallaby_programs::sweep_folders(&cache.join(TRIALS), &unused);
                    std::thread::sleep(SWEEP_INTERVAL);
                }
            });
        }
    }

    fn cache_and_projects(&self, blobs: &Path) -> std::io::Result<(PathBuf, PathBuf)> {
        let node_cache = blobs.canonicalize()?.with_file_name("cache");
        let default = if self.user.is_some() { Path::new(SYSTEM_CACHE) } else { &node_cache };
        let cache = std::path::absolute(self.cache.as_deref().unwrap_or(default))?;
        // Nodes on one host may share the cache.
        let node = Digest::of(node_cache.as_os_str().as_encoded_bytes()).to_string();
        let projects = cache.join(format!("projects-{}", &node[..16]));
        Ok((cache, projects))
    }

    /// The user's home directory, and this node's folder for unpacked projects.
    fn folders(&self, blobs: &Path, user: Option<u32>) -> std::io::Result<(PathBuf, PathBuf)> {
        let (cache, projects) = self.cache_and_projects(blobs)?;
        let home = cache.join(user.map_or("home".to_owned(), |id| format!("home-{id}")));
        self.cleared.call_once(|| drop(fs::remove_dir_all(&projects)));
        for (folder, mode) in
            [(&cache, 0o711), (&projects, 0o711), (&cache.join(TRIALS), 0o711), (&home, 0o700)]
        {
            if !folder.exists() {
                fs::create_dir_all(folder)?;
                fs::set_permissions(folder, Permissions::from_mode(mode))?;
            }
        }
        lchown(&home, user, user)?;
        Ok((home, projects))
    }
}

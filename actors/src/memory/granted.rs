//! The memory available to this process: the limit of its cgroups (v1 or v2) or the machine's
//! memory, minus headroom. Only reads system files.

use std::fs;
use std::path::{Path, PathBuf};

/// The cgroup mount point.
const CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// The budget if the system reports no limit.
const FALLBACK_BYTES: u64 = 4 << 30;

/// The files that hold a memory limit, in cgroups v2 and v1.
const LIMITS: [&str; 3] = ["memory.max", "memory.high", "memory.limit_in_bytes"];

/// The files that count OOM kills.
const KILLS: [&str; 2] = ["memory.events", "memory.oom_control"];

/// The default memory budget: three quarters of the cgroup's or the machine's memory. The rest is
/// for the page cache, socket buffers and other processes, and for memory that the allocator has
/// not returned yet.
pub fn granted() -> u64 {
    share(Cgroups::of_process().limit(), machine())
}

fn share(group: Option<u64>, machine: Option<u64>) -> u64 {
    group.into_iter().chain(machine).min().map_or(FALLBACK_BYTES, |bytes| bytes / 4 * 3)
}

/// The hard limit in bytes, at which the OOM killer strikes at the latest.
pub(super) fn limit() -> Option<u64> {
    Cgroups::of_process().limit().into_iter().chain(machine()).min()
}

/// This process's resident set size, in bytes.
pub(super) fn resident_bytes() -> Option<u64> {
    kilobytes(&fs::read_to_string("/proc/self/status").ok()?, "VmRSS:")
}

fn machine() -> Option<u64> {
    if cfg!(target_os = "macos") {
        let sysctl =
            std::process::Command::new("/usr/sbin/sysctl").args(["-n", "hw.memsize"]).output();
        return String::from_utf8(sysctl.ok()?.stdout).ok()?.trim().parse().ok();
    }
    kilobytes(&fs::read_to_string("/proc/meminfo").ok()?, "MemTotal:")
}

/// The value of a line like `MemTotal:  24000 kB`, in bytes.
fn kilobytes(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
}

/// The folders of this process's cgroups, innermost first.
pub(super) struct Cgroups(Vec<PathBuf>);

impl Cgroups {
    pub(super) fn of_process() -> Self {
        let own = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        Self::of(&own, Path::new(CGROUP_ROOT))
    }

    /// `own` is the content of `/proc/self/cgroup`: `0::/path` in v2, `4:memory:/path` in v1. In a
    /// container the path may be the host's, and then only the root folder exists.
    fn of(own: &str, root: &Path) -> Self {
        let mut folders = Vec::new();
        for line in own.lines() {
            let mut parts = line.splitn(3, ':');
            let (_, controllers, path) = (parts.next(), parts.next(), parts.next());
            let root = match controllers {
                Some("") => root.to_owned(),
                Some(names) if names.split(',').any(|controller| controller == "memory") => {
                    root.join("memory")
                }
                _ => continue,
            };
            let path = Path::new(path.unwrap_or_default().trim_start_matches('/'));
            folders.extend(path.ancestors().map(|path| root.join(path)));
        }
        Self(folders)
    }

    /// The lowest limit of all the cgroups.
    fn limit(&self) -> Option<u64> {
        let files = self.0.iter().flat_map(|folder| LIMITS.map(|name| folder.join(name)));
        let texts = files.filter_map(|path| fs::read_to_string(path).ok());
        // Without a limit the file holds `max`, or a huge number.
        texts.filter_map(|text| text.trim().parse().ok()).min()
    }

    /// The number of OOM kills in the innermost cgroup.
    pub(super) fn oom_kills(&self) -> Option<u64> {
        let files = self.0.iter().flat_map(|folder| KILLS.map(|name| folder.join(name)));
        let mut texts = files.filter_map(|path| fs::read_to_string(path).ok());
        texts.find_map(|text| {
            text.lines().find_map(|line| line.strip_prefix("oom_kill ")?.trim().parse().ok())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(root: &Path, files: &[(&str, &str)]) {
        for (path, text) in files {
            let path = root.join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
    }

    #[test]
    fn lowest_limit_of_all_enclosing_cgroups_applies() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        write(
            root,
            &[
                ("a/b/memory.max", "max\n"),
                ("a/b/memory.events", "low 0\noom 4\noom_kill 3\n"),
                ("a/memory.max", "1000\n"),
                ("a/memory.high", "900\n"),
                ("other/memory.max", "5\n"),
            ],
        );
        let groups = Cgroups::of("0::/a/b\n", root);
        assert_eq!((groups.limit(), groups.oom_kills()), (Some(900), Some(3)));
        assert_eq!(Cgroups::of("0::/\n", root).limit(), None);
    }

    #[test]
    fn cgroup_v1_container_finds_its_limit_at_the_root() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        write(
            root,
            &[
                ("memory/memory.limit_in_bytes", "1073741824\n"),
                ("memory/memory.oom_control", "oom_kill_disable 0\nunder_oom 0\noom_kill 1\n"),
            ],
        );
        let groups = Cgroups::of("5:cpu,cpuacct:/docker/x\n4:memory:/docker/x\n0::/\n", root);
        assert_eq!((groups.limit(), groups.oom_kills()), (Some(1 << 30), Some(1)));
    }

    #[test]
    fn budget_leaves_a_quarter_as_headroom() {
        assert_eq!(share(Some(8000), Some(16_000)), 6000);
        // An unlimited cgroup reports more than any machine has.
        assert_eq!(share(Some(u64::MAX / 2), Some(16_000)), 12_000);
        assert_eq!(share(None, None), FALLBACK_BYTES);
        assert_eq!(kilobytes("Foo: 1 kB\nMemTotal:  24000 kB\n", "MemTotal:"), Some(24_576_000));
        assert_eq!(kilobytes("MemTotal: much", "MemTotal:"), None);
    }
}

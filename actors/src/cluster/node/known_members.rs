//! Keeps the addresses of some members in the data folder, so that a restarted node finds them
//! after the seeds have gone.

use super::gossip_service::GossipPublisher;
use crate::directory::Directory;
use std::path::{Path, PathBuf};
use std::time::Duration;
use wallaby_util::atomic_file::{self, Access};

const FILE: &str = "members.txt";
const ADDRESSES_MAX: usize = 12;
const INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn read(folder: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(folder.join(FILE)).unwrap_or_default();
    text.lines().take(ADDRESSES_MAX).map(str::to_owned).collect()
}

/// Some live members, voters first.
pub(in crate::cluster) fn current(directory: &Directory) -> Vec<String> {
    let mut alive = directory.alive();
    alive.sort_by_key(|entry| !entry.votes());
    alive.iter().take(ADDRESSES_MAX).map(|entry| entry.member.address.clone()).collect()
}

/// Runs until gossip ends. A member that is away stays listed until a new one displaces it.
pub(super) async fn keep(folder: PathBuf, directory: Directory, gossip: GossipPublisher) {
    let mut stored = read(&folder);
    while !gossip.is_closed() {
        let mut all = current(&directory);
        if all.iter().any(|address| !stored.contains(address)) {
            stored.retain(|address| !all.contains(address));
            all.append(&mut stored);
            all.truncate(ADDRESSES_MAX);
            let (path, text) = (folder.join(FILE), all.join("\n"));
            stored = all;
            // Without the file, the seeds still work.
            let _ = tokio::task::spawn_blocking(move || {
                atomic_file::write(&path, text.as_bytes(), Access::Private)
            })
            .await;
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

//! A node's use of the mirror while its cluster has no quorum: it meets the other nodes there, learns that its
//! cluster has been replaced, and replaces it itself if `cluster.recover_after` allows that.

use super::ClusterNodeError;
use super::journal_manager::JournalManager;
use crate::directory::{DirectoryEntry, keys};
use crate::mirror::Mirroring;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::spawn_blocking;
use wallaby_core::cluster::ClusterId;
use wallaby_core::cluster::takeover::{self, BEHIND_MILLIS_MAX, Survivor};
use wallaby_core::ids::Timestamp;
use wallaby_mirror::lease::{self, Owner};
use wallaby_mirror::meeting::Meeting;
use wallaby_mirror::{Location, Mirror, MirrorError};

const INTERVAL: Duration = Duration::from_secs(2);

/// After this many visits, nodes that have started together have seen each other.
const VISITS_MIN: u32 = 3;

/// What a node has last read in the mirror.
#[derive(Debug, Clone, Default)]
pub(in crate::cluster) struct MirrorView {
    visits: u32,
    /// Whether a cluster with this node's secret has written it.
    pub(in crate::cluster) has_cluster: bool,
    pub(in crate::cluster) replaced: BTreeSet<ClusterId>,
    /// Why the last visit failed.
    error: Option<String>,
}

impl MirrorView {
    /// Whether the mirror has answered, or has failed to.
    pub(in crate::cluster) fn is_known(&self) -> bool {
        self.visits > 0 || self.error.is_some()
    }

    /// Why a node without seeds must not start a cluster yet.
    pub(super) fn objection(&self) -> Option<String> {
        let waiting = || "looking for other nodes at the mirror".to_owned();
        (self.visits < VISITS_MIN).then(|| self.error.clone().unwrap_or_else(waiting))
    }
}

/// Runs until gossip ends.
pub(super) async fn run(keeper: Arc<JournalManager>, location: Location) {
    let meeting = Meeting::new(location.clone(), keeper.folder.secret.clone());
    let (mut had_quorum_at, mut has_announced, mut said) = (Instant::now(), false, None);
    while !keeper.gossip.is_closed() {
        let has_quorum = has_quorum(&keeper);
        let is_rejected = |mirror: &Mirroring| mirror.status().is_rejected();
        let is_rejected = keeper.api.mirror().borrow().as_ref().is_some_and(is_rejected);
        if has_quorum {
            had_quorum_at = Instant::now();
        }
        let visited = if !has_quorum || is_rejected || !keeper.mirror_view.borrow().is_known() {
            has_announced = true;
            visit(&keeper, &location, &meeting).await
        } else {
            let meeting = meeting.clone();
            if std::mem::take(&mut has_announced) {
                // An address that stays costs the next node a probe.
                spawn_blocking(move || meeting.close().ok());
            }
            Ok(())
        };
        let outcome = match keeper.directory.cluster().filter(|_| keeper.is_member()) {
            Some(cluster) if keeper.mirror_view.borrow().replaced.contains(&cluster) => {
                let keeps_work = has_quorum && keeper.recover_after.is_none();
                let end = if keeps_work {
                    replaced(&location, cluster)
                } else {
                    keeper.leave_replaced(cluster)
                };
                let _ = keeper.fail.send(end).await;
                return;
            }
            Some(cluster) if visited.is_ok() && is_due(&keeper, had_quorum_at.elapsed()) => {
                let taken = take_over(&keeper, &location, cluster).await;
                if taken.is_ok() {
                    // Its vote must not give a returning voter a quorum.
                    let _ = keeper.fail.send(keeper.leave_replaced(cluster)).await;
                    return;
                }
                taken
            }
            _ => visited,
        };
        let problem = outcome.err();
        if let Some(problem) = problem.as_ref().filter(|it| said.as_ref() != Some(*it)) {
            tracing::warn!("cluster.mirror: {location}: {problem}");
        }
        said = problem;
        tokio::time::sleep(INTERVAL).await;
    }
}

/// The error of a node that has done work for a cluster which was replaced meanwhile.
pub(super) fn replaced(location: &Location, cluster: ClusterId) -> ClusterNodeError {
    ClusterNodeError::Mirror(format!(
        "cluster.mirror: {location}: cluster {cluster} has been restored on other machines, so this \
         node's studies are out of date; start it again to join the restored cluster, or without the \
         mirror to read them"
    ))
}

/// A leader that has lost its quorum still claims to lead, and only it knows better.
fn has_quorum(keeper: &JournalManager) -> bool {
    let leader = keeper.directory.leader();
    if !keeper.api.is_leader() && leader.as_ref().is_none_or(|it| it.id() != Some(keeper.api.id()))
    {
        return leader.is_some() && keeper.directory.cluster().is_some();
    }
    let voters = keeper.api.voter_liveness();
    2 * voters.iter().filter(|(_, is_alive)| *is_alive).count() > voters.len()
}

/// Announces this node, and looks for the others where the mirror says they are.
async fn visit(
    keeper: &JournalManager,
    location: &Location,
    meeting: &Meeting,
) -> Result<(), String> {
    let own =
        keeper.directory.all_clusters().into_iter().find(|it| it.id() == Some(keeper.api.id()));
    let (own, source, meeting) =
        (own.map(|it| it.member.address.clone()), location.clone(), meeting.clone());
    let read = spawn_blocking(move || -> Result<_, MirrorError> {
        source.require_volume()?;
        let (replaced, waiting) = (lease::replaced(&source)?, meeting.waiting()?);
        if let Some(own) = own.filter(|own| !waiting.contains(own)) {
            meeting.announce(&own)?;
        }
        Ok((replaced, waiting, meeting.members()?))
    });
    let read = read.await.map_err(|it| it.to_string())?.map_err(|it| it.to_string());
    keeper.mirror_view.send_modify(|view| match &read {
        Ok((replaced, _, members)) => {
            let replaced = replaced.iter().filter_map(|id| id.parse().ok()).collect();
            *view = MirrorView {
                visits: view.visits + 1,
                has_cluster: members.is_some(),
                replaced,
                error: None,
            };
        }
        Err(error) => view.error = Some(format!("cluster.mirror: {location}: {error}")),
    });
    let (_, waiting, members) = read?;
    keeper.gossip.look_at([waiting, members.unwrap_or_default()].concat());
    Ok(())
}

fn is_due(keeper: &JournalManager, without_quorum: Duration) -> bool {
    let survivor = |entry: &DirectoryEntry| {
        let leads = entry.value(keys::ROLE) == Some("leader");
        // The nodes of a cluster that shuts down have no quorum either.
        (!entry.is_draining()).then_some(Survivor {
            node: entry.id()?,
            votes: entry.votes(),
            leads,
        })
    };
    let alive: Vec<_> = keeper.directory.alive().iter().filter_map(survivor).collect();
    let overdue = keeper.recover_after.and_then(|after| without_quorum.checked_sub(after));
    overdue.is_some_and(|it| {
        takeover::is_due(keeper.api.id(), &alive, keeper.voters, it.as_millis() as u64)
    })
}

async fn take_over(
    keeper: &JournalManager,
    location: &Location,
    cluster: ClusterId,
) -> Result<(), String> {
    let newest = keeper.assembly.history().map(|history| history.read_at(|_, _, newest| newest));
    let (target, secret) = (location.clone(), keeper.folder.secret.clone());
    let is_writer = keeper.api.mirror().borrow().is_some();
    let replace = spawn_blocking(move || {
        let (_, state) = lease::peek(&target)?.unwrap_or_default();
        let behind = newest.map_or(0, |newest| newest.millis_since(Timestamp(state.at)));
        if behind > BEHIND_MILLIS_MAX {
            let why = format!(
                "it is {} s behind this node's journal; see `wallaby recover`",
                behind / 1000
            );
            return Err(std::io::Error::other(why).into());
        }
        replace_cluster(&target, &secret, cluster, is_writer)
    });
    let replaced = replace.await.map_err(|it| it.to_string())?;
    replaced.map_err(|why| {
        format!("the cluster has no quorum, and cannot continue from there: {why}")
    })?;
    tracing::warn!(%cluster, "the cluster has no quorum: the survivors continue from its mirror");
    Ok(())
}

/// Marks the cluster in a mirror as replaced, so that its nodes without a quorum restore it as new nodes would.
/// Waits for its leader's lease to expire, unless that leader `has_lost_quorum`. Returns the time of the
/// last update.
///
/// # Errors
/// The mirror has a live writer, a history other than `cluster`'s, or cannot be restored.
pub fn replace_cluster(
    location: &Location,
    secret: &str,
    cluster: ClusterId,
    has_lost_quorum: bool,
) -> Result<Timestamp, MirrorError> {
    location.require_volume()?;
    let head = lease::peek(location)?
        .filter(|(owner, state)| owner.secret == secret && !state.mark.is_empty());
    let (writer, state) =
        head.ok_or_else(|| std::io::Error::other("it has no copy of this cluster"))?;
    let id = cluster.to_string();
    if lease::is_replaced(location, &id)? {
        return Ok(Timestamp(state.at));
    }
    let owner = match has_lost_quorum && writer.id == id {
        true => writer,
        false => Owner { id: lease::random_id(), description: "a recovery".to_owned(), ..writer },
    };
    let mut mirror = Mirror::claim(location, owner, &|mark| mark == id)?;
    let marked = mirror.read_records().and_then(|_| Ok(lease::mark_replaced(location, &id)?));
    let at = Timestamp(mirror.state().at);
    mirror.release();
    marked.map(|()| at)
}

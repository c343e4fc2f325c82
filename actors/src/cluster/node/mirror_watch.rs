//! A node's use of the mirror while its cluster has no quorum: it meets the other nodes there, learns that its
//! cluster has been replaced, and replaces it itself if `cluster.recover_after` allows that.

use super::ClusterNodeError;
use super::journal_manager::JournalManager;
use crate::directory::{DirectoryEntry, keys};
use crate::mirror::Mirroring;
use crate::restore::Replay;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::spawn_blocking;
use wallaby_core::cluster::ClusterId;
use wallaby_core::cluster::takeover::{BEHIND_MILLIS_MAX, Inquiry, Step, Survivor, Watch};
use wallaby_core::ids::Timestamp;
use wallaby_mirror::meeting::Meeting;
use wallaby_mirror::{Location, MirrorError, Snapshot, lease};

const INTERVAL: Duration = Duration::from_secs(2);

/// Each attempt to take over reads the whole journal.
const TAKEOVER_INTERVAL: Duration = Duration::from_secs(15);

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
    let (started, mut has_announced, mut said) = (Instant::now(), false, None);
    // A `Clock` would take each pause of this loop for a suspension.
    let now = || Timestamp(started.elapsed().as_millis() as u64);
    let recover_after = keeper.recover_after.map(|it| it.as_millis() as u64);
    let mut watch = Watch::new(keeper.voters, recover_after, now());
    let mut refusal: Option<(Instant, String)> = None;
    while !keeper.gossip.is_closed() {
        let is_rejected = |mirror: &Mirroring| mirror.status().is_rejected();
        let is_rejected = keeper.api.mirror().borrow().as_ref().is_some_and(is_rejected);
        let inquiry = watch.observe(now(), has_quorum(&keeper), is_rejected);
        let mut outcome = Ok(());
        if inquiry == Some(Inquiry::Meeting) {
            has_announced = true;
            outcome = visit(&keeper, &location, &meeting).await;
        } else if inquiry == Some(Inquiry::Replaced) {
            let source = location.clone();
            // The leader reports a mirror that fails.
            if let Ok(Ok(ids)) = spawn_blocking(move || lease::replaced(&source)).await {
                keeper.mirror_view.send_modify(|view| view.replaced = parse_ids(&ids));
            }
        } else if std::mem::take(&mut has_announced) {
            let meeting = meeting.clone();
            // An address that stays costs the next node a probe.
            spawn_blocking(move || meeting.close().ok());
        }
        if let Some(cluster) = keeper.directory.cluster().filter(|_| keeper.is_member()) {
            let is_replaced = keeper.mirror_view.borrow().replaced.contains(&cluster);
            let end = match watch.step(keeper.api.id(), &survivors(&keeper), is_replaced) {
                Step::Exit => Some(replaced(&location, cluster)),
                Step::Leave => Some(keeper.leave_replaced(cluster)),
                Step::TakeOver if outcome.is_ok() => {
                    if refusal.as_ref().is_none_or(|(at, _)| at.elapsed() >= TAKEOVER_INTERVAL) {
                        refusal = take_over(&keeper, &location, cluster)
                            .await
                            .err()
                            .map(|why| (Instant::now(), why));
                    }
                    outcome = refusal.as_ref().map_or(Ok(()), |(_, why)| Err(why.clone()));
                    outcome.is_ok().then(|| keeper.leave_replaced(cluster))
                }
                Step::TakeOver | Step::Stay => None,
            };
            if let Some(end) = end {
                let _ = keeper.fail.send(end).await;
                return;
            }
        }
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
            *view = MirrorView {
                visits: view.visits + 1,
                has_cluster: members.is_some(),
                replaced: parse_ids(replaced),
                error: None,
            };
        }
        Err(error) => view.error = Some(format!("cluster.mirror: {location}: {error}")),
    });
    let (_, waiting, members) = read?;
    keeper.gossip.look_at([waiting, members.unwrap_or_default()].concat());
    Ok(())
}

fn parse_ids(names: &[String]) -> BTreeSet<ClusterId> {
    names.iter().filter_map(|id| id.parse().ok()).collect()
}

fn survivors(keeper: &JournalManager) -> Vec<Survivor> {
    let survivor = |entry: &DirectoryEntry| {
        let leads = entry.value(keys::ROLE) == Some("leader");
        // The nodes of a cluster that shuts down have no quorum either.
        (!entry.is_draining()).then_some(Survivor {
            node: entry.id()?,
            votes: entry.votes(),
            leads,
        })
    };
    keeper.directory.alive().iter().filter_map(survivor).collect()
}

async fn take_over(
    keeper: &JournalManager,
    location: &Location,
    cluster: ClusterId,
) -> Result<(), String> {
    let newest = keeper.assembly.history().map(|history| history.read_at(|_, _, newest| newest));
    let (target, secret) = (location.clone(), keeper.folder.secret.clone());
    let term = keeper.api.leadership().filter(|it| it.is_leader).map(|it| it.term.0);
    let replace = spawn_blocking(move || replace_cluster(&target, &secret, cluster, newest, term));
    let replaced = replace.await.map_err(|it| it.to_string())?;
    replaced.map_err(|why| {
        format!("the cluster has no quorum, and cannot continue from there: {why}")
    })?;
    tracing::warn!(%cluster, "the cluster has no quorum: the survivors continue from its mirror");
    Ok(())
}

/// Marks the cluster in a mirror as replaced, so that its nodes without a quorum restore it as new nodes would.
/// `newest` is the time of a surviving voter's last record. Waits for the leader's lease to expire, unless that
/// is of `term_without_quorum` or earlier. Returns the time of the last update.
///
/// # Errors
/// The mirror has a live writer or a history other than `cluster`'s, is far behind, or cannot be restored.
pub fn replace_cluster(
    location: &Location,
    secret: &str,
    cluster: ClusterId,
    newest: Option<Timestamp>,
    term_without_quorum: Option<u64>,
) -> Result<Timestamp, MirrorError> {
    let refuse = |why: String| MirrorError::from(std::io::Error::other(why));
    location.require_volume()?;
    let head = lease::peek(location)?
        .filter(|(owner, state)| owner.secret == secret && !state.mark.is_empty());
    let (_, state) = head.ok_or_else(|| refuse("it has no copy of this cluster".to_owned()))?;
    let (id, at) = (cluster.to_string(), Timestamp(state.at));
    if lease::is_replaced(location, &id)? {
        return Ok(at);
    } else if state.mark != id {
        return Err(MirrorError::OtherHistory);
    }
    let mut replay = Replay::default();
    replay
        .extend(&Snapshot::read(location, state)?.records()?)
        .map_err(|it| refuse(it.to_string()))?;
    // An idle cluster's last record may be much older than the commit that has it.
    let behind = newest.map_or(0, |newest| newest.millis_since(replay.newest.max(at)));
    if behind > BEHIND_MILLIS_MAX {
        return Err(refuse(format!(
            "it is {} s behind the journal of a surviving voter; stop that node, and run `wallaby recover` \
             there without --from-mirror",
            behind / 1000
        )));
    }
    lease::give_up(location, &id, term_without_quorum).map(|()| at)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::Clock;
    use wallaby_mirror::Mirror;

    #[test]
    fn only_a_current_mirror_of_the_same_cluster_replaces_it() {
        let folder = tempfile::tempdir().unwrap();
        let (location, ours) = (Location::Folder(folder.path().join("mirror")), ClusterId(1));
        let owner = lease::Owner {
            id: ours.to_string(),
            term: 1,
            secret: "s".to_owned(),
            ..Default::default()
        };
        let mut mirror = Mirror::claim(&location, owner, &|_| true).unwrap();
        mirror.commit(&ours.to_string()).unwrap();
        let now = Clock::start().now();
        let replace = |secret, cluster, ahead| {
            let newest = Some(Timestamp(now.0 + ahead));
            replace_cluster(&location, secret, cluster, newest, Some(1))
                .map_err(|it| it.to_string())
        };
        assert!(replace("other", ours, 0).unwrap_err().contains("no copy of this cluster"));
        assert!(replace("s", ClusterId(2), 0).unwrap_err().contains("records that are not here"));
        assert!(
            replace("s", ours, BEHIND_MILLIS_MAX + 1).unwrap_err().contains("behind the journal")
        );
        assert!(lease::replaced(&location).unwrap().is_empty());
        replace("s", ours, 0).unwrap();
        assert_eq!(lease::replaced(&location).unwrap(), [ours.to_string()]);
    }
}

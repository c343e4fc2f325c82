//! Starts a cluster from its mirror, on the node that would otherwise bootstrap an empty one. It is a
//! forced recovery: the new cluster replaces the old one, whose clients and surviving nodes follow it. It reads only
//! the journal. The leader then has each blob downloaded where it is needed.

use super::journal_manager::JournalManager;
use super::mirroring::owner;
use super::{ClusterNodeError, new_incarnation_number};
use crate::clock::Clock;
use crate::mirror::OUTAGE_MAX;
use crate::restore::{NewJournal, RestoreError};
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;
use wallaby_core::cluster::event_log::{EventKind, EventLogEntry};
use wallaby_core::cluster::{ClusterId, ClusterRecord};
use wallaby_core::ids::{Term, Timestamp};
use wallaby_mirror::{Location, MirrorError, lease};

const LOOKUP_INTERVAL: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(in crate::cluster) enum Restore {
    Done,
    /// The mirror has no cluster.
    Nothing,
    /// Why it is to be tried again.
    Later(String),
}

/// Keeps a returning node from reviving `cluster` after it has been restored from the mirror. Gossip
/// cannot tell it so if the restored cluster is down, or has other addresses.
///
/// The node starts without the answer once its cluster shows a leader, or the store stays unreachable.
/// It may have accepted work by the time of a late answer, so it then exits and keeps its journal.
pub(super) async fn leave_if_replaced(
    keeper: &Arc<JournalManager>,
    cluster: ClusterId,
) -> Result<(), ClusterNodeError> {
    let Some(location) = keeper.mirror.clone() else { return Ok(()) };
    let mut answer = tokio::spawn(is_replaced(Arc::clone(keeper), location.clone(), cluster));
    keeper.directory.set_cluster(cluster);
    let has_leader = async {
        let me = Some(keeper.api.id());
        while keeper.directory.leader().is_none_or(|leader| leader.id() == me) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        answer = &mut answer => {
            return if answer.unwrap_or(false) { Err(keeper.leave_replaced(cluster)) } else { Ok(()) };
        }
        _ = tokio::time::timeout(OUTAGE_MAX, has_leader) => {}
    }
    let fail = keeper.fail.clone();
    tokio::spawn(async move {
        if answer.await.unwrap_or(false) {
            let _ = fail.send(super::mirror_watch::replaced(&location, cluster)).await;
        }
    });
    Ok(())
}

/// Asks until the store answers.
async fn is_replaced(keeper: Arc<JournalManager>, location: Location, cluster: ClusterId) -> bool {
    let mut has_warned = false;
    while !keeper.gossip.is_closed() {
        let source = location.clone();
        match spawn_blocking(move || lease::is_replaced(&source, &cluster.to_string())).await {
            Ok(Ok(answer)) => return answer,
            Ok(Err(error)) if !std::mem::replace(&mut has_warned, true) => tracing::warn!(
                "cluster.mirror: {location}: cannot check whether this cluster has been restored \
                 on other machines: {error}"
            ),
            _ => {}
        }
        tokio::time::sleep(LOOKUP_INTERVAL).await;
    }
    false
}

/// Gives this node the journal of a new cluster, with itself as the only voter.
pub(in crate::cluster) async fn restore(
    keeper: &Arc<JournalManager>,
) -> Result<Restore, ClusterNodeError> {
    let Some(location) = &keeper.mirror else { return Ok(Restore::Nothing) };
    let describe = |why: &dyn std::fmt::Display| format!("cluster.mirror: {location}: {why}");
    let failed = |why: &dyn std::fmt::Display| ClusterNodeError::Mirror(describe(why));
    let me = keeper.folder.identity().node();
    // A rival may have fenced off the id of an earlier attempt.
    let cluster = ClusterId(new_incarnation_number() ^ me.0.rotate_left(24));
    let (source, owner) = (location.clone(), owner(keeper, cluster, 0));
    let download = spawn_blocking(move || {
        source.require_volume()?;
        if lease::peek(&source)?.is_none_or(|(_, state)| state.mark.is_empty()) {
            return Ok(None);
        }
        tracing::warn!(mirror = %source, "found a cluster in the mirror: restoring it unless it is still running");
        let claimed = wallaby_mirror::Restore::claim(&source, owner, &|mark| {
            mark.parse::<ClusterId>().is_ok()
        })?;
        Ok(Some((claimed.snapshot.records()?, claimed)))
    });
    let (records, claimed) = match download.await.map_err(|it| failed(&it))? {
        Ok(Some(restored)) => restored,
        Ok(None) => return Ok(Restore::Nothing),
        Err(error) if may_pass(&error, keeper) => return Ok(Restore::Later(describe(&error))),
        Err(error) => return Err(failed(&error)),
    };
    if keeper.directory.leader().is_some() || keeper.journal().is_some() {
        spawn_blocking(move || claimed.release());
        return Ok(Restore::Later("the cluster has come back".to_owned()));
    }
    let updated_at = Timestamp(claimed.snapshot.state.at);
    let journal = build(keeper, cluster, &records, updated_at).await.map_err(|it| failed(&it))?;
    let ancestors = journal.replay.catalog.members().ancestors();
    let ancestors: Vec<_> = ancestors.iter().map(ToString::to_string).collect();
    if let Err(error) =
        spawn_blocking(move || claimed.succeed(&ancestors)).await.map_err(|it| failed(&it))?
    {
        journal.discard().await.map_err(|it| failed(&it))?;
        return Ok(Restore::Later(describe(&error)));
    }
    let replay = journal.install(Term(0)).await.map_err(|it| failed(&it))?;
    keeper.open(cluster).await?;
    tracing::warn!(
        studies = replay.catalog.studies().count(),
        "restored the cluster from its mirror"
    );
    Ok(Restore::Done)
}

/// The records of the mirror, and those that continue them as `cluster`.
async fn build(
    keeper: &JournalManager,
    cluster: ClusterId,
    records: &[Vec<u8>],
    updated_at: Timestamp,
) -> Result<NewJournal, RestoreError> {
    let mut journal =
        NewJournal::create(keeper.folder.journal(), keeper.folder.identity().node()).await?;
    journal.append(records).await?;
    let catalog = &journal.replay.catalog;
    let (number, at) = (catalog.event_log().next_number(), Clock::start().now());
    let what = EventKind::MirrorRestored { seconds_old: at.millis_since(updated_at) / 1000 };
    let noted = ClusterRecord::Logged(EventLogEntry { number, at, what, by: None, repeats: 0 });
    let founded = ClusterRecord::Bootstrapped {
        cluster,
        voters: keeper.voters,
        after: catalog.members().cluster,
    };
    journal.append(&[noted.encode(), founded.encode()]).await?;
    Ok(journal)
}

/// A writer with this node's secret is its own cluster, which it has not reached yet.
fn may_pass(error: &MirrorError, keeper: &JournalManager) -> bool {
    match error {
        MirrorError::Io(error) => {
            !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied)
        }
        MirrorError::InUse(owner) => owner.secret == keeper.folder.secret,
        error => matches!(error, MirrorError::TakenOver),
    }
}

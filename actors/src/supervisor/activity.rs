//! The status that a supervisor publishes, and the reasons why a node must stop.

use tokio::sync::watch;

/// A node's published status.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Activity {
    /// The number of busy slots.
    pub(crate) running: usize,
    /// The node is draining.
    pub(crate) draining: bool,
    /// Its last checkpoint could not be stored.
    pub(crate) full: bool,
    /// The leader has released the node from the cluster.
    pub(crate) dismissed: bool,
    /// More units have hung than there are slots; only a new process gets rid of their threads.
    pub(crate) too_many_hung_units: bool,
    /// Set if its actors crash too often, with the latest cause.
    pub(crate) broken: Option<String>,
}

/// Why a node must stop.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum StopReason {
    /// The leader has released it from the cluster.
    Dismissed,
    /// Too many units have hung; only a new process gets rid of their threads.
    TooManyHungUnits,
    /// Its actors crash too often.
    Broken(String),
}

impl Activity {
    /// Waits until the node must stop, and returns the reason.
    pub(crate) async fn wait_for_stop(activity: &mut watch::Receiver<Activity>) -> StopReason {
        let must_stop = |status: &Activity| {
            status.dismissed || status.too_many_hung_units || status.broken.is_some()
        };
        match activity.wait_for(must_stop).await {
            Ok(status) if status.dismissed => StopReason::Dismissed,
            Ok(status) => {
                status.broken.clone().map_or(StopReason::TooManyHungUnits, StopReason::Broken)
            }
            Err(_) => StopReason::Broken("its supervisor died".to_owned()),
        }
    }
}

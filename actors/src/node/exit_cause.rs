//! Finds out why a Supervisor died. It is the root of its node's actors, so no other actor would
//! receive its error.

use crate::supervisor::{Activity, StopReason};
use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef, SpawnErr, SupervisionEvent};
use std::time::Duration;
use tokio::sync::watch;

/// How long the error may take to arrive once the actor has stopped.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The error or panic that ended a Supervisor.
pub(crate) struct ExitCause(watch::Receiver<Option<String>>);

impl ExitCause {
    pub(crate) async fn watch(supervisor: ActorCell) -> Result<Self, SpawnErr> {
        let (sender, error) = watch::channel(None);
        let (watcher, _) = Actor::spawn(None, Watcher, sender).await?;
        supervisor.link(watcher.get_cell());
        Ok(Self(error))
    }

    /// Like [`Activity::wait_for_stop`], with the Supervisor's error if it has died of one.
    pub(crate) async fn wait_for_stop(
        &self,
        mut activity: watch::Receiver<Activity>,
    ) -> StopReason {
        match Activity::wait_for_stop(&mut activity).await {
            StopReason::Broken(symptom) if activity.has_changed().is_err() => {
                let error = self.error().await.map(|error| format!("{symptom}: {error}"));
                StopReason::Broken(error.unwrap_or(symptom))
            }
            reason => reason,
        }
    }

    async fn error(&self) -> Option<String> {
        let mut error = self.0.clone();
        let reported = tokio::time::timeout(REPORT_TIMEOUT, error.wait_for(Option::is_some)).await;
        reported.ok()?.ok()?.clone()
    }
}

/// The parent of the Supervisor. It ends with it.
struct Watcher;

struct NoMessage;

impl ractor::Message for NoMessage {}

impl Actor for Watcher {
    type Msg = NoMessage;
    type State = watch::Sender<Option<String>>;
    type Arguments = Self::State;

    async fn pre_start(
        &self,
        _: ActorRef<NoMessage>,
        sender: Self::State,
    ) -> Result<Self::State, ActorProcessingErr> {
        Ok(sender)
    }

    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<NoMessage>,
        event: SupervisionEvent,
        sender: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        match event {
            SupervisionEvent::ActorFailed(_, error) => {
                sender.send_replace(Some(error.to_string()));
                myself.stop(None);
            }
            SupervisionEvent::ActorTerminated(..) => myself.stop(None),
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails on its first message.
    struct Fragile;

    impl Actor for Fragile {
        type Msg = NoMessage;
        type State = watch::Sender<Activity>;
        type Arguments = Self::State;

        async fn pre_start(
            &self,
            _: ActorRef<NoMessage>,
            activity: Self::State,
        ) -> Result<Self::State, ActorProcessingErr> {
            Ok(activity)
        }

        async fn handle(
            &self,
            _: ActorRef<NoMessage>,
            _: NoMessage,
            _: &mut Self::State,
        ) -> Result<(), ActorProcessingErr> {
            Err("cannot spawn a thread".into())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn stop_reason_names_the_error_of_a_dead_supervisor() {
        let (sender, activity) = watch::channel(Activity::default());
        let (actor, _) = Actor::spawn(None, Fragile, sender).await.unwrap();
        let cause = ExitCause::watch(actor.get_cell()).await.unwrap();
        assert!(actor.cast(NoMessage).is_ok());
        let expected = "its supervisor died: cannot spawn a thread".to_owned();
        assert_eq!(cause.wait_for_stop(activity).await, StopReason::Broken(expected));
    }
}

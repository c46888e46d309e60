//! [`States`]: the successive states of the cluster, as one caller may see them.

use jaco_model::DeploymentName;
use jaco_model::access::Rights;
use jaco_state::State;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// A subscription to the replicated state. Every state that it returns is filtered by its rights.
#[derive(Clone, Debug)]
pub struct States {
    receiver: watch::Receiver<Arc<State>>,
    rights: Rights,
}

/// Subscribes without a filter.
impl From<watch::Receiver<Arc<State>>> for States {
    fn from(receiver: watch::Receiver<Arc<State>>) -> States {
        States { receiver, rights: Rights::local() }
    }
}

impl States {
    pub(crate) fn visible_to(&self, rights: Rights) -> States {
        States { receiver: self.receiver.clone(), rights }
    }

    /// Returns true if the filter lets this deployment pass.
    pub(crate) fn shows(&self, deployment: &DeploymentName) -> bool {
        self.rights.reads(deployment)
    }

    pub(crate) fn current(&self) -> Arc<State> {
        self.unfiltered().visible_to(&self.rights)
    }

    /// Returns the whole state. The handler must keep what it finds there out of its reply.
    pub(crate) fn unfiltered(&self) -> Arc<State> {
        self.receiver.borrow().clone()
    }

    /// Like [`States::current`], and makes [`States::changed`] wait for a later state.
    pub(crate) fn take_current(&mut self) -> Arc<State> {
        self.receiver.mark_unchanged();
        self.current()
    }

    /// Waits for a change. Returns `None` at shutdown.
    pub(crate) async fn changed(&mut self) -> Option<()> {
        self.receiver.changed().await.ok()
    }

    /// Waits for a change, then debounces so that a burst counts once.
    pub(crate) async fn settled(&mut self) -> Option<()> {
        self.changed().await?;
        tokio::time::sleep(Duration::from_millis(200)).await;
        Some(())
    }

    /// Waits until the state meets a condition, but for at most `limit`.
    pub(crate) async fn until_within(&self, limit: Duration, is_met: impl Fn(&State) -> bool) {
        let mut states = self.clone();
        let waiting = async {
            while !is_met(&states.take_current()) {
                states.changed().await?;
            }
            Some(())
        };
        _ = tokio::time::timeout(limit, waiting).await;
    }

    /// Like [`States::settled`], but waits for at most `limit`.
    pub(crate) async fn settled_within(&mut self, limit: Duration) -> Option<()> {
        tokio::time::timeout(limit, self.settled()).await.unwrap_or(Some(()))
    }
}

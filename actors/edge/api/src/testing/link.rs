//! Connects the stores of the test daemon to its state.

use crate::server::backend::{BoxFuture, Membership};
use jaco_fixtures as fixtures;
use jaco_kit::Clock;
use jaco_model::command::{Command, Envelope, Reply};
use jaco_model::{Fault, NodeId};
use jaco_peers::rpc::Rpc;
use jaco_state::State;
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::watch;

/// The stores' access to the state. No peer answers.
#[derive(Clone)]
pub(super) struct Link {
    pub(super) membership: watch::Sender<Membership>,
    pub(super) state: watch::Sender<Arc<State>>,
    pub(super) rpc: Rpc,
    /// Unless it is set, each apply has `no_backup`, because no node would take that backup.
    pub(super) awaits_local_backups: Arc<AtomicBool>,
}

impl Link {
    pub(super) fn commit(&self, command: Command) -> Result<Reply, Fault> {
        let id = self.state.borrow().applied_index + 1;
        self.apply(&fixtures::envelope(id.into(), Clock::new().wall().0, "system", command))
    }

    pub(super) fn apply(&self, envelope: &Envelope) -> Result<Reply, Fault> {
        let mut state = State::clone(&self.state.borrow());
        let index = state.applied_index + 1;
        let mut envelope = envelope.clone();
        if !self.awaits_local_backups.load(Ordering::Relaxed) {
            envelope.command = fixtures::without_backup(envelope.command, state.feature_level());
        }
        let result = jaco_state::apply(&mut state, index, &envelope).result;
        self.state.send_replace(Arc::new(state));
        result
    }
}

impl jaco_content::Cluster for Link {
    fn me(&self) -> Option<NodeId> {
        let Membership::Member { node, .. } = self.membership.borrow().clone() else { return None };
        Some(node)
    }

    fn states(&self) -> watch::Receiver<Arc<State>> {
        self.state.subscribe()
    }

    fn propose(&self, command: Command) -> BoxFuture<Result<(), Fault>> {
        Box::pin(ready(self.commit(command).map(drop)))
    }

    fn rpc(&self) -> &Rpc {
        &self.rpc
    }
}

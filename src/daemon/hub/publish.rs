//! Publishes a new state to the other threads.

use super::StatusChannels;
use crate::metrics::renewals;
use jaco_model::event::Event;
use jaco_state::State;
use std::sync::Arc;

/// Publishes a new state and mirrors audit events to the log. Only the leader counts finished ACME
/// orders, so that each is counted once in the cluster.
pub(super) fn publish(
    channels: &StatusChannels,
    state: Arc<State>,
    events: &[Event],
    is_leader: bool,
) {
    for event in events {
        match event {
            Event::Audited(line) => {
                tracing::info!(
                    target: "audit",
                    kind = line.kind.as_str(), identity = %line.identity, index = line.raft_index,
                    payload = ?line.payload, "audit event"
                );
                if is_leader {
                    renewals::count(line);
                }
            }
            Event::InstanceChanged { id, from, to } => {
                let from = from.map_or("new", |state| state.as_str());
                tracing::info!(instance = %id, from, to = to.as_str(), "instance changed");
            }
            Event::Dropped { fault } => tracing::debug!(%fault, "part of a command dropped"),
            Event::ClusterChanged
            | Event::NodeChanged(_)
            | Event::DeploymentChanged(_)
            | Event::CertificateChanged { .. } => {}
        }
    }
    channels.state.send_replace(state);
}

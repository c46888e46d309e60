//! Routes inputs and effects of the entry core.

use crate::propose::Origin;
use crate::reads::Reader;
use crate::router::{EffectRouter, deliver};
use crate::step::{Delivery, Io, Step};
use jaco_entry_core::{Effect, Input, Leader};
use jaco_ingress_core::{ListenKey, ListenKind};
use jaco_kit_core::Now;
use jaco_model::event::Event;
use jaco_raft_core::{Role, Status};
use jaco_state::State;
use std::sync::Arc;

/// The values last sent to the entry core.
#[derive(Debug, Default)]
pub(crate) struct EntryState {
    /// `None` if the last state had no entry.
    state: Option<Arc<State>>,
    has_proxy: bool,
    is_http_closed: bool,
}

impl EffectRouter {
    /// Routes an effect of the entry core.
    pub fn from_entry(&mut self, now: Now, effect: Effect) -> Vec<Step> {
        match effect {
            Effect::Propose { op, command } => {
                let reply = |op, result| Delivery::Entry(Input::Proposed { op, result });
                self.propose_own(now, Origin::Core(op, reply), *command)
            }
            Effect::ConfirmState { op } => self.request_read_index(now, Reader::Entry(op)),
            other => vec![Step::Io(Io::Entry(other))],
        }
    }

    /// Sends the state if the entry may have changed. A change of the cluster, which the first state
    /// is, counts even without an entry, because the host may still have the address of one.
    pub(crate) fn send_entry_state(
        &mut self,
        state: &Arc<State>,
        events: &[Event],
    ) -> Option<Step> {
        let is_set = state.entry_settings().is_some();
        let is_same = match &self.entry.state {
            Some(sent) => sent.has_same_entry(state),
            None => !is_set,
        };
        let is_new = events.iter().any(|event| matches!(event, Event::ClusterChanged));
        self.entry.state = is_set.then(|| state.clone());
        (is_new || !is_same).then(|| send(Input::StateChanged(state.clone())))
    }

    pub(crate) fn send_entry_proxy(&mut self, has_proxy: bool) -> Option<Step> {
        let has_changed = std::mem::replace(&mut self.entry.has_proxy, has_proxy) != has_proxy;
        has_changed.then(|| send(Input::ProxyChanged(has_proxy)))
    }

    /// Tells the core whether the HTTP or HTTPS port for IPv4 is among the closed listeners.
    pub(crate) fn send_entry_ports<'a>(
        &mut self,
        mut closed: impl Iterator<Item = &'a ListenKey>,
    ) -> Option<Step> {
        let is_closed = closed.any(|key| {
            matches!(key.kind, ListenKind::Http | ListenKind::Https) && key.address.is_ipv4()
        });
        let has_changed = std::mem::replace(&mut self.entry.is_http_closed, is_closed) != is_closed;
        has_changed.then(|| send(Input::HttpClosed(is_closed)))
    }
}

/// Tells the core who leads.
pub(crate) fn send_leader(status: &Status) -> Step {
    send(Input::LeaderChanged(match status.leader {
        _ if status.role == Role::Leader => Leader::Me(status.term),
        Some(_) => Leader::Other,
        None => Leader::Unknown,
    }))
}

fn send(input: Input) -> Step {
    deliver(Delivery::Entry(input))
}

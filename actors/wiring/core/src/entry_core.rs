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
    is_ipv6_closed: bool,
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

    /// Tells the core whether the HTTP or HTTPS port of each family is among the closed listeners.
    pub(crate) fn send_entry_ports<'a>(
        &mut self,
        closed: impl Iterator<Item = &'a ListenKey>,
    ) -> Vec<Step> {
        let closed = Vec::from_iter(
            closed.filter(|key| matches!(key.kind, ListenKind::Http | ListenKind::Https)),
        );
        let mut steps = Vec::new();
        let lacks_ipv4 = closed.iter().any(|key| key.address.is_ipv4());
        if std::mem::replace(&mut self.entry.is_http_closed, lacks_ipv4) != lacks_ipv4 {
            steps.push(send(Input::HttpClosed(lacks_ipv4)));
        }
        let lacks_ipv6 = closed.iter().any(|key| key.address.is_ipv6());
        if std::mem::replace(&mut self.entry.is_ipv6_closed, lacks_ipv6) != lacks_ipv6 {
            steps.push(send(Input::Ipv6Closed(lacks_ipv6)));
        }
        steps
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

//! Routes inputs and effects of the ACME core.

use crate::propose::Origin;
use crate::router::{EffectRouter, deliver};
use crate::step::{Delivery, Io, Step};
use jaco_acme_core::{Effect, Input, PeerProgress};
use jaco_kit_core::Now;
use jaco_liveness_core::Heartbeat;
use jaco_model::NodeId;
use jaco_model::command::Command;
use jaco_state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Routing state for the ACME core.
#[derive(Debug, Default)]
pub(crate) struct AcmeState {
    /// The state last sent to the core.
    last_sent: Option<Arc<State>>,
    /// The raft term in which this member leads.
    term: Option<u64>,
    /// The term in which the core may order; `None` also while the cluster is paused or below the floor.
    orders_in: Option<u64>,
    /// The index up to which each peer serves the tokens, from its last heartbeat.
    pub(crate) applied: BTreeMap<NodeId, u64>,
    /// The index of the table that this node's proxy has confirmed.
    proxy_index: Option<u64>,
}

impl EffectRouter {
    /// Routes an effect of the ACME core.
    pub fn from_acme(&mut self, now: Now, effect: Effect) -> Vec<Step> {
        match effect {
            Effect::Propose { op, step } => {
                let reply = |op, result| Delivery::Acme(Input::Proposed { op, result });
                self.propose_own(now, Origin::Core(op, reply), Command::Acme(Box::new(step)))
            }
            Effect::Call { op, at, call } => vec![Step::Io(Io::Acme { op, at, call })],
        }
    }

    /// Records the term in which this member leads, and notifies the core of a change.
    pub(crate) fn set_leader_term(&mut self, term: Option<u64>) -> Option<Step> {
        self.certificates.term = term;
        self.send_acme_leadership()
    }

    pub(crate) fn send_acme_leadership(&mut self) -> Option<Step> {
        let is_halted = self.state.is_paused() || self.state.is_below_floor();
        let term = if is_halted { None } else { self.certificates.term };
        let has_changed = std::mem::replace(&mut self.certificates.orders_in, term) != term;
        has_changed.then(|| deliver(Delivery::Acme(Input::Leadership(term))))
    }

    /// Sends the state to the core if certificate data may have changed, or if `force` is set.
    pub(crate) fn send_acme_state(&mut self, state: &Arc<State>, force: bool) -> Option<Step> {
        let last_sent = self.certificates.last_sent.as_ref();
        if !force && last_sent.is_some_and(|last_sent| last_sent.has_same_certificates(state)) {
            return None;
        }
        self.certificates.last_sent = Some(state.clone());
        Some(deliver(Delivery::Acme(Input::StateChanged(state.clone()))))
    }

    /// Records the log index of the table that this node's proxy has, or 0 if it has none.
    pub fn proxy_confirmed(&mut self, index: u64) -> Vec<Step> {
        let before = self.certificates.proxy_index.replace(index);
        let mut steps = Vec::from_iter(self.send_entry_proxy(index > 0));
        let has_advanced = before.is_some_and(|before| before <= index);
        // Tables change often. Only a token can make a later one matter to the core.
        if !has_advanced || !self.state.challenge_tokens.is_empty() {
            steps.push(deliver(Delivery::Acme(Input::ProxyConfirmed(index))));
        }
        steps
    }

    /// Returns the index of the proxy's table, if that lacks an HTTP-01 token.
    pub(crate) fn lagging_proxy_index(&self) -> Option<u64> {
        let confirmed = self.certificates.proxy_index?;
        let mut tokens = self.state.challenge_tokens.values();
        tokens.any(|token| token.record.is_none() && token.index > confirmed).then_some(confirmed)
    }

    /// Records a peer's applied index. The core needs it during an order, because the CA may
    /// validate a challenge only after every node has the token.
    pub(crate) fn record_peer_progress(
        &mut self,
        from: &NodeId,
        heartbeat: &Heartbeat,
    ) -> Option<Step> {
        let served = heartbeat.proxy_index.unwrap_or(heartbeat.applied_index);
        self.certificates.applied.insert(from.clone(), served);
        if self.certificates.term.is_none() || self.state.acme_orders.is_empty() {
            return None;
        }
        let progress = self.certificates.applied.iter().map(|(node, applied)| {
            let up = !self.suspects.contains(node);
            (node.clone(), PeerProgress { applied: *applied, up })
        });
        Some(deliver(Delivery::Acme(Input::Progress(progress.collect()))))
    }
}

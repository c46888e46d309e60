//! [`Report`]: keeps this node's report in the state current.
//!
//! A restart must not move the entry. So a fact that a new daemon does not have yet keeps the value
//! that the last one has reported.

use crate::settings::{PROXY_GRACE, PROXY_SETTLE};
use crate::turn::{Proposer, Turn};
use crate::{HostNetwork, Settings};
use jaco_kit_core::Mono;
use jaco_model::command::Command;
use jaco_model::entity::{AddressReport, EntryReport};
use jaco_state::State;

/// The facts that only the report needs.
#[derive(Debug, Default)]
pub(crate) struct Report {
    pub(crate) proposer: Proposer,
    pub(crate) is_stopping: bool,
    pub(crate) is_http_closed: bool,
    proxy_serves_since: Option<Mono>,
    /// A proxy that fails again before it has settled does not reset this.
    proxy_missing_since: Option<Mono>,
}

impl Report {
    pub(crate) fn proxy_changed(&mut self, now: Mono, is_serving: bool) {
        if is_serving {
            self.proxy_serves_since.get_or_insert(now);
        } else {
            self.proxy_serves_since = None;
        }
    }

    /// Proposes the report if the state has another.
    pub(crate) fn advance(
        &mut self,
        turn: &mut Turn<'_>,
        state: &State,
        (settings, host): (&Settings, &HostNetwork),
        address: Option<AddressReport>,
    ) {
        if state.entry_settings().is_none() || !state.nodes.contains_key(turn.me) {
            self.proxy_missing_since = None;
            return;
        }
        let stored = state.entry_report(turn.me);
        let (has_proxy, serves_http) = match (self.has_proxy(turn), stored) {
            (Some(has_proxy), _) => (has_proxy, settings.offers_http && !self.is_http_closed),
            (None, Some(stored)) => (stored.is_serving(), stored.serves_http),
            (None, None) if self.is_stopping => (false, false),
            (None, None) => return,
        };
        let host = settings.describe(host);
        let is_stopping = self.is_stopping;
        let report = EntryReport { host, is_stopping, has_proxy, serves_http, address };
        if stored != Some(&report) {
            let node = turn.me.clone();
            self.proposer.propose(turn, Command::ReportEntry { node, report: Box::new(report) });
        }
    }

    /// Returns `None` while a proxy is being started or replaced.
    fn has_proxy(&mut self, turn: &mut Turn<'_>) -> Option<bool> {
        if self.proxy_serves_since.is_some_and(|since| turn.has_reached(since.plus(PROXY_SETTLE))) {
            self.proxy_missing_since = None;
            return Some(true);
        }
        let since = *self.proxy_missing_since.get_or_insert(turn.now.mono);
        turn.has_reached(since.plus(PROXY_GRACE)).then_some(false)
    }
}

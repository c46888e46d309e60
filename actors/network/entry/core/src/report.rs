//! [`Report`]: keeps this node's report in the state current.
//!
//! A restart must not move the entry. So a fact that a new daemon does not have yet keeps the value
//! that the last one has reported.

use crate::settings::{PROXY_GRACE, PROXY_SETTLE};
use crate::turn::{Proposer, Turn};
use crate::uplink::UplinkWatch;
use crate::{Family, HostNetwork, Settings, reach};
use jaco_kit_core::Mono;
use jaco_model::command::Command;
use jaco_model::entity::{AddressReport, EntryReach, EntryReport};
use jaco_state::State;
use std::net::IpAddr;

/// The facts that only the report needs.
#[derive(Debug, Default)]
pub(crate) struct Report {
    pub(crate) proposer: Proposer,
    pub(crate) is_stopping: bool,
    pub(crate) is_http_closed: bool,
    pub(crate) is_ipv6_closed: bool,
    pub(crate) uplink: UplinkWatch,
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
            self.uplink = UplinkWatch::default();
            return;
        }
        let stored = state.entry_report(turn.me);
        let (has_proxy, serves_http) = match (self.has_proxy(turn), stored) {
            (Some(has_proxy), _) => (has_proxy, settings.offers_http && !self.is_http_closed),
            (None, Some(stored)) => (stored.is_serving(), stored.serves_http),
            (None, None) if self.is_stopping => (false, false),
            (None, None) => return,
        };
        let reach = self.reach(turn, state, settings, host);
        let host = settings.describe(host);
        let is_stopping = self.is_stopping;
        let report = EntryReport { host, is_stopping, has_proxy, serves_http, address, reach };
        if stored != Some(&report) {
            let node = turn.me.clone();
            self.proposer.propose(turn, Command::ReportEntry { node, report: Box::new(report) });
        }
    }

    fn reach(
        &mut self,
        turn: &mut Turn<'_>,
        state: &State,
        settings: &Settings,
        host: &HostNetwork,
    ) -> EntryReach {
        let stored =
            state.entry_report(turn.me).map(|report| report.reach.clone()).unwrap_or_default();
        let addresses = reach::visited_addresses(state, settings, host);
        let interface = reach::uplink_of(state, settings, host, stored.uplink.as_ref());
        let uplink = interface.map(|interface| {
            let targets = reach::ping_targets(state, turn.me, interface);
            self.uplink.advance(turn, interface, targets, stored.uplink.as_ref())
        });
        let is_unplugged = |address: &IpAddr| {
            host.owner_of(*address)
                .is_some_and(|owner| !owner.has_carrier && Some(owner) != interface)
        };
        let unplugged = addresses.iter().copied().filter(is_unplugged).collect();
        let unserved = if self.has_proxy(turn) == Some(true) {
            addresses.into_iter().filter(|address| !self.serves(settings, *address)).collect()
        } else {
            stored.unserved
        };
        EntryReach { uplink, unserved, unplugged }
    }

    /// Returns false if the proxy listens only in the other family. A node that listens in neither
    /// may still serve published ports.
    fn serves(&self, settings: &Settings, address: IpAddr) -> bool {
        match settings.only_family {
            Some(family) => family == Family::of(address),
            None => address.is_ipv4() || !self.is_ipv6_closed || self.is_http_closed,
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

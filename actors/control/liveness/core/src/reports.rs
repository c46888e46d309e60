//! Stores the latest heartbeat of each peer, and the start time of each suspicion in it.

use crate::observers::Membership;
use crate::{Heartbeat, Settings};
use jaco_kit_core::Mono;
use jaco_model::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// For this long after a restart announcement, a heartbeat without `pausing` may be an older one
/// that was overtaken, and does not cancel the announcement.
const REORDER_WINDOW: Duration = Duration::from_secs(1);

/// The latest report of each peer.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    by_peer: BTreeMap<NodeId, Report>,
    /// The peers whose reports name a suspect or announce a stop. Normally there are none.
    notable: BTreeSet<NodeId>,
}

/// The state derived from one peer's heartbeats.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    pub(crate) received_at: Mono,
    /// The peer's liveness epoch, according to its own state.
    pub(crate) epoch: u64,
    /// The peer has stalled or is cut off.
    pub(crate) impaired: bool,
    pub(crate) applied_index: u64,
    /// The peer's host is shutting down.
    pub(crate) leaving: bool,
    pub(crate) silent: BTreeSet<NodeId>,
    pausing_since: Option<Mono>,
    suspects: BTreeMap<NodeId, Mono>,
}

impl Report {
    /// Returns the time since which this peer has continuously suspected `of`.
    pub(crate) fn suspects_since(&self, of: &NodeId) -> Option<Mono> {
        self.suspects.get(of).copied()
    }

    /// Returns true if the heartbeat is recent enough to count.
    pub(crate) fn is_fresh(&self, now: Mono, settings: &Settings) -> bool {
        now.since(self.received_at) < settings.heartbeat_ttl
    }

    /// Returns true if the peer announced a restart and its grace period has not ended.
    pub(crate) fn is_pausing(&self, now: Mono, settings: &Settings) -> bool {
        self.pausing_since.is_some_and(|since| now.since(since) <= settings.pause_max)
    }
}

impl Reports {
    /// Records a peer's heartbeat. Heartbeats from non-members are ignored.
    pub(crate) fn record(
        &mut self,
        now: Mono,
        from: NodeId,
        heartbeat: Heartbeat,
        membership: &Membership,
        settings: &Settings,
    ) {
        if !membership.is_peer(&from) {
            return;
        }
        let before = self.by_peer.get(&from);
        let pausing_since = before.and_then(|before| before.pausing_since);
        let pausing_since = match (heartbeat.pausing, pausing_since) {
            (true, since) => Some(since.unwrap_or(now)),
            (false, since) => since.filter(|since| now.since(*since) < REORDER_WINDOW),
        };
        // After a gap in the heartbeats, a suspicion is no longer continuous and starts again.
        let unbroken = before.filter(|before| before.is_fresh(now, settings));
        let since = |of: &NodeId| unbroken.and_then(|before| before.suspects_since(of));
        // Drop an impaired observer's suspects, so that they do not start a suspicion timer.
        let named = heartbeat
            .suspects
            .into_iter()
            .filter(|of| !heartbeat.impaired && membership.get(of).is_some());
        let suspects = named.map(|of| (since(&of).unwrap_or(now), of)).map(|(at, of)| (of, at));
        let report = Report {
            received_at: now,
            epoch: heartbeat.epoch,
            impaired: heartbeat.impaired,
            applied_index: heartbeat.applied_index,
            leaving: heartbeat.leaving,
            silent: heartbeat.silent,
            pausing_since,
            suspects: suspects.collect(),
        };
        if report.leaving || report.pausing_since.is_some() || !report.suspects.is_empty() {
            self.notable.insert(from.clone());
        } else {
            self.notable.remove(&from);
        }
        self.by_peer.insert(from, report);
    }

    /// Removes all data about nodes that are no longer members.
    pub(crate) fn retain(&mut self, membership: &Membership) {
        self.by_peer.retain(|peer, _| membership.is_peer(peer));
        self.notable.retain(|peer| membership.is_peer(peer));
        for report in self.by_peer.values_mut() {
            report.suspects.retain(|of, _| membership.get(of).is_some());
        }
    }

    pub(crate) fn get(&self, peer: &NodeId) -> Option<&Report> {
        self.by_peer.get(peer)
    }

    /// Returns the peers whose announced restart is within its grace period.
    pub(crate) fn pausing(&self, now: Mono, settings: &Settings) -> impl Iterator<Item = &NodeId> {
        let pausing = self.notable().filter(move |(_, report)| report.is_pausing(now, settings));
        pausing.map(|(peer, _)| peer)
    }

    /// Returns the peers that have announced the shutdown of their host.
    pub(crate) fn leaving(&self) -> impl Iterator<Item = &NodeId> {
        self.notable().filter(|(_, report)| report.leaving).map(|(peer, _)| peer)
    }

    /// Returns the suspects of all reports, with duplicates.
    pub(crate) fn suspects(&self) -> impl Iterator<Item = &NodeId> {
        self.notable().flat_map(|(_, report)| report.suspects.keys())
    }

    fn notable(&self) -> impl Iterator<Item = (&NodeId, &Report)> {
        self.notable.iter().filter_map(|peer| self.by_peer.get_key_value(peer))
    }
}

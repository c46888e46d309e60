//! Tracks the state of the path to each probed peer, from the outcomes of the probes.
//!
//! | from | event | to |
//! |---|---|---|
//! | good | a probe fails | failing |
//! | failing | three probes fail in a row | suspect |
//! | suspect | eight have failed in a row, and the first 10 s ago | silent |
//! | any | a reply arrives, however late | good |
//!
//! A stall of this node needs no rule here. No probe is sent during it, so it fails only the one in
//! flight, and the reply that has waited in the socket takes that back.

use crate::Settings;
use jaco_kit_core::Mono;
use jaco_model::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The paths to all peers that this node probes.
#[derive(Debug, Default)]
pub(crate) struct Paths {
    /// Has no entry for a good path, so a healthy cluster costs nothing to judge.
    outages: BTreeMap<NodeId, Outage>,
    streaks: BTreeMap<NodeId, SuccessStreak>,
}

/// The failed probes of a peer since its last reply.
#[derive(Debug)]
struct Outage {
    failures: u32,
    since: Mono,
    suspect_since: Option<Mono>,
}

/// A time in which a peer has replied and has not been suspect.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SuccessStreak {
    /// Time of the first reply.
    pub(crate) since: Mono,
    /// This node's applied index at that time, which a recovering peer must reach.
    pub(crate) applied: u64,
}

impl Paths {
    /// Forgets the peers that are no longer probed.
    pub(crate) fn retain(&mut self, targets: &BTreeSet<NodeId>) {
        self.outages.retain(|peer, _| targets.contains(peer));
        self.streaks.retain(|peer, _| targets.contains(peer));
    }

    /// Records a reply.
    pub(crate) fn succeeded(&mut self, now: Mono, peer: &NodeId, applied: u64) {
        self.outages.remove(peer);
        self.streaks.entry(peer.clone()).or_insert(SuccessStreak { since: now, applied });
    }

    /// Records a failed probe.
    pub(crate) fn failed(&mut self, now: Mono, peer: &NodeId, settings: &Settings) {
        let new = Outage { failures: 0, since: now, suspect_since: None };
        let outage = self.outages.entry(peer.clone()).or_insert(new);
        outage.failures = outage.failures.saturating_add(1);
        if outage.failures >= settings.suspect_after {
            outage.suspect_since.get_or_insert(now);
            self.streaks.remove(peer);
        }
    }

    /// Records a failed probe of a peer that is in a grace period.
    pub(crate) fn excuse(&mut self, peer: &NodeId) {
        self.outages.remove(peer);
        self.streaks.remove(peer);
    }

    pub(crate) fn reset_streak(&mut self, peer: &NodeId) {
        self.streaks.remove(peer);
    }

    /// Lets all outages begin now, as far as [`Paths::has_failed_for`] is concerned.
    pub(crate) fn restart_outages(&mut self, now: Mono) {
        self.outages.values_mut().for_each(|outage| outage.since = now);
    }

    /// Returns the number of probes that have failed since the peer's last reply.
    pub(crate) fn failures(&self, peer: &NodeId) -> u32 {
        self.outages.get(peer).map_or(0, |outage| outage.failures)
    }

    /// Returns true if the peer has not replied for `time`. The time alone would not do, because this
    /// node may have spent it in one long stall.
    pub(crate) fn has_failed_for(
        &self,
        now: Mono,
        peer: &NodeId,
        time: Duration,
        settings: &Settings,
    ) -> bool {
        self.outages.get(peer).is_some_and(|outage| {
            outage.failures >= settings.failures_min && now.since(outage.since) >= time
        })
    }

    pub(crate) fn suspect_since(&self, peer: &NodeId) -> Option<Mono> {
        self.outages.get(peer)?.suspect_since
    }

    /// Returns the streak of a peer, unless a probe has failed since its last reply.
    pub(crate) fn streak(&self, peer: &NodeId) -> Option<SuccessStreak> {
        if self.outages.contains_key(peer) {
            return None;
        }
        self.streaks.get(peer).copied()
    }

    /// Returns true if the last probe of any peer failed.
    pub(crate) fn any_fails(&self) -> bool {
        !self.outages.is_empty()
    }

    /// Returns the peers that are suspect by this node's own probes.
    pub(crate) fn suspects(&self) -> impl Iterator<Item = &NodeId> {
        let suspect = self.outages.iter().filter(|(_, outage)| outage.suspect_since.is_some());
        suspect.map(|(peer, _)| peer)
    }
}

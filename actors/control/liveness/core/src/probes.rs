//! Schedules probes and tracks the state of the path to each probed peer.
//!
//! | from | event | to |
//! |---|---|---|
//! | good | a probe fails | failing |
//! | failing | three probes fail in a row | suspect |
//! | failing, suspect | a probe succeeds | good |
//! | failing | this node stalled | good |
//! | suspect | this node stalled | suspect, with its timers restarted |

use crate::Settings;
use crate::observers::stable_hash;
use jaco_kit_core::{Mono, OpId, OpIds};
use jaco_model::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The paths to all peers that this node probes.
#[derive(Debug)]
pub(crate) struct Paths {
    seed: u64,
    by_peer: BTreeMap<NodeId, Path>,
}

/// The path to one peer.
#[derive(Clone, Debug)]
pub(crate) struct Path {
    /// Offset of this peer's probes within the probe interval, in milliseconds.
    phase: u64,
    due: Mono,
    pending: Option<PendingProbe>,
    failures: u32,
    failing_since: Option<Mono>,
    suspect_since: Option<Mono>,
    streak: Option<SuccessStreak>,
}

/// A probe in flight.
#[derive(Clone, Copy, Debug)]
struct PendingProbe {
    op: OpId,
    expires: Mono,
}

/// An unbroken sequence of successful probes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SuccessStreak {
    /// Time of the first success.
    pub(crate) since: Mono,
    /// This node's applied index at that time, which a recovering peer must reach.
    pub(crate) applied: u64,
}

impl Path {
    /// Returns the time of the first of the current consecutive failures.
    pub(crate) fn failing_since(&self) -> Option<Mono> {
        self.failing_since
    }

    pub(crate) fn suspect_since(&self) -> Option<Mono> {
        self.suspect_since
    }

    pub(crate) fn streak(&self) -> Option<SuccessStreak> {
        self.streak
    }

    fn clear_failures(&mut self) {
        self.failures = 0;
        self.failing_since = None;
        self.suspect_since = None;
    }
}

impl Paths {
    /// Creates an empty set. `seed` staggers the probes over the interval.
    pub(crate) fn new(seed: u64) -> Paths {
        Paths { seed, by_peer: BTreeMap::new() }
    }

    /// Sets the peers to probe. Existing paths keep their state.
    pub(crate) fn retarget(&mut self, now: Mono, targets: BTreeSet<NodeId>, settings: &Settings) {
        self.by_peer.retain(|peer, _| targets.contains(peer));
        for peer in targets {
            let phase = stable_hash(&[peer.as_str()], self.seed) % millis(settings.probe_every);
            self.by_peer.entry(peer).or_insert_with(|| Path {
                phase,
                due: next_due(now, phase, settings),
                pending: None,
                failures: 0,
                failing_since: None,
                suspect_since: None,
                streak: None,
            });
        }
    }

    /// Returns the time of the next probe or timeout.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let times = self.by_peer.values().map(|path| {
            let expires = path.pending.map(|pending| pending.expires);
            expires.map_or(path.due, |expires| expires.min(path.due))
        });
        times.min()
    }

    /// Removes the probes that timed out and returns their peers.
    pub(crate) fn expire(&mut self, now: Mono) -> Vec<NodeId> {
        let mut expired = Vec::new();
        for (peer, path) in &mut self.by_peer {
            if path.pending.take_if(|pending| pending.expires <= now).is_some() {
                expired.push(peer.clone());
            }
        }
        expired
    }

    /// Returns the probes that are due and marks them as sent.
    pub(crate) fn send_due(
        &mut self,
        now: Mono,
        ops: &mut OpIds,
        settings: &Settings,
    ) -> Vec<(OpId, NodeId)> {
        let mut probes = Vec::new();
        for (peer, path) in self.by_peer.iter_mut().filter(|(_, path)| path.due <= now) {
            path.due = next_due(now, path.phase, settings);
            if path.pending.is_none() {
                let op = ops.next_id();
                path.pending = Some(PendingProbe { op, expires: now.plus(settings.probe_timeout) });
                probes.push((op, peer.clone()));
            }
        }
        probes
    }

    /// Completes a probe and returns its peer, or `None` if the probe expired or was discarded.
    pub(crate) fn complete_probe(&mut self, op: OpId) -> Option<NodeId> {
        let (peer, path) = self
            .by_peer
            .iter_mut()
            .find(|(_, path)| path.pending.is_some_and(|pending| pending.op == op))?;
        path.pending = None;
        Some(peer.clone())
    }

    /// Records a successful probe.
    pub(crate) fn succeeded(&mut self, now: Mono, peer: &NodeId, applied: u64) {
        if let Some(path) = self.by_peer.get_mut(peer) {
            path.clear_failures();
            path.streak.get_or_insert(SuccessStreak { since: now, applied });
        }
    }

    /// Records a failed probe. During a peer's grace period, failures do not accumulate.
    pub(crate) fn failed(
        &mut self,
        now: Mono,
        peer: &NodeId,
        in_grace_period: bool,
        settings: &Settings,
    ) {
        let Some(path) = self.by_peer.get_mut(peer) else { return };
        path.streak = None;
        if in_grace_period {
            path.clear_failures();
            return;
        }
        path.failures = path.failures.saturating_add(1);
        path.failing_since.get_or_insert(now);
        if path.failures >= settings.suspect_after {
            path.suspect_since.get_or_insert(now);
        }
    }

    pub(crate) fn reset_streak(&mut self, peer: &NodeId) {
        if let Some(path) = self.by_peer.get_mut(peer) {
            path.streak = None;
        }
    }

    /// Discards observations after a local stall, which may have caused the failures.
    pub(crate) fn discard_observations(&mut self, now: Mono) {
        for path in self.by_peer.values_mut() {
            path.pending = None;
            path.streak = None;
            if path.suspect_since.is_some() {
                // Keep routing away from the peer, but restart the wait for declaring it down.
                path.failing_since = Some(now);
                path.suspect_since = Some(now);
            } else {
                path.clear_failures();
            }
        }
    }

    /// Returns true if there are at least two paths and all fail, which suggests a local fault.
    /// Peers in a grace period are not counted.
    pub(crate) fn is_cut_off(
        &self,
        in_grace_period: impl Fn(&NodeId) -> bool,
        settings: &Settings,
    ) -> bool {
        // Fast path: normally nothing fails.
        let failing = |path: &Path| path.failures >= settings.isolated_after;
        if !self.by_peer.values().any(failing) {
            return false;
        }
        let counted = || self.by_peer.iter().filter(|(peer, _)| !in_grace_period(peer));
        counted().count() >= 2 && counted().all(|(_, path)| failing(path))
    }

    /// Returns true if the last probe of any peer failed.
    pub(crate) fn any_fails(&self) -> bool {
        self.by_peer.values().any(|path| path.failures > 0)
    }

    /// Returns the peers that are suspect by this node's own probes.
    pub(crate) fn suspects(&self) -> impl Iterator<Item = &NodeId> {
        let suspect = self.by_peer.iter().filter(|(_, path)| path.suspect_since.is_some());
        suspect.map(|(peer, _)| peer)
    }

    pub(crate) fn get(&self, peer: &NodeId) -> Option<&Path> {
        self.by_peer.get(peer)
    }

    pub(crate) fn contains(&self, peer: &NodeId) -> bool {
        self.by_peer.contains_key(peer)
    }

    /// Asserts the invariants that hold after every step.
    pub(crate) fn check(&self, settings: &Settings) {
        for (peer, path) in &self.by_peer {
            let many = path.failures >= settings.suspect_after;
            debug_assert_eq!(path.suspect_since.is_some(), many, "{peer}: {path:?}");
            debug_assert_eq!(path.failing_since.is_some(), path.failures > 0, "{peer}: {path:?}");
            debug_assert!(path.streak.is_none() || path.failures == 0, "{peer}: {path:?}");
        }
        let ops: Vec<OpId> = self
            .by_peer
            .values()
            .filter_map(|path| path.pending)
            .map(|pending| pending.op)
            .collect();
        debug_assert_eq!(ops.iter().collect::<BTreeSet<_>>().len(), ops.len(), "an op used twice");
    }
}

/// Returns the next probe time after `now`. A fixed phase keeps probes from drifting or bunching,
/// even after a stall.
fn next_due(now: Mono, phase: u64, settings: &Settings) -> Mono {
    let every = millis(settings.probe_every);
    let since = now.0.wrapping_add(every - phase) % every;
    Mono(now.0.saturating_add(every - since))
}

fn millis(period: Duration) -> u64 {
    u64::try_from(period.as_millis()).unwrap_or(u64::MAX).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_time_is_later_and_in_phase() {
        let settings = Settings::default();
        for phase in [0, 1, 250, 499] {
            for now in [0, 1, 249, 250, 499, 500, 12_345] {
                let due = next_due(Mono(now), phase, &settings).0;
                assert!(due > now && due <= now + 500, "{now} {phase} {due}");
                assert_eq!(due % 500, phase);
            }
        }
    }

    #[test]
    fn probes_are_spread_over_the_period() {
        let settings = Settings::default();
        let mut paths = Paths::new(7);
        let peers = (0..40).map(|n| NodeId::new(format!("{n:032x}"))).collect();
        paths.retarget(Mono(0), peers, &settings);
        let mut quarters = [0; 4];
        for path in paths.by_peer.values() {
            quarters[usize::try_from(path.phase / 125).unwrap()] += 1;
        }
        assert!(quarters.iter().all(|count| *count >= 3), "{quarters:?}");
    }
}

//! Schedules the probes of each peer and their timeouts.

use crate::Settings;
use crate::observers::stable_hash;
use jaco_kit_core::{Mono, OpId, OpIds};
use jaco_model::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The peers that this node probes, and the probes in flight.
#[derive(Debug)]
pub(crate) struct Probes {
    seed: u64,
    targets: BTreeSet<NodeId>,
    /// The time of the next probe of each target.
    due: BTreeSet<(Mono, NodeId)>,
    /// Ids rise with time, so the first probe is also the first to expire.
    pending: BTreeMap<OpId, PendingProbe>,
}

#[derive(Debug)]
struct PendingProbe {
    peer: NodeId,
    expires: Mono,
}

impl Probes {
    /// Creates an empty schedule. `seed` staggers the probes over the interval.
    pub(crate) fn new(seed: u64) -> Probes {
        Probes { seed, targets: BTreeSet::new(), due: BTreeSet::new(), pending: BTreeMap::new() }
    }

    pub(crate) fn targets(&self) -> &BTreeSet<NodeId> {
        &self.targets
    }

    /// Sets the peers to probe. Those that stay keep their times.
    pub(crate) fn retarget(&mut self, now: Mono, targets: BTreeSet<NodeId>, settings: &Settings) {
        self.due.retain(|(_, peer)| targets.contains(peer));
        self.pending.retain(|_, probe| targets.contains(&probe.peer));
        for peer in targets.difference(&self.targets) {
            let phase = stable_hash(&[peer.as_str()], self.seed);
            self.due.insert((next_due(now, phase, settings), peer.clone()));
        }
        self.targets = targets;
    }

    /// Returns the time of the next probe or timeout.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let due = self.due.first().map(|(at, _)| *at);
        let expires = self.pending.first_key_value().map(|(_, probe)| probe.expires);
        due.into_iter().chain(expires).min()
    }

    /// Removes the probes that timed out and returns their peers.
    pub(crate) fn expire(&mut self, now: Mono) -> Vec<NodeId> {
        let mut expired = Vec::new();
        while let Some(first) = self.pending.first_entry()
            && first.get().expires <= now
        {
            expired.push(first.remove().peer);
        }
        expired
    }

    /// Returns the probes that are due and marks them as sent. Those that a stall has missed are
    /// not made up for.
    pub(crate) fn send_due(
        &mut self,
        now: Mono,
        ops: &mut OpIds,
        settings: &Settings,
    ) -> Vec<(OpId, NodeId)> {
        let mut probes = Vec::new();
        while self.due.first().is_some_and(|(at, _)| *at <= now)
            && let Some((at, peer)) = self.due.pop_first()
        {
            let op = ops.next_id();
            let expires = now.plus(settings.probe_timeout);
            self.pending.insert(op, PendingProbe { peer: peer.clone(), expires });
            self.due.insert((next_due(now, at.0, settings), peer.clone()));
            probes.push((op, peer));
        }
        probes
    }

    /// Completes a probe and returns its peer, or `None` if the probe has expired.
    pub(crate) fn complete(&mut self, op: OpId) -> Option<NodeId> {
        self.pending.remove(&op).map(|probe| probe.peer)
    }
}

/// Returns the first time after `now` that is a whole number of intervals away from `phase`. That
/// keeps probes from drifting or bunching, even after a stall.
fn next_due(now: Mono, phase: u64, settings: &Settings) -> Mono {
    let every = millis(settings.probe_every);
    let since = now.0.wrapping_add(every - phase % every) % every;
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
        for phase in [0, 1, 250, 499, 7_001] {
            for now in [0, 1, 249, 250, 499, 500, 12_345] {
                let due = next_due(Mono(now), phase, &settings).0;
                assert!(due > now && due <= now + 500, "{now} {phase} {due}");
                assert_eq!(due % 500, phase % 500);
            }
        }
    }

    #[test]
    fn probes_are_spread_over_the_period() {
        let settings = Settings::default();
        let mut probes = Probes::new(7);
        let peers = (0..40).map(|n| NodeId::new(format!("{n:032x}"))).collect();
        probes.retarget(Mono(0), peers, &settings);
        let mut quarters = [0; 4];
        for (at, _) in &probes.due {
            quarters[usize::try_from(at.0 % 500 / 125).unwrap()] += 1;
        }
        assert!(quarters.iter().all(|count| *count >= 3), "{quarters:?}");
    }
}

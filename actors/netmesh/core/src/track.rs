//! Tracks the health of the path to one peer from the probes sent and received.

use crate::mesh::Peer;
use crate::settings::{FULL_EVERY, FULL_TRIES, FULL_WAIT, IN_FLIGHT, PROBE_EVERY, QUIET};
use crate::{PathCondition, Probe};
use jaco_kit_core::Mono;
use std::net::SocketAddr;
use std::time::Duration;

/// Probe and repair state of the path to one peer.
#[derive(Debug)]
pub(crate) struct Track {
    /// The desired configuration of the peer.
    pub(crate) peer: Peer,
    /// Index of the endpoint that was set last.
    pub(crate) turn: usize,
    /// Time at which an endpoint was last set.
    pub(crate) turned_at: Mono,
    /// Time at which the peer was last removed and added.
    pub(crate) renewed_at: Option<Mono>,
    pub(crate) bad_since: Option<Mono>,
    /// The current outage has been reported.
    pub(crate) is_told: bool,
    /// From the last observation.
    pub(crate) handshake_age: Option<Duration>,
    /// From the last observation.
    pub(crate) endpoint: Option<SocketAddr>,
    /// Time of the last probe from the peer.
    heard_at: Option<Mono>,
    /// Estimated send time of our latest probe that the peer acknowledged.
    confirmed_at: Option<Mono>,
    heard: u64,
    heard_full: u64,
    full: Full,
}

/// State of the full-size probes of a path.
#[derive(Debug)]
struct Full {
    next_at: Mono,
    /// Sequence number and send time of the unacknowledged probe.
    out: Option<(u64, Mono)>,
    lost: u8,
}

impl Track {
    pub(crate) fn new(peer: Peer, now: Mono) -> Track {
        Track {
            peer,
            turn: 0,
            turned_at: now,
            renewed_at: None,
            bad_since: Some(now),
            is_told: false,
            handshake_age: None,
            endpoint: None,
            heard_at: None,
            confirmed_at: None,
            heard: 0,
            heard_full: 0,
            full: Full { next_at: now, out: None, lost: 0 },
        }
    }

    /// Handles a probe from the peer. `sent` is the latest sequence number that this node sent.
    pub(crate) fn probed(&mut self, now: Mono, probe: &Probe, sent: u64) {
        self.heard_at = Some(now);
        self.heard = probe.sequence;
        if probe.mtu_sequence != 0 {
            self.heard_full = probe.mtu_sequence;
        }
        // Ignore acknowledgements from before a restart: they are ahead of `sent` or far behind.
        if probe.heard <= sent && sent - probe.heard <= IN_FLIGHT {
            // The path is proven only for the time at which the acknowledged probe was sent.
            let age = u32::try_from(sent - probe.heard).unwrap_or(u32::MAX);
            let at = earlier(now, PROBE_EVERY.saturating_mul(age));
            self.confirmed_at = self.confirmed_at.max(Some(at));
        }
        if self.full.out.is_some_and(|(number, _)| number == probe.heard_full) {
            self.full = Full { next_at: now.plus(FULL_EVERY), out: None, lost: 0 };
        }
    }

    pub(crate) fn condition(&self, now: Mono) -> PathCondition {
        let fresh = |at: Option<Mono>| at.is_some_and(|at| now.since(at) <= QUIET);
        match (fresh(self.heard_at), fresh(self.confirmed_at)) {
            (true, true) => PathCondition::Ok,
            (true, false) => PathCondition::OneWay,
            (false, _) => PathCondition::Dead,
        }
    }

    /// Returns the duration of the current outage. Resets the repair state if the path is healthy.
    pub(crate) fn bad_for(&mut self, now: Mono) -> Option<Duration> {
        if self.condition(now) == PathCondition::Ok {
            self.bad_since = None;
            self.is_told = false;
            self.renewed_at = None;
            return None;
        }
        // An outage is detected `PATH_TIMEOUT` after it begins.
        let since = *self.bad_since.get_or_insert(earlier(now, QUIET));
        Some(now.since(since))
    }

    /// Returns a small probe.
    pub(crate) fn probe(&self, sequence: u64) -> Probe {
        Probe { sequence, heard: self.heard, mtu_sequence: 0, heard_full: self.heard_full }
    }

    /// Returns a full-size probe if one is due and small probes pass.
    pub(crate) fn full_probe(&mut self, now: Mono, sequence: u64) -> Option<Probe> {
        let is_due = self.full.out.is_none() && now >= self.full.next_at;
        if !is_due || self.condition(now) != PathCondition::Ok {
            return None;
        }
        self.full.out = Some((sequence, now));
        Some(Probe { mtu_sequence: sequence, ..self.probe(sequence) })
    }

    /// Expires the MTU probe in flight. Returns true if MTU probes are repeatedly lost while small
    /// probes pass.
    pub(crate) fn is_too_large(&mut self, now: Mono) -> bool {
        let Some((_, at)) = self.full.out else { return false };
        // Small probes are lost too, so the loss says nothing about the MTU.
        if self.condition(now) != PathCondition::Ok {
            self.full = Full { next_at: now, out: None, lost: 0 };
            return false;
        }
        if now.since(at) < FULL_WAIT {
            return false;
        }
        self.full.out = None;
        self.full.lost += 1;
        self.full.next_at = now;
        self.full.lost >= FULL_TRIES
    }

    /// Restarts MTU probing after the MTU was lowered.
    pub(crate) fn resized(&mut self, now: Mono) {
        self.full = Full { next_at: now.plus(PROBE_EVERY), out: None, lost: 0 };
    }
}

fn earlier(now: Mono, by: Duration) -> Mono {
    Mono(now.0.saturating_sub(u64::try_from(by.as_millis()).unwrap_or(u64::MAX)))
}

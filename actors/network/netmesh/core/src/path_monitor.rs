//! Tracks the health of the path to one peer from the probes sent and received.

use crate::settings::{
    MAX_ACK_LAG, MTU_PROBE_ATTEMPTS, MTU_PROBE_INTERVAL, MTU_PROBE_TIMEOUT, PATH_TIMEOUT,
    PROBE_INTERVAL,
};
use crate::types::Peer;
use crate::{PathCondition, Probe};
use jaco_kit_core::Mono;
use std::net::SocketAddr;
use std::time::Duration;

/// Probe and repair state of the path to one peer.
#[derive(Debug)]
pub(crate) struct PathMonitor {
    /// The desired configuration of the peer.
    pub(crate) peer: Peer,
    /// Index of the endpoint that was set last.
    pub(crate) endpoint_index: usize,
    /// Time at which an endpoint was last set.
    pub(crate) rotated_at: Mono,
    /// Time at which the peer was last removed and added.
    pub(crate) reset_at: Option<Mono>,
    pub(crate) broken_since: Option<Mono>,
    /// The current outage has been reported.
    pub(crate) is_reported: bool,
    /// From the last observation.
    pub(crate) handshake_age: Option<Duration>,
    /// From the last observation.
    pub(crate) endpoint: Option<SocketAddr>,
    /// Time of the last probe from the peer.
    received_at: Option<Mono>,
    /// Estimated send time of our latest probe that the peer acknowledged.
    acked_at: Option<Mono>,
    ack: u64,
    mtu_ack: u64,
    mtu_probe: MtuProbe,
}

/// State of the full-size probes of a path.
#[derive(Debug)]
struct MtuProbe {
    next_at: Mono,
    /// Sequence number and send time of the unacknowledged probe.
    out: Option<(u64, Mono)>,
    lost: u8,
}

impl PathMonitor {
    pub(crate) fn new(peer: Peer, now: Mono) -> PathMonitor {
        PathMonitor {
            peer,
            endpoint_index: 0,
            rotated_at: now,
            reset_at: None,
            broken_since: Some(now),
            is_reported: false,
            handshake_age: None,
            endpoint: None,
            received_at: None,
            acked_at: None,
            ack: 0,
            mtu_ack: 0,
            mtu_probe: MtuProbe { next_at: now, out: None, lost: 0 },
        }
    }

    /// Handles a probe from the peer. `sent` is the latest sequence number that this node sent.
    pub(crate) fn on_probe(&mut self, now: Mono, probe: &Probe, sent: u64) {
        self.received_at = Some(now);
        self.ack = probe.sequence;
        if probe.mtu_sequence != 0 {
            self.mtu_ack = probe.mtu_sequence;
        }
        // Ignore acknowledgements from before a restart: they are ahead of `sent` or far behind.
        if probe.ack <= sent && sent - probe.ack <= MAX_ACK_LAG {
            // The path is proven only for the time at which the acknowledged probe was sent.
            let age = u32::try_from(sent - probe.ack).unwrap_or(u32::MAX);
            let at = earlier(now, PROBE_INTERVAL.saturating_mul(age));
            self.acked_at = self.acked_at.max(Some(at));
        }
        if self.mtu_probe.out.is_some_and(|(number, _)| number == probe.mtu_ack) {
            self.mtu_probe = MtuProbe { next_at: now.plus(MTU_PROBE_INTERVAL), out: None, lost: 0 };
        }
    }

    pub(crate) fn condition(&self, now: Mono) -> PathCondition {
        let fresh = |at: Option<Mono>| at.is_some_and(|at| now.since(at) <= PATH_TIMEOUT);
        match (fresh(self.received_at), fresh(self.acked_at)) {
            (true, true) => PathCondition::Ok,
            (true, false) => PathCondition::OneWay,
            (false, _) => PathCondition::Dead,
        }
    }

    /// Returns the duration of the current outage. Resets the repair state if the path is healthy.
    pub(crate) fn broken_for(&mut self, now: Mono) -> Option<Duration> {
        if self.condition(now) == PathCondition::Ok {
            self.broken_since = None;
            self.is_reported = false;
            self.reset_at = None;
            return None;
        }
        // An outage is detected `PATH_TIMEOUT` after it begins.
        let since = *self.broken_since.get_or_insert(earlier(now, PATH_TIMEOUT));
        Some(now.since(since))
    }

    /// Returns a small probe.
    pub(crate) fn probe(&self, sequence: u64) -> Probe {
        Probe { sequence, ack: self.ack, mtu_sequence: 0, mtu_ack: self.mtu_ack }
    }

    /// Returns a full-size probe if one is due and small probes pass.
    pub(crate) fn next_mtu_probe(&mut self, now: Mono, sequence: u64) -> Option<Probe> {
        let is_due = self.mtu_probe.out.is_none() && now >= self.mtu_probe.next_at;
        if !is_due || self.condition(now) != PathCondition::Ok {
            return None;
        }
        self.mtu_probe.out = Some((sequence, now));
        Some(Probe { mtu_sequence: sequence, ..self.probe(sequence) })
    }

    /// Expires the MTU probe in flight. Returns true if MTU probes are repeatedly lost while small
    /// probes pass.
    pub(crate) fn mtu_probes_failed(&mut self, now: Mono) -> bool {
        let Some((_, at)) = self.mtu_probe.out else { return false };
        // Small probes are lost too, so the loss says nothing about the MTU.
        if self.condition(now) != PathCondition::Ok {
            self.mtu_probe = MtuProbe { next_at: now, out: None, lost: 0 };
            return false;
        }
        if now.since(at) < MTU_PROBE_TIMEOUT {
            return false;
        }
        self.mtu_probe.out = None;
        self.mtu_probe.lost += 1;
        self.mtu_probe.next_at = now;
        self.mtu_probe.lost >= MTU_PROBE_ATTEMPTS
    }

    /// Restarts MTU probing after the MTU was lowered.
    pub(crate) fn restart_mtu_probe(&mut self, now: Mono) {
        self.mtu_probe = MtuProbe { next_at: now.plus(PROBE_INTERVAL), out: None, lost: 0 };
    }
}

fn earlier(now: Mono, by: Duration) -> Mono {
    Mono(now.0.saturating_sub(u64::try_from(by.as_millis()).unwrap_or(u64::MAX)))
}

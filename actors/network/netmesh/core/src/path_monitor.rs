//! Tracks the health of the path to one peer from the probes sent and received.

use crate::settings::{MAX_ACK_LAG, PATH_TIMEOUT, PROBE_INTERVAL};
use crate::size_probe::SizeProbe;
use crate::types::Peer;
use crate::{Effect, PathCondition, PathView, Probe};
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
    sizes: SizeProbe,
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
            sizes: SizeProbe::new(now),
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
        let (sequence, size) = probe.acknowledged_size();
        if sequence <= sent {
            self.sizes.on_ack(now, sequence, size);
        }
    }

    pub(crate) fn view(&self, now: Mono) -> PathView {
        let condition = match self.condition(now) {
            PathCondition::Ok if self.sizes.has_failed => PathCondition::SmallOnly,
            condition => condition,
        };
        PathView {
            node: self.peer.node.clone(),
            address: self.peer.address,
            condition,
            endpoint: self.endpoint,
            handshake_age: self.handshake_age,
        }
    }

    /// Returns the condition for small packets, which decides on repairs.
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

    /// Returns the largest MTU that the probes allow.
    pub(crate) fn mtu_limit(&self) -> u16 {
        self.sizes.limit
    }

    /// Returns a probe of at most `mtu` bytes if one is due.
    pub(crate) fn next_mtu_probe(&mut self, now: Mono, sequence: u64, mtu: u16) -> Option<Effect> {
        // Small probes are lost too, so a loss says nothing about the MTU.
        if self.condition(now) != PathCondition::Ok {
            self.sizes.interrupt(now);
            return None;
        }
        let size = self.sizes.next_size(now, sequence, mtu)?;
        Some(self.mtu_probe(sequence, size))
    }

    /// Returns probes above the path's limit, of at most `ceiling` bytes.
    pub(crate) fn trial_probes(&mut self, now: Mono, sequence: u64, ceiling: u16) -> Vec<Effect> {
        let sizes = self.sizes.trial_sizes(now, ceiling);
        sizes.into_iter().map(|size| self.mtu_probe(sequence, size)).collect()
    }

    fn mtu_probe(&self, sequence: u64, size: u16) -> Effect {
        let probe = self.probe(sequence).of_size(size);
        Effect::SendProbe { to: self.peer.address, probe, size: Some(size) }
    }
}

fn earlier(now: Mono, by: Duration) -> Mono {
    Mono(now.0.saturating_sub(u64::try_from(by.as_millis()).unwrap_or(u64::MAX)))
}

//! Packetization layer path MTU discovery (RFC 8899) on the path to one peer. It needs no ICMP.
//!
//! | stage | event | next |
//! |---|---|---|
//! | idle | 30 s, or the MTU rises | a probe of the tunnel's MTU → checking |
//! | checking | three probes are lost | a smaller probe at each tick → searching |
//! | checking | an acknowledgement | idle |
//! | searching | an acknowledgement | idle; its size is the path's limit |
//! | searching | the smallest probe is lost | idle; only small packets pass |
//! | checking, searching | small probes are lost too | idle |
//!
//! Only a [trial](SizeProbe::trial_sizes) raises the limit. Covered by `tests/netmesh/mtu.rs`.

use crate::settings::{
    MTU_CAP, MTU_FLOOR, MTU_PROBE_ATTEMPTS, MTU_PROBE_INTERVAL, MTU_PROBE_TIMEOUT, MTU_STEP,
};
use jaco_kit_core::Mono;

/// State of the large probes of a path. Sizes are those of IP packets inside the tunnel.
#[derive(Debug)]
pub(crate) struct SizeProbe {
    /// The largest size that passes; `u16::MAX` unless a search has found one.
    pub(crate) limit: u16,
    /// The last search has found no size that passes.
    pub(crate) has_failed: bool,
    /// Acknowledgements of probes before this sequence number are out of date.
    first_sequence: u64,
    stage: Stage,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    Idle { next_at: Mono, passed: u16 },
    Checking { sent_at: Mono, attempt: u8 },
    Searching { sent_at: Mono, size: u16 },
}

impl SizeProbe {
    pub(crate) fn new(now: Mono) -> SizeProbe {
        let stage = Stage::Idle { next_at: now, passed: 0 };
        SizeProbe { limit: u16::MAX, has_failed: false, first_sequence: 0, stage }
    }

    /// Returns the size of the probe that is due at this tick. Small probes must pass.
    pub(crate) fn next_size(&mut self, now: Mono, sequence: u64, mtu: u16) -> Option<u16> {
        let attempt = match self.stage {
            Stage::Idle { next_at, passed } if now >= next_at || mtu > passed => 1,
            Stage::Checking { sent_at, attempt } if now.since(sent_at) >= MTU_PROBE_TIMEOUT => {
                attempt + 1
            }
            Stage::Searching { size, .. } if size > MTU_FLOOR => {
                return Some(self.search_below(now, size, mtu));
            }
            Stage::Searching { sent_at, .. } if now.since(sent_at) >= MTU_PROBE_TIMEOUT => {
                self.has_failed = true;
                self.interrupt(now);
                return None;
            }
            Stage::Idle { .. } | Stage::Checking { .. } | Stage::Searching { .. } => return None,
        };
        if attempt > MTU_PROBE_ATTEMPTS {
            return Some(self.search_below(now, mtu, mtu));
        }
        self.first_sequence = sequence;
        self.stage = Stage::Checking { sent_at: now, attempt };
        Some(mtu)
    }

    fn search_below(&mut self, now: Mono, lost: u16, mtu: u16) -> u16 {
        // Single steps down from jumbo frames would take minutes.
        let below = if lost > MTU_CAP { (lost - lost / 8).max(MTU_CAP) } else { lost };
        let size = (below.saturating_sub(1) / MTU_STEP * MTU_STEP).max(MTU_FLOOR).min(mtu);
        self.stage = Stage::Searching { sent_at: now, size };
        size
    }

    /// Abandons a check or a search. The next one is due at once.
    pub(crate) fn interrupt(&mut self, now: Mono) {
        if !matches!(self.stage, Stage::Idle { .. }) {
            self.stage = Stage::Idle { next_at: now, passed: 0 };
        }
    }

    /// Handles an acknowledgement, which the peer repeats until it receives another large probe.
    pub(crate) fn on_ack(&mut self, now: Mono, sequence: u64, size: u16) {
        if sequence < self.first_sequence {
            return;
        }
        self.limit = self.limit.max(size);
        match self.stage {
            Stage::Idle { .. } => return,
            Stage::Checking { .. } => {}
            Stage::Searching { .. } => self.limit = size,
        }
        self.has_failed = false;
        self.stage = Stage::Idle { next_at: now.plus(MTU_PROBE_INTERVAL), passed: size };
    }

    /// Returns sizes above the limit to try. They ascend, because the peer acknowledges only the
    /// last probe that arrives. Their loss changes nothing.
    pub(crate) fn trial_sizes(&mut self, now: Mono, ceiling: u16) -> Vec<u16> {
        if self.limit >= ceiling {
            return Vec::new();
        }
        if let Stage::Idle { next_at, .. } = &mut self.stage {
            // The probe of a check would replace the trial's acknowledgement.
            *next_at = now.plus(MTU_PROBE_TIMEOUT).max(*next_at);
        }
        vec![(self.limit + 1).next_multiple_of(MTU_STEP).min(ceiling), ceiling]
    }
}

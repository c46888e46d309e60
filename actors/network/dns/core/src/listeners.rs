//! State machine of the listeners: one UDP and one TCP socket per local bridge.
//!
//! | from | event | to |
//! |---|---|---|
//! | - | this node gets a block | opening |
//! | opening | success | open |
//! | opening | failure | waiting |
//! | waiting | back-off elapsed | opening |
//! | open | check due, or a container gets an address | opening |
//! | any | block removed, or bridge replaced | -, sockets closed |

use crate::effect::Effect;
use crate::settings::Settings;
use jaco_kit_core::{Backoff, Mono, OpId, OpIds};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// The listeners of all local bridges.
#[derive(Debug, Default)]
pub(crate) struct Listeners {
    by_gateway: BTreeMap<Ipv4Addr, Listener>,
}

#[derive(Debug)]
struct Listener {
    bridge: String,
    phase: Phase,
    /// The last `Listen` operation succeeded.
    is_open: bool,
    backoff: Backoff,
    error: Option<String>,
}

#[derive(Debug)]
enum Phase {
    Opening(OpId),
    Waiting { until: Mono },
    Open { check_at: Mono },
}

impl Listeners {
    /// Sets the bridges to listen on. Returns the effects that close all other listeners.
    pub(crate) fn set_bridges(
        &mut self,
        now: Mono,
        wanted: &BTreeMap<Ipv4Addr, String>,
        settings: &Settings,
    ) -> Vec<Effect> {
        let mut effects = Vec::new();
        self.by_gateway.retain(|gateway, listener| {
            let stays = wanted.get(gateway) == Some(&listener.bridge);
            if !stays {
                effects.push(Effect::Unlisten { gateway: *gateway });
            }
            stays
        });
        for (gateway, bridge) in wanted {
            self.by_gateway.entry(*gateway).or_insert_with(|| Listener {
                bridge: bridge.clone(),
                phase: Phase::Waiting { until: now },
                is_open: false,
                backoff: Backoff::new(
                    settings.retry_first,
                    settings.retry_limit,
                    u64::from(u32::from(*gateway)),
                ),
                error: None,
            });
        }
        effects
    }

    /// Schedules an immediate check of the listener that serves the container at `address`.
    pub(crate) fn recheck(&mut self, now: Mono, address: Ipv4Addr) {
        // A gateway is the lowest address of its block.
        if let Some((_, listener)) = self.by_gateway.range_mut(..=address).next_back()
            && !matches!(listener.phase, Phase::Opening(_))
        {
            listener.phase = Phase::Waiting { until: now };
            listener.backoff.reset();
        }
    }

    /// Handles the result of a `Listen` operation.
    pub(crate) fn on_result(
        &mut self,
        now: Mono,
        op: OpId,
        result: Result<(), String>,
        settings: &Settings,
    ) {
        let is_pending =
            |listener: &&mut Listener| matches!(listener.phase, Phase::Opening(own) if own == op);
        // Results also arrive for bridges that were removed in the meantime.
        let Some(listener) = self.by_gateway.values_mut().find(is_pending) else { return };
        listener.is_open = result.is_ok();
        listener.error = result.err();
        listener.phase = if listener.is_open {
            listener.backoff.reset();
            Phase::Open { check_at: now.plus(settings.check_interval) }
        } else {
            Phase::Waiting { until: now.plus(listener.backoff.next_delay()) }
        };
    }

    /// Returns a `Listen` effect for each listener whose retry or check is due.
    pub(crate) fn start_due(&mut self, now: Mono, ops: &mut OpIds) -> Vec<Effect> {
        let mut effects = Vec::new();
        for (gateway, listener) in &mut self.by_gateway {
            if listener.phase.due().is_some_and(|at| at <= now) {
                let op = ops.next_id();
                listener.phase = Phase::Opening(op);
                let bridge = listener.bridge.clone();
                effects.push(Effect::Listen { op, bridge, gateway: *gateway });
            }
        }
        effects
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.by_gateway.values().filter_map(|listener| listener.phase.due()).min()
    }

    /// Returns the gateway, bridge and last error of each listener that is not open.
    pub(crate) fn closed(&self) -> impl Iterator<Item = (Ipv4Addr, &str, Option<&str>)> {
        let closed = self.by_gateway.iter().filter(|(_, listener)| !listener.is_open);
        closed.map(|(gateway, listener)| {
            (*gateway, listener.bridge.as_str(), listener.error.as_deref())
        })
    }
}

impl Phase {
    fn due(&self) -> Option<Mono> {
        match self {
            Phase::Opening(_) => None,
            Phase::Waiting { until } => Some(*until),
            Phase::Open { check_at } => Some(*check_at),
        }
    }
}

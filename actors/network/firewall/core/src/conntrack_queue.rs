//! Queue of conntrack deletions, which are retried until they succeed.

use crate::conntrack::FlowFilter;
use crate::effect::Effect;
use jaco_kit_core::{Mono, OpId, OpIds};
use std::time::Duration;

/// Queued deletions and the one operation in flight.
#[derive(Debug, Default)]
pub(crate) struct ConntrackQueue {
    queued: Vec<FlowFilter>,
    in_flight: Option<(OpId, Vec<FlowFilter>)>,
    not_before: Option<Mono>,
}

impl ConntrackQueue {
    pub(crate) fn add(&mut self, flows: Vec<FlowFilter>) {
        self.queued.extend(flows);
    }

    /// Completes the operation `op`. If it failed, its filters are queued again and wait for
    /// `retry`.
    pub(crate) fn complete(&mut self, now: Mono, op: OpId, succeeded: bool, retry: Duration) {
        let Some((_, flows)) = self.in_flight.take_if(|(in_flight, _)| *in_flight == op) else {
            return;
        };
        if !succeeded {
            self.queued.extend(flows);
            self.not_before = Some(now.plus(retry));
        }
    }

    /// Returns the earliest time at which the next operation can start.
    pub(crate) fn due(&self) -> Option<Mono> {
        let is_idle = self.in_flight.is_none() && !self.queued.is_empty();
        is_idle.then(|| self.not_before.unwrap_or(Mono(0)))
    }

    /// Starts one operation for all queued filters, if it is due.
    pub(crate) fn next_operation(&mut self, now: Mono, ops: &mut OpIds) -> Option<Effect> {
        if self.due()? > now {
            return None;
        }
        let op = ops.next_id();
        let flows = std::mem::take(&mut self.queued);
        self.in_flight = Some((op, flows.clone()));
        self.not_before = None;
        Some(Effect::EndFlows { op, flows })
    }
}

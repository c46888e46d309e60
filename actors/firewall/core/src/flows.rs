//! Queue of conntrack deletions, which are retried until they succeed.

use crate::conntrack::FlowFilter;
use crate::effect::Effect;
use jaco_kit_core::{Mono, OpId, OpIds};
use std::time::Duration;

/// Queued deletions and the one operation in flight.
#[derive(Debug, Default)]
pub(crate) struct Flows {
    waiting: Vec<FlowFilter>,
    ordered: Option<(OpId, Vec<FlowFilter>)>,
    not_before: Option<Mono>,
}

impl Flows {
    pub(crate) fn add(&mut self, flows: Vec<FlowFilter>) {
        self.waiting.extend(flows);
    }

    /// Completes the operation `op`. If it failed, its filters are queued again and wait for
    /// `retry`.
    pub(crate) fn settle(&mut self, now: Mono, op: OpId, is_done: bool, retry: Duration) {
        let Some((_, flows)) = self.ordered.take_if(|(ordered, _)| *ordered == op) else { return };
        if !is_done {
            self.waiting.extend(flows);
            self.not_before = Some(now.plus(retry));
        }
    }

    /// Returns the earliest time at which the next operation can start.
    pub(crate) fn due(&self) -> Option<Mono> {
        let is_idle = self.ordered.is_none() && !self.waiting.is_empty();
        is_idle.then(|| self.not_before.unwrap_or(Mono(0)))
    }

    /// Starts one operation for all queued filters, if it is due.
    pub(crate) fn next_operation(&mut self, now: Mono, ops: &mut OpIds) -> Option<Effect> {
        if self.due()? > now {
            return None;
        }
        let op = ops.next_id();
        let flows = std::mem::take(&mut self.waiting);
        self.ordered = Some((op, flows.clone()));
        self.not_before = None;
        Some(Effect::EndFlows { op, flows })
    }
}

//! The times in which this member has had no leader, until the events of the cluster have them.

use crate::Effect;
use crate::settings::PROPOSAL_RETRY;
use jaco_kit_core::{Mono, OpId, OpIds};
use jaco_model::NodeId;
use jaco_model::command::LeaderLoss;
use std::collections::VecDeque;

/// Reports one loss after the other, and repeats a report that fails.
#[derive(Debug, Default)]
pub(crate) struct LeaderLosses {
    /// Oldest first.
    unreported: VecDeque<LeaderLoss>,
    proposal: Option<OpId>,
    not_before: Mono,
}

impl LeaderLosses {
    pub(crate) fn add(&mut self, loss: LeaderLoss) {
        self.unreported.push_back(loss);
    }

    /// Returns the time of the next report, unless one is in flight.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        (self.proposal.is_none() && !self.unreported.is_empty()).then_some(self.not_before)
    }

    pub(crate) fn report(&mut self, now: Mono, me: &NodeId, ops: &mut OpIds) -> Option<Effect> {
        if now < self.deadline()? {
            return None;
        }
        let loss = self.unreported.front()?.clone();
        let op = *self.proposal.insert(ops.next_id());
        Some(Effect::ReportLeaderLoss { op, node: me.clone(), loss })
    }

    /// Handles the result of a proposal, which may be that of another part of the core.
    pub(crate) fn finish(&mut self, now: Mono, op: OpId, has_succeeded: bool) {
        if self.proposal.take_if(|pending| *pending == op).is_none() {
            return;
        }
        if has_succeeded {
            self.unreported.pop_front();
        } else {
            self.not_before = now.plus(PROPOSAL_RETRY);
        }
    }
}

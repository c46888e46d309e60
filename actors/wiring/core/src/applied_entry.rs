//! Reports applied commands to a host that traces them. The router never reads a trace context.

use crate::router::EffectRouter;
use crate::step::{Io, ProposalResult, Step};
use jaco_kit_core::Now;
use jaco_model::Millis;
use jaco_model::command::Envelope;

/// A command that this member has applied. Replayed entries are not reported.
#[derive(Debug)]
pub struct AppliedEntry {
    pub index: u64,
    pub envelope: Envelope,
    pub result: ProposalResult,
    /// The time since the proposal, if this member proposed the entry as the leader.
    pub proposed_here: Option<Millis>,
}

impl EffectRouter {
    /// Turns on [`Io::Applied`].
    pub fn report_entries(&mut self) {
        self.reports_entries = true;
    }

    pub(crate) fn applied_entry(
        &mut self,
        now: Now,
        (index, is_own): (u64, bool),
        envelope: Envelope,
        result: ProposalResult,
    ) -> Step {
        let age = Millis(self.clock.read(now.mono).0.saturating_sub(envelope.at.0));
        let entry = AppliedEntry { index, envelope, result, proposed_here: is_own.then_some(age) };
        Step::Io(Io::Applied(Box::new(entry)))
    }
}

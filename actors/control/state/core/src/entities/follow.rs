//! The timestamps and errors of a follow.

use crate::state_hash::{DigestSum, forget_text};
use crate::store::{Entity, Visit};
use jaco_model::entity::{Follow, Refusal};

impl Entity for Follow {
    fn visit_times(&mut self, visit: Visit<'_>) {
        self.outage.iter_mut().for_each(|outage| visit(&mut outage.since));
        self.hold.iter_mut().flat_map(|hold| &mut hold.behind_since).for_each(visit);
    }

    /// Leaves out the texts that the state machine writes, so that a version can reword them.
    fn digest(&self, level: u32) -> DigestSum {
        DigestSum::with_errors(self, level, |follow| {
            follow.pause.iter_mut().for_each(String::clear);
            follow.hold.iter_mut().for_each(|hold| hold.cause.clear());
            if let Some(Refusal::Failed(fault)) = &mut follow.refusal {
                forget_text(fault);
            }
        })
    }
}

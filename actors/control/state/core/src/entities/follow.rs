//! The timestamps and errors of a follow.

use crate::state_hash::{DigestSum, forget_text, keep_facts};
use crate::store::{Entity, Visit};
use jaco_model::entity::{Follow, ImageFollow, Refusal};
use jaco_model::error::Facts;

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
                keep_facts(Facts::Refusal, level)(fault);
            }
        })
    }
}

impl Entity for ImageFollow {
    fn visit_times(&mut self, visit: Visit<'_>) {
        for tag in self.tags.values_mut() {
            visit(&mut tag.checked_at);
            let outages = tag.outage.iter_mut().chain(&mut tag.update_failure);
            outages.for_each(|outage| visit(&mut outage.since));
            let times = [&mut tag.behind_since, &mut tag.limited_until, &mut tag.retry_from];
            times.into_iter().flatten().for_each(&mut *visit);
        }
    }

    fn digest(&self, level: u32) -> DigestSum {
        DigestSum::with_errors(self, level, |follow| {
            follow.pause.iter_mut().for_each(String::clear);
            for tag in follow.tags.values_mut() {
                tag.skipped.iter_mut().for_each(|skipped| forget_text(&mut skipped.reason));
                tag.update_failure.iter_mut().for_each(|failure| forget_text(&mut failure.fault));
            }
        })
    }
}

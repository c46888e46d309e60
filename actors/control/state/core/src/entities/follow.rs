//! The timestamps and digests of a follow.

use crate::state_hash::DigestSum;
use crate::store::{Entity, Visit};
use jaco_model::entity::{Follow, ImageFollow};
use jaco_model::error::Facts;

impl Entity for Follow {
    const FACTS: Facts = Facts::Refusal;

    fn visit_times(&mut self, visit: Visit<'_>) {
        self.outage.iter_mut().for_each(|outage| visit(&mut outage.since));
        self.hold.iter_mut().flat_map(|hold| &mut hold.behind_since).for_each(visit);
    }

    /// Leaves out the texts that the state machine writes, so that a version can reword them.
    fn digest(&self, level: u32) -> DigestSum {
        let mut follow = self.clone();
        follow.pause.iter_mut().for_each(String::clear);
        follow.hold.iter_mut().for_each(|hold| hold.cause.clear());
        DigestSum::of_entity(&follow, level)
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
        let mut follow = self.clone();
        follow.pause.iter_mut().for_each(String::clear);
        DigestSum::of_entity(&follow, level)
    }
}

//! The modification times of mounted files.
//!
//! Web servers derive `ETag` and `Last-Modified` from a file's time, so it has to be the same on
//! every node and later for newer content. Uploads carry no times, because those differ between
//! checkouts. Content therefore has the time of the revision that brought it.

use crate::State;
use jaco_model::entity::RevisionRecord;
use jaco_model::spec::DeploymentSpec;
use jaco_model::{ContentId, DeploymentName, WallMs};
use std::collections::BTreeMap;

impl State {
    /// Returns the time of content that a retained revision of the deployment mounts.
    pub fn file_time(&self, deployment: &DeploymentName, content: &ContentId) -> Option<WallMs> {
        let records = || self.revisions_of(deployment);
        let recorded = records().rev().find_map(|record| record.file_times.get(content).copied());
        recorded.or_else(|| {
            records().find(|record| mounts(record, content)).map(|record| record.applied_at)
        })
    }

    /// Returns the times for a new revision. Content that nodes still have keeps its time. Content
    /// that a rollback brings back gets a new one, or browsers would keep the version after it.
    pub(crate) fn next_file_times(
        &self,
        spec: &DeploymentSpec,
        now: WallMs,
    ) -> BTreeMap<ContentId, WallMs> {
        let name = &spec.name;
        let mut times = BTreeMap::new();
        let current = self.current(name);
        // Files have whole seconds, and two versions must not share one.
        let earlier = current.iter().flat_map(|record| record.file_times.values());
        let fresh = earlier.fold(now, |latest, time| latest.max(WallMs(time.0 + 1_000)));
        for content in spec.files().map(|file| &file.content) {
            let placed = self
                .instances_in(name)
                .filter_map(|instance| self.revision(name, instance.revision));
            let is_kept = current.into_iter().chain(placed).any(|record| mounts(record, content));
            let kept = if is_kept { self.file_time(name, content) } else { None };
            times.insert(content.clone(), kept.unwrap_or(fresh));
        }
        times
    }
}

fn mounts(record: &RevisionRecord, content: &ContentId) -> bool {
    record.spec.files().any(|file| file.content == *content)
}

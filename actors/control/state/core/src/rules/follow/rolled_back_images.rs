//! The images that a rollback has taken away, which no follow brings back unasked.

use crate::State;
use jaco_model::DeploymentName;
use jaco_model::entity::{RevisionRecord, RevisionStatus};
use std::collections::BTreeSet;

/// A deployment forgets the oldest beyond this number.
const UNDONE_MAX: usize = 100;

impl State {
    /// Returns those of a person's rollbacks, oldest first.
    pub fn undone_digests(&self, name: &DeploymentName) -> Vec<&String> {
        let Some((deployment, current)) = self.deployments.get(name).zip(self.current(name)) else {
            return Vec::new();
        };
        let mut digests = Vec::from_iter(&deployment.rolled_back_images);
        for digest in self.undone_in_history(name) {
            if !digests.contains(&digest) {
                digests.push(digest);
            }
        }
        let running = digests_of(current);
        digests.retain(|digest| !running.contains(digest));
        digests.split_off(digests.len().saturating_sub(UNDONE_MAX))
    }

    fn undone_in_history(&self, name: &DeploymentName) -> BTreeSet<&String> {
        let mut digests = BTreeSet::new();
        let mut records = Vec::from_iter(self.kept_records(name));
        records.sort_by_key(|record| record.number);
        for &[undone, next] in records.array_windows() {
            // After an automatic rollback, the usual correction keeps the image.
            let is_undone_by_person = next.restored_from.is_some()
                && undone.number.0 + 1 == next.number.0
                && undone.status != RevisionStatus::RolledBack;
            let has_data = || undone.spec.services.values().any(|service| undone.has_data(service));
            if is_undone_by_person && has_data() {
                digests.extend(digests_of(undone));
            }
            digests = &digests - &digests_of(next);
        }
        digests
    }
}

fn digests_of(record: &RevisionRecord) -> BTreeSet<&String> {
    record.images.values().map(|pin| &pin.digest).collect()
}

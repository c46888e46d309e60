//! The takeover: a promotion in sync, which loses no commit that has waited for the standby. If only
//! PostgreSQL writes to the group, it need not await a lease either (ADR 0103).
//!
//! 1. The promotion names the held sync record (`sync.rs`), and fails if that ends before the switch.
//! 2. The standby's node stores a fence, and confirms no more WAL. The old server may still run, but
//!    its commits wait for those confirmations, so it acknowledges none. `Synchronizer` in
//!    `jaco-volumes-core` names the commits that PostgreSQL does not make wait.
//! 3. That node writes the received WAL into its volume copy, and the leader switches. The fence stops
//!    no other service, so the leader first awaits the lease if one of those writes to the group.
//!
//! WAL does not cover all files, such as `*.conf`. The old primary is therefore kept, and is reused or
//! removed only if its node finds that these files have the same fingerprint as on the standby.
//!
//! Tested by the scheduler's `tests/scheduler/standbys/takeovers.rs`.

use super::data_group::DataGroup;
use crate::State;
use crate::apply::replay;
use crate::rules::deploy::assessment::{Verdict, assess_instance};
use jaco_model::entity::{DataOperation, Role, SyncRecord, VolumeCopy};
use jaco_model::{Millis, NodeId, ReplicaId, WallMs};
use std::collections::BTreeMap;

/// The time for which an old primary stays after its check.
const KEPT_FOR: Millis = Millis::secs(86_400);

impl State {
    /// Returns the sync record with which a promotion has begun, while that is held.
    pub fn record_of_promotion(&self, operation: &DataOperation) -> Option<&SyncRecord> {
        let number = operation.as_promotion()?.sync_record?;
        let held = self.standbys.get(&operation.group)?.sync.held();
        held.filter(|record| record.number == number)
    }

    /// Returns true for a promotion in sync of a group to which only its server writes.
    pub fn is_lossless(&self, operation: &DataOperation) -> bool {
        let Some(record) = self.record_of_promotion(operation) else { return false };
        let group = self.group(&operation.group);
        group.is_some_and(|group| !self.has_other_writers(&group, &record.service))
    }

    /// Returns true if the old primary of a promotion should have nothing that its standby lacks, so
    /// that a fingerprint can settle that. After a clean shutdown this holds for all writers.
    pub fn expects_same_data(&self, operation: &DataOperation) -> bool {
        let has_last_point =
            self.record_of_promotion(operation).is_some_and(|record| record.has_last_point);
        self.is_lossless(operation) || (has_last_point && !self.predates(replay::QUIET_SYNC))
    }

    /// Returns the volume copies that such promotions have retired on a node, in one set for each.
    pub fn old_primaries(&self, node: &NodeId) -> Vec<Vec<&VolumeCopy>> {
        let mut sets: BTreeMap<_, Vec<&VolumeCopy>> = BTreeMap::new();
        for copy in self.volume_copies.values() {
            if let Some(takeover) = copy.takeover
                && copy.key.node == *node
                && copy.role == Role::Retired
            {
                sets.entry((copy.data_as_of, takeover.fingerprint)).or_default().push(copy);
            }
        }
        sets.into_values().collect()
    }

    /// Returns true for an old primary that may be overwritten or removed.
    pub(crate) fn is_redundant(&self, copy: &VolumeCopy) -> bool {
        copy.role == Role::Retired
            && copy.takeover.is_some_and(|takeover| takeover.checked_at.is_some())
            && copy.unsaved.is_none()
            && !self.is_adopted_original(copy)
            && !self.is_being_promoted(&copy.key)
            && self.user_of_copy(copy).is_none()
    }

    pub(super) fn old_primary_expires_at(&self, copy: &VolumeCopy) -> Option<WallMs> {
        if !self.is_redundant(copy) {
            return None;
        }
        let slot = copy.slot();
        let group =
            self.find_group(&copy.group.deployment, &copy.part.service, Some(&slot)).ok()?;
        let has_two_others = self.is_in_sync(&group.key)
            && self.lost_primary(&group).is_none()
            && group.part_of(copy).is_some();
        if !has_two_others {
            return None;
        }
        Some(copy.takeover?.checked_at?.after(KEPT_FOR))
    }

    /// Returns true if each slot of the group that should serve does.
    pub fn is_group_serving(&self, group: &DataGroup) -> bool {
        let serves = |id: &ReplicaId| {
            let mut instances = self.instances_of(id);
            instances.any(|instance| matches!(assess_instance(self, instance).1, Verdict::Serving))
        };
        self.restarting_slots(group).iter().all(|(_, id)| serves(id))
    }
}

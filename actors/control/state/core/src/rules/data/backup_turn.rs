//! The order in which the replicas of a service are paused or stopped for their backups: one at a
//! time, so that a database cluster keeps its quorum.
//!
//! Backups take turns by their ids. Ids and phases only rise, so a node with an old state waits too
//! long, but never too little. That is why a backup on a node that is down keeps its turn until the
//! scheduler fails it: the node may return and begin.
//!
//! Tested by the scheduler's `tests/testdata/74_backup_turns.txt`.

use super::data_group::DataGroup;
use crate::State;
use crate::injected_bugs::{InjectedBug, is_injected};
use crate::rules::deploy::assessment::{Verdict, assess};
use jaco_model::WallMs;
use jaco_model::entity::{DataOperation, DataPhase};
use jaco_model::spec::Capture;

impl State {
    /// Returns true if the node of a waiting backup may begin it.
    pub fn may_begin_backup(&self, backup: &DataOperation) -> bool {
        self.group(&backup.group).is_none_or(|group| {
            let must_wait = self.is_group_rolling_out(&group)
                || self.is_starting_after_move(&group, backup)
                || (needs_hold(&group) && self.is_other_replica_returning(&group));
            !must_wait && self.backup_turn_since(&group, backup).is_some()
        })
    }

    /// Returns the time from which a waiting backup has its turn, or `None` while an earlier one of
    /// its service has yet to make its point.
    pub fn backup_turn_since(&self, group: &DataGroup, backup: &DataOperation) -> Option<WallMs> {
        if !needs_hold(group) || is_injected(InjectedBug::SimultaneousHolds) {
            return Some(backup.created_at);
        }
        let mut since = backup.created_at;
        for (_, earlier) in self.data_operations.range(..backup.id) {
            let is_of_service = earlier.group.deployment == group.key.deployment
                && earlier.group.service == group.key.service;
            if !is_of_service || earlier.replaces_data() {
                continue;
            }
            if earlier.phase <= DataPhase::Capturing {
                return None;
            }
            since = since.max(earlier.changed_at);
        }
        Some(since)
    }

    /// Returns true while the services start after the move that has delayed a backup. A dump or a
    /// hook would find no container.
    fn is_starting_after_move(&self, group: &DataGroup, backup: &DataOperation) -> bool {
        let mut earlier = self.data_operations.range(..backup.id).map(|(_, earlier)| earlier);
        let previous = earlier.rfind(|earlier| earlier.group == group.key);
        if previous.is_none_or(|previous| previous.as_move().is_none()) {
            return false;
        }
        let slots = self.restarting_slots(group);
        let mut replicas = slots.iter().filter_map(|(_, id)| self.replicas.get(id));
        replicas.any(|replica| matches!(assess(self, replica).verdict, Verdict::Progressing(_)))
    }

    /// Returns true while another replica is about to serve, as after its own backup or restore. One
    /// that an error holds up does not count, or the sound replicas would get no backups.
    pub(crate) fn is_other_replica_returning(&self, group: &DataGroup) -> bool {
        let Some(spec) = self.live_spec(&group.key.deployment) else { return false };
        let services = group.services.iter().filter_map(|name| spec.services.get(name));
        services.filter(|service| spec.job(service).is_none()).any(|service| {
            let key = (spec.name.clone(), service.name.clone());
            let mut others =
                self.replicas_of(&key).filter(|replica| replica.slot != group.key.slot);
            others.any(|replica| matches!(assess(self, replica).verdict, Verdict::Progressing(_)))
        })
    }
}

fn needs_hold(group: &DataGroup) -> bool {
    matches!(group.capture, Capture::Pause { .. } | Capture::Stop { .. })
        && group.backup.as_ref().is_some_and(|backup| backup.files)
}

//! The clones that keep a standby's data from before an unclean boot of its source (ADR 0119).
//!
//! No sign tells whether a program has found its files sound, and some find damage only when they read
//! it. So readiness proves nothing here. It only limits the time for which the earlier data stays.
//!
//! Tested by the scheduler's `tests/scheduler/standbys/unclean_boots.rs`.

use super::data_group::DataGroup;
use super::retired_copies::RetiredSet;
use crate::State;
use crate::injected_bugs::{InjectedBug, is_injected};
use crate::rules::deploy::assessment::{Verdict, assess};
use jaco_model::entity::{CopyKey, Standby, UncleanBoot, VolumeCopy};
use jaco_model::{ServiceName, WallMs};

impl State {
    /// Returns the clones from before the unclean boots of a group, in the order of those boots.
    pub fn clones_of(&self, group: &DataGroup) -> Vec<RetiredSet<'_>> {
        let mut sets = self.retired_sets(group);
        sets.retain(|set| set.copies.iter().all(|copy| copy.precedes_unclean_boot));
        // The time of the data may be from a clock that was wrong.
        sets.sort_by_key(RetiredSet::number);
        sets
    }

    pub(crate) fn is_unfinished_clone(&self, key: &CopyKey) -> bool {
        let mut boots = self.placed_standbys().filter_map(|(_, place)| place.unclean_boot.as_ref());
        boots.any(|boot| boot.clones.contains(key))
    }

    /// Returns the time from which a standby that cannot be cloned is refreshed anyway. It is `None`
    /// while the group is not ready.
    pub fn standby_held_until(&self, standby: &Standby) -> Option<WallMs> {
        let boot = standby.place.as_ref()?.unclean_boot.as_ref()?;
        let ready_since = self.group_ready_since(&self.group(&standby.group)?)?;
        // Right after a boot, the state still shows the processes that have ended.
        Some(ready_since.max(boot.reported_at).after(UncleanBoot::STANDBY_HELD_FOR))
    }

    /// Backups do not stand in for a clone, because the later ones would have the damage too.
    pub(super) fn clone_expires_at(&self, copy: &VolumeCopy) -> Option<WallMs> {
        if !copy.is_marked || self.is_being_promoted(&copy.key) {
            return None;
        }
        if is_injected(InjectedBug::EarlyCloneExpiry) {
            return Some(copy.changed_at);
        }
        let slot = copy.slot();
        let group =
            self.find_group(&copy.group.deployment, &copy.part.service, Some(&slot)).ok()?;
        // The services prove nothing about data that they no longer mount.
        group.part_of(copy)?;
        let ready_since = self.group_ready_since(&group)?;
        Some(ready_since.max(copy.changed_at).after(UncleanBoot::CLONES_KEPT_FOR))
    }

    /// Returns the time since which each replica of a group has served without a break. Jobs do not
    /// count. A group with a stopped service is not ready, because a user stops one to repair it.
    pub fn group_ready_since(&self, group: &DataGroup) -> Option<WallMs> {
        let name = &group.key.deployment;
        let deployment = self.deployments.get(name)?;
        let is_switched_off = |service: &ServiceName| {
            self.is_stopped(name, service)
                || deployment.scale.get(service).is_some_and(|scale| scale.replicas == 0)
        };
        if group.services.iter().any(is_switched_off) || self.lost_primary(group).is_some() {
            return None;
        }
        let mut since = WallMs(0);
        for (_, id) in self.restarting_slots(group) {
            let assessed = assess(self, self.replicas.get(&id)?);
            if assessed.verdict != Verdict::Serving {
                return None;
            }
            since = since.max(assessed.instance?.status.since);
        }
        Some(since)
    }
}

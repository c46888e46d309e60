//! Standbys: their records, the times at which they may be refreshed, and the loss of their primaries.
//!
//! Tested by the scheduler's `tests/standbys.rs`.

use super::data_group::DataGroup;
use super::data_operation::arguments_for;
use super::location::Location;
use crate::{State, host_of};
use jaco_model::entity::{
    DataPhase, GroupKey, LostPrimary, PartKind, Role, Slot, Standby, StandbyPhase, StandbyPlace,
    VolumeCopy,
};
use jaco_model::spec::ServiceSpec;
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, WallMs};

impl State {
    /// Returns the records of a deployment's groups that want a standby.
    pub fn standbys_of<'a>(
        &'a self,
        name: &DeploymentName,
    ) -> impl Iterator<Item = &'a Standby> + use<'a> {
        let name = name.clone();
        let first = GroupKey { deployment: name.clone(), service: "".into(), slot: Slot::Index(0) };
        let standbys = self.standbys.range(first..).map(|(_, standby)| &**standby);
        standbys.take_while(move |standby| standby.group.deployment == name)
    }

    /// Returns the standbys that have a node.
    pub fn placed_standbys(&self) -> impl Iterator<Item = (&Standby, &StandbyPlace)> {
        self.standbys.values().filter_map(|standby| Some((&**standby, standby.place.as_ref()?)))
    }

    /// Returns the place of a group's standby if that is one whole point.
    pub fn whole_standby(&self, key: &GroupKey) -> Option<&StandbyPlace> {
        self.standbys.get(key)?.whole()
    }

    /// Returns the copies of a standby, as far as they still exist.
    pub fn standby_copies(&self, place: &StandbyPlace) -> Vec<&VolumeCopy> {
        let copies = place.copies.iter().filter_map(|key| self.volume_copies.get(key));
        copies.map(AsRef::as_ref).collect()
    }

    /// Returns true if the node of a standby must leave its copies alone. A promotion takes them at
    /// once, and a move once it has its turn.
    pub fn is_standby_suspended(&self, standby: &Standby) -> bool {
        let is_taken = self.open_operation(&standby.group).is_some_and(|open| {
            let awaits_turn = open.as_move().is_some()
                && open.phase == DataPhase::Waiting
                && !self.may_begin_move(open);
            open.takes_standby() && !awaits_turn
        });
        is_taken || self.is_paused()
    }

    /// Returns true if the two nodes of a standby may list, fill and refresh it now.
    ///
    /// Nothing is sent while a switch is prepared. The count of the refreshes would otherwise pass the
    /// one that a move has taken along, and the standby would take the new primary for an older one.
    pub fn may_refresh(&self, standby: &Standby) -> bool {
        let Some(place) = &standby.place else { return false };
        let has_data = |group: DataGroup| {
            let is_unmarked = |copy: &VolumeCopy| {
                copy.key.node == place.source && copy.role == Role::Primary && !copy.is_marked
            };
            group.location == Location::On(place.source.clone())
                && !self.has_diverged_primary(&group)
                && !self.copies_of_group(&group).any(is_unmarked)
        };
        !place.awaits_ready
            && !self.is_standby_suspended(standby)
            && self.restore_locking_group(&standby.group).is_none()
            && self.group(&standby.group).is_some_and(has_data)
    }

    /// Returns the time from which a group that has no standby, and gets none filled, raises an alert.
    pub fn standby_overdue_at(&self, standby: &Standby) -> Option<WallMs> {
        let is_filling = standby.fault.is_none()
            && standby.place.as_ref().is_some_and(|place| {
                place.phase == StandbyPhase::Filling
                    && self.can_act(&place.node)
                    && self.can_act(&place.source)
            });
        if is_filling {
            return None;
        }
        let since = standby.absent_since?;
        Some(since.after(self.group(&standby.group)?.standby?.max_age))
    }

    /// Returns the loss of a group's primary: its node is down or removed, or lacks its engine or the
    /// data.
    pub fn lost_primary(&self, group: &DataGroup) -> Option<LostPrimary> {
        let standby = self.standbys.get(&group.key);
        // No record tells the node of an anonymous volume once that node is removed.
        let source = standby.and_then(|standby| standby.whole()).map(|place| &place.source);
        let id = group.node.as_ref().or(source)?;
        let halted_since = standby.and_then(|standby| standby.halted_since);
        let is_missing = matches!(group.location, Location::Missing(_));
        if self.can_act(id) && !is_missing && halted_since.is_none() {
            return None;
        }
        let since = match self.nodes.get(id) {
            Some(node) => node.down_since().or(node.engine_down_since()).or(halted_since),
            None => {
                let mut tombstones = self.tombstones.values().rev();
                tombstones.find(|removed| removed.node == *id).map(|removed| removed.removed_at)
            }
        };
        Some(LostPrimary { node: id.clone(), since: since.unwrap_or(self.cluster_time()) })
    }

    /// Returns true if a group's standby is stale. With a lost primary only the age at the loss counts,
    /// because every standby grows stale without its primary.
    pub fn has_stale_standby(&self, group: &DataGroup) -> bool {
        let Some(place) = self.whole_standby(&group.key) else { return false };
        place.phase == StandbyPhase::Stale
            && self.lost_primary(group).is_none_or(|lost| place.changed_at <= lost.since)
    }

    /// Returns true if the source of a standby is up and has each of its parts, so that the standby is
    /// not the last copy. The group need not exist any longer.
    pub(crate) fn source_has_data(&self, standby: &Standby) -> bool {
        let Some(place) = &standby.place else { return false };
        let source = &place.source;
        let is_on_source = |copy: &VolumeCopy| {
            let name = &copy.key.name;
            let has_record = matches!(copy.part.kind, PartKind::Volume(_)) && !copy.is_directory();
            let volume = self.volumes.get(&(name.clone(), source.clone()));
            !self.is_awaited(name, source)
                && !self.has_displaced_primary(name, source)
                && (!has_record || volume.is_some_and(|volume| !volume.removing))
        };
        self.can_act(source)
            && standby.halted_since.is_none()
            && self.standby_copies(place).into_iter().all(is_on_source)
    }

    /// Returns true if the state expects the group's data where only a diverged copy of it is.
    pub(crate) fn has_diverged_primary(&self, group: &DataGroup) -> bool {
        let Some(node) = &group.node else { return false };
        self.copies_of_group(group).any(|copy| self.has_displaced_primary(&copy.key.name, node))
    }

    /// Returns true if data that was in use on a node has diverged, and nothing there has its place.
    fn has_displaced_primary(&self, name: &str, node: &NodeId) -> bool {
        let was_in_use = |copy: &VolumeCopy| {
            copy.key.node == *node
                && copy.role == Role::Diverged
                && (copy.key.number == 0 || copy.epoch > 0)
        };
        self.copies_named(name).any(was_in_use) && self.primary_copy(name, node).is_none()
    }

    /// Returns the reason why a slot must not start before a promotion. It would start empty although
    /// a copy has its data.
    pub fn awaited_promotion(
        &self,
        deployment: &DeploymentName,
        service: &ServiceSpec,
        slot: &Slot,
    ) -> Option<Fault> {
        let is_candidate = |copy: &VolumeCopy| {
            copy.group.deployment == *deployment
                && matches!(copy.role, Role::Standby | Role::Diverged)
        };
        if !self.volume_copies.values().any(|copy| is_candidate(copy)) {
            return None;
        }
        let group = self.find_group(deployment, &service.name, Some(slot)).ok()?;
        if let Some(node) = &group.node
            && self.has_diverged_primary(&group)
        {
            return Some(self.without_primary(&group, node));
        }
        self.whole_standby(&group.key)?;
        let lost = self.lost_primary(&group).filter(|lost| !self.can_act(&lost.node))?;
        let host = host_of(self, &lost.node);
        let message = format!("its data is on {host}, which is lost");
        Some(Fault::new(ErrorCode::VolumeWaiting, message).with_host(host))
    }

    fn without_primary(&self, group: &DataGroup, node: &NodeId) -> Fault {
        let host = host_of(self, node);
        let message = format!("its data on {host} has diverged, so another copy may be newer");
        let hint = format!(
            "`jaco volume ls` lists the copies, and `{} --copy N` starts it on one",
            group.promote_command()
        );
        Fault::new(ErrorCode::VolumeWaiting, message).with_host(host).with("hint", hint)
    }

    /// Returns a time that the data of a whole standby is no older than. Only its node knows the exact
    /// one.
    pub fn standby_no_older_than(&self, standby: &Standby) -> Option<WallMs> {
        let place = standby.whole()?;
        let reported = self.standby_copies(place).iter().map(|copy| copy.data_as_of).min()?;
        let is_kept_current = place.phase == StandbyPhase::Current
            && !place.awaits_ready
            && !self.is_paused()
            && self.can_act(&place.node);
        let spec = self.group(&standby.group).and_then(|group| group.standby);
        let (Some(spec), Some(source)) = (spec, self.nodes.get(&place.source)) else {
            return Some(reported);
        };
        if !is_kept_current {
            return Some(reported);
        }
        // Its node reports no staleness while the primary is lost.
        let lost_since = source.down_since().or(source.engine_down_since());
        let current_at = lost_since.or(standby.halted_since).unwrap_or(self.cluster_time());
        Some(reported.max(WallMs(current_at.0.saturating_sub(spec.max_age.0))))
    }
}

impl DataGroup {
    /// Returns the command line of `jaco promote` for the group.
    pub fn promote_command(&self) -> String {
        format!("jaco promote {}", arguments_for(&self.key))
    }
}

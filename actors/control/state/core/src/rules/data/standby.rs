//! Standbys: their records, and the loss of their primaries.
//!
//! Tested by the scheduler's `tests/scheduler/standbys.rs`.

use super::data_group::DataGroup;
use super::data_operation::arguments_for;
use super::location::Location;
use crate::State;
use jaco_model::entity::{
    CopyKey, GroupKey, LostPrimary, PartKind, Role, Slot, Standby, StandbyPhase, StandbyPlace,
    VolumeCopy,
};
use jaco_model::{DeploymentName, NodeId, WallMs};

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

    /// Returns the place of a group's standby if that is one whole recovery point.
    pub fn whole_standby(&self, key: &GroupKey) -> Option<&StandbyPlace> {
        self.standbys.get(key)?.whole()
    }

    /// Returns the volume copies of a standby, as far as they still exist.
    pub fn standby_copies(&self, place: &StandbyPlace) -> Vec<&VolumeCopy> {
        let copies = place.copies.iter().filter_map(|key| self.volume_copies.get(key));
        copies.map(AsRef::as_ref).collect()
    }

    /// Returns the volume copies that stay at an earlier recovery point while their standbys are
    /// filled again.
    pub fn kept_standby_copies(&self) -> impl Iterator<Item = &CopyKey> {
        self.placed_standbys().flat_map(|(_, place)| &place.kept)
    }

    /// Returns true if a standby has a recovery point of the volume or directory with this name.
    pub fn is_in_standby(&self, name: &str) -> bool {
        self.copies_named(name).any(|copy| copy.role == Role::Standby)
            || self.kept_standby_copies().any(|key| key.name == name)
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

    /// Returns true if the state expects the group's data where only a diverged volume copy of it is.
    pub fn has_diverged_primary(&self, group: &DataGroup) -> bool {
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

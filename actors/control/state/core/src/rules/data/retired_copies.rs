//! The retired copies of a data group: those that belong together, and those with files that no
//! backup has.
//!
//! The copies that one switch has retired on one node form a set, and have the same `data_as_of`.
//! Their numbers differ if a part has joined the group later, or if 0.6.0 has filled them.
//!
//! Tested by `76_promotions.txt` of the scheduler, and `tests/state/data/copies.rs`.

use super::data_group::DataGroup;
use crate::State;
use crate::apply::replay;
use crate::rules::deploy::instances::host_of;
use jaco_model::data::DataSource;
use jaco_model::entity::{Part, PartKind, PromoteWork, Role, Unsaved, VolumeCopy};
use jaco_model::name::replica_in;
use jaco_model::{ErrorCode, Fault, NodeId, ServiceName, WallMs};
use std::collections::{BTreeMap, BTreeSet};

/// The copies of a group on one node that can be promoted together: a standby, those that one switch
/// has retired, or those that have diverged at one time.
#[derive(Clone, Debug)]
pub struct RetiredSet<'a> {
    pub node: &'a NodeId,
    /// The `data_as_of` of the copies.
    pub retired_at: WallMs,
    pub copies: Vec<&'a VolumeCopy>,
}

impl RetiredSet<'_> {
    /// Returns the number that names the set: the highest one of its copies.
    pub fn number(&self) -> u32 {
        self.copies.iter().map(|copy| copy.key.number).max().unwrap_or_default()
    }

    /// Returns true if its copies have this role.
    pub fn has_role(&self, role: Role) -> bool {
        self.copies.iter().all(|copy| copy.role == role)
    }

    /// Words the time of its data, as [`VolumeCopy::data_time`] does.
    pub(crate) fn data_time(&self) -> String {
        let latest = self.copies.iter().max_by_key(|copy| copy.data_until());
        latest.map_or_else(|| self.retired_at.to_string(), |copy| copy.data_time())
    }

    fn has_number(&self, number: u32) -> bool {
        self.copies.iter().any(|copy| copy.key.number == number)
    }
}

impl DataGroup {
    /// Returns the part of the current revision whose data the copy holds.
    pub fn part_of(&self, copy: &VolumeCopy) -> Option<(Part, DataSource)> {
        let is_named =
            |(part, source): &(Part, DataSource)| source.copy_name(part) == copy.key.name;
        if let Some(declared) = self.parts.iter().find(|part| is_named(part)) {
            return Some(declared.clone());
        }
        // No spec has the anonymous volumes of an image.
        let service = &copy.part.service;
        if copy.part.kind != PartKind::Anonymous || !self.services.contains(service) {
            return None;
        }
        // The copy may be from before the project's group was formed or divided.
        let replica = self.key.replica_of(&copy.slot());
        let part = Part { replica, ..copy.part.clone() };
        let owner = replica_in(&self.key.deployment, service, &self.key.slot_of(replica));
        Some((part, DataSource::Anonymous(owner))).filter(is_named)
    }
}

impl State {
    /// Returns the latest of the copies that a promotion takes whose time has only bounds.
    pub fn former_standby_of(&self, work: &PromoteWork) -> Option<&VolumeCopy> {
        let taken = work.copies.iter().filter_map(|key| self.volume_copies.get(key));
        let latest = taken.max_by_key(|copy| copy.data_until())?;
        latest.data_until().and(Some(latest))
    }

    /// Returns the sets of a group's retired, diverged and standby copies, oldest first.
    pub fn retired_sets(&self, group: &DataGroup) -> Vec<RetiredSet<'_>> {
        let mut sets: BTreeMap<_, Vec<&VolumeCopy>> = BTreeMap::new();
        let is_whole = |copy: &&VolumeCopy| copy.role.is_set_aside() || copy.role == Role::Standby;
        for copy in self.copies_of_group(group).filter(is_whole) {
            // A clone has the time of its standby, and of another clone, until the next refresh.
            let clone_number = copy.precedes_unclean_boot.then_some(copy.key.number);
            sets.entry((copy.data_as_of, &copy.key.node, copy.role.as_str(), clone_number))
                .or_default()
                .push(copy);
        }
        let sets = sets.into_iter();
        sets.map(|((retired_at, node, ..), copies)| RetiredSet { node, retired_at, copies })
            .collect()
    }

    /// Returns the copies of a group's parts, in any role and on any node.
    pub fn copies_of_group<'a>(
        &'a self,
        group: &DataGroup,
    ) -> impl Iterator<Item = &'a VolumeCopy> {
        self.volume_copies.values().map(AsRef::as_ref).filter(|copy: &&VolumeCopy| {
            (copy.group.deployment == group.key.deployment || self.is_inherited(copy))
                && group.key.covers(&copy.slot())
                && group.part_of(copy).is_some()
        })
    }

    /// Returns true for a copy of a volume that a deployment has left when it was deleted. It belongs
    /// to whichever one mounts that volume now. The same host path may be other data on each node.
    fn is_inherited(&self, copy: &VolumeCopy) -> bool {
        !self.predates(replay::RENAMED_COPIES)
            && copy.role.is_set_aside()
            && !copy.is_directory()
            && !self.deployments.contains_key(&copy.group.deployment)
    }

    /// Returns the newest set that `number` names, or else the newest one with such a copy.
    pub fn find_retired_set(
        &self,
        group: &DataGroup,
        number: u32,
        node: Option<&NodeId>,
    ) -> Result<RetiredSet<'_>, Fault> {
        let mut sets = self.retired_sets(group);
        sets.retain(|set| set.has_number(number) && node.is_none_or(|node| node == set.node));
        if group.key.is_project() {
            // The set with that number may be what a member has left before it joined.
            self.check_one_host(group, number, &sets)?;
        }
        if sets.iter().any(|set| set.number() == number) {
            sets.retain(|set| set.number() == number);
        }
        self.check_one_host(group, number, &sets)?;
        sets.pop().ok_or_else(|| self.no_retired_set(group, number, node, "promote"))
    }

    /// Returns the copies that a service mounts, of the set that `number` names. The number of the
    /// service's own copy names it too.
    pub fn find_copies_of_service(
        &self,
        group: &DataGroup,
        service: &ServiceName,
        number: u32,
        node: Option<&NodeId>,
    ) -> Result<RetiredSet<'_>, Fault> {
        let subgroup = self.subgroup(group, service);
        let mut sets = self.retired_sets(group);
        sets.retain(|set| node.is_none_or(|node| node == set.node));
        sets.sort_by_key(|set| set.number() == number);
        sets.retain_mut(|set| {
            let is_named = set.number() == number;
            set.copies.retain(|copy| subgroup.part_of(copy).is_some());
            !set.copies.is_empty() && (is_named || set.has_number(number))
        });
        self.check_one_host(group, number, &sets)?;
        sets.pop().ok_or_else(|| self.no_retired_set(&subgroup, number, node, "read"))
    }

    fn check_one_host(
        &self,
        group: &DataGroup,
        number: u32,
        sets: &[RetiredSet<'_>],
    ) -> Result<(), Fault> {
        let hosts = BTreeSet::from_iter(sets.iter().map(|set| host_of(self, set.node)));
        if hosts.len() > 1 {
            let hosts = Vec::from_iter(hosts).join(" and ");
            let message = format!("{} has a copy {number} on {hosts}", group.key);
            return Err(Fault::new(ErrorCode::ValidationFailed, message)
                .with("field", "node")
                .with("reason", "required")
                .with("hint", "say which one is meant with --node"));
        }
        Ok(())
    }

    fn no_retired_set(
        &self,
        group: &DataGroup,
        number: u32,
        node: Option<&NodeId>,
        verb: &str,
    ) -> Fault {
        let place = node.map(|node| format!(" on {}", host_of(self, node))).unwrap_or_default();
        let describe = |set: &RetiredSet<'_>| {
            let copy = format!("{} on {}", set.number(), host_of(self, set.node));
            // Only its node has the time of a standby.
            if set.has_role(Role::Standby) {
                return format!("{copy}, the standby");
            }
            format!("{copy}, of {}", set.data_time())
        };
        let others = Vec::from_iter(self.retired_sets(group).iter().map(describe));
        let hint = if others.is_empty() {
            "only a standby, a move, a restore or a promotion leaves one; see `jaco volume ls`"
                .to_owned()
        } else {
            format!("its other copies are {}", others.join("; "))
        };
        let message = format!("{} has no copy {number}{place} to {verb}", group.key);
        let fault = Fault::new(ErrorCode::NotFound, message).with("kind", "copy");
        fault.with_name(&group.key).with("hint", hint)
    }

    /// Returns the name of a part without which a set cannot be promoted. On the group's own node, a
    /// part that nothing has replaced since stays as it is.
    pub(crate) fn lacking_part(&self, group: &DataGroup, set: &RetiredSet<'_>) -> Option<String> {
        let is_lacking = |name: &String| set.copies.iter().all(|copy| copy.key.name != *name);
        let needed: Vec<String> = if group.node.as_ref() == Some(set.node) {
            let is_replacement = |copy: &&VolumeCopy| {
                copy.role == Role::Primary
                    && copy.key.node == *set.node
                    && copy.changed_at >= set.retired_at
                    && !self.is_added_by_undo(copy)
            };
            let replacements = self.copies_of_group(group).filter(is_replacement);
            replacements.map(|copy| copy.key.name.clone()).collect()
        } else {
            // 0.6.0 has left anonymous volumes on the old node without a record.
            let named = group.parts.iter().filter(|(part, _)| part.kind != PartKind::Anonymous);
            let existing = named.filter(|(part, source)| {
                !self.records_of(source).is_empty() && self.standby_needs(&group.key, part, source)
            });
            existing.map(|(part, source)| source.copy_name(part)).collect()
        };
        needed.into_iter().find(is_lacking)
    }

    /// Returns the reason why a retired copy never expires. The record of one that was retired below
    /// feature level 7 has none, so the current revision counts too.
    pub fn unsaved_files_of(&self, copy: &VolumeCopy) -> Option<Unsaved> {
        if copy.role != Role::Retired {
            return None;
        }
        if copy.takeover.is_some() || copy.precedes_unclean_boot {
            // The primary stands in for it, and not a backup.
            return copy.unsaved;
        }
        copy.unsaved.or_else(|| {
            let slot = copy.slot();
            let group =
                self.find_group(&copy.group.deployment, &copy.part.service, Some(&slot)).ok()?;
            (!group.excluded_from(&copy.part).is_empty()).then_some(Unsaved::Excluded)
        })
    }
}

impl DataGroup {
    /// Returns the patterns of `backup.exclude` that may match files of a part.
    pub fn excluded_from(&self, part: &Part) -> Vec<&str> {
        let patterns = self.exclude_of(&part.service).into_iter();
        patterns.filter(|pattern| may_match_below(pattern, &part.target)).collect()
    }
}

/// Returns false only for an absolute pattern whose literal beginning leads away from `target`.
fn may_match_below(pattern: &str, target: &str) -> bool {
    let Some(absolute) = pattern.strip_prefix('/') else { return true };
    let literal = absolute.split('/').take_while(|name| !name.contains(['*', '?', '[']));
    let names = target.split('/').filter(|name| !name.is_empty());
    literal.filter(|name| !name.is_empty()).zip(names).all(|(wanted, name)| wanted == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_absolute_pattern_can_miss_a_part() {
        for pattern in ["*.log", "cache", "/data/db/tmp", "/data", "/*/db/x", "/data/d?/x", "/**/x"]
        {
            assert!(may_match_below(pattern, "/data/db"), "{pattern}");
        }
        for pattern in ["/logs", "/data/web/*", "/database"] {
            assert!(!may_match_below(pattern, "/data/db"), "{pattern}");
        }
    }
}

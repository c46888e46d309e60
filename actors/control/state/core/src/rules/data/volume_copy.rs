//! The copies of volumes and host directories that restores have made or replaced.

use crate::State;
use jaco_model::data::{DataSource, DataUse, Relation, data_of};
use jaco_model::entity::{CopyKey, DataWork, Instance, PartKind, Role, VolumeCopy};
use jaco_model::template::Task;
use jaco_model::{Millis, NodeId, ReplicaId, WallMs, name};

/// The least time for which a retired copy stays.
const RETIRED_KEPT: Millis = Millis::secs(7 * 86_400);

impl State {
    /// Returns the copies of a volume or directory, sorted by node and number.
    pub fn copies_named<'a>(
        &'a self,
        name: &str,
    ) -> impl Iterator<Item = &'a VolumeCopy> + use<'a> {
        let name = name.to_owned();
        let first = CopyKey { name: name.clone(), node: NodeId::new(""), number: 0 };
        let copies = self.volume_copies.range(first..).map(|(_, copy)| &**copy);
        copies.take_while(move |copy| copy.key.name == name)
    }

    /// Returns the copy that containers on a node mount, or `None` if they mount the plain name.
    pub fn primary_copy(&self, name: &str, node: &NodeId) -> Option<&VolumeCopy> {
        self.copies_named(name).find(|copy| copy.key.node == *node && copy.role == Role::Primary)
    }

    /// Returns true if a switch has taken this data away from a node, which has only a retired or
    /// diverged copy of it.
    pub fn has_data_left(&self, name: &str, node: &NodeId) -> bool {
        self.primary_copy(name, node).is_none()
            && self
                .copies_named(name)
                .any(|copy| copy.key.node == *node && copy.role.is_set_aside())
    }

    /// Returns the restored anonymous volumes that a slot mounts on a node, each at the target of
    /// its part.
    pub fn restored_anonymous(&self, slot: &ReplicaId, node: &NodeId) -> Vec<&VolumeCopy> {
        self.anonymous_primaries(slot).filter(|copy| copy.key.node == *node).collect()
    }

    pub(crate) fn anonymous_primaries<'a>(
        &'a self,
        slot: &ReplicaId,
    ) -> impl Iterator<Item = &'a VolumeCopy> + use<'a> {
        let prefix = format!("jaco_{slot}_");
        let source = DataSource::Anonymous(slot.clone());
        let first = CopyKey { name: prefix.clone(), node: NodeId::new(""), number: 0 };
        let copies = self.volume_copies.range(first..).map(|(_, copy)| &**copy);
        copies.take_while(move |copy| copy.key.name.starts_with(&prefix)).filter(move |copy| {
            (copy.role, &copy.part.kind) == (Role::Primary, &PartKind::Anonymous)
                && copy.key.name == source.copy_name(&copy.part)
        })
    }

    /// Returns the time from which a retired copy is removed. It is `None` for one with files that
    /// no backup has, and during its promotion.
    pub fn copy_expires_at(&self, copy: &VolumeCopy) -> Option<WallMs> {
        if copy.takeover.is_some() {
            return self.old_primary_expires_at(copy);
        }
        if copy.precedes_unclean_boot {
            return self.clone_expires_at(copy);
        }
        if self.unsaved_files_of(copy).is_some() || self.is_being_promoted(&copy.key) {
            return None;
        }
        if copy.is_retired_by_undo {
            // Its user was told of the seven days, so it waits for no backup.
            let is_free = copy.is_marked
                && !self.is_adopted_original(copy)
                && self.user_of_copy(copy).is_none();
            return is_free.then(|| copy.changed_at.after(RETIRED_KEPT));
        }
        self.copy_superseded_at(copy)
    }

    pub(crate) fn is_being_promoted(&self, key: &CopyKey) -> bool {
        let mut promotions =
            self.open_operations().filter(|open| matches!(open.work, DataWork::Promote(_)));
        promotions.any(|promotion| promotion.incoming().contains(&key))
    }

    /// Returns the time from which backups stand in for a retired copy. It is `None` until a later
    /// backup has the same part and has not shrunk, and for data that JACO did not create.
    pub(crate) fn copy_superseded_at(&self, copy: &VolumeCopy) -> Option<WallMs> {
        if copy.role != Role::Retired || !copy.is_marked || self.is_adopted_original(copy) {
            return None;
        }
        let slot = copy.slot();
        let group =
            self.find_group(&copy.group.deployment, &copy.part.service, Some(&slot)).ok()?;
        let record =
            self.data_groups.get(&group.key).filter(|record| record.shrank_from.is_none())?;
        let backup = record.last_backup.as_ref().filter(|backup| backup.time > copy.changed_at)?;
        // The key or the path may stand for other data by now.
        let is_own = copy.part.kind == PartKind::Anonymous
            || group.parts.iter().any(|(part, source)| source.copy_name(part) == copy.key.name);
        let has_part = is_own
            && backup.contents.parts.iter().any(|saved| saved.directory() == copy.part.directory());
        if !has_part || self.user_of_copy(copy).is_some() {
            return None;
        }
        Some(WallMs(copy.changed_at.0.saturating_add(RETIRED_KEPT.0)))
    }

    /// Returns true for the original of a volume that was created outside JACO. Without a record
    /// of the volume, any with a name of its own may be one.
    pub fn is_adopted_original(&self, copy: &VolumeCopy) -> bool {
        let (CopyKey { name, number: 0, .. }, PartKind::Volume(key)) = (&copy.key, &copy.part.kind)
        else {
            return false;
        };
        match self.volumes_named(name).next() {
            Some(_) => self.volumes_named(name).any(|volume| self.is_adopted(volume)),
            None => {
                !copy.is_directory()
                    && !name.starts_with(&name::volume_name(&copy.group.deployment, key))
            }
        }
    }

    /// Returns a finished one-shot whose container still mounts a retired volume, which the engine
    /// therefore cannot remove.
    pub(crate) fn user_of_copy(&self, copy: &VolumeCopy) -> Option<&Instance> {
        if copy.is_directory() {
            return None;
        }
        self.mounters_of(copy).find(|user| user.created_at < copy.changed_at)
    }

    /// Returns true if a primary has a user, or goes only with its volume, service or lost data.
    pub(crate) fn is_primary_needed(&self, copy: &VolumeCopy) -> bool {
        let CopyKey { name, node, .. } = &copy.key;
        let is_member = self.nodes.contains_key(node);
        let is_declared = || {
            let mut groups = self.groups_of(&copy.group.deployment).into_iter();
            groups.any(|group| {
                group.parts.iter().any(|(_, source)| source.is_reached_by(&copy.key.source()))
            })
        };
        let is_used = match copy.part.kind {
            _ if self.is_copy_missing(copy) => false,
            PartKind::Anonymous => true,
            _ if copy.is_directory() && is_declared() => true,
            _ => !copy.is_marked || self.mounters_of(copy).next().is_some(),
        };
        let has_volume = self.volumes.contains_key(&(name.clone(), node.clone()));
        let is_lost =
            || self.lost_data().iter().any(|lost| lost.name == *name && lost.node == *node);
        (is_member && is_used) || has_volume || is_lost()
    }

    /// Returns true for a primary for which an instance waits, because its node no longer has it.
    pub fn is_copy_missing(&self, copy: &VolumeCopy) -> bool {
        copy.role == Role::Primary && self.is_awaited(&copy.key.name, &copy.key.node)
    }

    fn mounters_of<'a>(&'a self, copy: &VolumeCopy) -> impl Iterator<Item = &'a Instance> {
        let source = copy.key.source();
        let instances = self.instances_on(&copy.key.node).map(AsRef::as_ref);
        instances.filter(move |instance: &&Instance| {
            let Some((spec, service)) = self.specs_of(instance) else { return false };
            let uses = data_of(spec, Task::of_slot(spec, service, &instance.slot));
            let mut mounted = uses.iter().filter_map(DataUse::shared_source);
            mounted.any(|mounted| mounted.relation_to(&source) == Relation::Same)
        })
    }
}

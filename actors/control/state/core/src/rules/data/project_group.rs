//! A project's group: its members, its parts and its node (ADR 0092).
//!
//! `backup` or `standby` at the top of a compose file joins the data of its services into this one
//! group, so that a database and its uploads are saved, moved and promoted together.
//!
//! It has every slot of its members, so it is never split. Their data is on one node, because no
//! revision may join data of several, and the scheduler places a new member with the others.
//!
//! Tested by the scheduler's `tests/scheduler/project_groups.rs`.

use super::data_group::{DataGroup, distinct};
use super::location::{Location, Seeker};
use crate::State;
use jaco_model::data::{
    DataSource, MountedData, declared_parts, keeps_anonymous_volumes, parts_of, project_members,
};
use jaco_model::database::Database;
use jaco_model::entity::{
    Desired, GroupKey, GroupOwner, Instance, Part, Replica, RetiredService, Slot,
};
use jaco_model::name::replica_in;
use jaco_model::spec::{BackupSpec, Capture, DeploymentSpec, ServiceSpec, StandbySpec};
use jaco_model::template::Task;
use jaco_model::{DeploymentName, NodeId, ServiceName};
use std::collections::{BTreeMap, BTreeSet};

impl State {
    /// Returns the members of a deployment's project group, or none if it has no such group.
    pub fn project_members(&self, name: &DeploymentName) -> Vec<&ServiceSpec> {
        self.current(name).map(|record| record.project_members()).unwrap_or_default()
    }

    pub fn is_project_member(&self, name: &DeploymentName, service: &ServiceName) -> bool {
        self.current(name).is_some_and(|record| record.is_project_member(service))
    }

    /// Returns true for [`GroupKey::PROJECT`] and for each member.
    pub(super) fn stands_for_project(&self, name: &DeploymentName, service: &ServiceName) -> bool {
        GroupOwner::named(service) == GroupOwner::Project || self.is_project_member(name, service)
    }

    /// Returns the services for which an owner stands: the members of a project, or the one service.
    pub fn services_of_owner<'a>(
        &'a self,
        name: &DeploymentName,
        owner: GroupOwner<'a>,
    ) -> Vec<&'a ServiceName> {
        match owner {
            GroupOwner::Project => {
                self.project_members(name).into_iter().map(|member| &member.name).collect()
            }
            GroupOwner::Service(service) => vec![service],
        }
    }

    /// Returns the members that `spec` would have, with the volumes of images that are known now.
    pub fn project_members_of<'a>(&self, spec: &'a DeploymentSpec) -> Vec<&'a ServiceSpec> {
        if spec.project_data.is_none() {
            return Vec::new();
        }
        let has_volumes = |name: &&ServiceName| self.has_anonymous_volumes(&spec.name, name);
        project_members(spec, &spec.services.keys().filter(has_volumes).cloned().collect())
    }

    fn has_anonymous_volumes(&self, name: &DeploymentName, service: &ServiceName) -> bool {
        // A revision with another image forgets them until a node reports the new container.
        let mut instances = self.instances_of_service(&(name.clone(), service.clone()));
        instances.any(|instance| self.had_anonymous_volumes(instance))
            || self
                .current(name)
                .is_some_and(|record| record.with_anonymous_volumes.contains(service))
            || self.retired_service(name, service).is_some_and(|retired| !retired.homes.is_empty())
    }

    /// Returns the standby that covers a service: the project's, its own, or that of a linked one.
    pub fn standby_spec_of(
        &self,
        name: &DeploymentName,
        service: &ServiceName,
    ) -> Option<&StandbySpec> {
        let spec = self.live_spec(name)?;
        if self.stands_for_project(name, service) {
            return spec.project_data.as_ref()?.standby.as_ref();
        }
        self.current(name)?
            .group_with(service)
            .into_iter()
            .find_map(|linked| linked.standby.as_ref())
    }

    /// Like [`State::standby_spec_of`]. The project's backup lacks the commands of its members.
    pub fn backup_spec_of(
        &self,
        name: &DeploymentName,
        service: &ServiceName,
    ) -> Option<&BackupSpec> {
        let spec = self.live_spec(name)?;
        if self.stands_for_project(name, service) {
            return spec.project_data.as_ref()?.backup.as_ref();
        }
        self.current(name)?
            .group_with(service)
            .into_iter()
            .find_map(|linked| linked.backup.as_deref())
    }

    /// Returns `None` without the project's keys, and while no service has data.
    pub fn project_group(&self, name: &DeploymentName) -> Option<DataGroup> {
        let spec = self.live_spec(name)?;
        let keys = spec.project_data.as_ref()?;
        let members = self.project_members(name);
        if members.is_empty() {
            return None;
        }
        let location = self.locate_project(spec, &members);
        let node = location.node().cloned();
        let own_backup =
            |member: &&ServiceSpec| Some((member.name.clone(), member.backup.as_deref()?.clone()));
        Some(DataGroup {
            key: GroupKey::of_project(name.clone()),
            services: members.iter().map(|member| member.name.clone()).collect(),
            parts: self.project_parts(spec, &members, node.as_ref()),
            location,
            node,
            capture: common_capture(&members),
            backup: keys.backup.clone(),
            member_backups: members.iter().filter_map(own_backup).collect(),
            standby: keys.standby.clone(),
        })
    }

    /// Returns the values of [`Part::replica`] under which a group has anonymous volumes of a service.
    pub fn anonymous_replicas(&self, key: &GroupKey, service: &ServiceName) -> Vec<u32> {
        if !key.is_project() {
            return vec![0];
        }
        let Some(spec) = self.live_spec(&key.deployment) else { return Vec::new() };
        match spec.services.get(service) {
            Some(service) if keeps_anonymous_volumes(spec, service) => self.indexes(spec, service),
            _ => Vec::new(),
        }
    }

    /// Returns false for a part of a project's group that nothing has created yet, such as that of
    /// a job that has never run. It must not keep the other parts from their standby.
    pub fn standby_needs(&self, key: &GroupKey, part: &Part, source: &DataSource) -> bool {
        if !key.is_project() {
            return true;
        }
        let is_created = match source {
            DataSource::Anonymous(id) => {
                self.instances_of(id).any(|instance| instance.status.container_id.is_some())
            }
            DataSource::Directory(path) => self
                .written_directories()
                .any(|(_, written)| written.path == *path && written.deployment == key.deployment),
            DataSource::Volume { .. } | DataSource::File(_) => !self.records_of(source).is_empty(),
        };
        is_created || self.is_in_standby(&source.copy_name(part))
    }

    /// Returns the host directories that a project's standby may lack. They hold no service on its node.
    pub(crate) fn uncreated_directories<'a>(&self, group: &'a DataGroup) -> Vec<&'a DataSource> {
        let uncreated = group.parts.iter().filter(|(part, source)| {
            source.is_directory() && !self.standby_needs(&group.key, part, source)
        });
        uncreated.map(|(_, source)| source).collect()
    }

    fn indexes(&self, spec: &DeploymentSpec, service: &ServiceSpec) -> Vec<u32> {
        let index_of = |slot| if let Slot::Index(index) = slot { Some(index) } else { None };
        self.slots_of(spec, service).into_iter().filter_map(index_of).collect()
    }

    /// Returns the named parts of each member's first slot, and the anonymous ones of all slots.
    pub(super) fn project_parts(
        &self,
        spec: &DeploymentSpec,
        members: &[&ServiceSpec],
        node: Option<&NodeId>,
    ) -> Vec<(Part, DataSource)> {
        let node = node.and_then(|node| self.nodes.get(node)).map(AsRef::as_ref);
        let mut named = Vec::new();
        let mut anonymous = Vec::new();
        for service in members {
            for (position, replica) in self.indexes(spec, service).into_iter().enumerate() {
                let slot = &Slot::Index(replica);
                let instance = self.last_instance(&spec.name, &service.name, slot);
                let task = Task { node, instance, ..Task::of_slot(spec, service, slot) };
                for (part, source) in parts_of(spec, task) {
                    if source.is_anonymous() && keeps_anonymous_volumes(spec, service) {
                        anonymous.push((Part { replica, ..part }, source));
                    } else if !source.is_anonymous() && position == 0 {
                        named.push((part, source));
                    }
                }
            }
        }
        [distinct(&named), anonymous].concat()
    }

    /// Prefers the node of a slot on which the state records a part. A part that has just joined
    /// may have records elsewhere.
    fn locate_project(&self, spec: &DeploymentSpec, members: &[&ServiceSpec]) -> Location {
        let mut homes = Vec::new();
        for member in members {
            let replicas = self.replicas_of(&(spec.name.clone(), member.name.clone()));
            homes.extend(replicas.filter_map(|replica| self.data_home(replica)));
        }
        homes.dedup();
        let is_on = |source: &DataSource, node: &NodeId| {
            self.records_of(source).iter().any(|record| record.node == node)
        };
        let first_home = homes.iter().copied().find(|home| self.nodes.contains_key(*home));
        let mut parts = self.project_parts(spec, members, first_home);
        let has_record = |home: &&NodeId| parts.iter().any(|(_, source)| is_on(source, home));
        let home = homes.iter().copied().find(has_record).or(first_home);
        // Another deployment may write to a directory of the same path on another node.
        let admits_all = |id: &NodeId| {
            let node = self.nodes.get(id);
            node.is_none_or(|node| members.iter().all(|member| member.placement.admits(node)))
        };
        parts.retain(|(_, source)| match home {
            _ if !source.is_directory() => true,
            Some(home) => is_on(source, home) || self.records_of(source).is_empty(),
            None => self.records_of(source).iter().all(|record| admits_all(record.node)),
        });
        parts.sort_by_cached_key(|(_, source)| {
            (home.is_none_or(|home| !is_on(source, home)), source.is_directory())
        });
        self.locate(&parts, Seeker { slot: &Slot::Index(0), home, is_exclusive: true })
    }

    /// Returns the node on which a slot has data, or is about to write some. A node on which it has
    /// only run without data does not count.
    pub(super) fn data_home<'a>(&'a self, replica: &'a Replica) -> Option<&'a NodeId> {
        if let Some(restored) = &replica.restored_on {
            return Some(restored);
        }
        let may_have_data = |instance: &&Instance| {
            // On a node that is down, it starts when the node returns.
            let may_start = instance.desired == Desired::Run;
            (may_start || has_started(instance)) && self.mounts_kept_data(instance)
        };
        let all = self.instances_of(&replica.id).map(AsRef::as_ref).chain(&replica.past);
        let newest = all.filter(may_have_data).max_by_key(|instance| instance.id.generation)?;
        Some(&newest.node)
    }

    /// Returns true if an instance has local data that outlasts its container, or if its revision
    /// is gone.
    pub(crate) fn mounts_kept_data(&self, instance: &Instance) -> bool {
        let Some((spec, service)) = self.specs_of(instance) else { return true };
        service.backup.is_some()
            || has_kept_parts(spec, service)
            || (self.had_anonymous_volumes(instance) && keeps_anonymous_volumes(spec, service))
    }

    fn had_anonymous_volumes(&self, instance: &Instance) -> bool {
        let record = self.revision(&instance.deployment, instance.revision);
        record.is_some_and(|record| record.with_anonymous_volumes.contains(&instance.service))
    }

    /// Returns the current and removed nodes that have data of the project's group of `spec`, each
    /// with its services. `spec` may be one that is yet to be applied.
    pub fn project_data_nodes(
        &self,
        spec: &DeploymentSpec,
    ) -> BTreeMap<NodeId, BTreeSet<ServiceName>> {
        let mut nodes: BTreeMap<NodeId, BTreeSet<ServiceName>> = BTreeMap::new();
        let members = self.project_members_of(spec);
        if members.is_empty() {
            return nodes;
        }
        let known = self.live_spec(&spec.name).map(MountedData::of).unwrap_or_default();
        for service in members {
            for slot in self.slots_of(spec, service) {
                for node in self.nodes_of_slot(spec, service, &slot, &known) {
                    nodes.entry(node).or_default().insert(service.name.clone());
                }
            }
        }
        nodes
    }

    /// Returns the nodes that have data which a slot of `spec` would mount. `known` is the data of
    /// the current revision.
    fn nodes_of_slot(
        &self,
        spec: &DeploymentSpec,
        service: &ServiceSpec,
        slot: &Slot,
        known: &MountedData<'_>,
    ) -> Vec<NodeId> {
        let id = replica_in(&spec.name, &service.name, slot);
        let home = match self.replicas.get(&id) {
            Some(replica) => self.data_home(replica),
            None => {
                let is_used = |old: &&RetiredService| {
                    !old.is_database || Database::uses_anonymous_volumes(&service.container)
                };
                let retired = self.retired_service(&spec.name, &service.name);
                retired.filter(is_used).and_then(|old| old.homes.get(&id))
            }
        };
        let mut has_data_at_home = self.has_anonymous_volumes(&spec.name, &service.name)
            && keeps_anonymous_volumes(spec, service);
        let mut nodes = Vec::new();
        for (_, source) in parts_of(spec, Task::of_slot(spec, service, slot)) {
            // The records of a new directory are those of other deployments.
            if source.is_directory() && !known.has(&source) {
                continue;
            }
            match (Seeker { slot, home, is_exclusive: true }).choose(&self.records_of(&source)) {
                Location::On(node) => nodes.push(node),
                // A replica that is placed creates its data before its node reports that.
                _ => has_data_at_home |= known.has(&source),
            }
        }
        if has_data_at_home {
            nodes.extend(home.filter(|home| self.nodes.contains_key(*home)).cloned());
        }
        nodes
    }
}

/// Returns true if the instance has or had a container, and so may have written data.
pub(crate) fn has_started(instance: &Instance) -> bool {
    instance.status.container_id.is_some()
        || instance.status.history.iter().any(|step| step.to.has_process())
}

fn has_kept_parts(spec: &DeploymentSpec, service: &ServiceSpec) -> bool {
    let mut parts = declared_parts(spec, service).into_iter();
    parts.any(|(_, source)| !source.is_anonymous() || keeps_anonymous_volumes(spec, service))
}

/// Returns `postgres` if a member has it, and otherwise the longest pause.
fn common_capture(members: &[&ServiceSpec]) -> Capture {
    if members.iter().any(|member| member.capture == Some(Capture::Postgres)) {
        return Capture::Postgres;
    }
    let limits = members.iter().filter_map(|member| match member.capture {
        Some(Capture::Pause { max_pause }) => Some(max_pause),
        _ => None,
    });
    Capture::Pause { max_pause: limits.max().unwrap_or(Capture::MAX_PAUSE) }
}

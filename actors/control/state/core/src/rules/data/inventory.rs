//! The inventory of a deployment: the data that its containers really have mounted for writing.
//!
//! Groups, standbys and backups are planned from the spec. The inventory comes from the engine, so
//! comparing the two finds data that the plan has missed, whatever the reason. The spec is read only
//! to tell which mounts are meant to last.
//!
//! Tested by the scheduler's `tests/scheduler/project_groups/inventory.rs`.

use super::data_group::DataGroup;
use crate::State;
use jaco_model::DeploymentName;
use jaco_model::data::{DataSource, DataUse, data_of, keeps_anonymous_volumes};
use jaco_model::entity::{CopyKey, Instance, Replica, WritableMount, without_copy_number};
use jaco_model::name::normalise_path;
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_model::template::Task;
use std::path::Path;

/// One writable mount of a replica's latest container.
#[derive(Clone, Debug)]
pub struct MountedData<'a> {
    pub instance: &'a Instance,
    /// The path in the container.
    pub target: &'a str,
    /// The name under which its copies are recorded: that of a volume, or a host path.
    pub name: String,
    /// `None` for a volume that only the image declares.
    pub declared: Option<DataUse<'a>>,
}

impl MountedData<'_> {
    /// Returns true for the data that copies are made of: a local volume, or a host path with data.
    pub fn is_part(&self) -> bool {
        self.declared.as_ref().is_none_or(DataUse::is_part)
    }

    pub fn is_anonymous(&self) -> bool {
        self.declared.as_ref().is_none_or(|used| used.source.is_anonymous())
    }

    /// Returns true if the volume or host path `name` is this data, or contains it.
    pub fn is_within(&self, name: &str) -> bool {
        DataSource::parse(&self.name).relation_to(&DataSource::parse(name)).is_within()
    }

    pub fn is_in_any(&self, copies: &[CopyKey]) -> bool {
        copies.iter().any(|copy| self.is_within(&copy.name))
    }
}

impl State {
    /// Returns the mounts of a deployment that should outlast their containers.
    pub fn inventory(&self, name: &DeploymentName) -> Vec<MountedData<'_>> {
        let Some(spec) = self.live_spec(name) else { return Vec::new() };
        spec.services.values().flat_map(|service| self.inventory_of(spec, service)).collect()
    }

    /// Returns the data of a group's services on which a switch to these copies would start them
    /// empty.
    pub fn missing_from(&self, group: &DataGroup, copies: &[CopyKey]) -> Vec<MountedData<'_>> {
        let Some(spec) = self.live_spec(&group.key.deployment) else { return Vec::new() };
        let services = group.services.iter().filter_map(|name| spec.services.get(name));
        let mut missing =
            Vec::from_iter(services.flat_map(|service| self.inventory_of(spec, service)));
        missing.retain(|mounted| {
            // Outside a project's group, no copy has the anonymous volumes of further replicas.
            let has_copies = !mounted.is_anonymous() || group.key.covers(&mounted.instance.slot);
            has_copies
                && mounted.is_part()
                && Some(&mounted.instance.node) == group.node.as_ref()
                && !mounted.is_in_any(copies)
        });
        missing
    }

    fn inventory_of<'a>(
        &'a self,
        spec: &'a DeploymentSpec,
        service: &'a ServiceSpec,
    ) -> Vec<MountedData<'a>> {
        let mut all = Vec::new();
        for replica in self.replicas_of(&(spec.name.clone(), service.name.clone())) {
            let Some(instance) = self.last_with_container(replica) else { continue };
            let Some((own_spec, own_service)) = self.specs_of(instance) else { continue };
            let current = self.uses_of(spec, service, instance);
            let own = self.uses_of(own_spec, own_service, instance);
            for mount in &instance.status.mounts {
                let declared = at_target(&current, mount);
                // A revision that is rolling out has given up the mounts that it has changed.
                if declared.map(|used| &used.source)
                    != at_target(&own, mount).map(|used| &used.source)
                {
                    continue;
                }
                let mounted = MountedData {
                    instance,
                    target: &mount.target,
                    name: name_of(mount, declared),
                    declared: declared.cloned(),
                };
                // A host path that no spec has is one of JACO's own, such as the resolver's file.
                let is_of_jaco =
                    declared.is_none() && DataSource::parse(&mounted.name).is_directory();
                let is_scratch = mounted.is_anonymous() && !keeps_anonymous_volumes(spec, service);
                if !is_of_jaco && !is_scratch {
                    all.push(mounted);
                }
            }
        }
        all
    }

    /// Returns the latest instance of a replica whose node has inspected its container.
    fn last_with_container<'a>(&'a self, replica: &'a Replica) -> Option<&'a Instance> {
        let all = self.instances_of(&replica.id).map(AsRef::as_ref).chain(&replica.past);
        let observed = all.filter(|instance: &&Instance| {
            !instance.status.mounts.is_empty() || instance.status.was_ready()
        });
        observed.max_by_key(|instance| instance.id.generation)
    }

    fn uses_of<'a>(
        &'a self,
        spec: &'a DeploymentSpec,
        service: &'a ServiceSpec,
        instance: &'a Instance,
    ) -> Vec<DataUse<'a>> {
        let node = self.nodes.get(&instance.node).map(AsRef::as_ref);
        let slot = &instance.slot;
        data_of(spec, Task { node, instance: Some(instance), ..Task::of_slot(spec, service, slot) })
    }
}

fn name_of(mount: &WritableMount, declared: Option<&DataUse<'_>>) -> String {
    if let Some(path) = DataSource::parse(&mount.source).directory() {
        return normalise_path(path);
    }
    match declared.map(|used| &used.source) {
        // A volume that binds a host directory is that directory.
        Some(DataSource::Directory(path)) => path.clone(),
        // A user's own name may end like the number of a copy.
        Some(DataSource::Volume { name, .. }) if *name == mount.source => name.clone(),
        Some(_) | None => without_copy_number(&mount.source).to_owned(),
    }
}

fn at_target<'a, 'b>(uses: &'b [DataUse<'a>], mount: &WritableMount) -> Option<&'b DataUse<'a>> {
    uses.iter().find(|used| Path::new(&used.target) == Path::new(&mount.target))
}

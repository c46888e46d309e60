//! Warns about a new service that starts without data which is still on a host under another name.
//!
//! | the apply | the data is in |
//! |---|---|
//! | is the first after a `delete`, or in a new cluster | what the deployment had then |
//! | renames a deleted deployment | the volume with the same key |
//!
//! These are no errors, because a new name is also the usual way to start afresh.

use crate::inventory::{Found, Inventory, InventoryRequest};
use jaco_endpoints::view::{ProjectFiles, Warning};
use jaco_model::data::{DataSource, LeftVolume, MountedData, declared_parts};
use jaco_model::entity::{Part, PartKind};
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_model::{ErrorCode, Fault, ServiceName, name};
use jaco_state::State;
use std::collections::BTreeSet;
use std::path::Path;

/// The data of the services that an apply adds.
pub(super) struct NewMounts<'a> {
    state: &'a State,
    current: Option<&'a DeploymentSpec>,
    spec: &'a DeploymentSpec,
    project: &'a ProjectFiles,
    /// The volumes and directories that only new services mount.
    added: Vec<(Part, DataSource)>,
    /// The data of `spec`.
    mounted: MountedData<'a>,
}

impl<'a> NewMounts<'a> {
    /// Returns `None` if the caller has chosen to start without the data.
    pub(super) fn of(
        state: &'a State,
        spec: &'a DeploymentSpec,
        project: &'a ProjectFiles,
    ) -> Option<NewMounts<'a>> {
        if project.has_new_volumes() || project.rebinds() {
            return None;
        }
        let current = state.current(&spec.name).map(|record| &*record.spec);
        let added = added_parts(spec, current);
        Some(NewMounts { state, current, spec, project, added, mounted: MountedData::of(spec) })
    }

    /// Adds the questions to the nodes. An apply that adds no service has none.
    pub(super) fn extend(&self, request: &mut InventoryRequest) {
        let changed = self.added.iter().map(|(_, source)| source.clone());
        for source in changed.chain(self.added.iter().flat_map(|(part, _)| self.recorded(part))) {
            match source {
                DataSource::Volume { name, .. } => _ = request.volumes.insert(name),
                DataSource::Directory(path) => _ = request.paths.insert(path),
                DataSource::Anonymous(_) | DataSource::File(_) => {}
            }
        }
        if !self.added.is_empty() || self.new_services().next().is_some() {
            request.left_by = Some(self.spec.name.to_string());
        }
    }

    pub(super) fn warnings(&self, found: &Found<'_>) -> Vec<Warning> {
        let mut warnings = Vec::new();
        for (part, source) in &self.added {
            if places(found, source).is_empty() {
                warnings.extend(self.empty_mount(part, found));
            }
        }
        for service in self.new_services() {
            warnings.extend(self.anonymous_elsewhere(service, found));
        }
        warnings
    }

    fn empty_mount(&self, part: &Part, found: &Found<'_>) -> Option<Warning> {
        let mut earlier = BTreeSet::new();
        earlier.extend(self.recorded(part).iter().flat_map(|source| places(found, source)));
        let replica = name::replica_id(&self.spec.name, &part.service, 0);
        let anonymous = DataSource::Anonymous(replica).copy_name(part);
        earlier.extend(left(found, |volume| {
            let is_anonymous = *volume.copy_of.as_ref().unwrap_or(&volume.name) == anonymous;
            is_anonymous || self.is_of_earlier_cluster(volume, part)
        }));
        let Part { service, target, .. } = part;
        warning(
            service,
            &format!("starts with an empty {target}, while earlier data is in"),
            earlier,
            "mount that instead, or copy its files",
        )
    }

    /// Warns about the anonymous volumes of an earlier cluster, which decide no placement.
    fn anonymous_elsewhere(&self, service: &ServiceSpec, found: &Found<'_>) -> Option<Warning> {
        let retired = self.state.retired_service(&self.spec.name, &service.name);
        let first = name::replica_id(&self.spec.name, &service.name, 0);
        let deployment = self.state.deployments.get(&self.spec.name);
        if retired.is_some_and(|retired| !retired.homes.is_empty())
            || deployment.is_some_and(|deployment| deployment.former_homes.contains_key(&first))
        {
            return None;
        }
        if self.state.nodes.values().filter(|node| service.placement.admits(node)).count() == 1
            && found.iter().all(|(node, inventory)| {
                service.placement.admits(node) || !has_anonymous(inventory, &service.name)
            })
        {
            return None;
        }
        let volumes = left(found, |volume| is_anonymous_of(volume, &service.name));
        let event = "may start empty, because its anonymous volumes are";
        warning(&service.name, event, volumes, "place it on that node to go on with them")
    }

    /// Returns the unused data that deleted deployments may have had in place of a new part.
    fn recorded(&self, part: &Part) -> Vec<DataSource> {
        if self.current.is_some() {
            return Vec::new();
        }
        let state = self.state;
        let own = &self.spec.name;
        let mut sources = Vec::new();
        for volume in state.volumes.values().filter(|volume| !volume.removing) {
            let has_same_key = matches!(&part.kind, PartKind::Volume(key) if *key == volume.key);
            let is_earlier = if volume.deployment == *own {
                has_same_key || !self.spec.volumes.contains_key(&volume.key)
            } else {
                has_same_key && !state.deployments.contains_key(&volume.deployment)
            };
            if is_earlier && !volume.is_written_file() {
                sources.push(DataSource::Volume { name: volume.name.clone(), is_external: false });
            }
        }
        // The paths of a project have a check of their own.
        let is_of_project = |directory: &str| {
            let mut paths = self.project.paths.keys();
            paths.any(|path| !path.starts_with('/') && Path::new(directory).ends_with(path))
        };
        for (_, directory) in state.directories_of_members() {
            if directory.deployment == *own && !is_of_project(&directory.path) {
                sources.push(DataSource::Directory(directory.path.clone()));
            }
        }
        sources.retain(|source| !self.mounted.has(source));
        sources
    }

    /// Returns true for an unused named volume of this deployment that the state does not record.
    fn is_of_earlier_cluster(&self, volume: &LeftVolume, part: &Part) -> bool {
        let Some(key) = &volume.key else { return false };
        let has_same_key = matches!(&part.kind, PartKind::Volume(own) if own == key);
        let source = DataSource::Volume { name: volume.name.clone(), is_external: false };
        self.current.is_none()
            && (has_same_key || !self.spec.volumes.contains_key(key))
            && !self.mounted.has(&source)
            && self.state.volumes_named(&volume.name).next().is_none()
    }

    fn new_services(&self) -> impl Iterator<Item = &'a ServiceSpec> + use<'a> {
        let current = self.current;
        let is_new = move |service: &&ServiceSpec| {
            current.is_none_or(|current| !current.services.contains_key(&service.name))
        };
        self.spec.services.values().filter(is_new)
    }
}

/// Returns the named volumes and directories of new services that `current` does not mount.
fn added_parts(spec: &DeploymentSpec, current: Option<&DeploymentSpec>) -> Vec<(Part, DataSource)> {
    let deployed = current.map(MountedData::of).unwrap_or_default();
    let mut sources = BTreeSet::new();
    let mut parts = Vec::new();
    for (part, source) in spec.services.values().flat_map(|service| declared_parts(spec, service)) {
        let is_known = current.is_some_and(|current| current.services.contains_key(&part.service))
            || deployed.has(&source);
        if part.kind != PartKind::Anonymous && !is_known && sources.insert(source.clone()) {
            parts.push((part, source));
        }
    }
    parts
}

/// Returns true if a node has the volume, or content in the directory.
pub(crate) fn has_data(inventory: &Inventory, source: &DataSource) -> bool {
    match source {
        DataSource::Volume { name, .. } => inventory.volumes.contains_key(name),
        DataSource::Directory(path) => inventory.has_content(path),
        DataSource::Anonymous(_) | DataSource::File(_) => false,
    }
}

/// Returns `NAME on HOST` for each node that has data in a volume or directory.
fn places(found: &Found<'_>, source: &DataSource) -> BTreeSet<String> {
    let (DataSource::Volume { name, .. } | DataSource::Directory(name)) = source else {
        return BTreeSet::new();
    };
    let with_data = found.iter().filter(|(_, inventory)| has_data(inventory, source));
    with_data.map(|(node, _)| format!("{name} on {}", node.name)).collect()
}

/// Like [`places`], for the volumes that the nodes have listed.
fn left(found: &Found<'_>, is_meant: impl Fn(&LeftVolume) -> bool) -> BTreeSet<String> {
    let mut places = BTreeSet::new();
    for (node, inventory) in found {
        let volumes = inventory.left_volumes.iter().filter(|volume| is_meant(volume));
        places.extend(volumes.map(|volume| format!("{} on {}", volume.name, node.name)));
    }
    places
}

fn has_anonymous(inventory: &Inventory, service: &ServiceName) -> bool {
    inventory.left_volumes.iter().any(|volume| is_anonymous_of(volume, service))
}

fn is_anonymous_of(volume: &LeftVolume, service: &ServiceName) -> bool {
    !volume.is_outdated && volume.service.as_deref() == Some(service.as_str())
}

/// The advice is in the message, because `apply` prints no hints of warnings.
fn warning(
    service: &ServiceName,
    event: &str,
    places: BTreeSet<String>,
    advice: &str,
) -> Option<Warning> {
    if places.is_empty() {
        return None;
    }
    let message = format!("{service} {event} {}; {advice}", Vec::from_iter(places).join(", "));
    Some(Fault::new(ErrorCode::AlreadyExists, message).with_service(service))
}

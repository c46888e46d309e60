//! Warns about a service that starts without data which is still on a host under another name.
//!
//! | the apply | the data is in |
//! |---|---|
//! | renames, replaces or drops a mount | the volume or directory of the current revision |
//! | gives an anonymous volume a name, or renames its service | that anonymous volume |
//! | is the first after a `delete`, or in a new cluster | what the deployment had then |
//! | renames a deleted deployment | the volume with the same key |
//!
//! These are no errors, because a new name is also the usual way to start afresh.

use crate::inventory::{Found, Inventory, InventoryRequest, LeftVolume};
use jaco_endpoints::view::{ProjectFiles, Warning};
use jaco_model::data::{DataSource, declared_parts, is_mounted};
use jaco_model::entity::{Part, PartKind};
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_model::{ErrorCode, Fault, ServiceName, name};
use jaco_state::State;
use std::collections::BTreeSet;
use std::path::Path;

/// The difference between the data of the current revision and that of a new one.
pub(super) struct DataChange<'a> {
    state: &'a State,
    current: Option<&'a DeploymentSpec>,
    spec: &'a DeploymentSpec,
    project: &'a ProjectFiles,
    /// The volumes and directories that only the new revision mounts.
    added: Vec<(Part, DataSource)>,
    /// Those that only the current one mounts.
    dropped: Vec<(Part, DataSource)>,
}

impl<'a> DataChange<'a> {
    /// Returns `None` if the caller has chosen to start without the data.
    pub(super) fn of(
        state: &'a State,
        spec: &'a DeploymentSpec,
        project: &'a ProjectFiles,
    ) -> Option<DataChange<'a>> {
        if project.has_new_volumes() || project.rebinds() {
            return None;
        }
        let current = state.current(&spec.name).map(|record| &*record.spec);
        let added = only_in(spec, current);
        let dropped = current.map(|current| only_in(current, Some(spec))).unwrap_or_default();
        Some(DataChange { state, current, spec, project, added, dropped })
    }

    /// Adds the questions to the nodes. An apply that changes no data has none.
    pub(super) fn extend(&self, request: &mut InventoryRequest) {
        let changed = self.added.iter().chain(&self.dropped).map(|(_, source)| source.clone());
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
        for (part, source) in &self.dropped {
            warnings.extend(self.dropped_mount(part, source, found));
        }
        for service in self.new_services() {
            warnings.extend(self.anonymous_elsewhere(service, found));
            warnings.extend(self.anonymous_of_old_name(service, found));
        }
        warnings
    }

    fn empty_mount(&self, part: &Part, found: &Found<'_>) -> Option<Warning> {
        let mut earlier = BTreeSet::new();
        for (old, source) in &self.dropped {
            let is_same_service =
                old.service == part.service || !self.spec.services.contains_key(&old.service);
            if is_same_service && old.target == part.target {
                earlier.extend(places(found, source));
            }
        }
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

    /// Warns about a service that goes on without any data at a path that had some.
    fn dropped_mount(
        &self,
        part: &Part,
        source: &DataSource,
        found: &Found<'_>,
    ) -> Option<Warning> {
        let service = self.spec.services.get(&part.service)?;
        let mut files = service.container.files.iter();
        let mut mounts = service.container.mounts.iter();
        let is_anonymous = declared_parts(self.spec, service)
            .iter()
            .any(|(new, _)| new.target == part.target && new.kind == PartKind::Anonymous);
        let is_replaced = mounts.any(|mount| mount.target == part.target) && !is_anonymous
            || files.any(|file| file.target == part.target);
        if is_replaced {
            return None;
        }
        let event = format!("starts without the data of {}, which stays in", part.target);
        warning(&part.service, &event, places(found, source), "mount it again to go on with it")
    }

    /// Warns about the anonymous volumes of an earlier cluster, which decide no placement.
    fn anonymous_elsewhere(&self, service: &ServiceSpec, found: &Found<'_>) -> Option<Warning> {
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

    /// Warns about a renamed service, whose anonymous volumes go with its old name.
    fn anonymous_of_old_name(&self, service: &ServiceSpec, found: &Found<'_>) -> Option<Warning> {
        let old = self.current?.services.values().find(|old| {
            !self.spec.services.contains_key(&old.name)
                && old.container.image == service.container.image
        })?;
        let volumes = left(found, |volume| is_anonymous_of(volume, &old.name));
        let event = format!("starts without the anonymous volumes of {}, which are", old.name);
        warning(&service.name, &event, volumes, "they are deleted with that service")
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
        sources.retain(|source| !is_mounted(self.spec, source));
        sources
    }

    /// Returns true for an unused named volume of this deployment that the state does not record.
    fn is_of_earlier_cluster(&self, volume: &LeftVolume, part: &Part) -> bool {
        let Some(key) = &volume.key else { return false };
        let has_same_key = matches!(&part.kind, PartKind::Volume(own) if own == key);
        let source = DataSource::Volume { name: volume.name.clone(), is_external: false };
        self.current.is_none()
            && (has_same_key || !self.spec.volumes.contains_key(key))
            && !is_mounted(self.spec, &source)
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

/// Returns the named volumes and directories of `spec` that `other` does not mount.
fn only_in(spec: &DeploymentSpec, other: Option<&DeploymentSpec>) -> Vec<(Part, DataSource)> {
    let mut parts: Vec<(Part, DataSource)> = Vec::new();
    for (part, source) in spec.services.values().flat_map(|service| declared_parts(spec, service)) {
        let is_known = parts.iter().any(|(_, known)| *known == source)
            || other.is_some_and(|other| is_mounted(other, &source));
        if part.kind != PartKind::Anonymous && !is_known {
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
    Some(Fault::new(ErrorCode::AlreadyExists, message).with("service", service))
}

//! Finds the volumes and host directories of a group on this node.

use crate::agent::Mounts;
use crate::copies::{HostDirectory, type_of};
use crate::purpose::Purpose;
use jaco_agents::engine_fault;
use jaco_model::data::{DataSource, PathType};
use jaco_model::entity::{GroupKey, Instance, Part, PartKind};
use jaco_model::spec::{MountKind, ServiceSpec};
use jaco_model::template::Task;
use jaco_model::{Fault, NodeId, name};
use jaco_queries::task_of;
use jaco_runtime::{AgentSource, Engine, VolumeLayout, volume_location};
use jaco_state::{DataGroup, State, host_of};
use jaco_volumes_core::must_have_part;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// A part that exists.
pub(crate) struct Found {
    pub(crate) part: Part,
    /// The name under which its copies are recorded.
    pub(crate) name: String,
    /// The engine's name of its volume, or its path.
    pub(crate) source: String,
    /// `None` for a host directory.
    pub(crate) layout: Option<VolumeLayout>,
    /// The path without links, if it is a single file of the host.
    pub(crate) file: Option<PathBuf>,
}

impl Found {
    /// Mounts the part so that an agent cannot change it, and returns its path in the container.
    pub(crate) fn mount(&self, mounts: &mut Mounts) -> PathBuf {
        // An agent judges the stamps of a file by the file system of the directory that has it.
        if let Some(file) = &self.file
            && let Some((above, name)) = file.parent().zip(file.file_name())
        {
            return mounts.readable(AgentSource::Path(above.display().to_string())).join(name);
        }
        mounts.readable(match self.layout {
            Some(_) => AgentSource::Volume(self.source.clone()),
            None => AgentSource::Path(self.source.clone()),
        })
    }
}

/// Returns the parts to back up, move or copy. Fails if one is missing that should have data.
pub(crate) async fn find(
    engine: &Engine,
    state: &State,
    group: &DataGroup,
    me: &NodeId,
    purpose: Purpose,
) -> Result<Vec<Found>, Fault> {
    let found = find_existing(engine, state, group, me, purpose).await?;
    // A move takes a part along that was never created, as an empty one.
    if found.is_empty() && !purpose.is_refresh() {
        return Err(missing_data(state, me, &format!("volume of {}", group.key), purpose));
    }
    Ok(found)
}

/// Like [`find`], but a group may have no data yet.
pub(crate) async fn find_existing(
    engine: &Engine,
    state: &State,
    group: &DataGroup,
    me: &NodeId,
    purpose: Purpose,
) -> Result<Vec<Found>, Fault> {
    let mut found = Vec::new();
    for (part, source) in &group.parts {
        if !is_kept(state, &group.key, me, part, source) {
            continue;
        }
        if let Some(located) = locate(engine, state, me, part, source).await? {
            found.push(located);
        } else if is_expected(state, group, part)
            || (purpose.is_refresh() && is_recorded(state, me, &source.copy_name(part)))
        {
            return Err(missing_data(state, me, &source.copy_name(part), purpose));
        }
    }
    let revision = state.current(&group.key.deployment);
    for service in group.services.iter().filter_map(|name| revision?.spec.services.get(name)) {
        for (part, source) in undeclared(engine, state, group, me, service).await? {
            if !is_kept(state, &group.key, me, &part, &source) {
                continue;
            }
            let name = source.copy_name(&part);
            let located = locate(engine, state, me, &part, &source).await?;
            // A list without this part would have the standby filled anew, and lose its copy.
            if located.is_none() && purpose == Purpose::Standby && state.is_in_standby(&name) {
                return Err(missing_data(state, me, &name, purpose));
            }
            found.extend(located);
        }
    }
    require_primaries(engine, &found, purpose).await?;
    Ok(found)
}

/// Returns true if this node no longer has a declared part that the group's standby has.
pub(crate) async fn lacks_any(
    engine: &Engine,
    state: &State,
    group: &DataGroup,
    me: &NodeId,
) -> Result<bool, Fault> {
    for (part, source) in &group.parts {
        if must_have_part(state, me, part, source)
            && locate(engine, state, me, part, source).await?.is_none()
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns false for an anonymous volume that ends with its container. A service with
/// `order: start-first` mounts a named one only after a restore.
fn is_kept(state: &State, group: &GroupKey, me: &NodeId, part: &Part, source: &DataSource) -> bool {
    part.kind != PartKind::Anonymous
        || state.primary_copy(&source.copy_name(part), me).is_some()
        || service_of(state, group, part).is_none_or(|service| !service.has_explicit_start_first())
}

/// Fails if a marker says that a volume is not the primary. A state from an old cluster backup may
/// take a retired copy for the current data.
async fn require_primaries(
    engine: &Engine,
    parts: &[Found],
    purpose: Purpose,
) -> Result<(), Fault> {
    let volumes = parts.iter().filter(|found| found.layout.is_some());
    let names = volumes.map(|found| found.source.clone()).collect();
    let checked = engine.require_primaries(names).await;
    checked.map_err(|fault| purpose.failure(fault.reason))
}

fn missing_data(state: &State, me: &NodeId, missing: &str, purpose: Purpose) -> Fault {
    let verb = match purpose {
        Purpose::Move => "move",
        Purpose::Standby => "copy",
        Purpose::Upgrade => "upgrade",
        Purpose::Backup | Purpose::Restore | Purpose::Promotion => "back up",
    };
    let message = format!("{} has no {missing}, so there is nothing to {verb}", host_of(state, me));
    let hint = "see `jaco volume ls`; `jaco volume restore` brings lost data back";
    purpose.failure(message).with("hint", hint)
}

fn service_of<'a>(state: &'a State, group: &GroupKey, part: &Part) -> Option<&'a ServiceSpec> {
    state.current(&group.deployment)?.spec.services.get(&part.service)
}

/// Returns the directory of a part that is mounted at its target. Empty for the whole.
pub(crate) fn subpath_of(state: &State, group: &GroupKey, part: &Part) -> PathBuf {
    let service = service_of(state, group, part);
    service.and_then(|service| subpath(group, service, part)).unwrap_or_default()
}

fn subpath(group: &GroupKey, service: &ServiceSpec, part: &Part) -> Option<PathBuf> {
    let GroupKey { deployment, slot, .. } = group;
    let container = Task { deployment, service, slot, node: None, instance: None }.with_mounts();
    match &container.mounts.iter().find(|mount| mount.target == part.target)?.kind {
        MountKind::Volume { subpath, .. } => subpath.as_ref().map(PathBuf::from),
        _ => None,
    }
}

async fn locate(
    engine: &Engine,
    state: &State,
    me: &NodeId,
    part: &Part,
    source: &DataSource,
) -> Result<Option<Found>, Fault> {
    let name = source.copy_name(part);
    let found = |source, layout, file| Found {
        part: part.clone(),
        name: name.clone(),
        source,
        layout,
        file,
    };
    if let DataSource::Directory(path) = source {
        let file = match type_of(engine, path).await? {
            PathType::Missing => return Ok(None),
            PathType::File => Some(HostDirectory::find(engine, path).await?.path().to_owned()),
            PathType::Directory | PathType::Special => None,
        };
        return Ok(Some(found(path.clone(), None, file)));
    }
    let Some(volume) = volume_location(state, &name, me) else { return Ok(None) };
    let layout = engine.volume_layout(&volume).await.map_err(engine_fault)?;
    Ok(layout.map(|layout| found(volume, Some(layout), None)))
}

/// Returns false for a part that may not have been created yet, such as that of a job that never ran.
fn is_expected(state: &State, group: &DataGroup, part: &Part) -> bool {
    let was_saved =
        last_parts(state, group).iter().any(|last| last.directory() == part.directory());
    let mut instances = state.group_instances(group);
    if part.kind == PartKind::Anonymous && group.key.is_project() {
        instances.retain(|instance| instance.slot == group.key.slot_of(part.replica));
    }
    was_saved || instances.into_iter().any(|instance| uses(state, instance, part))
}

/// Returns true if the state says that this node has had data of that name.
fn is_recorded(state: &State, me: &NodeId, name: &str) -> bool {
    let volume = state.volumes.get(&(name.to_owned(), me.clone()));
    let mut directories = state.nodes.get(me).into_iter().flat_map(|node| &node.directories);
    volume.is_some_and(|volume| !volume.removing)
        || state.primary_copy(name, me).is_some()
        || directories.any(|directory| directory.path == name)
}

/// Returns true if an instance has a process with the part mounted.
fn uses(state: &State, instance: &Instance, part: &Part) -> bool {
    if instance.service != part.service || !instance.status.state.has_process() {
        return false;
    }
    // The anonymous volumes of a run have no name, and end with it.
    if part.kind == PartKind::Anonymous && instance.run.is_some() {
        return false;
    }
    // After a failed rollout, the instance that runs may lack a new mount.
    let Some(spec) = state.spec_of(instance) else { return false };
    let container = task_of(state, instance, spec).with_mounts();
    container.mounts.iter().any(|mount| mount.target == part.target)
}

fn last_parts<'a>(state: &'a State, group: &DataGroup) -> &'a [Part] {
    let last = state.data_groups.get(&group.key).and_then(|record| record.newest_backup());
    last.map_or(&[], |backup| &backup.contents.parts)
}

/// Returns the anonymous volumes that a service may have although its spec has no mount there: those
/// of its image, and those that a restore has filled. They also exist while it has no container.
async fn undeclared(
    engine: &Engine,
    state: &State,
    group: &DataGroup,
    me: &NodeId,
    service: &ServiceSpec,
) -> Result<Vec<(Part, DataSource)>, Fault> {
    let key = &group.key;
    let of_image = image_targets(engine, state, group, me, service).await?;
    let mut parts = Vec::new();
    for replica in state.anonymous_replicas(key, &service.name) {
        let owner = name::replica_in(&key.deployment, &service.name, &key.slot_of(replica));
        let mut targets = of_image.clone();
        for copy in state.restored_anonymous(&owner, me) {
            targets.insert(copy.part.target.clone());
        }
        targets.retain(|target| !is_declared(service, Path::new(target)));
        for target in targets {
            let part =
                Part { kind: PartKind::Anonymous, service: service.name.clone(), target, replica };
            parts.push((part, DataSource::Anonymous(owner.clone())));
        }
    }
    Ok(parts)
}

/// Returns the paths at which the image of a service has volumes.
async fn image_targets(
    engine: &Engine,
    state: &State,
    group: &DataGroup,
    me: &NodeId,
    service: &ServiceSpec,
) -> Result<BTreeSet<String>, Fault> {
    let arch = state.nodes.get(me).map_or("", |node| &node.facts.platform.arch);
    let revision = state.current(&group.key.deployment);
    let pin = revision.and_then(|revision| revision.images.get(&service.name));
    let image = pin.map(|pin| pin.for_arch(arch)).unwrap_or_default();
    if let Some(targets) = engine.image_volumes(&image).await.map_err(engine_fault)? {
        return Ok(targets);
    }
    // The image of a stopped service may have been pruned.
    let is_own = |part: &&Part| part.kind == PartKind::Anonymous && part.service == service.name;
    Ok(last_parts(state, group).iter().filter(is_own).map(|part| part.target.clone()).collect())
}

/// Returns true if the spec of a service has a mount or a file at this path.
fn is_declared(service: &ServiceSpec, target: &Path) -> bool {
    let container = &service.container;
    container.mounts.iter().any(|mount| Path::new(&mount.target) == target)
        || container.files.iter().any(|file| Path::new(&file.target) == target)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;
    use jaco_model::spec::Mount;

    fn service(kind: MountKind) -> ServiceSpec {
        let mut service = jaco_fixtures::service("web", &[]);
        service.container.mounts.push(Mount { kind, target: "/data".to_owned(), read_only: false });
        service
    }

    fn volume(subpath: Option<&str>) -> MountKind {
        let subpath = subpath.map(str::to_owned);
        MountKind::Volume { volume: "data".to_owned(), no_copy: false, subpath }
    }

    fn part(kind: PartKind) -> Part {
        Part { kind, service: "web".into(), target: "/data".to_owned(), replica: 0 }
    }

    #[test]
    fn the_subpath_is_that_of_the_mount_at_the_target() {
        let group = samples::group("web");
        let part = part(PartKind::Volume("data".to_owned()));
        let found =
            [None, Some("a/b")].map(|inner| subpath(&group, &service(volume(inner)), &part));
        assert_eq!(found, [None, Some("a/b".into())]);
    }
}

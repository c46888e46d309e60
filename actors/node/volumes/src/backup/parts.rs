//! Finds the volumes and host directories of a group on this node, and mounts them for an agent.

use crate::agent::Mounts;
use crate::copies::look_up;
use crate::volumes::engine_fault;
use jaco_model::entity::{GroupKey, Instance, Part, PartKind, Slot};
use jaco_model::spec::{Mount, MountKind, ServiceSpec};
use jaco_model::template::Task;
use jaco_model::{ErrorCode, Fault, NodeId, name};
use jaco_runtime::{AgentSource, Engine, PathContent, VolumeLayout, volume_location};
use jaco_state::{DataGroup, PartSource, State, host_of};
use jaco_wire::agent::Place;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The directory of the work files, beside a volume's own.
const WORK: &str = "jaco-work";

/// A part that exists.
pub(super) struct Found {
    pub(super) part: Part,
    /// The engine's name of its volume, or its path.
    pub(super) source: String,
    /// `None` for a host directory.
    layout: Option<VolumeLayout>,
}

/// Returns the parts to back up. Fails if one is missing that should have data.
pub(super) async fn find(
    engine: &Engine,
    state: &State,
    group: &DataGroup,
    me: &NodeId,
) -> Result<Vec<Found>, Fault> {
    let lacks = |what: String| {
        let message =
            format!("{} has no {what}, so there is nothing to back up", host_of(state, me));
        let hint = "see `jaco volume ls`; `jaco volume restore` brings lost data back";
        Fault::new(ErrorCode::BackupFailed, message).with("hint", hint)
    };
    let mut found = Vec::new();
    // A service with `order: start-first` mounts a named anonymous volume only after a restore.
    let is_kept = |(part, source): &(Part, PartSource)| {
        part.kind != PartKind::Anonymous
            || state.primary_copy(&source.copy_name(part), me).is_some()
            || service_of(state, &group.key, part).is_none_or(|it| !it.has_explicit_start_first())
    };
    for (part, source) in group.parts.iter().filter(|it| is_kept(it)) {
        match locate(engine, state, me, part, source).await? {
            Some(it) => found.push(it),
            None if is_expected(state, group, part) => return Err(lacks(source.copy_name(part))),
            None => {}
        }
    }
    let revision = state.current(&group.key.deployment);
    for service in group.services.iter().filter_map(|it| revision?.spec.services.get(it)) {
        let undeclared = undeclared(engine, state, group, me, service).await?;
        for (part, source) in undeclared.into_iter().filter(is_kept) {
            found.extend(locate(engine, state, me, &part, &source).await?);
        }
    }
    if found.is_empty() {
        return Err(lacks(format!("volume of {}", group.key)));
    }
    // A state from an old cluster backup may take a retired copy for the current data.
    let volumes = found.iter().filter(|it| it.layout.is_some()).map(|it| it.source.clone());
    let checked = engine.require_primaries(volumes.collect()).await;
    checked.map_err(|it| Fault::new(ErrorCode::BackupFailed, it.reason))?;
    Ok(found)
}

/// Mounts the parts, and a work volume if one of them has no room for work files beside it.
pub(super) async fn mount(
    engine: &Engine,
    state: &State,
    group: &GroupKey,
    parts: &[Found],
    mounts: &mut Mounts,
) -> Result<Vec<Place>, Fault> {
    let mut places = Vec::new();
    for Found { part, source, layout } in parts {
        let (directory, work) = match layout {
            // Before Linux 5.18, reflinks work only within one mount.
            Some(VolumeLayout::Below(above)) => {
                let above = mounts.writable(AgentSource::Path(above.clone()));
                (above.join(VolumeLayout::FILES), above.join(WORK))
            }
            other => {
                let kind = if other.is_some() { AgentSource::Volume } else { AgentSource::Path };
                let work = engine.ensure_work_volume(&group.to_string()).await;
                let work = work.map_err(engine_fault)?;
                (mounts.readable(kind(source.clone())), mounts.writable(AgentSource::Volume(work)))
            }
        };
        let subpath = subpath_of(state, group, part);
        places.push(Place { part: part.clone(), directory, subpath, work });
    }
    Ok(places)
}

/// Returns false for a service that only reads, and so needs no pause.
pub(super) fn may_write(service: &ServiceSpec, parts: &[Found]) -> bool {
    let is_writable = |it: &Mount| {
        !it.read_only && !matches!(it.kind, MountKind::Tmpfs { .. } | MountKind::Image { .. })
    };
    let mut anonymous = parts.iter().map(|it| &it.part).filter(|it| it.kind == PartKind::Anonymous);
    service.container.mounts.iter().any(is_writable)
        || anonymous.any(|it| it.service == service.name)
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
    match &container.mounts.iter().find(|it| it.target == part.target)?.kind {
        MountKind::Volume { subpath, .. } => subpath.as_ref().map(PathBuf::from),
        _ => None,
    }
}

async fn locate(
    engine: &Engine,
    state: &State,
    me: &NodeId,
    part: &Part,
    source: &PartSource,
) -> Result<Option<Found>, Fault> {
    let found = |source, layout| Found { part: part.clone(), source, layout };
    if let PartSource::Folder(path) = source {
        let exists = look_up(engine, path).await? != PathContent::Missing;
        return Ok(exists.then(|| found(path.clone(), None)));
    }
    let Some(name) = volume_location(state, &source.copy_name(part), me) else { return Ok(None) };
    let layout = engine.volume_layout(&name).await.map_err(engine_fault)?;
    Ok(layout.map(|layout| found(name, Some(layout))))
}

/// Returns false for a part that may not have been created yet, such as that of a job that never ran.
fn is_expected(state: &State, group: &DataGroup, part: &Part) -> bool {
    let is_mounted_by = |it: &Instance| {
        // The anonymous volumes of a run have no name, and end with it.
        let is_own =
            it.service == part.service && (part.kind != PartKind::Anonymous || it.run.is_none());
        // After a failed rollout, the instance that runs may lack a new mount.
        let container = state.spec_of(it).map(|spec| state.task(it, spec).with_mounts());
        is_own
            && it.status.state.has_process()
            && container.is_some_and(|it| it.mounts.iter().any(|it| it.target == part.target))
    };
    last_parts(state, group).iter().any(|it| it.directory() == part.directory())
        || state.group_instances(group).into_iter().any(is_mounted_by)
}

fn last_parts<'a>(state: &'a State, group: &DataGroup) -> &'a [Part] {
    let last = state.data_groups.get(&group.key).and_then(|it| it.last_backup.as_ref());
    last.map_or(&[], |it| &it.contents.parts)
}

/// Returns the anonymous volumes that a service may have although its spec has no mount there: those
/// of its image, and those that a restore has filled. They also exist while it has no container.
async fn undeclared(
    engine: &Engine,
    state: &State,
    group: &DataGroup,
    me: &NodeId,
    service: &ServiceSpec,
) -> Result<Vec<(Part, PartSource)>, Fault> {
    let (deployment, own) = (&group.key.deployment, &service.name);
    let replica = match &group.key.slot {
        Slot::Index(index) => name::replica_id(deployment, own, *index),
        Slot::Node(host) => name::global_replica_id(deployment, own, host),
    };
    let arch = state.nodes.get(me).map_or("", |it| &it.facts.platform.arch);
    let pin =
        state.current(deployment).and_then(|it| it.images.get(own)).map(|it| it.for_arch(arch));
    let of_image = engine.image_volumes(&pin.unwrap_or_default()).await.map_err(engine_fault)?;
    // The image of a stopped service may have been pruned.
    let mut targets = of_image.unwrap_or_else(|| {
        let saved = last_parts(state, group).iter();
        let saved = saved.filter(|it| it.kind == PartKind::Anonymous && it.service == *own);
        saved.map(|it| it.target.clone()).collect::<BTreeSet<_>>()
    });
    targets.extend(state.restored_anonymous(&replica, me).iter().map(|it| it.part.target.clone()));
    let container = &service.container;
    let taken = container.mounts.iter().map(|it| &it.target);
    let taken =
        Vec::from_iter(taken.chain(container.files.iter().map(|it| &it.target)).map(Path::new));
    let free = targets.into_iter().filter(|it| !taken.contains(&Path::new(it)));
    let part = |target| Part { kind: PartKind::Anonymous, service: own.clone(), target };
    Ok(free.map(|target| (part(target), PartSource::Anonymous(replica.clone()))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;

    fn service(kind: MountKind, read_only: bool) -> ServiceSpec {
        let mut service = jaco_fixtures::service("web", &[]);
        service.container.mounts.push(Mount { kind, target: "/data".to_owned(), read_only });
        service
    }

    fn volume(subpath: Option<&str>) -> MountKind {
        let subpath = subpath.map(str::to_owned);
        MountKind::Volume { volume: "data".to_owned(), no_copy: false, subpath }
    }

    fn part(kind: PartKind) -> Part {
        Part { kind, service: "web".into(), target: "/data".to_owned() }
    }

    #[test]
    fn a_reader_is_held_only_for_a_volume_of_its_image() {
        let found = |kind| [Found { part: part(kind), source: String::new(), layout: None }];
        let [writer, reader] = [false, true].map(|read_only| service(volume(None), read_only));
        let named = found(PartKind::Volume("data".to_owned()));
        assert!(may_write(&writer, &named) && !may_write(&reader, &named));
        assert!(may_write(&reader, &found(PartKind::Anonymous)));
    }

    #[test]
    fn the_subpath_is_that_of_the_mount_at_the_target() {
        let (group, part) = (samples::group("web"), part(PartKind::Volume("data".to_owned())));
        let found =
            [None, Some("a/b")].map(|it| subpath(&group, &service(volume(it), false), &part));
        assert_eq!(found, [None, Some("a/b".into())]);
    }
}

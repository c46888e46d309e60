//! Finds the volumes and host directories of a group on this node, and mounts them for an agent.

use crate::agent::Mounts;
use crate::copies::look_up;
use crate::volumes::engine_fault;
use jaco_agent_protocol::Place;
use jaco_model::entity::{Part, PartKind, Slot};
use jaco_model::spec::ServiceSpec;
use jaco_model::{ErrorCode, Fault, NodeId, name};
use jaco_runtime::{AgentSource, Engine, PathContent, VolumeLayout, volume_location};
use jaco_state::{DataGroup, PartSource, State, host_of};
use std::collections::BTreeSet;
use std::path::Path;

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
    for (part, source) in &group.parts {
        match locate(engine, state, me, part, source).await? {
            Some(it) => found.push(it),
            None if is_expected(state, group, part) => return Err(lacks(source.copy_name(part))),
            None => {}
        }
    }
    let revision = state.current(&group.key.deployment);
    for service in group.services.iter().filter_map(|it| revision?.spec.services.get(it)) {
        for (part, source) in undeclared(engine, state, group, me, service).await? {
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
    group: &str,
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
                let work = engine.ensure_work_volume(group).await.map_err(engine_fault)?;
                (mounts.readable(kind(source.clone())), mounts.writable(AgentSource::Volume(work)))
            }
        };
        places.push(Place { part: part.clone(), directory, work });
    }
    Ok(places)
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
    let instances = state.group_instances(group);
    last_parts(state, group).iter().any(|it| it.directory() == part.directory())
        || instances.iter().any(|it| it.service == part.service && it.status.state.has_process())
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

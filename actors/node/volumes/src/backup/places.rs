//! Mounts the parts of a group for the agent of a backup, and tells which services may write to them.

use crate::agent::Mounts;
use crate::parts::{Found, subpath_of};
use jaco_agents::engine_fault;
use jaco_model::Fault;
use jaco_model::entity::{GroupKey, PartKind};
use jaco_model::spec::{Mount, MountKind, ServiceSpec};
use jaco_runtime::{AgentSource, Engine, VolumeLayout};
use jaco_state::State;
use jaco_wire::agent::Place;
use std::collections::BTreeMap;

/// The directory of the work files, beside a volume's own.
pub(super) const WORK: &str = "jaco-work";

/// Mounts the parts, and the work volume of `work_owner` if one of them has no room for work files beside it.
pub(super) async fn mount(
    engine: &Engine,
    state: &State,
    group: &GroupKey,
    work_owner: &str,
    parts: &[Found],
    mounts: &mut Mounts,
) -> Result<Vec<Place>, Fault> {
    let mut places = Vec::new();
    for found in parts {
        let part = &found.part;
        let (directory, work) = match &found.layout {
            // Before Linux 5.18, reflinks work only within one mount.
            Some(VolumeLayout::Below(above)) => {
                let above = mounts.writable(AgentSource::Path(above.clone()));
                (above.join(VolumeLayout::FILES), above.join(WORK))
            }
            _ => {
                let work = engine.ensure_work_volume(work_owner, BTreeMap::new()).await;
                let work = work.map_err(engine_fault)?;
                (found.mount(mounts), mounts.writable(AgentSource::Volume(work)))
            }
        };
        let subpath = subpath_of(state, group, part);
        places.push(Place { part: part.clone(), directory, subpath, work });
    }
    Ok(places)
}

/// Returns false for a service that only reads, and so needs no pause.
pub(crate) fn may_write(service: &ServiceSpec, parts: &[Found]) -> bool {
    let is_writable = |mount: &Mount| {
        !mount.read_only && !matches!(mount.kind, MountKind::Tmpfs { .. } | MountKind::Image { .. })
    };
    let is_own_anonymous = |Found { part, .. }: &Found| {
        part.kind == PartKind::Anonymous && part.service == service.name
    };
    service.container.mounts.iter().any(is_writable) || parts.iter().any(is_own_anonymous)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::entity::Part;

    #[test]
    fn a_reader_is_held_only_for_a_volume_of_its_image() {
        let found = |kind| {
            let part = Part { kind, service: "web".into(), target: "/data".to_owned(), replica: 0 };
            [Found { part, name: String::new(), source: String::new(), layout: None, file: None }]
        };
        let [writer, reader] = [false, true].map(|read_only| {
            let mut service = jaco_fixtures::service("web", &[]);
            service
                .container
                .mounts
                .push(Mount { read_only, ..jaco_fixtures::data::mount("data") });
            service
        });
        let named = found(PartKind::Volume("data".to_owned()));
        assert!(may_write(&writer, &named) && !may_write(&reader, &named));
        assert!(may_write(&reader, &found(PartKind::Anonymous)));
    }
}

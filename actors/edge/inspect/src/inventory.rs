//! Checks which volumes, paths and networks exist on a node, before an apply or a growth of the pool.

use crate::VolumeNames;
use futures_util::future::{join_all, try_join};
use jaco_api_core::{ComposeVolume, Inventory, InventoryRequest, LogDrivers};
use jaco_model::{ErrorCode, Fault};
use jaco_netmesh_core::InUse;
use jaco_peers::rpc::{Call, Method};
use jaco_queries::Writer;
use jaco_runtime::{Engine, PathContent, engine_unavailable, path_content, path_type};
use jaco_runtime_core::{EngineFault, ObservedVolume};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Asks a node which of some volumes, paths and networks it has.
#[derive(Debug, Serialize, Deserialize)]
pub struct TakeInventory(pub InventoryRequest);

impl Call for TakeInventory {
    const METHOD: Method = Method::Inventory;
    /// Exceeds the time that the peer waits for its file systems.
    const TIMEOUT: Duration = Duration::from_secs(5);
    type Reply = Inventory;
}

impl TakeInventory {
    /// Takes the inventory of this host. The primary copy of a volume appears under the volume's name.
    pub async fn serve(
        self,
        connected: Option<Engine>,
        names: VolumeNames<'_>,
    ) -> Result<Inventory, Fault> {
        let TakeInventory(request) = self;
        let mut found = Inventory::default();
        let engine = || connected.as_ref().ok_or_else(engine_unavailable);
        let docker_error = |fault: EngineFault| Fault::new(ErrorCode::DockerError, fault.reason);
        if let Some((old, new)) = request.pool_growth {
            let listed = tokio::task::spawn_blocking(jaco_netmesh::host_networks).await;
            let mut in_use = listed.map_err(internal)?.map_err(internal)?;
            // Containers also have open connections to this host.
            in_use.retain(|other| !old.pool.contains(&other.net));
            found.pool_conflict =
                jaco_netmesh_core::conflict(new.pool, &in_use).map(InUse::to_string);
        }
        if let Some(deployment) = &request.left_by {
            let listed = engine()?.left_volumes(deployment, &request.volumes).await;
            found.left_volumes = listed.map_err(docker_error)?;
            found.left_volumes.retain(|volume| !names.is_recorded_copy(&volume.name));
        }
        for name in request.volumes {
            let Some(location) = names.in_engine(&name) else { continue };
            let in_use = engine()?.is_volume_in_use(&location).await.map_err(docker_error)?;
            found.volumes.extend(in_use.map(|in_use| (name, in_use)));
        }
        if let Some(containers) = request.log_drivers_of {
            let drivers = log_drivers(engine()?, containers).await;
            found.log_drivers = Some(drivers.map_err(docker_error)?);
        }
        if request.asks_reboot_reason {
            let reason = tokio::task::spawn_blocking(jaco_kit::reboot_reason).await;
            found.reboot_reason = reason.map_err(internal)?;
        }
        if request.lists_privileged_volumes {
            found.privileged_volumes =
                engine()?.privileged_volumes().await.map_err(docker_error)?;
        }
        if !request.compose_keys.is_empty() {
            let mut listed = engine()?.foreign_volumes().await.map_err(docker_error)?;
            listed.retain(|volume| names.in_engine(&volume.name).is_some());
            found.compose_volumes.extend(
                listed.iter().filter_map(|volume| of_compose(volume, &request.compose_keys)),
            );
        }
        let lookups = request.paths.iter().map(|path| path_content(connected.as_ref(), path));
        for (path, content) in request.paths.iter().zip(join_all(lookups).await) {
            found
                .paths
                .extend(content.map(|content| (path.clone(), content != PathContent::Missing)));
            if content == Some(PathContent::EmptyDirectory) {
                found.empty_paths.insert(path.clone());
            }
        }
        let lookups = request.typed_paths.iter().map(|path| path_type(connected.as_ref(), path));
        for (path, found_type) in request.typed_paths.iter().zip(join_all(lookups).await) {
            found.path_types.extend(found_type.map(|found_type| (path.clone(), found_type)));
        }
        if !request.copied_paths.is_empty() {
            let listed = engine()?.untrusted_directories(request.copied_paths).await;
            found.untrusted_directories = listed.map_err(docker_error)?;
        }
        if let Some(cluster_id) = request.writers_beside {
            let listed = list_writers(engine()?, &cluster_id, request.sources, names);
            let (writers, real_paths) = listed.await.map_err(docker_error)?;
            (found.writers, found.real_paths) = (writers, Some(real_paths));
        }
        Ok(found)
    }
}

async fn log_drivers(
    engine: &Engine,
    containers: BTreeSet<String>,
) -> Result<LogDrivers, EngineFault> {
    let default = engine.default_log_driver().await?;
    let mut differing = BTreeSet::new();
    for container in containers {
        if engine.log_driver_of(&container).await?.is_some_and(|driver| driver != default) {
            differing.insert(container);
        }
    }
    Ok(LogDrivers { default, differing })
}

/// Returns the writers, and the real path of each source.
async fn list_writers(
    engine: &Engine,
    cluster_id: &str,
    sources: BTreeSet<String>,
    names: VolumeNames<'_>,
) -> Result<(Vec<Writer>, BTreeMap<String, String>), EngineFault> {
    let locate = |name: String| (names.in_engine(&name).unwrap_or_else(|| name.clone()), name);
    let sources: Vec<_> = sources.into_iter().map(locate).collect();
    let real = engine.likely_paths(sources.iter().map(|(location, _)| location.clone()).collect());
    let (mut writers, real) = try_join(engine.writers(cluster_id, None), real).await?;
    for mount in writers.iter_mut().flat_map(|writer| &mut writer.mounts) {
        mount.source = names.in_specs(&mount.source);
    }
    let real = sources.into_iter().filter_map(|(at, name)| Some((name, real.get(&at)?.clone())));
    Ok((writers, real.collect()))
}

/// Matches a volume with a compose key, by compose's labels or else by the name `<project>_<key>`.
fn of_compose(volume: &ObservedVolume, keys: &BTreeSet<String>) -> Option<ComposeVolume> {
    let label = |name| volume.labels.get(&format!("com.docker.compose.{name}"));
    let (project, key) = match label("project").zip(label("volume")) {
        Some((project, key)) => (project.as_str(), keys.get(key)?),
        None => keys
            .iter()
            .find_map(|key| Some((volume.name.strip_suffix(&format!("_{key}"))?, key)))?,
    };
    Some(ComposeVolume { name: volume.name.clone(), project: project.to_owned(), key: key.clone() })
}

fn internal(error: impl std::error::Error) -> Fault {
    Fault::new(ErrorCode::Internal, jaco_kit::error_chain(&error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_peers::rpc::Payload;

    #[tokio::test]
    async fn the_request_and_its_answer_keep_their_format() {
        let request = TakeInventory::decode(br#"{"volumes":[],"paths":["/"]}"#.to_vec()).unwrap();
        let names = VolumeNames { state: &Default::default(), node: &"n1".into() };
        let reply = String::from_utf8(request.serve(None, names).await.unwrap().encode()).unwrap();
        assert!(reply.starts_with(r#"{"volumes":{},"paths":{"/":true},"#), "{reply}");
        assert_eq!(TakeInventory::METHOD.number(), 14);
    }
}

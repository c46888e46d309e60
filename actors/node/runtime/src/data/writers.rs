//! Lists the containers that can write to volumes and host paths, with the real path of each mount.

use crate::data::host_paths::real_path;
use crate::engine::Engine;
use crate::error::fault;
use crate::inspect::{instance, parse_rfc3339_ms};
use crate::volume_agent::is_harmless_agent;
use bollard::models::{ContainerSummary, ContainerSummaryStateEnum as Status, MountPoint, Volume};
use bollard::query_parameters::ListContainersOptionsBuilder;
use futures_util::future::join_all;
use jaco_model::WallMs;
use jaco_model::data::DataSource;
use jaco_runtime_core::{DataMount, EngineFault, Label, SHARE_LABEL, Writer};
use std::collections::{BTreeMap, BTreeSet};

/// The search for the real path of a volume name or an absolute path.
struct Lookup {
    source: String,
    /// The path before its links are followed.
    written: String,
    real: Result<Option<String>, EngineFault>,
}

impl Engine {
    /// Returns the running foreign containers and all containers of this cluster that have writable
    /// mounts. The container `own` is always included. It and the foreign ones have their times.
    /// Volume agents are left out.
    pub async fn writers(
        &self,
        cluster_id: &str,
        own: Option<&str>,
    ) -> Result<Vec<Writer>, EngineFault> {
        let options = ListContainersOptionsBuilder::new().all(true).build();
        let listed = self.query_client().list_containers(Some(options)).await;
        let listed = listed.map_err(|error| fault("list", &error))?;
        let mut writers: Vec<Writer> =
            listed.into_iter().filter_map(|summary| writer(summary, cluster_id)).collect();
        let sources =
            writers.iter().flat_map(|writer| &writer.mounts).map(|mount| mount.source.clone());
        let real = self.likely_paths(sources.collect()).await?;
        for writer in &mut writers {
            writer.mounts.retain_mut(|mount| {
                let Some(path) = real.get(&mount.source) else { return false };
                mount.real.clone_from(path);
                true
            });
        }
        writers.retain(|writer| !writer.mounts.is_empty() || Some(writer.id.as_str()) == own);
        writers.sort_by(|left, right| left.name.cmp(&right.name));
        for writer in &mut writers {
            if writer.instance.is_none() || Some(writer.id.as_str()) == own {
                self.add_times(writer).await?;
            }
        }
        Ok(writers)
    }

    /// Returns the real path of each volume name and absolute path. Sockets and devices are left
    /// out, and a volume without a directory on this host keeps its name. Fails if a lookup does.
    pub async fn real_paths(
        &self,
        sources: BTreeSet<String>,
    ) -> Result<BTreeMap<String, String>, EngineFault> {
        let mut paths = BTreeMap::new();
        for Lookup { source, real, .. } in self.look_up_sources(sources).await? {
            paths.extend(real?.map(|real| (source, real)));
        }
        Ok(paths)
    }

    /// Like [`Engine::real_paths`], but a path whose lookup fails stays as it is written. One dead
    /// network mount must not hold up the other services of the host.
    pub async fn likely_paths(
        &self,
        sources: BTreeSet<String>,
    ) -> Result<BTreeMap<String, String>, EngineFault> {
        let mut paths = BTreeMap::new();
        for Lookup { source, written, real } in self.look_up_sources(sources).await? {
            paths.extend(real.unwrap_or(Some(written)).map(|real| (source, real)));
        }
        Ok(paths)
    }

    async fn look_up_sources(&self, sources: BTreeSet<String>) -> Result<Vec<Lookup>, EngineFault> {
        let mut volumes = Vec::new();
        if sources.iter().any(|source| !DataSource::parse(source).is_directory()) {
            volumes = self.local_volumes().await?;
        }
        let volumes: BTreeMap<_, _> =
            volumes.iter().map(|volume| (volume.name.as_str(), volume)).collect();
        let lookups = sources.into_iter().map(|source| {
            let name =
                volumes.get(source.as_str()).map_or(source.as_str(), |volume| directory(volume));
            let name = name.to_owned();
            async move {
                let is_directory = DataSource::parse(&name).is_directory();
                let real =
                    if is_directory { real_path(&name).await } else { Ok(Some(name.clone())) };
                Lookup { source, written: name, real }
            }
        });
        Ok(join_all(lookups).await)
    }

    async fn add_times(&self, writer: &mut Writer) -> Result<(), EngineFault> {
        let Some(found) = self.find_container(&writer.id).await? else { return Ok(()) };
        let time = |text: Option<String>| parse_rfc3339_ms(&text?).map(WallMs);
        let state = found.state.unwrap_or_default();
        writer.created_at = time(found.created).unwrap_or_default();
        writer.started_at = time(state.started_at);
        writer.exited_at = time(state.finished_at);
        Ok(())
    }
}

fn writer(summary: ContainerSummary, cluster_id: &str) -> Option<Writer> {
    let labels = summary.labels.unwrap_or_default();
    if is_harmless_agent(&labels) {
        return None;
    }
    let is_ours = labels.get(Label::ClusterId.key()).is_some_and(|id| id == cluster_id);
    let instance = if is_ours { instance(&labels) } else { None };
    let can_write = match summary.state? {
        Status::CREATED | Status::EXITED => instance.is_some(),
        Status::DEAD | Status::REMOVING => false,
        _ => true,
    };
    if !can_write {
        return None;
    }
    // A legacy link adds a name of the form `/other/alias`.
    let name = summary.names?.into_iter().min_by_key(|name| name.matches('/').count())?;
    Some(Writer {
        id: summary.id?,
        name: name.trim_start_matches('/').to_owned(),
        instance,
        shares: labels.get(SHARE_LABEL).is_some_and(|value| value == "true"),
        mounts: summary.mounts.into_iter().flatten().filter_map(writable_mount).collect(),
        ..Writer::default()
    })
}

fn writable_mount(point: MountPoint) -> Option<DataMount> {
    if point.rw != Some(true) {
        return None;
    }
    let source = match point.typ.as_deref() {
        Some("volume") => point.name?,
        Some("bind") => point.source?,
        _ => return None,
    };
    Some(DataMount { real: source.clone(), source, target: point.destination? })
}

/// Returns the directory that a `local` volume binds, or else its own.
fn directory(volume: &Volume) -> &str {
    let option = |key: &str| volume.options.get(key).map(String::as_str);
    jaco_model::spec::bound_device(option("o"), option("device")).unwrap_or(&volume.mountpoint)
}

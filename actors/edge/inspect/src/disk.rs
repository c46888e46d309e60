//! Measures what takes the space of a node's disks, for `jaco why disk`.

use jaco_api_core::disk::{
    Container, DiskReport, FileSystemUse, Image, Measurement, Occupant, known_directories,
};
use jaco_kit::Clock;
use jaco_model::NodeId;
use jaco_peers::rpc::{Call, Method};
use jaco_runtime::{
    Engine, EngineFiles, FileSystem, LayerFiles, PathSize, measure_paths, subdirectories,
};
use jaco_state::State;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::OnceCell;

/// The time of a whole measurement. The command line waits 15 seconds for a response.
const LIMIT_MS: u64 = 12_000;

/// Asks a node to measure its disks. [`DiskMeter::measure`] answers.
#[derive(Debug, Serialize, Deserialize)]
pub struct MeasureDisk {}

impl Call for MeasureDisk {
    const METHOD: Method = Method::MeasureDisk;
    const TIMEOUT: Duration = Duration::from_millis(LIMIT_MS + 2_000);
    type Reply = DiskReport;
}

/// The directories of the daemon.
#[derive(Clone, Debug)]
pub struct OwnDirectories {
    pub data: PathBuf,
    pub kept_logs: PathBuf,
    pub cluster_backups: PathBuf,
}

/// Measures the disks of this node. Requests that overlap share one measurement.
#[derive(Debug)]
pub struct DiskMeter {
    node: NodeId,
    directories: OwnDirectories,
    in_progress: Mutex<Weak<OnceCell<DiskReport>>>,
}

impl DiskMeter {
    pub fn new(node: NodeId, directories: OwnDirectories) -> DiskMeter {
        DiskMeter { node, directories, in_progress: Mutex::default() }
    }

    /// Writes nothing, so it also works on a full disk.
    pub async fn measure(&self, state: &State, engine: Option<&Engine>) -> DiskReport {
        let shared = self.join_measurement();
        shared.get_or_init(|| self.measure_now(state, engine)).await.clone()
    }

    fn join_measurement(&self) -> Arc<OnceCell<DiskReport>> {
        let mut in_progress = self.in_progress.lock().unwrap_or_else(PoisonError::into_inner);
        let shared = in_progress.upgrade().unwrap_or_default();
        *in_progress = Arc::downgrade(&shared);
        shared
    }

    async fn measure_now(&self, state: &State, engine: Option<&Engine>) -> DiskReport {
        let deadline_ms = Clock::since_boot() + LIMIT_MS;
        let cluster_id = state.cluster.as_ref().map_or("", |cluster| cluster.cluster_id.as_str());
        let (mut engine, own) =
            tokio::join!(EngineFiles::find(engine, cluster_id), self.own_places(state));
        let gaps = std::mem::take(&mut engine.gaps);
        // The small directories of the daemon are first, because only some are counted at once.
        let mut places = own;
        places.extend(engine_places(engine));
        let mut paths = Vec::new();
        for (_, files) in &places {
            if let LayerFiles::Directories(directories) = files {
                paths.extend(directories.iter().cloned());
            }
        }
        DiskReport { gaps, ..add_up(places, measure_paths(&paths, deadline_ms).await) }
    }

    async fn own_places(&self, state: &State) -> Vec<Place> {
        let [data, kept_logs, backups] = {
            let OwnDirectories { data, kept_logs, cluster_backups } = &self.directories;
            [data, kept_logs, cluster_backups].map(|path| path.display().to_string())
        };
        let mut places = vec![at(Occupant::ClusterBackups { path: backups.clone() }, backups)];
        for name in subdirectories(&kept_logs).await {
            let occupant = Occupant::KeptLogs { deployment: name.as_str().into() };
            places.push(at(occupant, format!("{kept_logs}/{name}")));
        }
        for (name, path) in jaco_queries::directory_targets(state, &self.node) {
            places.push(at(Occupant::Target { name }, path));
        }
        for name in subdirectories(&data).await {
            let path = format!("{data}/{name}");
            places.push(at(Occupant::Store { name, path: path.clone() }, path));
        }
        places.push(at(Occupant::Store { name: String::new(), path: data.clone() }, data));
        for path in known_directories(state, &self.node).into_keys() {
            places.push(at(Occupant::Directory { path: path.clone() }, path));
        }
        places
    }
}

/// An occupant, and where its files are.
type Place = (Occupant, LayerFiles);

fn at(occupant: Occupant, path: String) -> Place {
    (occupant, LayerFiles::Directories(vec![path]))
}

/// The last place is the directory that holds the layers.
fn engine_places(engine: EngineFiles) -> Vec<Place> {
    let mut places = Vec::new();
    for files in engine.containers {
        let container =
            Container { id: files.id, name: files.name, is_abandoned: files.is_abandoned };
        places.push(at(Occupant::Log(container.clone()), files.log_directory));
        places.push((Occupant::Layer(container), files.layer));
    }
    for files in engine.volumes {
        let (name, deployment, is_abandoned) = (files.name, files.deployment, files.is_abandoned);
        let work = Occupant::WorkFiles { volume: name.clone(), deployment: deployment.clone() };
        places.push(at(work, files.directory));
        places.push(at(Occupant::Volume { name, deployment, is_abandoned }, files.data_directory));
    }
    for files in engine.images {
        let image = Image { id: files.id, names: files.names, has_container: files.has_container };
        places.push((Occupant::Image(image), files.layers));
    }
    for path in engine.directories {
        places.push(at(Occupant::Engine { path: path.clone() }, path));
    }
    places
}

/// Assigns the sizes, which are in the order of the places' directories.
fn add_up(places: Vec<Place>, sizes: Vec<Option<PathSize>>) -> DiskReport {
    let layer_store = sizes.last().and_then(|size| size.as_ref()?.file_system.clone());
    let mut sizes = sizes.into_iter();
    let mut report = DiskReport::default();
    let mut stated_bytes = 0;
    for (occupant, files) in places {
        let mut total = Measurement { occupant, mount_point: None, bytes: 0, files: 0, gap: None };
        match files {
            LayerFiles::Directories(directories) => {
                for size in sizes.by_ref().take(directories.len()).flatten() {
                    total.bytes += size.bytes;
                    total.files += size.files;
                    total.gap = total.gap.or(size.gap);
                    if let Some(file_system) = size.file_system {
                        total.mount_point = Some(note_file_system(&mut report, file_system));
                    }
                }
            }
            LayerFiles::Bytes(bytes) => {
                total.bytes = bytes;
                total.mount_point = layer_store.as_ref().map(|store| store.mount_point.clone());
                stated_bytes += bytes;
            }
            LayerFiles::Unknown => total.gap = Some("Docker has not described it".to_owned()),
        }
        if total.mount_point.is_some() || total.gap.is_some() {
            report.measurements.push(total);
        }
    }
    // The count of that directory includes the layers whose sizes the engine has stated.
    if layer_store.is_some()
        && let Some(rest) = report.measurements.last_mut()
    {
        rest.bytes = rest.bytes.saturating_sub(stated_bytes);
    }
    report
}

/// Returns the mount point.
fn note_file_system(report: &mut DiskReport, file_system: FileSystem) -> String {
    let FileSystem { mount_point, used_bytes, available_bytes, used_inodes, available_inodes } =
        file_system;
    let figures = FileSystemUse { used_bytes, available_bytes, used_inodes, available_inodes };
    report.file_systems.insert(mount_point.clone(), figures);
    mount_point
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn layers_count_once_and_what_is_unknown_is_not_dropped() {
        let size = |bytes, gap: Option<&str>| {
            let file_system = FileSystem { mount_point: "/".to_owned(), ..FileSystem::default() };
            let gap = gap.map(str::to_owned);
            Some(PathSize { file_system: Some(file_system), bytes, files: 1, gap })
        };
        let image = |files| (Occupant::Image(Image::default()), files);
        let places = vec![
            image(LayerFiles::Directories(vec!["a".into(), "b".into()])),
            image(LayerFiles::Directories(vec!["gone".into()])),
            image(LayerFiles::Bytes(30)),
            image(LayerFiles::Unknown),
            at(Occupant::Engine { path: "store".into() }, "store".into()),
        ];
        let report =
            add_up(places, vec![size(1, Some("late")), size(2, None), None, size(100, None)]);
        let found = report.measurements.iter().map(|total| (total.bytes, total.gap.is_some()));
        assert_eq!(Vec::from_iter(found), [(3, true), (30, false), (0, true), (70, false)]);
    }
}

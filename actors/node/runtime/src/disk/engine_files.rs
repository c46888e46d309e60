//! Asks the engine where the files of its containers, images and volumes are.

use super::finished_within;
use super::paths::{FileSystem, subdirectories};
use crate::data::host_paths::look_up;
use crate::data::mount_table::MountTable;
use crate::engine::Engine;
use crate::error::error_message;
use crate::volume_agent::VolumeLayout;
use jaco_kit::task;
use jaco_model::DeploymentName;
use jaco_runtime_core::{Input, Label, disk_headroom};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// The time for the lists, and again for the details of their entries.
const LIMIT: Duration = Duration::from_secs(3);
const CONTAINERD_DEFAULT: &str = "/var/lib/containerd";
/// The start of the name of a snapshotter, and of its directory in that of containerd.
const SNAPSHOTTER: &str = "io.containerd.snapshotter";

/// The engine's directory at its last answer. A full disk is a common reason why it no longer answers.
static LAST_DIRECTORY: Mutex<Option<String>> = Mutex::new(None);

/// All that the engine stores, also for others than JACO.
#[derive(Clone, Debug, Default)]
pub struct EngineFiles {
    /// Docker's directory, and with the containerd image store also that of containerd. The last
    /// one holds the layers.
    pub directories: Vec<String>,
    pub containers: Vec<ContainerFiles>,
    pub images: Vec<ImageFiles>,
    /// Only the volumes that are in Docker's directory.
    pub volumes: Vec<VolumeFiles>,
    /// A sentence for each list that is missing.
    pub gaps: Vec<String>,
}

/// The layers that belong to only one container or image.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum LayerFiles {
    Directories(Vec<String>),
    /// The engine names no directories, but has a figure of its own.
    Bytes(u64),
    #[default]
    Unknown,
}

/// The files of one container.
#[derive(Clone, Debug, Default)]
pub struct ContainerFiles {
    pub id: String,
    pub name: String,
    /// True if it is known to be stopped, and not to be JACO's.
    pub is_abandoned: bool,
    pub layer: LayerFiles,
    pub log_directory: String,
}

/// The files of one image.
#[derive(Clone, Debug, Default)]
pub struct ImageFiles {
    pub id: String,
    /// Its tags, and then its names with a digest.
    pub names: Vec<String>,
    pub has_container: bool,
    pub layers: LayerFiles,
}

/// The files of one volume.
#[derive(Clone, Debug, Default)]
pub struct VolumeFiles {
    pub name: String,
    /// The deployment of this cluster that has created it.
    pub deployment: Option<DeploymentName>,
    /// True if it is known to have no container, and not to be JACO's.
    pub is_abandoned: bool,
    pub data_directory: String,
    /// The directory above the data, which also has the work files of agents.
    pub directory: String,
}

impl VolumeFiles {
    fn named(name: &str, engine_directory: &str) -> VolumeFiles {
        let directory = format!("{engine_directory}/volumes/{name}");
        let data_directory = format!("{directory}/{}", VolumeLayout::FILES);
        VolumeFiles { name: name.to_owned(), data_directory, directory, ..VolumeFiles::default() }
    }
}

impl EngineFiles {
    /// Asks the engine. If it does not answer, the names in its directory still show its volumes and logs.
    pub async fn find(engine: Option<&Engine>, cluster_id: &str) -> EngineFiles {
        let answer = match engine {
            Some(engine) => engine.files(cluster_id).await,
            None => Err("it is not running".to_owned()),
        };
        match answer {
            Ok(files) => files,
            Err(reason) => EngineFiles::without_engine(&reason).await,
        }
    }

    async fn without_engine(reason: &str) -> EngineFiles {
        let known = LAST_DIRECTORY.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let missing = match known {
            Some(_) => "the images and the containers' own files",
            None => "all files of Docker",
        };
        let gaps = vec![format!("{missing}, because Docker does not answer: {reason}")];
        let mut files = EngineFiles { gaps, ..EngineFiles::default() };
        let Some(directory) = known else { return files };
        for name in subdirectories(&format!("{directory}/volumes")).await {
            files.volumes.push(VolumeFiles::named(&name, &directory));
        }
        for id in subdirectories(&format!("{directory}/containers")).await {
            files.containers.push(ContainerFiles {
                name: id.chars().take(12).collect(),
                log_directory: format!("{directory}/containers/{id}"),
                layer: LayerFiles::Directories(Vec::new()),
                is_abandoned: false,
                id,
            });
        }
        files.directories.push(directory);
        files
    }
}

impl Engine {
    /// Measures the file system of the engine that is closest to disk pressure. Returns `None` if
    /// none can be seen from here.
    pub async fn sample_disk(&self) -> Option<Input> {
        let info = self.get("/info").await.ok()?;
        let mut disks = Vec::new();
        for directory in self.directories(&info).await {
            disks.extend(look_up(&directory, FileSystem::at).await.and_then(Result::ok));
        }
        let spaces = disks.into_iter().map(|disk| (disk.used_bytes, disk.available_bytes));
        let (used, available) = spaces.min_by_key(|(used, free)| disk_headroom(*used, *free))?;
        Some(Input::DiskSampled { used, available })
    }

    async fn directories(&self, info: &Value) -> Vec<String> {
        let Some(own) = info["DockerRootDir"].as_str() else { return Vec::new() };
        *LAST_DIRECTORY.lock().unwrap_or_else(PoisonError::into_inner) = Some(own.to_owned());
        let mut directories = vec![own.to_owned()];
        if info["DriverStatus"].to_string().contains(SNAPSHOTTER) {
            let found = tokio::time::timeout(LIMIT, self.containerd_directory()).await;
            directories.push(found.ok().flatten().unwrap_or_else(|| CONTAINERD_DEFAULT.to_owned()));
        }
        directories
    }

    /// The engine does not tell this directory, but the mounts of a running container do.
    async fn containerd_directory(&self) -> Option<String> {
        let running = self.get("/containers/json").await.ok()?;
        let found = self.get(&format!("/containers/{}/json", running[0]["Id"].as_str()?)).await;
        let layer = mounted_layer(&found.ok()?).await?;
        Some(layer.split_once(&format!("/{SNAPSHOTTER}"))?.0.to_owned())
    }

    async fn files(&self, cluster_id: &str) -> Result<EngineFiles, String> {
        let (info, containers, volumes, images) = tokio::join!(
            self.get_in_time("/info", ""),
            self.get_in_time("/containers/json", "?all=1"),
            self.get_in_time("/volumes", ""),
            self.get_in_time("/images/json", "?shared-size=1"),
        );
        let (info, containers, volumes) = (info?, containers?, volumes?);
        let directory = text(&info["DockerRootDir"]);
        let mut gaps = Vec::new();
        let images = images.unwrap_or_else(|reason| {
            gaps.push(format!("the single images, because Docker does not list them: {reason}"));
            Value::Null
        });
        let (containers, images) = (entries(&containers), entries(&images));
        let (directories, container_files, image_files) = tokio::join!(
            self.directories(&info),
            self.container_files(containers, directory),
            self.image_files(images, containers),
        );
        let volumes = volume_files(entries(&volumes["Volumes"]), containers, directory, cluster_id);
        Ok(EngineFiles {
            directories,
            containers: container_files,
            images: image_files,
            volumes,
            gaps,
        })
    }

    async fn get_in_time(&self, path: &str, query: &str) -> Result<Value, String> {
        match tokio::time::timeout(LIMIT, self.get_with(path, query)).await {
            Ok(answer) => answer.map_err(|error| error_message(&error)),
            Err(_) => Err(format!("it takes more than {} seconds", LIMIT.as_secs())),
        }
    }

    async fn container_files(&self, listed: &[Value], directory: &str) -> Vec<ContainerFiles> {
        let mut lookups = Vec::new();
        for container in listed {
            lookups.push(self.own_layer(text(&container["Id"])));
        }
        let mut layers = finished_within(LIMIT, lookups).await;
        let mut files = Vec::new();
        for (index, container) in listed.iter().enumerate() {
            let id = text(&container["Id"]);
            let is_stopped = matches!(text(&container["State"]), "exited" | "dead" | "created");
            files.push(ContainerFiles {
                id: id.to_owned(),
                name: text(&container["Names"][0]).trim_start_matches('/').to_owned(),
                is_abandoned: is_stopped && !is_of_jaco(container),
                layer: layers.remove(&index).flatten().unwrap_or_default(),
                log_directory: format!("{directory}/containers/{id}"),
            });
        }
        files
    }

    async fn own_layer(&self, container: &str) -> Option<LayerFiles> {
        let path = format!("/containers/{container}/json");
        let found = self.get(&path).await.ok()?;
        let directory = match found["GraphDriver"]["Data"]["UpperDir"].as_str() {
            Some(directory) => Some(directory.to_owned()),
            None => mounted_layer(&found).await,
        };
        if let Some(directory) = directory {
            return Some(LayerFiles::Directories(vec![directory]));
        }
        let measured = self.get_with(&path, "?size=1").await.ok()?;
        measured["SizeRw"].as_u64().map(LayerFiles::Bytes)
    }

    async fn image_files(&self, listed: &[Value], containers: &[Value]) -> Vec<ImageFiles> {
        let mut lookups = Vec::new();
        for image in listed {
            lookups.push(self.inspect_image(text(&image["Id"])));
        }
        let mut directories = BTreeMap::new();
        for (index, found) in finished_within(LIMIT, lookups).await {
            directories.extend(found.ok().map(|found| (index, layer_directories(&found))));
        }
        let mut users = BTreeMap::<&String, usize>::new();
        for directory in directories.values().flatten() {
            *users.entry(directory).or_default() += 1;
        }
        let mut files = Vec::new();
        for (index, image) in listed.iter().enumerate() {
            let layers = match directories.get(&index) {
                None => LayerFiles::Unknown,
                Some(all) if all.is_empty() => LayerFiles::Bytes(unshared_bytes(image)),
                Some(all) => {
                    let own = all.iter().filter(|directory| users[directory] == 1);
                    LayerFiles::Directories(own.cloned().collect())
                }
            };
            files.push(ImageFiles {
                id: text(&image["Id"]).to_owned(),
                names: image_names(image),
                has_container: containers.iter().any(|user| user["ImageID"] == image["Id"]),
                layers,
            });
        }
        files
    }
}

/// Returns the directory of the writable layer of a running container.
async fn mounted_layer(container: &Value) -> Option<String> {
    let pid = container["State"]["Pid"].as_u64().filter(|pid| *pid > 0)?;
    let mounts = task::blocking(move || MountTable::read(format!("/proc/{pid}/mountinfo"))).await;
    mounts.ok()?.upper_directory_at("/").map(str::to_owned)
}

fn volume_files(
    listed: &[Value],
    containers: &[Value],
    directory: &str,
    cluster_id: &str,
) -> Vec<VolumeFiles> {
    let mounts = containers.iter().flat_map(|container| entries(&container["Mounts"]));
    let mounted = BTreeSet::from_iter(mounts.map(|mount| text(&mount["Name"])));
    let mut files = Vec::new();
    for volume in listed {
        if volume["Driver"] != "local" || volume["Options"]["device"].is_string() {
            continue;
        }
        let name = text(&volume["Name"]);
        let label = |label: Label| volume["Labels"][label.key()].as_str();
        let is_own = label(Label::ClusterId) == Some(cluster_id);
        files.push(VolumeFiles {
            deployment: if is_own { label(Label::Deployment).map(Into::into) } else { None },
            is_abandoned: !mounted.contains(name) && !is_of_jaco(volume),
            ..VolumeFiles::named(name, directory)
        });
    }
    files
}

/// Returns true for a container or volume of any cluster, because a new one may take it over.
fn is_of_jaco(object: &Value) -> bool {
    let labels = object["Labels"].as_object();
    labels.is_some_and(|labels| labels.keys().any(|key| key.starts_with("jaco.")))
}

/// Only the driver `overlay2` names these directories.
fn layer_directories(image: &Value) -> Vec<String> {
    let data = &image["GraphDriver"]["Data"];
    let all = text(&data["LowerDir"]).split(':').chain([text(&data["UpperDir"])]);
    all.filter(|directory| !directory.is_empty()).map(str::to_owned).collect()
}

/// The shared size is -1 if the engine does not know it.
fn unshared_bytes(image: &Value) -> u64 {
    let bytes = |key: &str| image[key].as_u64().unwrap_or_default();
    bytes("Size").saturating_sub(bytes("SharedSize"))
}

fn image_names(image: &Value) -> Vec<String> {
    let names = entries(&image["RepoTags"]).iter().chain(entries(&image["RepoDigests"]));
    names.map(text).filter(|name| !name.starts_with("<none>")).map(str::to_owned).collect()
}

fn entries(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_volume_is_abandoned_only_without_a_container_and_without_any_cluster() {
        let volume = |name, labels| json!({ "Name": name, "Driver": "local", "Labels": labels });
        let of = |cluster| json!({ "jaco.cluster_id": cluster, "jaco.deployment": "shop" });
        let listed = [
            volume("own", of("c1")),
            volume("of-an-earlier-cluster", of("c0")),
            volume("mounted", Value::Null),
            volume("left", Value::Null),
            json!({ "Name": "nfs", "Driver": "local", "Options": { "device": ":/export" } }),
        ];
        let containers = [json!({ "Mounts": [{ "Name": "mounted" }] })];
        let files = volume_files(&listed, &containers, "/docker", "c1");
        let found = files.iter().map(|volume| (volume.deployment.is_some(), volume.is_abandoned));
        assert_eq!(
            Vec::from_iter(found),
            [(true, false), (false, false), (false, false), (false, true)]
        );
    }
}

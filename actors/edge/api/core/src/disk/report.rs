//! A node's measurement of its disks. It is sent between nodes as JSON.

use jaco_model::data::DataSource;
use jaco_model::{DeploymentName, NodeId};
use jaco_state::State;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// All that a node has measured, of all deployments.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskReport {
    /// By mount point.
    pub file_systems: BTreeMap<String, FileSystemUse>,
    pub measurements: Vec<Measurement>,
    /// The kinds of things that are missing, with the reason. They name no deployment.
    pub gaps: Vec<String>,
}

/// The figures of `df`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FileSystemUse {
    pub used_bytes: u64,
    pub available_bytes: u64,
    pub used_inodes: u64,
    pub available_inodes: u64,
}

/// The space that one occupant takes. No block belongs to two of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Measurement {
    pub occupant: Occupant,
    /// `None` if nothing of it could be measured.
    pub mount_point: Option<String>,
    pub bytes: u64,
    pub files: u64,
    /// Set if the figures are only lower bounds: the reason.
    pub gap: Option<String>,
}

/// Something that takes space, as its node knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Occupant {
    /// `deployment` is from its label. An abandoned one has no container, and is not JACO's.
    Volume {
        name: String,
        deployment: Option<DeploymentName>,
        is_abandoned: bool,
    },
    /// The files beside the data of a volume.
    WorkFiles {
        volume: String,
        deployment: Option<DeploymentName>,
    },
    /// One of the [`known_directories`].
    Directory {
        path: String,
    },
    Layer(Container),
    Log(Container),
    Image(Image),
    KeptLogs {
        deployment: DeploymentName,
    },
    /// The directory of a `dir://` target.
    Target {
        name: String,
    },
    ClusterBackups {
        path: String,
    },
    /// The daemon's data directory, or a directory in it. `name` is empty for the former.
    Store {
        name: String,
        path: String,
    },
    /// The directory of Docker or containerd.
    Engine {
        path: String,
    },
}

/// A container of the engine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Container {
    pub id: String,
    pub name: String,
    /// True if it is stopped, and not JACO's.
    pub is_abandoned: bool,
}

/// An image of the engine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Image {
    pub id: String,
    /// Its tags, and then its names with a digest.
    pub names: Vec<String>,
    pub has_container: bool,
}

/// Returns the host directories that services have written to on a node, and their copies, each
/// with its deployment.
pub fn known_directories(state: &State, node: &NodeId) -> BTreeMap<String, DeploymentName> {
    let mut directories = BTreeMap::new();
    for written in state.nodes.get(node).into_iter().flat_map(|node| &node.directories) {
        directories.insert(written.path.clone(), written.deployment.clone());
    }
    for deployment in state.deployments.keys() {
        let groups = state.groups_of(deployment).into_iter();
        for group in groups.filter(|group| group.node.as_ref() == Some(node)) {
            for (_, source) in group.parts {
                if let DataSource::Directory(path) = source {
                    directories.insert(path, deployment.clone());
                }
            }
        }
    }
    for copy in state.volume_copies.values() {
        if copy.key.node == *node && copy.is_directory() {
            directories.insert(copy.location(), copy.group.deployment.clone());
        }
    }
    directories
}

//! Volumes of a deployment and what a container mounts.

use crate::entity::Slot;
use crate::{Millis, NodeId, NodeName, template};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// One named volume of a deployment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeSpec {
    /// The engine's name for it; already `jaco_<deployment>_<key>` unless the user chose one.
    pub name: String,
    /// Must exist; never created or removed.
    pub external: bool,
    /// Driver; `local` is Docker's own.
    pub driver: String,
    /// Driver options.
    pub driver_opts: BTreeMap<String, String>,
    /// User labels.
    pub labels: BTreeMap<String, String>,
    /// One volume for each replica index, with the suffix `_<index>`.
    pub per_replica: bool,
    /// All replicas use one volume, on the node that holds it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shared: bool,
    /// Whether a lost node's volume is replaced by an empty one, after this grace.
    pub recreate_after: Option<Millis>,
    /// The nodes that had this volume before the deployment came.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub adopted_from: Vec<NodeId>,
}

/// A path of the project that services write to, bound where it was first applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BoundPath {
    /// The node that has it.
    pub node: NodeName,
    /// The project's directory there.
    pub directory: String,
}

impl VolumeSpec {
    /// The engine's name for the volume of one slot.
    pub fn name_for(&self, slot: &Slot) -> String {
        match slot {
            _ if !self.per_replica => self.name.clone(),
            _ if self.name.contains("{{") => {
                template::expand(&self.name, |_| Some(slot.task_slot()))
            }
            Slot::Index(index) => format!("{}_{index}", self.name),
            Slot::Node(node) => format!("{}_{node}", self.name),
        }
    }

    /// Whether the data lives on one node: the local driver without a network file system.
    pub fn is_node_local(&self) -> bool {
        let network = matches!(
            self.driver_opts.get("type").map(String::as_str),
            Some("nfs" | "nfs4" | "cifs")
        );
        self.driver == "local" && !network
    }
}

/// One mount of a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// What is mounted.
    pub kind: MountKind,
    /// Absolute path in the container.
    pub target: String,
    /// No writes.
    pub read_only: bool,
}

impl Mount {
    /// The path of the host, if it is a bind.
    pub fn bind_source(&self) -> Option<&str> {
        let MountKind::Bind { source, .. } = &self.kind else { return None };
        Some(source)
    }

    /// The folder of the host that a container writes to. Single files and sockets are not data;
    /// only the host could tell for sure, so their names do: `app.conf`, `docker.sock`.
    pub fn host_folder(&self) -> Option<&str> {
        let source = self.bind_source()?;
        let name = self.target.rsplit('/').next().unwrap_or_default();
        let ending = name.rsplit_once('.').filter(|(stem, _)| !stem.is_empty());
        let is_file = ending.is_some_and(|(_, ending)| ending != "d");
        (!self.read_only && !is_file).then_some(source)
    }
}

/// What a mount shows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind")]
pub enum MountKind {
    /// A named volume of the deployment.
    Volume {
        /// Compose key of the volume.
        volume: String,
        /// Do not copy the image's files into an empty volume.
        no_copy: bool,
        /// Only this directory of the volume.
        subpath: Option<String>,
    },
    /// A volume of this replica alone: it passes to the next instance, and goes with the service.
    Anonymous,
    /// A path of the host.
    Bind {
        /// Absolute path on the host.
        source: String,
        /// Make the directory when it is missing.
        create_host_path: bool,
        /// Mount propagation.
        propagation: Option<String>,
        /// Whether mounts below the source are not shown (`disabled`), or read-only as well.
        recursive: Option<String>,
        /// SELinux relabelling: `z` or `Z`.
        selinux: Option<String>,
    },
    /// Memory.
    Tmpfs {
        /// Size in bytes.
        size: Option<i64>,
        /// Permission bits.
        mode: Option<u32>,
        /// Further mount options, such as `exec` or `uid=1000`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        options: Vec<String>,
    },
    /// The files of an image (engine API 1.48 and later).
    Image {
        /// Image reference.
        image: String,
        /// Only this directory of the image.
        subpath: Option<String>,
    },
}

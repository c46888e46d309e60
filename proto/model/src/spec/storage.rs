//! Named volumes and container mounts.

use super::DeploymentSpec;
use crate::entity::Slot;
use crate::{Millis, NodeId, NodeName, template};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// One named volume of a deployment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeSpec {
    /// Name in the engine: `jaco_<deployment>_<key>` unless the manifest sets one.
    pub name: String,
    /// An external volume must already exist, and is never created or removed.
    pub external: bool,
    /// Volume driver; Docker's built-in driver is `local`.
    pub driver: String,
    pub driver_opts: BTreeMap<String, String>,
    /// User labels.
    pub labels: BTreeMap<String, String>,
    /// One volume for each replica index, with the suffix `_<index>`.
    pub per_replica: bool,
    /// All replicas use one volume, on the node that holds it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shared: bool,
    /// An apply has set `shared` for a file that leaves it open. Later revisions keep it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shared_by_project: bool,
    /// If set, the volume of a lost node is replaced by an empty one after this delay.
    pub recreate_after: Option<Millis>,
    /// Nodes on which the volume existed before the deployment adopted it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub adopted_from: Vec<NodeId>,
    /// The node on which each replica's volume existed before its adoption, if `per_replica` is
    /// set.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub adopted_slots: Vec<(Slot, NodeId)>,
}

/// The location of a project path that is bound in place. The first apply fixes it, and a switch of
/// its data changes the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BoundPath {
    pub node: NodeName,
    /// The project directory on that node.
    pub directory: String,
    /// The nodes from which a switch has taken the path. It has `node` only after a `--rebind`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub moved_from: BTreeSet<NodeName>,
}

impl BoundPath {
    /// Returns the location of a path that was never moved.
    pub fn new(node: NodeName, directory: &str) -> BoundPath {
        BoundPath { node, directory: directory.to_owned(), moved_from: BTreeSet::new() }
    }

    /// Returns the host path of the project's `path`.
    pub fn absolute(&self, path: &str) -> String {
        crate::name::normalise_path(&format!("{}/{path}", self.directory))
    }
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

    /// Returns the engine's name and the node of each volume that was adopted.
    pub fn adopted(&self) -> impl Iterator<Item = (String, &NodeId)> {
        let slots = self.adopted_slots.iter().map(|(slot, node)| (self.name_for(slot), node));
        self.adopted_from.iter().map(|node| (self.name.clone(), node)).chain(slots)
    }

    /// Returns true if the data is on one node: the `local` driver without a network file system.
    pub fn is_node_local(&self) -> bool {
        let network = matches!(
            self.driver_opts.get("type").map(String::as_str),
            Some("nfs" | "nfs4" | "cifs")
        );
        self.driver == "local" && !network
    }

    /// Returns the host directory that the volume binds.
    pub fn bound_directory(&self) -> Option<&str> {
        let option = |key| self.driver_opts.get(key).map(String::as_str);
        bound_device(option("o"), option("device"))
    }

    /// Returns true if the data lies outside the engine, so that removing the volume loses none.
    pub fn has_device(&self) -> bool {
        self.driver == "local" && self.driver_opts.contains_key("device")
    }
}

/// Returns the host directory that a `local` volume with the options `o` and `device` binds.
pub fn bound_device<'a>(flags: Option<&str>, device: Option<&'a str>) -> Option<&'a str> {
    let binds = flags?.split(',').any(|flag| matches!(flag.trim(), "bind" | "rbind"));
    device.filter(|device| binds && device.starts_with('/'))
}

/// One mount of a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    pub kind: MountKind,
    /// Absolute path in the container.
    pub target: String,
    pub read_only: bool,
}

impl Mount {
    /// Returns the host path if this is a bind mount.
    pub fn bind_source(&self) -> Option<&str> {
        let MountKind::Bind { source, .. } = &self.kind else { return None };
        Some(source)
    }

    /// Returns the target, and the source of a bind or the subpath of a volume.
    pub fn paths_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let source = match &mut self.kind {
            MountKind::Bind { source, .. } => Some(source),
            MountKind::Volume { subpath, .. } => subpath.as_mut(),
            MountKind::Anonymous | MountKind::Tmpfs { .. } | MountKind::Image { .. } => None,
        };
        source.into_iter().chain([&mut self.target])
    }

    /// Returns the host path if this is a writable bind of a directory, or of a file that is data.
    pub fn host_directory(&self) -> Option<&str> {
        if self.read_only {
            return None;
        }
        if is_file_target(&self.target) && self.observed() != Some(BindContent::Data) {
            return None;
        }
        self.bind_source()
    }

    /// Returns the host path of a writable bind whose target has the name of a file. Only the nodes
    /// can tell what is there.
    pub fn file_like_source(&self) -> Option<&str> {
        if self.read_only || !is_file_target(&self.target) {
            return None;
        }
        self.bind_source()
    }

    /// Returns what an apply has found at the [`Mount::file_like_source`].
    pub fn observed(&self) -> Option<BindContent> {
        let MountKind::Bind { observed, .. } = &self.kind else { return None };
        *observed
    }

    /// Takes over the finding about the [`Mount::file_like_source`], if `findings` has one. Returns
    /// true if that is news.
    pub fn observe(&mut self, findings: &BTreeMap<String, BindContent>) -> bool {
        let Some(&found) = self.file_like_source().and_then(|source| findings.get(source)) else {
            return false;
        };
        let MountKind::Bind { observed, .. } = &mut self.kind else { return false };
        observed.replace(found) != Some(found)
    }
}

/// The thing that the nodes have at a host path which is mounted under the name of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BindContent {
    /// A directory, or a file that belongs to one node, such as a SQLite database. It is treated like
    /// any host directory.
    Data,
    /// A file of which each node may have its own, such as a configuration that was installed on all
    /// of them. No backup or standby has it, and it ties its service to no node.
    CommonFile,
}

impl DeploymentSpec {
    /// Returns the host path and the finding of each bind that is [`Mount::observed`].
    pub fn observed_binds(&self) -> BTreeMap<String, BindContent> {
        let mounts = self.services.values().flat_map(|service| &service.container.mounts);
        let finding = |mount: &Mount| Some((mount.bind_source()?.to_owned(), mount.observed()?));
        mounts.filter_map(finding).collect()
    }
}

/// Returns true if `target` has the name of a file: `app.conf` and `docker.sock` do, `conf.d` does
/// not. A directory such as `example.com` has one too, so an apply asks the nodes.
pub(crate) fn is_file_target(target: &str) -> bool {
    let name = target.rsplit('/').next().unwrap_or_default();
    name.rsplit_once('.').is_some_and(|(stem, ending)| !stem.is_empty() && ending != "d")
}

/// The source of a mount.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind")]
pub enum MountKind {
    /// A named volume of the deployment.
    Volume {
        /// Compose key of the volume.
        volume: String,
        /// Do not copy the image's files into an empty volume.
        no_copy: bool,
        /// Mount only this directory of the volume.
        subpath: Option<String>,
    },
    /// A volume private to one replica. The next instance inherits it, and it is retired with the
    /// service.
    Anonymous,
    /// A host path.
    Bind {
        /// Absolute path on the host.
        source: String,
        /// Create the directory if it is missing.
        create_host_path: bool,
        /// Mount propagation.
        propagation: Option<String>,
        /// Handling of submounts: `enabled`, `disabled`, `writable` or `readonly`.
        recursive: Option<String>,
        /// SELinux relabelling: `z` or `Z`.
        selinux: Option<String>,
        /// Set only if the target has the name of a file. It is not part of the spec hash.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        observed: Option<BindContent>,
    },
    /// An in-memory file system.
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
        /// Mount only this directory of the image.
        subpath: Option<String>,
    },
}

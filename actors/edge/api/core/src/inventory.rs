//! The question to a node about its volumes, paths and containers, and its answer.
//!
//! `jaco_inspect` sends these types between nodes, so their fields are a format.

use jaco_endpoints::view::Warning;
use jaco_model::data::{LeftVolume, PathType, UntrustedDirectory};
use jaco_model::entity::{Ipam, Node, NodeStatus};
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_queries::Writer;
use jaco_state::State;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Volumes, paths and networks to look for on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct InventoryRequest {
    /// Names of volumes.
    pub volumes: BTreeSet<String>,
    /// Absolute paths.
    pub paths: BTreeSet<String>,
    /// Absolute paths whose [`PathType`] is wanted.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub typed_paths: BTreeSet<String>,
    /// Absolute paths for [`Inventory::untrusted_directories`].
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub copied_paths: BTreeSet<String>,
    /// Volume names and absolute paths whose real paths are wanted.
    pub sources: BTreeSet<String>,
    /// Requests the node's writers. Containers without this cluster id are foreign.
    pub writers_beside: Option<String>,
    /// The current and the proposed address pool.
    pub pool_growth: Option<(Ipam, Ipam)>,
    /// Keys of volumes in a compose file, to be found under any project's name.
    pub compose_keys: BTreeSet<String>,
    /// Requests [`Inventory::privileged_volumes`].
    pub lists_privileged_volumes: bool,
    /// Requests [`Inventory::left_volumes`] for the deployment of this name.
    pub left_by: Option<String>,
    /// Requests [`Inventory::log_drivers`] for the containers of these names.
    pub log_drivers_of: Option<BTreeSet<String>>,
    /// Requests [`Inventory::reboot_reason`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub asks_reboot_reason: bool,
}

/// A node's response to an [`InventoryRequest`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Inventory {
    /// The volumes that exist, and whether a running container uses each. Release 0.9.0 requires
    /// the values, but only `writers` decides whether a volume is in use.
    pub volumes: BTreeMap<String, bool>,
    /// True for each path that exists. A path is omitted if that is unknown.
    pub paths: BTreeMap<String, bool>,
    /// The paths that are empty directories.
    pub empty_paths: BTreeSet<String>,
    /// A path is omitted if its type is unknown.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub path_types: BTreeMap<String, PathType>,
    /// For each path that has one, such a directory at or below it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub untrusted_directories: BTreeMap<String, UntrustedDirectory>,
    /// The real path of each source that can hold data; `None` unless writers were requested.
    pub real_paths: Option<BTreeMap<String, String>>,
    pub writers: Vec<Writer>,
    /// A network that the proposed pool would hide, such as `10.70.0.0/16 on eth1`.
    pub pool_conflict: Option<String>,
    /// The volumes with one of the requested compose keys.
    pub compose_volumes: Vec<ComposeVolume>,
    /// The volumes whose driver or options need the privileged right.
    pub privileged_volumes: BTreeSet<String>,
    /// The volumes that any cluster has made for the deployment, and the requested ones with their
    /// copies. Those that the state records as copies are left out.
    pub left_volumes: Vec<LeftVolume>,
    /// `None` unless requested.
    pub log_drivers: Option<LogDrivers>,
    /// The reason why the host wants a reboot. Release 0.9.0 never sends one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reboot_reason: Option<String>,
}

/// The log drivers on one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LogDrivers {
    /// The engine's default.
    pub default: String,
    /// The requested containers that have another driver.
    pub differing: BTreeSet<String>,
}

/// A volume of a docker compose project.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ComposeVolume {
    /// Name in the engine.
    pub name: String,
    pub project: String,
    pub key: String,
}

/// The answer of each node that was asked.
pub type Inventories = BTreeMap<NodeId, Result<Inventory, Fault>>;

/// The nodes that have answered a search, each with its inventory.
pub(crate) type Found<'a> = [(&'a Node, Inventory)];

/// The result of one request to all nodes.
#[derive(Debug, Default)]
pub struct Search<'a> {
    pub found: Vec<(&'a Node, Inventory)>,
    /// A warning for each other node.
    pub unsearched: Vec<Warning>,
}

impl InventoryRequest {
    pub(crate) fn is_empty(&self) -> bool {
        *self == InventoryRequest::default()
    }
}

impl Inventory {
    /// Returns true if the path exists and is not an empty directory.
    pub fn has_content(&self, path: &str) -> bool {
        self.paths.get(path) == Some(&true) && !self.empty_paths.contains(path)
    }
}

impl<'a> Search<'a> {
    /// Sorts the answers to [`crate::InventoryQuery::to_all`].
    pub fn new(state: &'a State, answers: &Inventories) -> Search<'a> {
        let mut search = Search::default();
        for node in state.nodes.values().map(AsRef::<Node>::as_ref) {
            match answers.get(&node.id) {
                Some(Ok(inventory)) => search.found.push((node, inventory.clone())),
                Some(Err(fault)) => search.unsearched.push(unsearched(node, fault.clone())),
                None if node.status == NodeStatus::Down => {
                    let fault = Fault::new(ErrorCode::NodeUnreachable, "it is down");
                    search.unsearched.push(unsearched(node, fault));
                }
                None => search.found.push((node, Inventory::default())),
            }
        }
        search
    }
}

fn unsearched(node: &Node, fault: Fault) -> Warning {
    let message = format!("{} was not searched for existing data: {}", node.name, fault.message);
    Fault { message, ..fault }
}

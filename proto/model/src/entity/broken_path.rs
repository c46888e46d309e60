//! The paths between two live nodes that carry no traffic (ADR 0089).

use crate::{NodeId, WallMs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// One kind of traffic that does not pass between two nodes, in one direction or in both.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BrokenPath {
    /// In ascending order.
    pub ends: [NodeId; 2],
    pub traffic: PathTraffic,
}

impl BrokenPath {
    pub fn new(one: &NodeId, other: &NodeId, traffic: PathTraffic) -> BrokenPath {
        BrokenPath { ends: [one.min(other).clone(), one.max(other).clone()], traffic }
    }

    /// Returns the opposite end, if `node` is an end.
    pub fn peer_of(&self, node: &NodeId) -> Option<&NodeId> {
        let index = self.ends.iter().position(|end| end == node)?;
        Some(&self.ends[1 - index])
    }
}

/// The kinds of traffic between nodes, which have their own ports and can fail separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PathTraffic {
    /// The packets of containers.
    Mesh,
    /// The connections of the daemons: the log, calls, images and standbys.
    Control,
}

/// The broken paths of one node. Both ends list each path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodePaths {
    /// The opposite end of each path, with the traffic that fails.
    pub broken: BTreeSet<(NodeId, PathTraffic)>,
    /// The node is the end that traffic and replicas without data leave.
    pub is_avoided: bool,
    /// The time of the last change of `broken`.
    pub changed_at: Option<WallMs>,
}

impl NodePaths {
    /// Returns true if no path of the node has ever been broken.
    pub fn is_unset(&self) -> bool {
        *self == NodePaths::default()
    }

    pub fn is_broken(&self, peer: &NodeId, traffic: PathTraffic) -> bool {
        self.peers(traffic).any(|listed| listed == peer)
    }

    /// Returns the nodes with which this traffic fails.
    pub fn peers(&self, traffic: PathTraffic) -> impl Iterator<Item = &NodeId> {
        self.broken.iter().filter(move |(_, failing)| *failing == traffic).map(|(peer, _)| peer)
    }
}

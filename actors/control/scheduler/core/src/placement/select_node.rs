//! Node selection for one slot: runs the filters, then picks the lowest lexicographic score.

use crate::data::data_ties::DataTies;
use crate::data::project_place::ProjectPlace;
use crate::data::volume_affinity::{VolumeAffinity, volume_affinity};
use crate::placement::address_filter::AddressDemand;
use crate::placement::allocations::Claims;
use crate::placement::capacity::{ClusterCapacity, NodeCapacity, NodeIndex};
use crate::placement::filter::{self, Freed, Reason};
use crate::placement::requirements::ReplicaDemand;
use jaco_model::entity::{Instance, Node, NodeFacts, Slot};
use jaco_model::spec::{PlacementPolicy, ServiceSpec, VolumeSpec};
use jaco_model::{DeploymentName, NodeName, WallMs};
use sha2::{Digest, Sha256};
use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeMap, BTreeSet};

/// A node is avoided once the slot has failed there this many times within the window.
const FAILURES_TO_AVOID: u32 = 3;
const FAILURE_WINDOW_MS: u64 = 600_000;

/// Maximum number of equally scored nodes that enter the tie-break. This bounds the work in a large
/// cluster; the other nodes are considered as these fill up.
const TIES_MAX: usize = 8;

/// Selects nodes for the replicas of one service, with the requirements that they share.
#[derive(Debug)]
pub(crate) struct NodeSelector<'a> {
    deployment: &'a DeploymentName,
    pub(crate) claims: Claims,
    pub(crate) spec: &'a ServiceSpec,
    /// The service has at most one desired replica.
    pub(crate) is_alone: bool,
    /// The service is a job, which never starts on a recreated volume that is still empty.
    pub(crate) is_job: bool,
    pub(crate) volumes: Vec<&'a VolumeSpec>,
    pub(crate) ties: DataTies<'a>,
    /// The nodes of the services that its data links it to.
    pub(crate) linked: Option<BTreeSet<NodeIndex>>,
    /// Set for a member of the project's group.
    pub(crate) project: Option<ProjectPlace>,
    /// The preference of data that does not exist yet, indexed by node. Empty without one.
    pub(crate) new_data_ranks: Vec<u32>,
    /// Result of filters 3 to 5 and of the volume driver check, indexed by node. Empty if the
    /// service accepts any node.
    rejected: Vec<Option<Reason>>,
    /// Number of the service's active instances, indexed by node.
    load: Vec<u32>,
    /// Current or last node of each slot, used to match slots with their volumes.
    pub(crate) slot_nodes: BTreeMap<Slot, NodeIndex>,
}

/// A slot that needs a node.
#[derive(Debug)]
pub(crate) struct PlacementRequest<'a> {
    pub(crate) slot: &'a Slot,
    /// Nodes of the slot's active instances.
    pub(crate) own: Vec<NodeIndex>,
    /// Resources that the slot releases before the new instance starts.
    pub(crate) freed: Freed<'a>,
    /// The previous node, which is kept if it passes the filters.
    pub(crate) prefer: Option<NodeIndex>,
    /// Required measured free memory, in bytes.
    pub(crate) footprint: u64,
    /// Restricts the selection to this node.
    pub(crate) only: Option<NodeIndex>,
    /// The node whose cordon or drain does not count, because a move keeps the slot there.
    pub(crate) kept_on: Option<NodeIndex>,
    /// Terminated instances, used to avoid nodes where the slot failed repeatedly.
    pub(crate) past: &'a [Instance],
    /// Cluster time.
    pub(crate) at: WallMs,
}

/// The reason for which each node was rejected.
pub(crate) type Rejections<'a> = Vec<(&'a NodeName, Reason)>;

impl<'a> NodeSelector<'a> {
    pub(crate) fn new(
        cluster: &ClusterCapacity<'a>,
        demand: ReplicaDemand<'a>,
        n_wanted: u32,
    ) -> NodeSelector<'a> {
        let drivers = demand.volume_drivers();
        let reject = |candidate: &NodeCapacity<'_>| {
            if let Some(reason) = filter::check_constraints(candidate.node, demand.spec) {
                return Some(reason);
            }
            filter::check_volume_drivers(candidate.node, &drivers)
        };
        let rejected = if filter::accepts_any_node(demand.spec, &drivers) {
            Vec::new()
        } else {
            cluster.nodes().iter().map(reject).collect()
        };
        NodeSelector {
            deployment: &demand.deployment.name,
            spec: demand.spec,
            is_alone: n_wanted <= 1,
            is_job: demand.deployment_spec.job(demand.spec).is_some(),
            claims: Claims::of(&demand),
            volumes: demand.local_volumes(),
            ties: DataTies::default(),
            linked: None,
            project: None,
            new_data_ranks: Vec::new(),
            rejected,
            load: vec![0; cluster.nodes().len()],
            slot_nodes: BTreeMap::new(),
        }
    }

    /// Counts an existing or newly placed instance.
    pub(crate) fn count(&mut self, slot: &Slot, node: NodeIndex) {
        self.load[node] += 1;
        self.slot_nodes.insert(slot.clone(), node);
    }

    /// Makes the node of a new instance that of its project's group. The service's data is no longer
    /// new, so further replicas follow it or spread.
    pub(crate) fn settle_data(&mut self, node: NodeIndex) {
        self.new_data_ranks.clear();
        if let Some(place) = &mut self.project {
            *place = ProjectPlace::On(node);
        }
    }

    /// Records the last node of a slot without counting an instance there.
    pub(crate) fn record_last_node(&mut self, slot: &Slot, node: NodeIndex) {
        self.slot_nodes.entry(slot.clone()).or_insert(node);
    }

    /// Returns the best node, or the reason for which each node was rejected.
    pub(crate) fn choose(
        &self,
        cluster: &ClusterCapacity<'a>,
        request: &PlacementRequest<'_>,
    ) -> Result<NodeIndex, Rejections<'a>> {
        let nodes = match request.only {
            Some(only) => only..only + 1,
            None => 0..cluster.nodes().len(),
        };
        let affinity = volume_affinity(self, cluster, request);
        let affinity = crate::data::written_files::narrow(affinity, self, cluster, request.slot);
        let mut demand = cluster.demand(&self.claims.scopes);
        let mut rejection = |node| self.rejection(cluster, request, &affinity, &mut demand, node);
        if let Some(last) = request.prefer
            && nodes.contains(&last)
            && !self.failed_here(cluster, request, last)
            && rejection(last).is_none()
        {
            return Ok(last);
        }
        let ties = self.best_nodes(cluster, request, |node| rejection(node).is_none());
        let tie_break = |node: &NodeIndex| self.tie_break(request.slot, &cluster.nodes()[*node]);
        if let Some(best) = ties.into_iter().min_by_key(tie_break) {
            return Ok(best);
        }
        let rejected = |node: NodeIndex| Some((&cluster.nodes()[node].node.name, rejection(node)?));
        Err(nodes.filter_map(rejected).collect())
    }

    /// Returns at most [`TIES_MAX`] nodes that fit and share the best score.
    ///
    /// The filters run only on nodes that score at least as well as the best one so far, which
    /// skips most nodes of a uniform cluster.
    fn best_nodes(
        &self,
        cluster: &ClusterCapacity<'a>,
        request: &PlacementRequest<'_>,
        mut fits: impl FnMut(NodeIndex) -> bool,
    ) -> Vec<NodeIndex> {
        let mut ties = Vec::new();
        if let Some(only) = request.only {
            if fits(only) {
                ties.push(only);
            }
            return ties;
        }
        let zones = self.zones(cluster, request);
        let mut best: Option<Score<'a>> = None;
        for node in cluster.emptiest_first() {
            // Once a node without a replica of the service fits, no fuller one can beat it.
            if zones.is_empty()
                && let Some(Score { is_avoided: false, new_data_rank: 0, mode, .. }) = &best
                && let ModeScore::Spread { n_replicas: 0, n_instances: fewest } = *mode
                && (ties.len() == TIES_MAX || cluster.nodes()[node].allocated.n_instances > fewest)
            {
                break;
            }
            let score = self.score(cluster, request, &zones, node);
            match best.as_ref().map_or(Ordering::Less, |best| score.cmp(best)) {
                Ordering::Less if fits(node) => {
                    best = Some(score);
                    ties = vec![node];
                }
                Ordering::Equal if ties.len() < TIES_MAX && fits(node) => ties.push(node),
                _ => {}
            }
        }
        ties
    }

    /// Runs the filters in order and returns the first rejection.
    fn rejection(
        &self,
        cluster: &ClusterCapacity<'a>,
        request: &PlacementRequest<'_>,
        affinity: &Option<VolumeAffinity>,
        demand: &mut AddressDemand<'_>,
        node: NodeIndex,
    ) -> Option<Reason> {
        let candidate = &cluster.nodes()[node];
        let is_waived = |reason: &Reason| {
            request.kept_on == Some(node)
                && [filter::CORDONED, filter::DRAINING].contains(&reason.code)
        };
        if let Some(reason) = candidate.rejection.as_ref().filter(|reason| !is_waived(reason)) {
            return Some(reason.clone());
        }
        if let Some(Some(reason)) = self.rejected.get(node) {
            return Some(reason.clone());
        }
        if let Some(affinity) = affinity
            && !affinity.nodes.contains(&node)
        {
            return Some(affinity.reason.clone());
        }
        let nothing = Freed::default();
        let freed = if request.freed.node == Some(node) { &request.freed } else { &nothing };
        if let Some(reason) =
            filter::check_resources(candidate, &self.claims.resources, &freed.resources)
        {
            return Some(reason);
        }
        if cluster.lacks_memory(node, request.footprint) {
            return Some(filter::insufficient_measured_memory(request.footprint));
        }
        if let Some(reason) = filter::check_ports(candidate, &self.claims.ports, freed.replica) {
            return Some(reason);
        }
        if let Some(reason) = self.check_max_per_node(request, node) {
            return Some(reason);
        }
        if let Some(reason) =
            cluster.addresses.rejection(demand, node, &candidate.allocated, freed.replica)
        {
            return Some(reason);
        }
        let reason = candidate.engine.as_ref()?;
        // A nearly full disk must not block the update that would free it.
        let has_no_choice = request.prefer == Some(node) || cluster.nodes().len() == 1;
        if reason.code == Node::DISK_PRESSURE && has_no_choice {
            return None;
        }
        Some(reason.clone())
    }

    /// Filter 9: `max_replicas_per_node`. The slot's own instances do not count.
    fn check_max_per_node(
        &self,
        request: &PlacementRequest<'_>,
        node: NodeIndex,
    ) -> Option<Reason> {
        let limit = self.spec.placement.max_per_node.filter(|limit| *limit > 0)?;
        if self.others_on(request, node) < limit {
            return None;
        }
        Some(Reason::with("max_replicas_per_node", limit.to_string()))
    }

    fn others_on(&self, request: &PlacementRequest<'_>, node: NodeIndex) -> u32 {
        let own = request.own.iter().filter(|own| **own == node).count();
        self.load[node].saturating_sub(u32::try_from(own).unwrap_or(u32::MAX))
    }

    fn score(
        &self,
        cluster: &ClusterCapacity<'a>,
        request: &PlacementRequest<'_>,
        zones: &[BTreeMap<&'a str, u32>],
        node: NodeIndex,
    ) -> Score<'a> {
        let candidate = &cluster.nodes()[node];
        let preferences = self.spec.placement.preferences.iter().zip(zones);
        let zone =
            preferences.map(|(by, counts)| counts.get(candidate.node.label(&by.label)).copied());
        Score {
            is_avoided: candidate.is_silent
                || candidate.is_flapping
                || candidate.node.paths.is_avoided
                || self.failed_here(cluster, request, node),
            new_data_rank: self.new_data_ranks.get(node).copied().unwrap_or(0),
            n_in_zones: zone.map(Option::unwrap_or_default).collect(),
            mode: self.mode_score(cluster, request, node),
        }
    }

    /// Counts the service's replicas per value of each spread label, excluding the slot's own.
    fn zones(
        &self,
        cluster: &ClusterCapacity<'a>,
        request: &PlacementRequest<'_>,
    ) -> Vec<BTreeMap<&'a str, u32>> {
        let count = |label: &str| {
            let mut counts = BTreeMap::new();
            for (node, candidate) in cluster.nodes().iter().enumerate() {
                let zone = candidate.node.label(label);
                *counts.entry(zone).or_insert(0) += self.others_on(request, node);
            }
            counts
        };
        self.spec.placement.preferences.iter().map(|by| count(&by.label)).collect()
    }

    fn mode_score(
        &self,
        cluster: &ClusterCapacity<'a>,
        request: &PlacementRequest<'_>,
        node: NodeIndex,
    ) -> ModeScore<'a> {
        let candidate = &cluster.nodes()[node];
        let n_instances = candidate.allocated.n_instances;
        match self.spec.placement.policy {
            PlacementPolicy::Spread | PlacementPolicy::Hosts | PlacementPolicy::Global => {
                ModeScore::Spread { n_replicas: self.others_on(request, node), n_instances }
            }
            PlacementPolicy::Pack => ModeScore::Pack {
                reserved_share: Reverse(reserved_share(candidate)),
                n_instances: Reverse(n_instances),
                name: candidate.node.name.as_str(),
            },
        }
    }

    /// Returns true if the slot recently failed on this node repeatedly.
    fn failed_here(
        &self,
        cluster: &ClusterCapacity<'a>,
        request: &PlacementRequest<'_>,
        node: NodeIndex,
    ) -> bool {
        let id = &cluster.nodes()[node].node.id;
        let recent = |ended: &&Instance| {
            ended.node == *id && ended.status.since.0 + FAILURE_WINDOW_MS > request.at.0
        };
        let failures = |ended: &Instance| {
            ended.status.restarts.saturating_add(u32::from(ended.status.fault.is_some()))
        };
        let count: u32 =
            request.past.iter().filter(recent).map(failures).fold(0, u32::saturating_add);
        count >= FAILURES_TO_AVOID
    }

    /// Breaks ties by rendezvous hashing: slots favour different nodes, and every leader gets the
    /// same result.
    fn tie_break(&self, slot: &Slot, candidate: &NodeCapacity<'_>) -> [u8; 32] {
        let index = match slot {
            Slot::Index(index) => index.to_string(),
            Slot::Node(name) => name.to_string(),
        };
        let parts =
            [self.deployment.as_str(), self.spec.name.as_str(), &index, candidate.node.id.as_str()];
        Sha256::digest(parts.join("\0")).into()
    }
}

/// The rank of a node. The fields are compared in order, and lower is better.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Score<'a> {
    /// The node is silent, flaps or is the avoided end of a path, or the slot has recently failed
    /// there.
    is_avoided: bool,
    /// The preference for the first node of the service's data (`new_data.rs`).
    new_data_rank: u32,
    /// For each spread preference, the service's replicas in the node's zone.
    n_in_zones: Vec<u32>,
    mode: ModeScore<'a>,
}

/// The part of the score that depends on the placement mode.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ModeScore<'a> {
    /// Fewest replicas of the service, then fewest instances of any.
    Spread { n_replicas: u32, n_instances: u32 },
    /// Most reserved, then most instances, then the first name.
    Pack { reserved_share: Reverse<i64>, n_instances: Reverse<u32>, name: &'a str },
}

/// Returns the larger of the reserved CPU and memory shares, in parts per million.
fn reserved_share(candidate: &NodeCapacity<'_>) -> i64 {
    let NodeFacts { capacity, reserved: kept, .. } = &candidate.node.facts;
    let share = |used: u64, total: u64, kept: u64| {
        let usable = u128::from(total.saturating_sub(kept).max(1));
        i64::try_from(u128::from(used) * 1_000_000 / usable).unwrap_or(i64::MAX)
    };
    let cpu = share(candidate.allocated.used.cpu_milli, capacity.cpu_milli, kept.cpu_milli);
    cpu.max(share(candidate.allocated.used.memory, capacity.memory, kept.memory))
}

//! Node selection for one slot: runs the filters, then picks the lowest lexicographic score.

use crate::address_filter::AddressDemand;
use crate::allocations::Claims;
use crate::capacity::{ClusterCapacity, NodeCapacity, NodeIndex};
use crate::filter::{self, Freed, Reason};
use crate::requirements::{ReplicaDemand, Resources};
use crate::volume_affinity::{VolumeAffinity, volume_affinity};
use jaco_model::entity::{Instance, Slot};
use jaco_model::spec::{PlacementPolicy, ServiceSpec, VolumeSpec};
use jaco_model::{DeploymentName, NodeName, WallMs};
use jaco_state::ownership::FolderHolder;
use sha2::{Digest, Sha256};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// A node is avoided once the slot has failed there this many times within the window.
const FAILURES_TO_AVOID: u32 = 3;
const FAILURE_WINDOW_MS: u64 = 600_000;

/// Maximum number of equally scored nodes that enter the tie-break. This bounds the work in a large
/// cluster; the other nodes are considered as these fill up.
const TIES_MAX: usize = 8;

/// Selects nodes for the replicas of one service, and holds the requirements that they share.
#[derive(Debug)]
pub(crate) struct NodeSelector<'a> {
    deployment: &'a DeploymentName,
    pub(crate) claims: Claims,
    pub(crate) spec: &'a ServiceSpec,
    /// The service has at most one desired replica.
    pub(crate) is_alone: bool,
    /// The service is a job, which never starts on a recreated volume that is still empty.
    pub(crate) is_job: bool,
    pub(crate) has_anonymous_volumes: bool,
    pub(crate) volumes: Vec<&'a VolumeSpec>,
    /// Each writable host directory, with the instances that write or wrote to it.
    pub(crate) folders: Vec<(&'a str, Vec<FolderHolder<'a>>)>,
    /// The nodes of the services that its data links it to.
    pub(crate) linked: Option<BTreeSet<NodeIndex>>,
    /// The written copies of the service's files, on all nodes.
    pub(crate) written_files: Vec<&'a jaco_model::entity::Volume>,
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
            filter::check_constraints(candidate.node, demand.spec)
                .or_else(|| filter::check_volume_drivers(candidate.node, &drivers))
        };
        let accepts_any_node = filter::accepts_any_node(demand.spec, &drivers);
        let checked = cluster.nodes().iter().filter(|_| !accepts_any_node);
        NodeSelector {
            deployment: &demand.deployment.name,
            spec: demand.spec,
            is_alone: n_wanted <= 1,
            is_job: demand.deployment_spec.job(demand.spec).is_some(),
            has_anonymous_volumes: false,
            claims: Claims::of(&demand),
            volumes: demand.local_volumes(),
            folders: Vec::new(),
            linked: None,
            written_files: Vec::new(),
            rejected: checked.map(reject).collect(),
            load: vec![0; cluster.nodes().len()],
            slot_nodes: BTreeMap::new(),
        }
    }

    /// Counts an existing or newly placed instance.
    pub(crate) fn count(&mut self, slot: &Slot, node: NodeIndex) {
        self.load[node] += 1;
        self.slot_nodes.insert(slot.clone(), node);
    }

    /// Records the last node of a slot without counting an instance there.
    pub(crate) fn record_last_node(&mut self, slot: &Slot, node: NodeIndex) {
        self.slot_nodes.entry(slot.clone()).or_insert(node);
    }

    /// Returns the best node, or the reason for which each node was rejected.
    ///
    /// The filters run only on nodes that score at least as well as the best one so far, which
    /// skips most nodes of a uniform cluster.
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
        let affinity = crate::written_files::narrow(affinity, self, cluster, request.slot);
        let mut demand = cluster.demand(&self.claims.scopes);
        let mut rejection = |node| self.rejection(cluster, request, &affinity, &mut demand, node);
        let last = request.prefer.filter(|node| nodes.contains(node));
        if let Some(last) = last.filter(|node| !self.failed_here(cluster, request, *node))
            && rejection(last).is_none()
        {
            return Ok(last);
        }
        let zones = self.zones(cluster, request);
        let (mut best, mut ties) = (None, Vec::new());
        let spreads = zones.is_empty() && self.spec.placement.policy != PlacementPolicy::Pack;
        let any = cluster.emptiest_first().take_while(|_| request.only.is_none());
        for node in any.chain(request.only) {
            // Once a node without a replica of the service fits, no fuller one can beat it.
            if let Some((false, _, ModeScore(0, fewest, _))) = best
                && spreads
                && (ties.len() == TIES_MAX
                    || i64::from(cluster.nodes()[node].allocated.n_instances) > fewest)
            {
                break;
            }
            let score = self.score(cluster, request, &zones, node);
            match best.as_ref().map_or(Ordering::Less, |best| score.cmp(best)) {
                Ordering::Less if rejection(node).is_none() => {
                    (best, ties) = (Some(score), vec![node])
                }
                Ordering::Equal if ties.len() < TIES_MAX && rejection(node).is_none() => {
                    ties.push(node)
                }
                _ => {}
            }
        }
        let best = ties
            .into_iter()
            .min_by_key(|node| self.tie_break(request.slot, &cluster.nodes()[*node]));
        let rejected = |node: NodeIndex| Some((&cluster.nodes()[node].node.name, rejection(node)?));
        best.ok_or_else(|| nodes.filter_map(rejected).collect())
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
        if let Some(reason) =
            candidate.rejection.as_ref().or_else(|| self.rejected.get(node)?.as_ref())
        {
            return Some(reason.clone());
        }
        if let Some(affinity) = affinity.as_ref().filter(|affinity| !affinity.nodes.contains(&node))
        {
            return Some(affinity.reason.clone());
        }
        let freed = if request.freed.node == Some(node) { Some(&request.freed) } else { None };
        let nothing = Resources::default();
        let resources = freed.map_or(&nothing, |freed| &freed.resources);
        let own = freed.and_then(|freed| freed.replica);
        filter::check_resources(candidate, &self.claims.resources, resources)
            .or_else(|| {
                cluster
                    .lacks_memory(node, request.footprint)
                    .then(|| filter::insufficient_measured_memory(request.footprint))
            })
            .or_else(|| filter::check_ports(candidate, &self.claims.ports, own))
            .or_else(|| self.check_max_per_node(request, node))
            .or_else(|| cluster.addresses.rejection(demand, node, &candidate.allocated, own))
            .or_else(|| {
                // A nearly full disk must not block the update that would free it.
                let has_no_choice = request.prefer == Some(node) || cluster.nodes().len() == 1;
                candidate
                    .engine
                    .clone()
                    .filter(|reason| !(reason.code == "disk_pressure" && has_no_choice))
            })
    }

    /// Filter 9: `max_replicas_per_node`. The slot's own instances do not count.
    fn check_max_per_node(
        &self,
        request: &PlacementRequest<'_>,
        node: NodeIndex,
    ) -> Option<Reason> {
        let limit = self.spec.placement.max_per_node.filter(|limit| *limit > 0)?;
        let full = self.others_on(request, node) >= limit;
        full.then(|| Reason::with("max_replicas_per_node", limit.to_string()))
    }

    fn others_on(&self, request: &PlacementRequest<'_>, node: NodeIndex) -> u32 {
        let own = request.own.iter().filter(|own| **own == node).count();
        self.load[node].saturating_sub(u32::try_from(own).unwrap_or(u32::MAX))
    }

    /// Scores a node; lower is better. Compares recent failures first, then the spread preferences,
    /// then the placement policy.
    fn score(
        &self,
        cluster: &ClusterCapacity<'a>,
        request: &PlacementRequest<'_>,
        zones: &[BTreeMap<&'a str, u32>],
        node: NodeIndex,
    ) -> (bool, Vec<u32>, ModeScore<'a>) {
        let candidate = &cluster.nodes()[node];
        let preferences = self.spec.placement.preferences.iter().zip(zones);
        let zone =
            preferences.map(|(by, counts)| counts.get(candidate.node.label(&by.label)).copied());
        let avoided = candidate.is_flapping || self.failed_here(cluster, request, node);
        let zone = zone.map(Option::unwrap_or_default).collect();
        (avoided, zone, self.mode_score(cluster, request, node))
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
        let all = i64::from(candidate.allocated.n_instances);
        match self.spec.placement.policy {
            PlacementPolicy::Spread | PlacementPolicy::Hosts | PlacementPolicy::Global => {
                ModeScore(i64::from(self.others_on(request, node)), all, "")
            }
            PlacementPolicy::Pack => {
                ModeScore(-reserved_share(candidate), -all, candidate.node.name.as_str())
            }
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

/// The part of the score that depends on the placement mode.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ModeScore<'a>(i64, i64, &'a str);

/// Returns the larger of the reserved CPU and memory shares, in parts per million.
fn reserved_share(candidate: &NodeCapacity<'_>) -> i64 {
    let (capacity, kept) = (&candidate.node.facts.capacity, &candidate.node.facts.reserved);
    let share = |used: u64, total: u64, kept: u64| {
        let usable = u128::from(total.saturating_sub(kept).max(1));
        i64::try_from(u128::from(used) * 1_000_000 / usable).unwrap_or(i64::MAX)
    };
    let cpu = share(candidate.allocated.used.cpu_milli, capacity.cpu_milli, kept.cpu_milli);
    cpu.max(share(candidate.allocated.used.memory, capacity.memory, kept.memory))
}

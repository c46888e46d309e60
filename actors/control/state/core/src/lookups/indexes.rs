//! Plain look-ups of single records, of the address pool and of private indexes, and the state of a
//! removed node.

use crate::State;
use crate::rules::traffic::address::IDLE_KEPT;
use ipnet::Ipv4Net;
use jaco_model::entity::{ClusterCaPem, EntryReport, Instance, Scope, Volume};
use jaco_model::spec::ForwardAuth;
use jaco_model::{InstanceId, NodeId, WallMs};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Delay between the upgrade of the last node and the automatic raise of the level. Nodes can be
/// downgraded during this time.
const DOWNGRADE_WINDOW_MS: u64 = 24 * 60 * 60 * 1_000;

impl State {
    /// Returns the cluster time of the automatic raise, or `None` unless all nodes support a higher
    /// level.
    pub fn level_rises_at(&self) -> Option<WallMs> {
        self.upgraded_since.map(|since| WallMs(since.0.saturating_add(DOWNGRADE_WINDOW_MS)))
    }

    pub fn cluster_ca(&self) -> Option<&ClusterCaPem> {
        self.cluster.as_ref()?.trust.as_ref()
    }
}

/// Returns the time of the last apply or rollback in the deduplication table, even if it changed
/// nothing.
pub fn last_apply_at(state: &State) -> Option<WallMs> {
    state.applies_by_age.get_max().map(|(at, _)| *at)
}

impl State {
    /// Returns the allocated percentage of the pool, excluding the mesh, at cluster time `at`.
    pub fn pool_use(&self, at: WallMs) -> u64 {
        let size = |net: Ipv4Net| 1_u64 << 32_u32.saturating_sub(u32::from(net.prefix_len()));
        let all = size(self.pool()).saturating_sub(size(self.mesh_range()));
        let taken = all.saturating_sub(self.free_blocks_at(at).addresses());
        taken.saturating_mul(100).checked_div(all).unwrap_or(0)
    }

    /// Returns the next time at which a quarantine ends.
    pub fn next_free_at(&self, after: WallMs) -> Option<WallMs> {
        self.quarantine.values().map(|held| held.until).filter(|until| *until > after).min()
    }

    /// Returns the idle blocks with their earliest release time, oldest first.
    pub fn idle_blocks(&self) -> impl Iterator<Item = (WallMs, &Scope, &NodeId)> {
        self.blocks_by_idle
            .iter()
            .map(|(since, scope, node)| (WallMs(since.0.saturating_add(IDLE_KEPT.0)), scope, node))
    }

    /// Returns the last report of a node.
    pub fn entry_report(&self, node: &NodeId) -> Option<&EntryReport> {
        self.entry_nodes.get(node).map(|record| &record.report)
    }

    /// Returns true if this is a token's view, and the auth service is outside of it.
    pub fn hides_auth_service(&self, auth: &ForwardAuth) -> bool {
        let owner = auth.deployment.as_ref();
        self.is_partial && owner.is_some_and(|owner| !self.deployments.contains_key(owner))
    }

    /// Returns the virtual address that DNS and other containers see for an instance, or `None` if
    /// it uses its container address.
    pub fn slot_address(&self, instance: &Instance, scope: &Scope) -> Option<Ipv4Addr> {
        let service = (instance.deployment.clone(), instance.service.clone());
        let slot = self.slot_addresses.get(&(service, scope.clone(), instance.slot.clone()))?;
        let (spec, service) = self.specs_of(instance)?;
        (instance.run.is_none() && !spec.manages_routes(service)).then_some(slot.address)
    }

    /// Returns the volumes that a node has to remove.
    pub fn removals_on<'a>(&'a self, node: &'a NodeId) -> impl Iterator<Item = &'a Arc<Volume>> {
        let names = self.removals_by_node.get(node).into_iter().flatten();
        names.filter_map(|name| self.volumes.get(&(name.clone(), node.clone())))
    }

    /// Returns a copy without instances. A removed node uses it to stop all of its containers.
    #[must_use]
    pub fn without_instances(&self) -> State {
        let mut state = self.clone();
        let all: Vec<InstanceId> = self.instances.keys().cloned().collect();
        for id in all {
            state.take::<Instance>(&id);
        }
        state
    }
}

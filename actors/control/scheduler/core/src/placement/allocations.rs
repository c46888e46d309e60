//! Resources allocated to the instances of each node, cached across passes.
//!
//! Only instances that changed between two states are recounted, so the cost of a pass does not
//! grow with the number of running instances.

use crate::placement::requirements::{PortClaim, ReplicaDemand, Resources};
use jaco_model::entity::{Desired, Instance, Scope, Slot};
use jaco_model::spec::VolumeSpec;
use jaco_model::{DeploymentName, NodeId, ReplicaId, Revision, ServiceName};
use jaco_state::State;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// Resources allocated to all instances, per node.
#[derive(Debug, Default)]
pub(crate) struct Allocations {
    /// The state that the counts reflect.
    state: State,
    by_node: BTreeMap<NodeId, NodeAllocation>,
    /// Replicas with more than one active instance, because one is replacing the other.
    replacements: BTreeSet<ReplicaId>,
    /// Reference counts of local volumes, by name and node.
    volumes: BTreeMap<(String, NodeId), usize>,
    /// Reference-counted claims per service and revision. They are cached because a revision can be
    /// removed before its last instance.
    claims: BTreeMap<ClaimsKey, (Claims, usize)>,
}

/// A service in one revision, and whether the claims are those of its runs, which have no ports.
type ClaimsKey = (DeploymentName, Revision, ServiceName, bool);

/// Resources that one replica claims on its node.
#[derive(Debug)]
pub(crate) struct Claims {
    pub(crate) resources: Resources,
    /// Networks in which the replica has an address.
    pub(crate) scopes: Vec<Scope>,
    pub(crate) ports: Vec<PortClaim>,
    volumes: Vec<VolumeSpec>,
}

impl Claims {
    pub(crate) fn of(demand: &ReplicaDemand<'_>) -> Claims {
        Claims {
            resources: demand.resources(),
            scopes: demand.scopes(),
            ports: demand.ports(),
            volumes: demand.local_volumes().into_iter().cloned().collect(),
        }
    }

    /// Returns the names of the slot's local volumes.
    pub(crate) fn volumes<'a>(&'a self, slot: &'a Slot) -> impl Iterator<Item = String> + 'a {
        self.volumes.iter().map(|volume| volume.name_for(slot))
    }
}

/// Resources allocated on one node.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeAllocation {
    /// Reservations, including those of stopping instances.
    pub(crate) used: Resources,
    /// Number of active instances of all services.
    pub(crate) n_instances: u32,
    ports: Vec<(PortClaim, ReplicaId)>,
    /// Replicas with an address in each scope, including stopping ones.
    attached: BTreeMap<Scope, Vec<ReplicaId>>,
}

impl NodeAllocation {
    /// Returns true if `wanted` conflicts with a port of any replica other than `own`.
    pub(crate) fn port_taken(&self, wanted: &PortClaim, own: Option<&ReplicaId>) -> bool {
        self.ports
            .iter()
            .any(|(claim, replica)| own != Some(replica) && claim.conflicts_with(wanted))
    }

    /// Counts the addresses that replicas other than `own` use in a scope.
    pub(crate) fn n_attached(&self, scope: &Scope, own: Option<&ReplicaId>) -> usize {
        let attached = self.attached.get(scope).map_or(&[][..], Vec::as_slice);
        attached.iter().filter(|replica| own != Some(*replica)).count()
    }

    pub(crate) fn add(&mut self, claims: &Claims, replica: &ReplicaId, is_active: bool) {
        self.used.add(&claims.resources);
        self.n_instances += u32::from(is_active);
        for scope in &claims.scopes {
            self.attached.entry(scope.clone()).or_default().push(replica.clone());
        }
        self.ports.extend(claims.ports.iter().map(|claim| (*claim, replica.clone())));
    }

    pub(crate) fn remove(&mut self, claims: &Claims, replica: &ReplicaId, is_active: bool) {
        self.used.subtract(&claims.resources);
        self.n_instances -= u32::from(is_active);
        for scope in &claims.scopes {
            let Some(attached) = self.attached.get_mut(scope) else { continue };
            remove_first(attached, |user| user == replica);
            if attached.is_empty() {
                self.attached.remove(scope);
            }
        }
        for claim in &claims.ports {
            remove_first(&mut self.ports, |(port, user)| port == claim && user == replica);
        }
    }
}

fn remove_first<T>(list: &mut Vec<T>, matches: impl Fn(&T) -> bool) {
    if let Some(position) = list.iter().position(matches) {
        list.swap_remove(position);
    }
}

impl Allocations {
    /// Counts only one node, for a single question about its room. The result must not be updated.
    pub(crate) fn of_node(state: &State, node: &NodeId) -> Allocations {
        let mut allocations = Allocations::default();
        state.instances_on(node).for_each(|instance| allocations.add_instance(state, instance));
        allocations
    }

    /// Updates the counts to `state`. Returns the deployments in which an instance changed.
    pub(crate) fn update(&mut self, state: &State) -> BTreeSet<DeploymentName> {
        let before = std::mem::replace(&mut self.state, state.clone());
        let mut deployments = BTreeSet::new();
        for (old, new) in state.instances_since(&before) {
            deployments.extend(new.or(old).map(|changed| changed.deployment.clone()));
            // A status report changes the instance but not its allocation.
            if let (Some(old), Some(new)) = (old, new)
                && allocation_key(old) == allocation_key(new)
            {
                continue;
            }
            if let Some(old) = old {
                self.remove_instance(old);
            }
            if let Some(new) = new {
                self.add_instance(state, new);
            }
            if let Some(changed) = new.or(old) {
                self.update_replacements(&changed.id.replica);
            }
        }
        // A removed node stays until its last instance has been subtracted.
        self.by_node.retain(|node, _| {
            state.nodes.contains_key(node) || state.instances_on(node).next().is_some()
        });
        deployments
    }

    pub(crate) fn has_replacements(&self) -> bool {
        !self.replacements.is_empty()
    }

    pub(crate) fn is_being_replaced(&self, replica: &ReplicaId) -> bool {
        self.replacements.contains(replica)
    }

    fn update_replacements(&mut self, replica: &ReplicaId) {
        if self
            .state
            .instances_of(replica)
            .filter(|instance| instance.desired == Desired::Run)
            .count()
            > 1
        {
            self.replacements.insert(replica.clone());
        } else {
            self.replacements.remove(replica);
        }
    }

    /// Returns the allocation of a node, or `None` if it never had an instance.
    pub(crate) fn on(&self, node: &NodeId) -> Option<&NodeAllocation> {
        self.by_node.get(node)
    }

    /// Returns the name and node of each local volume that an instance uses or will create.
    pub(crate) fn volumes(&self) -> impl Iterator<Item = &(String, NodeId)> {
        self.volumes.keys()
    }

    fn add_instance(&mut self, state: &State, instance: &Instance) {
        let key = claims_key(instance);
        if !self.claims.contains_key(&key) {
            let Some(demand) = ReplicaDemand::of(state, instance) else { return };
            self.claims.insert(key.clone(), (Claims::of(&demand), 0));
        }
        let Some((claims, n_counted)) = self.claims.get_mut(&key) else { return };
        *n_counted += 1;
        for name in claims.volumes(&instance.slot) {
            *self.volumes.entry((name, instance.node.clone())).or_default() += 1;
        }
        let allocated = self.by_node.entry(instance.node.clone()).or_default();
        allocated.add(claims, &instance.id.replica, instance.desired == Desired::Run);
    }

    fn remove_instance(&mut self, instance: &Instance) {
        let key = claims_key(instance);
        let Some((claims, n_counted)) = self.claims.get_mut(&key) else { return };
        if let Some(allocated) = self.by_node.get_mut(&instance.node) {
            allocated.remove(claims, &instance.id.replica, instance.desired == Desired::Run);
        }
        for name in claims.volumes(&instance.slot) {
            if let Entry::Occupied(mut users) = self.volumes.entry((name, instance.node.clone())) {
                *users.get_mut() -= 1;
                if *users.get() == 0 {
                    users.remove();
                }
            }
        }
        *n_counted -= 1;
        if *n_counted == 0 {
            self.claims.remove(&key);
        }
    }
}

fn claims_key(instance: &Instance) -> ClaimsKey {
    let is_run = instance.run.is_some();
    (instance.deployment.clone(), instance.revision, instance.service.clone(), is_run)
}

/// Returns the fields that determine the allocation of an instance.
fn allocation_key(instance: &Instance) -> (&NodeId, Revision, Desired) {
    (&instance.node, instance.revision, instance.desired)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_node_is_dropped() {
        let mut allocations = Allocations::default();
        allocations.by_node.insert("gone".into(), NodeAllocation::default());
        allocations.update(&State::default());
        assert!(allocations.by_node.is_empty());
    }
}

//! [`Ledger`]: what the instances of each node take, kept from one pass to the next.
//!
//! Only what changed between two states is counted again, so that a pass costs as much as it has to
//! decide, however much runs.

use crate::need::{Amounts, PortClaim, Weight};
use jaco_model::entity::{Desired, Instance, Scope, Slot};
use jaco_model::spec::VolumeSpec;
use jaco_model::{DeploymentName, NodeId, ReplicaId, Revision, ServiceName};
use jaco_state::State;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// The resources that all instances take, by node.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    /// The state that is counted.
    state: State,
    by_node: BTreeMap<NodeId, Carried>,
    /// Replicas with two instances that should run: one replaces the other.
    replacements: BTreeSet<ReplicaId>,
    /// Local volumes by name and node, with the number of instances that have or will make one.
    volumes: BTreeMap<(String, NodeId), usize>,
    /// The claims of each service of a revision, with the number of instances that are counted so. A
    /// revision may go before its last instance.
    claims: BTreeMap<(DeploymentName, Revision, ServiceName), (Claims, usize)>,
}

/// The resources that one replica of a service takes of its node.
#[derive(Debug)]
pub(crate) struct Claims {
    pub(crate) amounts: Amounts,
    /// The networks in which it has an address.
    pub(crate) scopes: Vec<Scope>,
    pub(crate) ports: Vec<PortClaim>,
    volumes: Vec<VolumeSpec>,
}

impl Claims {
    pub(crate) fn of(weight: &Weight<'_>) -> Claims {
        Claims {
            amounts: weight.amounts(),
            scopes: weight.scopes(),
            ports: weight.ports(),
            volumes: weight.local_volumes().into_iter().cloned().collect(),
        }
    }

    /// The names of the local volumes of one slot.
    pub(crate) fn volumes<'a>(&'a self, slot: &'a Slot) -> impl Iterator<Item = String> + 'a {
        self.volumes.iter().map(|volume| volume.name_for(slot))
    }
}

/// The resources that are taken on one node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Carried {
    /// Reserved by instances, also by those that are leaving.
    pub(crate) used: Amounts,
    /// Instances that are meant to stay, of all services.
    pub(crate) n_instances: u32,
    ports: Vec<(PortClaim, ReplicaId)>,
    /// The replicas with an address in each scope, also while leaving.
    attached: BTreeMap<Scope, Vec<ReplicaId>>,
}

impl Carried {
    /// A claim of the node that clashes with `wanted`; those of `own` count unless it is `None`.
    pub(crate) fn port_taken(&self, wanted: &PortClaim, own: Option<&ReplicaId>) -> bool {
        self.ports.iter().any(|(claim, replica)| own != Some(replica) && claim.clashes(wanted))
    }

    /// Addresses of a scope in use; those of `own` count unless it is `None`.
    pub(crate) fn n_attached(&self, scope: &Scope, own: Option<&ReplicaId>) -> usize {
        let attached = self.attached.get(scope).map_or(&[][..], Vec::as_slice);
        attached.iter().filter(|replica| own != Some(*replica)).count()
    }

    pub(crate) fn add(&mut self, claims: &Claims, replica: &ReplicaId, stays: bool) {
        self.used.add(&claims.amounts);
        self.n_instances += u32::from(stays);
        for scope in &claims.scopes {
            self.attached.entry(scope.clone()).or_default().push(replica.clone());
        }
        self.ports.extend(claims.ports.iter().map(|claim| (*claim, replica.clone())));
    }

    fn remove(&mut self, claims: &Claims, replica: &ReplicaId, stays: bool) {
        self.used.subtract(&claims.amounts);
        self.n_instances -= u32::from(stays);
        for scope in &claims.scopes {
            let Some(attached) = self.attached.get_mut(scope) else { continue };
            take_one(attached, |holder| holder == replica);
            if attached.is_empty() {
                self.attached.remove(scope);
            }
        }
        for claim in &claims.ports {
            take_one(&mut self.ports, |(port, holder)| port == claim && holder == replica);
        }
    }
}

fn take_one<T>(list: &mut Vec<T>, is_it: impl Fn(&T) -> bool) {
    if let Some(place) = list.iter().position(is_it) {
        list.swap_remove(place);
    }
}

impl Ledger {
    /// Counts what changed up to `state`. Returns the deployments of which any instance did.
    pub(crate) fn follow(&mut self, state: &State) -> BTreeSet<DeploymentName> {
        let before = std::mem::replace(&mut self.state, state.clone());
        let mut deployments = BTreeSet::new();
        for (old, new) in state.instances_since(&before) {
            deployments.extend(new.or(old).map(|changed| changed.deployment.clone()));
            if let (Some(old), Some(new)) = (old, new)
                && place_of(old) == place_of(new)
            {
                continue;
            }
            if let Some(old) = old {
                self.forget(old);
            }
            if let Some(new) = new {
                self.count(state, new);
            }
            if let Some(changed) = new.or(old) {
                self.note_replacement(&changed.id.replica);
            }
        }

        deployments
    }

    pub(crate) fn has_replacements(&self) -> bool {
        !self.replacements.is_empty()
    }

    pub(crate) fn is_being_replaced(&self, replica: &ReplicaId) -> bool {
        self.replacements.contains(replica)
    }

    fn note_replacement(&mut self, replica: &ReplicaId) {
        if self.state.instances_of(replica).filter(|it| it.desired == Desired::Run).count() > 1 {
            self.replacements.insert(replica.clone());
        } else {
            self.replacements.remove(replica);
        }
    }

    /// The resources that are taken on a node; `None` if it never ran anything.
    pub(crate) fn on(&self, node: &NodeId) -> Option<&Carried> {
        self.by_node.get(node)
    }

    /// Local volumes that instances have or will make, by name and node.
    pub(crate) fn volumes(&self) -> impl Iterator<Item = &(String, NodeId)> {
        self.volumes.keys()
    }

    fn count(&mut self, state: &State, instance: &Instance) {
        let key = claims_of(instance);
        if !self.claims.contains_key(&key) {
            let Some(weight) = Weight::of(state, instance) else { return };
            self.claims.insert(key.clone(), (Claims::of(&weight), 0));
        }
        let Some((claims, n_counted)) = self.claims.get_mut(&key) else { return };
        *n_counted += 1;
        for name in claims.volumes(&instance.slot) {
            *self.volumes.entry((name, instance.node.clone())).or_default() += 1;
        }
        let carried = self.by_node.entry(instance.node.clone()).or_default();
        carried.add(claims, &instance.id.replica, instance.desired == Desired::Run);
    }

    fn forget(&mut self, instance: &Instance) {
        let key = claims_of(instance);
        let Some((claims, n_counted)) = self.claims.get_mut(&key) else { return };
        if let Some(carried) = self.by_node.get_mut(&instance.node) {
            carried.remove(claims, &instance.id.replica, instance.desired == Desired::Run);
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

fn claims_of(instance: &Instance) -> (DeploymentName, Revision, ServiceName) {
    (instance.deployment.clone(), instance.revision, instance.service.clone())
}

/// All that an instance is counted by.
fn place_of(instance: &Instance) -> (&NodeId, Revision, Desired) {
    (&instance.node, instance.revision, instance.desired)
}

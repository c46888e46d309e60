//! Compares two states, so that a watcher can skip the work for what is unchanged.

use crate::{State, last_apply_at};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use jaco_model::entity::{Instance, Scope};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{DeploymentName, NodeId};
use std::sync::Arc;

impl State {
    /// Returns true if the inputs of mesh, firewall, DNS and ingress are unchanged. Compares pointers
    /// only, so it may report a change where there is none.
    pub fn has_same_network(&self, other: &State) -> bool {
        self.ipam() == other.ipam()
            && self.nodes.ptr_eq(&other.nodes)
            && self.instances.ptr_eq(&other.instances)
            && self.revisions.ptr_eq(&other.revisions)
            && self.scopes.ptr_eq(&other.scopes)
            && self.blocks.ptr_eq(&other.blocks)
            // These tell whether a service without a ready replica is expected back.
            && self.deployments.ptr_eq(&other.deployments)
            && self.replicas.ptr_eq(&other.replicas)
            && self.rollouts.ptr_eq(&other.rollouts)
            && self.data_operations.ptr_eq(&other.data_operations)
            && self.standbys.ptr_eq(&other.standbys)
    }

    /// Returns true if the ACME entities and the deployments are unchanged. Compares pointers only,
    /// like [`State::has_same_network`].
    pub fn has_same_certificates(&self, other: &State) -> bool {
        self.deployments.ptr_eq(&other.deployments)
            && self.revisions.ptr_eq(&other.revisions)
            && self.acme_accounts.ptr_eq(&other.acme_accounts)
            && self.acme_directories.ptr_eq(&other.acme_directories)
            && self.acme_orders.ptr_eq(&other.acme_orders)
            && self.challenge_tokens.ptr_eq(&other.challenge_tokens)
            && self.certificates.ptr_eq(&other.certificates)
            && self.exposed_certificates.ptr_eq(&other.exposed_certificates)
            && self.rekeys.ptr_eq(&other.rekeys)
            // An apply that changes nothing still triggers a new preflight.
            && (self.requests.ptr_eq(&other.requests)
                || last_apply_at(self) == last_apply_at(other))
    }

    /// Returns true if the inputs of all queries about the entry are unchanged. Compares pointers, so
    /// it may report a change where there is none.
    pub fn has_same_entry(&self, other: &State) -> bool {
        self.entry_settings == other.entry_settings
            && self.entries.ptr_eq(&other.entries)
            && self.entry_nodes.ptr_eq(&other.entry_nodes)
            && self.nodes.ptr_eq(&other.nodes)
    }

    /// Returns (old, new) for each instance that differs from `before`. Subtrees that both states
    /// share are skipped.
    pub fn instances_since<'a>(
        &'a self,
        before: &'a State,
    ) -> impl Iterator<Item = (Option<&'a Arc<Instance>>, Option<&'a Arc<Instance>>)> + use<'a>
    {
        before.instances.diff(&self.instances).map(|item| match item {
            DiffItem::Add(_, new) => (None, Some(new)),
            DiffItem::Update { old: (_, old), new: (_, new) } => (Some(old), Some(new)),
            DiffItem::Remove(_, old) => (Some(old), None),
        })
    }

    /// Returns true if the nodes and their blocks are unchanged. Compares pointers only, so it may
    /// report a change where there is none.
    pub fn has_same_addresses(&self, other: &State) -> bool {
        self.nodes.ptr_eq(&other.nodes)
            && self.blocks.ptr_eq(&other.blocks)
            && self.ipam() == other.ipam()
    }

    /// Returns true if the networks on `node`, and their containers on all nodes, are unchanged.
    /// The cost is proportional to the difference. It may report a change where there is none.
    pub fn has_same_neighbours(&self, before: &State, node: &NodeId) -> bool {
        let is_local =
            |scope: &Scope| self.block(scope, node).or(before.block(scope, node)).is_some();
        let is_neighbour = |instance: &Arc<Instance>| {
            let shares = |spec: &DeploymentSpec| {
                spec.networks.keys().any(|key| is_local(&spec.scope_of(key)))
            };
            instance.node == *node || self.specs_of(instance).is_none_or(|(spec, _)| shares(spec))
        };
        let mut scopes = before.blocks.diff(&self.blocks).map(|item| match item {
            DiffItem::Add(key, _)
            | DiffItem::Remove(key, _)
            | DiffItem::Update { new: (key, _), .. } => &key.0,
        });
        self.ipam() == before.ipam()
            && self.nodes.ptr_eq(&before.nodes)
            && self.revisions.ptr_eq(&before.revisions)
            && self.scopes.ptr_eq(&before.scopes)
            && !scopes.any(is_local)
            && !self.instances_since(before).filter_map(|(old, new)| new.or(old)).any(is_neighbour)
    }

    /// Returns true if the records that tell a planned stop, apart from instances and nodes, are
    /// unchanged for the deployments with a network on `node`. The cost is proportional to the difference.
    pub fn has_same_stops_near(&self, before: &State, node: &NodeId) -> bool {
        let is_near = |name: &DeploymentName| {
            self.current(name).is_none_or(|record| {
                let mut scopes = record.spec.networks.keys().map(|key| record.spec.scope_of(key));
                scopes.any(|scope| self.block(&scope, node).is_some())
            })
        };
        let deployments = changed(&before.deployments, &self.deployments).map(|(name, _)| name);
        let replicas = changed(&before.replicas, &self.replicas).map(|(_, slot)| &slot.deployment);
        let rollouts = changed(&before.rollouts, &self.rollouts).map(|((name, _), _)| name);
        let operations = changed(&before.data_operations, &self.data_operations)
            .map(|(_, operation)| &operation.group.deployment);
        let standbys = changed(&before.standbys, &self.standbys).map(|(key, _)| &key.deployment);
        !deployments.chain(replicas).chain(rollouts).chain(operations).chain(standbys).any(is_near)
    }
}

/// Returns the entries that were added, changed or removed.
fn changed<'a, K: Ord + Clone, V: PartialEq + Clone>(
    before: &'a OrdMap<K, V>,
    after: &'a OrdMap<K, V>,
) -> impl Iterator<Item = (&'a K, &'a V)> {
    before.diff(after).map(|item| match item {
        DiffItem::Add(key, value)
        | DiffItem::Remove(key, value)
        | DiffItem::Update { new: (key, value), .. } => (key, value),
    })
}

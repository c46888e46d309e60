//! Compares two states, so that a watcher can skip the work for what is unchanged.

use crate::{State, last_apply_at};
use imbl::ordmap::DiffItem;
use jaco_model::NodeId;
use jaco_model::entity::{Instance, Scope};
use jaco_model::spec::DeploymentSpec;
use std::sync::Arc;

impl State {
    /// Returns true if the inputs of mesh, firewall and DNS are unchanged. Compares pointers only,
    /// so it may report a change where there is none.
    pub fn has_same_network(&self, other: &State) -> bool {
        self.ipam() == other.ipam()
            && self.nodes.ptr_eq(&other.nodes)
            && self.instances.ptr_eq(&other.instances)
            && self.revisions.ptr_eq(&other.revisions)
            && self.scopes.ptr_eq(&other.scopes)
            && self.blocks.ptr_eq(&other.blocks)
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
}

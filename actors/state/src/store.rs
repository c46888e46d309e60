//! Entity storage: every write updates the map, its indexes and the state hash together.

use crate::free_blocks::FreeBlocks;
use crate::record::{AuditLine, RequestRecord};
use crate::state_hash::DigestSum;
use crate::{ServiceKey, State};
use imbl::{OrdMap, OrdSet};
use ipnet::Ipv4Net;
use jaco_model::entity::{
    Block, ClusterMeta, Deployment, Instance, JoinToken, Node, Quarantine, Replica, RevisionRecord,
    Rollout, Scope, ScopeRecord, Slot, SlotAddress, Tombstone, Volume,
};
use jaco_model::{DeploymentName, Generation, InstanceId, NodeId, ReplicaId, RequestId, Revision};
use serde::Serialize;
use std::sync::Arc;

/// Tag of the cluster metadata in the state hash.
pub(crate) const CLUSTER_TAG: u8 = 1;
/// Tag of replica counters in the state hash.
pub(crate) const COUNTER_TAG: u8 = 2;
/// Tag of generation floors in the state hash.
pub(crate) const FLOOR_TAG: u8 = 3;

mod acme;
mod resource;

/// A record that the state stores in a map, under a key derived from the record.
pub(crate) trait Entity: Serialize + PartialEq + Clone {
    /// Identifies the type in the state hash. Must be unique and must never change.
    const TAG: u8;
    type Key: Ord + Clone;

    fn key(&self) -> Self::Key;
    /// Returns the map that stores this type.
    fn map(state: &mut State) -> &mut OrdMap<Self::Key, Arc<Self>>;
    /// Adds the entity to its secondary indexes.
    fn index(&self, _state: &mut State) {}
    /// Removes the entity from its secondary indexes.
    fn unindex(&self, _state: &mut State) {}
}

impl State {
    /// Inserts or replaces an entity. Returns true if the state changed.
    pub(crate) fn put<E: Entity>(&mut self, entity: E) -> bool {
        let key = entity.key();
        if let Some(old) = E::map(self).get(&key).cloned() {
            if *old == entity {
                // Leave the map untouched, because readers detect changes by pointer equality.
                return false;
            }
            self.untrack(old.as_ref());
        }
        self.sum.add(DigestSum::of(E::TAG, &entity));
        entity.index(self);
        E::map(self).insert(key, Arc::new(entity));
        true
    }

    /// Removes one entity and returns it.
    pub(crate) fn take<E: Entity>(&mut self, key: &E::Key) -> Option<Arc<E>> {
        let old = E::map(self).remove(key)?;
        self.untrack(old.as_ref());
        Some(old)
    }

    fn untrack<E: Entity>(&mut self, old: &E) {
        self.sum.subtract(DigestSum::of(E::TAG, old));
        old.unindex(self);
    }

    /// Stores the cluster metadata.
    pub(crate) fn put_cluster(&mut self, cluster: ClusterMeta) {
        if let Some(old) = &self.cluster {
            self.sum.subtract(DigestSum::of(CLUSTER_TAG, old));
        }
        self.sum.add(DigestSum::of(CLUSTER_TAG, &cluster));
        let is_same_ipam = self.cluster.as_ref().is_some_and(|old| old.ipam == cluster.ipam);
        self.cluster = Some(Arc::new(cluster));
        if !is_same_ipam {
            self.free_blocks = self.recomputed_free_blocks();
        }
    }

    /// Recomputes the free blocks from all allocations. Empty without an IPAM configuration.
    pub(crate) fn recomputed_free_blocks(&self) -> FreeBlocks {
        let Some(ipam) = self.cluster.as_ref().and_then(|cluster| cluster.ipam) else {
            return FreeBlocks::default();
        };
        let mut free_blocks = FreeBlocks::of(ipam.pool);
        free_blocks.take(ipam.mesh_range());
        for net in self.taken_ranges() {
            free_blocks.take(net);
        }
        free_blocks
    }

    /// Returns all blocks, slot addresses and quarantined ranges.
    pub(crate) fn taken_ranges(&self) -> impl Iterator<Item = Ipv4Net> {
        let blocks = self.blocks.values().map(|block| block.net);
        let slots = self.slot_addresses.values().map(|slot| slot.address.into());
        blocks.chain(slots).chain(self.quarantine.keys().copied())
    }

    /// Writes the next replica index of a service.
    pub(crate) fn put_counter(&mut self, key: ServiceKey, next: u32) {
        let old = self.counters.insert(key.clone(), next);
        if let Some(old) = old {
            self.sum.subtract(DigestSum::of(COUNTER_TAG, &(&key, old)));
        }
        self.sum.add(DigestSum::of(COUNTER_TAG, &(&key, next)));
    }

    /// Removes a deployment's counters and generation floors. It must have no containers left.
    pub(crate) fn remove_counters(&mut self, name: &DeploymentName) {
        let is_of_deployment = |key: &&ServiceKey| key.0 == *name;
        let counters: Vec<_> = self.counters.keys().filter(is_of_deployment).cloned().collect();
        for key in counters {
            if let Some(old) = self.counters.remove(&key) {
                self.sum.subtract(DigestSum::of(COUNTER_TAG, &(&key, old)));
            }
        }
        let floors: Vec<_> = self.floors.keys().filter(is_of_deployment).cloned().collect();
        for key in floors {
            if let Some(old) = self.floors.remove(&key) {
                self.sum.subtract(DigestSum::of(FLOOR_TAG, &(&key, old)));
            }
        }
    }

    /// Raises the highest generation among removed slots of a service.
    pub(crate) fn raise_floor(&mut self, key: ServiceKey, generation: Generation) {
        let old = self.floors.get(&key).copied();
        if old.is_some_and(|old| old >= generation) {
            return;
        }
        if let Some(old) = old {
            self.sum.subtract(DigestSum::of(FLOOR_TAG, &(&key, old)));
        }
        self.sum.add(DigestSum::of(FLOOR_TAG, &(&key, generation)));
        self.floors.insert(key, generation);
    }
}

/// Adds a value to a multimap.
fn index_insert<K: Ord + Clone, V: Ord + Clone>(
    index: &mut OrdMap<K, OrdSet<V>>,
    key: K,
    value: V,
) {
    index.entry(key).or_default().insert(value);
}

/// Removes a value from a multimap, and the key with its last value.
fn index_remove<K: Ord + Clone, V: Ord + Clone>(
    index: &mut OrdMap<K, OrdSet<V>>,
    key: &K,
    value: &V,
) {
    let Some(values) = index.get_mut(key) else { return };
    values.remove(value);
    if values.is_empty() {
        index.remove(key);
    }
}

impl Entity for Node {
    const TAG: u8 = 16;
    type Key = NodeId;

    fn key(&self) -> NodeId {
        self.id.clone()
    }
    fn map(state: &mut State) -> &mut OrdMap<NodeId, Arc<Node>> {
        &mut state.nodes
    }
}

impl Entity for Tombstone {
    const TAG: u8 = 25;
    type Key = u64;

    fn key(&self) -> u64 {
        self.raft_id
    }
    fn map(state: &mut State) -> &mut OrdMap<u64, Arc<Tombstone>> {
        &mut state.tombstones
    }
}

impl Entity for JoinToken {
    const TAG: u8 = 26;
    type Key = String;

    fn key(&self) -> String {
        self.secret_hash.clone()
    }
    fn map(state: &mut State) -> &mut OrdMap<String, Arc<JoinToken>> {
        &mut state.join_tokens
    }
}

impl Entity for Deployment {
    const TAG: u8 = 17;
    type Key = DeploymentName;

    fn key(&self) -> DeploymentName {
        self.name.clone()
    }
    fn map(state: &mut State) -> &mut OrdMap<DeploymentName, Arc<Deployment>> {
        &mut state.deployments
    }
}

impl Entity for RevisionRecord {
    const TAG: u8 = 18;
    type Key = (DeploymentName, Revision);

    fn key(&self) -> (DeploymentName, Revision) {
        (self.spec.name.clone(), self.number)
    }
    fn map(state: &mut State) -> &mut OrdMap<(DeploymentName, Revision), Arc<RevisionRecord>> {
        &mut state.revisions
    }
}

impl Entity for Replica {
    const TAG: u8 = 19;
    type Key = ReplicaId;

    fn key(&self) -> ReplicaId {
        self.id.clone()
    }
    fn map(state: &mut State) -> &mut OrdMap<ReplicaId, Arc<Replica>> {
        &mut state.replicas
    }
    fn index(&self, state: &mut State) {
        let key = (self.deployment.clone(), self.service.clone());
        index_insert(&mut state.replicas_by_service, key, self.id.clone());
    }
    fn unindex(&self, state: &mut State) {
        let key = (self.deployment.clone(), self.service.clone());
        index_remove(&mut state.replicas_by_service, &key, &self.id);
    }
}

impl Entity for Instance {
    const TAG: u8 = 20;
    type Key = InstanceId;

    fn key(&self) -> InstanceId {
        self.id.clone()
    }
    fn map(state: &mut State) -> &mut OrdMap<InstanceId, Arc<Instance>> {
        &mut state.instances
    }
    fn index(&self, state: &mut State) {
        index_insert(&mut state.instances_by_node, self.node.clone(), self.id.clone());
        let revision = (self.deployment.clone(), self.revision);
        index_insert(&mut state.instances_by_revision, revision, self.id.clone());
    }
    fn unindex(&self, state: &mut State) {
        index_remove(&mut state.instances_by_node, &self.node, &self.id);
        let revision = (self.deployment.clone(), self.revision);
        index_remove(&mut state.instances_by_revision, &revision, &self.id);
    }
}

impl Entity for Rollout {
    const TAG: u8 = 21;
    type Key = ServiceKey;

    fn key(&self) -> ServiceKey {
        (self.deployment.clone(), self.service.clone())
    }
    fn map(state: &mut State) -> &mut OrdMap<ServiceKey, Arc<Rollout>> {
        &mut state.rollouts
    }
}

impl Entity for Volume {
    const TAG: u8 = 22;
    type Key = (String, NodeId);

    fn key(&self) -> (String, NodeId) {
        (self.name.clone(), self.node.clone())
    }
    fn map(state: &mut State) -> &mut OrdMap<(String, NodeId), Arc<Volume>> {
        &mut state.volumes
    }
    fn index(&self, state: &mut State) {
        if self.removing {
            index_insert(&mut state.removals_by_node, self.node.clone(), self.name.clone());
        }
    }
    fn unindex(&self, state: &mut State) {
        index_remove(&mut state.removals_by_node, &self.node, &self.name);
    }
}

impl Entity for ScopeRecord {
    const TAG: u8 = 27;
    type Key = Scope;

    fn key(&self) -> Scope {
        self.scope.clone()
    }
    fn map(state: &mut State) -> &mut OrdMap<Scope, Arc<ScopeRecord>> {
        &mut state.scopes
    }
}

impl Entity for Block {
    const TAG: u8 = 28;
    type Key = (Scope, NodeId);

    fn key(&self) -> (Scope, NodeId) {
        (self.scope.clone(), self.node.clone())
    }
    fn map(state: &mut State) -> &mut OrdMap<(Scope, NodeId), Arc<Block>> {
        &mut state.blocks
    }
    fn index(&self, state: &mut State) {
        index_insert(&mut state.blocks_by_node, self.node.clone(), self.scope.clone());
        if let Some(since) = self.idle_since {
            state.blocks_by_idle.insert((since, self.scope.clone(), self.node.clone()));
        }
        state.free_blocks.take(self.net);
    }
    fn unindex(&self, state: &mut State) {
        index_remove(&mut state.blocks_by_node, &self.node, &self.scope);
        if let Some(since) = self.idle_since {
            state.blocks_by_idle.remove(&(since, self.scope.clone(), self.node.clone()));
        }
        state.free_blocks.release(self.net);
    }
}

impl Entity for SlotAddress {
    const TAG: u8 = 35;
    type Key = (ServiceKey, Scope, Slot);

    fn key(&self) -> Self::Key {
        ((self.deployment.clone(), self.service.clone()), self.scope.clone(), self.slot.clone())
    }
    fn map(state: &mut State) -> &mut OrdMap<Self::Key, Arc<SlotAddress>> {
        &mut state.slot_addresses
    }
    fn index(&self, state: &mut State) {
        state.free_blocks.take(self.address.into());
    }
    fn unindex(&self, state: &mut State) {
        state.free_blocks.release(self.address.into());
    }
}

impl Entity for Quarantine {
    const TAG: u8 = 29;
    type Key = Ipv4Net;

    fn key(&self) -> Ipv4Net {
        self.net
    }
    fn map(state: &mut State) -> &mut OrdMap<Ipv4Net, Arc<Quarantine>> {
        &mut state.quarantine
    }
    fn index(&self, state: &mut State) {
        state.free_blocks.take(self.net);
    }
    fn unindex(&self, state: &mut State) {
        state.free_blocks.release(self.net);
    }
}

impl Entity for RequestRecord {
    const TAG: u8 = 23;
    type Key = RequestId;

    fn key(&self) -> RequestId {
        self.id
    }
    fn map(state: &mut State) -> &mut OrdMap<RequestId, Arc<RequestRecord>> {
        &mut state.requests
    }
    fn index(&self, state: &mut State) {
        state.requests_by_age.insert((self.at, self.id));
        if self.is_apply() {
            state.applies_by_age.insert((self.at, self.id));
        }
    }
    fn unindex(&self, state: &mut State) {
        state.requests_by_age.remove(&(self.at, self.id));
        state.applies_by_age.remove(&(self.at, self.id));
    }
}

impl Entity for AuditLine {
    const TAG: u8 = 24;
    type Key = u64;

    fn key(&self) -> u64 {
        self.number
    }
    fn map(state: &mut State) -> &mut OrdMap<u64, Arc<AuditLine>> {
        &mut state.audit
    }
    fn index(&self, state: &mut State) {
        state.audit_bytes += self.size();
    }
    fn unindex(&self, state: &mut State) {
        state.audit_bytes -= self.size();
    }
}

//! Entity storage: every write updates the map, its indexes and the state hash together.

use crate::State;
use crate::apply::replay;
use crate::free_blocks::FreeBlocks;
use crate::snapshot::{Section, SnapshotError};
use crate::state_hash::{CLUSTER_TAG, DigestSum};
use imbl::{OrdMap, OrdSet};
use ipnet::Ipv4Net;
use jaco_codec::Json;
use jaco_model::WallMs;
use jaco_model::entity::ClusterMeta;
use jaco_model::error::Facts;
use std::sync::Arc;

pub(crate) type Visit<'a> = &'a mut dyn FnMut(&mut WallMs);

/// The place of a type in the state. The list in `entities` implements it.
pub(crate) trait Stored: Json + PartialEq + Clone + 'static {
    /// Identifies the type in the state hash. Must be unique and must never change.
    const TAG: u8;
    type Key: Ord + Clone;

    fn key(&self) -> Self::Key;
    fn map(state: &State) -> &OrdMap<Self::Key, Arc<Self>>;
    fn map_mut(state: &mut State) -> &mut OrdMap<Self::Key, Arc<Self>>;
}

/// A record that the state stores in a map, under a key derived from the record.
pub(crate) trait Entity: Stored {
    /// The details of its faults that the state hash has, because rules read them.
    const FACTS: Facts = Facts::CodeOnly;

    /// Returns the entity's part of the state hash at a feature level.
    fn digest(&self, level: u32) -> DigestSum {
        DigestSum::of_entity(self, level)
    }
    /// Calls `visit` on each timestamp from the cluster's or a node's clock, so that it follows a
    /// clock that is set back.
    fn visit_times(&mut self, _visit: Visit<'_>) {}
    /// Adds the entity to its secondary indexes.
    fn index(&self, _state: &mut State) {}
    /// Removes the entity from its secondary indexes.
    fn unindex(&self, _state: &mut State) {}
}

/// The operations on all entities of one type, for code that visits every type.
pub(crate) struct Table {
    /// The name of the type's section in a snapshot.
    pub(crate) section: &'static str,
    /// The first snapshot format that has the section.
    pub(crate) since: u32,
    pub(crate) digest: fn(&State) -> DigestSum,
    pub(crate) write: fn(&State, &'static str) -> Section,
    pub(crate) read: fn(&mut State, &Section) -> Result<(), SnapshotError>,
    pub(crate) visit_times: fn(&mut State, Visit<'_>),
    #[cfg(test)]
    pub(crate) tag: u8,
}

impl Table {
    pub(crate) const fn of<E: Entity>(section: &'static str, since: u32) -> Table {
        Table {
            section,
            since,
            digest: |state| {
                E::map(state).values().map(|entity| entity.digest(state.feature_level())).sum()
            },
            write: |state, name| Section::encode(name, E::map(state).values().map(Arc::as_ref)),
            read: |state, section| {
                for entity in section.decode::<E>()? {
                    state.put_unchanged(entity);
                }
                Ok(())
            },
            visit_times: |state, visit| {
                for entity in E::map(state).clone().values() {
                    let mut entity = entity.as_ref().clone();
                    entity.visit_times(visit);
                    state.put(entity);
                }
            },
            #[cfg(test)]
            tag: E::TAG,
        }
    }
}

impl State {
    /// Inserts or replaces an entity. Returns true if the state changed.
    pub(crate) fn put<E: Entity>(&mut self, entity: E) -> bool {
        let Some(entity) = replay::as_stored(entity, self.feature_level()) else { return false };
        self.put_unchanged(entity)
    }

    /// Like [`State::put`], for an entity that has the form of the feature level already.
    fn put_unchanged<E: Entity>(&mut self, entity: E) -> bool {
        let key = entity.key();
        if let Some(old) = E::map(self).get(&key).cloned() {
            if *old == entity {
                // Leave the map untouched, because readers detect changes by pointer equality.
                return false;
            }
            self.untrack(old.as_ref());
        }
        self.sum.add(entity.digest(self.feature_level()));
        entity.index(self);
        E::map_mut(self).insert(key, Arc::new(entity));
        true
    }

    /// Removes one entity and returns it.
    pub(crate) fn take<E: Entity>(&mut self, key: &E::Key) -> Option<Arc<E>> {
        let old = E::map_mut(self).remove(key)?;
        self.untrack(old.as_ref());
        Some(old)
    }

    fn untrack<E: Entity>(&mut self, old: &E) {
        self.sum.subtract(old.digest(self.feature_level()));
        old.unindex(self);
    }

    /// Stores the cluster metadata.
    pub(crate) fn put_cluster(&mut self, cluster: ClusterMeta) {
        if let Some(old) = &self.cluster {
            self.sum.subtract(DigestSum::of(CLUSTER_TAG, old.as_ref()));
        }
        self.sum.add(DigestSum::of(CLUSTER_TAG, &cluster));
        let is_same_ipam = self.cluster.as_ref().is_some_and(|old| old.ipam == cluster.ipam);
        let is_same_level = self.feature_level() == cluster.feature_level;
        let has_new_settings =
            self.cluster.as_ref().is_none_or(|old| old.settings != cluster.settings);
        if has_new_settings {
            self.dashboard = crate::rules::traffic::dashboard::spec_of(&cluster.settings);
            self.entry_settings =
                crate::rules::traffic::entry_settings::entry_settings_of(&cluster);
        }
        self.cluster = Some(Arc::new(cluster));
        if !is_same_level {
            // Digests depend on the level, and a member that restores a snapshot knows only the
            // current one.
            self.sum = self.recomputed_sum();
        }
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
}

/// Adds a value to a multimap.
pub(crate) fn index_insert<K: Ord + Clone, V: Ord + Clone>(
    index: &mut OrdMap<K, OrdSet<V>>,
    key: K,
    value: V,
) {
    index.entry(key).or_default().insert(value);
}

/// Removes a value from a multimap, and the key with its last value.
pub(crate) fn index_remove<K: Ord + Clone, V: Ord + Clone>(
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

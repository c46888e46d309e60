//! The state hash: an incremental multiset hash (a sum of BLAKE3 digests) over all entities.
//!
//! Each entity is hashed separately with a type tag. A write subtracts the old digest and adds the
//! new one, so its cost is independent of the size of the state, and the order of writes does not
//! matter. The hash detects divergence caused by bugs; it does not resist forged entities.

use crate::State;
use crate::store::{self, Entity};
use serde::Serialize;

/// A sum of digests in four wrapping 64-bit lanes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DigestSum([u64; 4]);

impl DigestSum {
    /// Hashes one value with its type tag.
    pub(crate) fn of(tag: u8, value: &impl Serialize) -> DigestSum {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&[tag]);
        hasher.update(&canonical(value));
        let bytes = hasher.finalize();
        let mut lanes = [0; 4];
        for (lane, chunk) in lanes.iter_mut().zip(bytes.as_bytes().chunks_exact(8)) {
            *lane = chunk.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
        }
        DigestSum(lanes)
    }

    pub(crate) fn add(&mut self, other: DigestSum) {
        for (lane, value) in self.0.iter_mut().zip(other.0) {
            *lane = lane.wrapping_add(value);
        }
    }

    pub(crate) fn subtract(&mut self, other: DigestSum) {
        for (lane, value) in self.0.iter_mut().zip(other.0) {
            *lane = lane.wrapping_sub(value);
        }
    }
}

/// Returns the canonical encoding: JSON with fields in declaration order and maps in key order.
pub(crate) fn canonical(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("entities have text keys and no failing serialiser")
}

impl State {
    /// Returns the hash of the replicated state. It is equal on all nodes at the same log index.
    pub fn hash(&self) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new();
        hasher.update(b"jaco state 1");
        hasher.update(&self.applied_index.to_be_bytes());
        for lane in self.sum.0 {
            hasher.update(&lane.to_be_bytes());
        }
        *hasher.finalize().as_bytes()
    }

    /// Recomputes the sum from all entities.
    pub(crate) fn recomputed_sum(&self) -> DigestSum {
        let mut sum = DigestSum::default();
        if let Some(cluster) = &self.cluster {
            sum.add(DigestSum::of(store::CLUSTER_TAG, cluster));
        }
        add_all(&mut sum, self.nodes.values());
        add_all(&mut sum, self.tombstones.values());
        add_all(&mut sum, self.join_tokens.values());
        add_all(&mut sum, self.deployments.values());
        add_all(&mut sum, self.revisions.values());
        add_all(&mut sum, self.replicas.values());
        add_all(&mut sum, self.instances.values());
        add_all(&mut sum, self.rollouts.values());
        add_all(&mut sum, self.volumes.values());
        add_all(&mut sum, self.scopes.values());
        add_all(&mut sum, self.blocks.values());
        add_all(&mut sum, self.slot_addresses.values());
        add_all(&mut sum, self.keyrings.values());
        add_all(&mut sum, self.objects.values());
        add_all(&mut sum, self.cluster_networks.values());
        add_all(&mut sum, self.images.values());
        add_all(&mut sum, self.credentials.values());
        add_all(&mut sum, self.quarantine.values());
        add_all(&mut sum, self.acme_accounts.values());
        add_all(&mut sum, self.acme_directories.values());
        add_all(&mut sum, self.acme_orders.values());
        add_all(&mut sum, self.challenge_tokens.values());
        add_all(&mut sum, self.certificates.values());
        add_all(&mut sum, self.requests.values());
        add_all(&mut sum, self.audit.values());
        for counter in &self.counters {
            sum.add(DigestSum::of(store::COUNTER_TAG, &counter));
        }
        for floor in &self.floors {
            sum.add(DigestSum::of(store::FLOOR_TAG, &floor));
        }
        sum
    }
}

fn add_all<'a, E: Entity + 'a>(
    sum: &mut DigestSum,
    entities: impl Iterator<Item = &'a std::sync::Arc<E>>,
) {
    for entity in entities {
        sum.add(DigestSum::of(E::TAG, entity.as_ref()));
    }
}

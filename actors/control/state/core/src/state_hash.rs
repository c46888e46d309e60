//! The state hash: an incremental multiset hash (a sum of BLAKE3 digests) over all entities.
//!
//! Each entity is hashed separately with a type tag. A write subtracts the old digest and adds the
//! new one, so its cost is independent of the size of the state, and the order of writes does not
//! matter. The hash detects divergence caused by bugs; it does not resist forged entities.

use crate::State;
use crate::apply::replay;
use crate::entities::TABLES;
use crate::store::Entity;
use jaco_codec::Json;
use jaco_model::Fault;
use jaco_model::error::Facts;
use serde::Serialize;

/// Tag of the cluster metadata. The tags of entities are in their list.
pub(crate) const CLUSTER_TAG: u8 = 1;

/// A sum of digests in four wrapping 64-bit lanes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DigestSum([u64; 4]);

impl DigestSum {
    /// Hashes one value with its type tag.
    pub(crate) fn of(tag: u8, value: &impl Json) -> DigestSum {
        DigestSum::of_json(tag, &value.to_json())
    }

    /// Hashes the canonical encoding of one value with its type tag.
    pub(crate) fn of_json(tag: u8, json: &[u8]) -> DigestSum {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&[tag]);
        hasher.update(json);
        let bytes = hasher.finalize();
        let mut lanes = [0; 4];
        for (lane, chunk) in lanes.iter_mut().zip(bytes.as_bytes().as_chunks().0) {
            *lane = u64::from_be_bytes(*chunk);
        }
        DigestSum(lanes)
    }

    /// Hashes an entity that contains errors. `forget` applies [`forget_text`] or [`keep_facts`]
    /// to each of them.
    pub(crate) fn with_errors<E: Entity>(
        entity: &E,
        level: u32,
        forget: impl FnOnce(&mut E),
    ) -> DigestSum {
        if level < replay::HASHED_ERROR_CODES {
            return DigestSum::of(E::TAG, entity);
        }
        let mut entity = entity.clone();
        forget(&mut entity);
        DigestSum::of(E::TAG, &entity)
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

impl std::iter::Sum for DigestSum {
    fn sum<I: Iterator<Item = DigestSum>>(digests: I) -> DigestSum {
        let mut sum = DigestSum::default();
        digests.for_each(|digest| sum.add(digest));
        sum
    }
}

/// Reduces an error to its code. The details go too, because hints are sentences.
pub(crate) fn forget_text(fault: &mut Fault) {
    *fault = Fault::new(fault.code, "");
}

/// Returns the function that reduces an error by whose details the state decides.
pub(crate) fn keep_facts(facts: Facts, level: u32) -> impl Fn(&mut Fault) {
    move |fault| {
        if level >= replay::TYPED_FAULTS {
            facts.reduce(fault);
        } else {
            forget_text(fault);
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
        let cluster =
            self.cluster.iter().map(|cluster| DigestSum::of(CLUSTER_TAG, cluster.as_ref()));
        cluster.chain(TABLES.iter().map(|table| (table.digest)(self))).sum()
    }
}

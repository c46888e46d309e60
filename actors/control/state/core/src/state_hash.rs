//! The state hash: an incremental multiset hash (a sum of BLAKE3 digests) over all entities.
//!
//! Each entity is hashed separately with a type tag. A write subtracts the old digest and adds the
//! new one, so its cost is independent of the size of the state, and the order of writes does not
//! matter. The hash detects divergence caused by bugs; it does not resist forged entities.
//!
//! The hash has no sentence that the state machine composes, so versions may differ in their words
//! (ADR 0133).

use crate::State;
use crate::apply::replay;
use crate::entities::TABLES;
use crate::store::Entity;
use jaco_codec::Json;
use jaco_model::error::Facts;
use jaco_model::level::STORED_CODES;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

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

    /// Hashes an entity without the words of its faults.
    pub(crate) fn of_entity<E: Entity>(entity: &E, level: u32) -> DigestSum {
        if level < STORED_CODES {
            return DigestSum::of(E::TAG, &replay::as_hashed(entity.clone(), level));
        }
        DigestSum::of_json(E::TAG, &reduce_faults(&entity.to_json(), E::FACTS))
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

/// The JSON of a [`jaco_model::Fault`]. The code stays a text, because a user's labels may have this
/// shape too, and their digest must not depend on the codes that a version has.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct EncodedFault {
    code: String,
    message: String,
    #[serde(default)]
    details: BTreeMap<String, String>,
}

impl EncodedFault {
    /// These bytes occur in no string, because quotes are escaped there.
    const START: &str = r#"{"code":""#;

    /// Returns the fault with which `json` begins, and the length of its encoding.
    fn leading(json: &[u8]) -> Option<(EncodedFault, usize)> {
        let mut values = serde_json::Deserializer::from_slice(json).into_iter::<EncodedFault>();
        let fault = values.next()?.ok()?;
        Some((fault, values.byte_offset()))
    }
}

/// Reduces each fault in a canonical encoding to its code and `facts`. The faults are found by their
/// shape, so that no field can be forgotten.
fn reduce_faults(json: &[u8], facts: Facts) -> Vec<u8> {
    let text = str::from_utf8(json).expect("JSON is UTF-8");
    let mut reduced = Vec::with_capacity(json.len());
    let mut done_until = 0;
    for (start, _) in text.match_indices(EncodedFault::START) {
        // The details of a fault may begin with a code too.
        if start < done_until {
            continue;
        }
        let Some((mut fault, length)) = EncodedFault::leading(&json[start..]) else { continue };
        fault.message.clear();
        fault.details.retain(|key, _| facts.includes(&fault.code, key));
        reduced.extend_from_slice(&json[done_until..start]);
        reduced.extend(canonical(&fault));
        done_until = start + length;
    }
    reduced.extend_from_slice(&json[done_until..]);
    reduced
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

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::{ErrorCode, Fault};

    fn reduced(value: &impl Serialize) -> String {
        String::from_utf8(reduce_faults(&canonical(value), Facts::Rollout)).unwrap()
    }

    #[test]
    fn a_fault_at_any_depth_keeps_only_its_code_and_facts() {
        let plain = Fault::new(ErrorCode::Internal, r#"it said {"code":"x"}"#);
        let detailed = plain.clone().with_service("web").with("hint", "wait");
        let nested = plain.clone().with("code", "unhealthy").with("message", "it is ill");
        let bare = r#"{"code":"internal","message":"","details":{}}"#;
        let of_web = r#"{"code":"internal","message":"","details":{"service":"web"}}"#;
        let expected = format!("[{bare},1,[[{of_web}],{bare}]]");
        assert_eq!(reduced(&(plain, 1, ([detailed], nested))), expected);
    }

    #[test]
    fn other_values_stay_whole() {
        let fewer = BTreeMap::from([("code", "internal")]);
        let more = BTreeMap::from([("code", "internal"), ("message", "hello"), ("name", "web")]);
        let values = (fewer, more, r#"{"code":"internal","message":"hello"}"#);
        assert_eq!(reduced(&values).into_bytes(), canonical(&values));
    }
}

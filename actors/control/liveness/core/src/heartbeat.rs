//! [`Heartbeat`]: the payload of every probe and every reply.
//!
//! The encoding is JSON. Unknown fields are skipped and missing ones get their default, so versions
//! can add fields. Sizes are bounded, because heartbeats come from the network.

use jaco_model::NodeId;
use jaco_model::load::NodeLoad;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum size of an encoded heartbeat in bytes.
const BYTES_MAX: usize = 8 << 10;

/// Maximum number of suspects in one heartbeat.
pub(crate) const SUSPECTS_MAX: usize = 64;

/// The sender's own status and the peers that it cannot reach.
///
/// `checkpoint`, `clock`, `load`, `key`, `defects` and `mesh_failures` are piggybacked for other
/// components; failure detection ignores them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Heartbeat {
    /// The sender's liveness epoch, according to its own state.
    pub epoch: u64,
    /// The sender has stalled or is cut off, so `suspects` is no reason to declare a node down.
    pub impaired: bool,
    /// The sender is about to restart.
    pub pausing: bool,
    /// Peers that failed the sender's last probes; at most 64.
    pub suspects: BTreeSet<NodeId>,
    /// The suspects that have not replied for so long that no stall explains it.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub silent: BTreeSet<NodeId>,
    /// The last log index that the sender has applied.
    pub applied_index: u64,
    /// The log index of the table that the sender's proxy has; set only while that lacks an ACME
    /// token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy_index: Option<u64>,
    /// The sender's state hash, which must equal the receiver's at the same index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub checkpoint: Option<Checkpoint>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock: Option<ClockReading>,
    /// The sender's load; set only for a short time after each sample.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub load: Option<Box<NodeLoad>>,
    /// The digest of the sender's public key; set only until the state lists it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The sender's host is shutting down, including its containers.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub leaving: bool,
    /// The causes of the defects that the sender has found in itself, by the name of the condition.
    /// A later version may send names that this one does not know.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub defects: BTreeMap<String, String>,
    /// The peers with which the sender's probes through the mesh fail.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub mesh_failures: BTreeSet<NodeId>,
}

/// A node's wall clock at the time of sending a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockReading {
    /// Milliseconds since 1970, UTC.
    pub wall_ms: u64,
    /// The reading counts when cluster time is corrected.
    pub votes: bool,
}

/// The hash of a state at one index of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The last log index that the hash covers.
    pub index: u64,
    /// In hex.
    pub hash: String,
}

/// An error while decoding a heartbeat.
#[derive(Debug, thiserror::Error)]
pub enum HeartbeatError {
    #[error("heartbeat is too long: {0} bytes")]
    TooLong(usize),
    #[error("heartbeat has too many suspects: {0}")]
    TooManySuspects(usize),
    #[error("malformed heartbeat")]
    Malformed(#[source] serde_json::Error),
}

impl Heartbeat {
    /// Encodes the heartbeat, dropping services from the load sample until it fits the size limit.
    pub fn encode(&self) -> Vec<u8> {
        let bytes = serde_json::to_vec(self).expect("a heartbeat always serialises to JSON");
        let excess =
            self.load.as_ref().filter(|load| bytes.len() > BYTES_MAX && !load.services.is_empty());
        let Some(mut load) = excess.cloned() else { return bytes };
        // The services with the least load are at the end.
        load.services.truncate(load.services.len() * 3 / 4);
        Heartbeat { load: Some(load), ..self.clone() }.encode()
    }

    /// Decodes a peer's heartbeat.
    ///
    /// # Errors
    /// Fails if the heartbeat is malformed or too large.
    pub fn decode(bytes: &[u8]) -> Result<Heartbeat, HeartbeatError> {
        if bytes.len() > BYTES_MAX {
            return Err(HeartbeatError::TooLong(bytes.len()));
        }
        let heartbeat: Heartbeat =
            serde_json::from_slice(bytes).map_err(HeartbeatError::Malformed)?;
        if heartbeat.suspects.len() > SUSPECTS_MAX {
            return Err(HeartbeatError::TooManySuspects(heartbeat.suspects.len()));
        }
        Ok(heartbeat)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    fn heartbeat(suspects: usize) -> Heartbeat {
        Heartbeat {
            epoch: 3,
            impaired: true,
            pausing: false,
            suspects: (0..suspects).map(|n| NodeId::new(format!("{n:032x}"))).collect(),
            applied_index: 77,
            checkpoint: Some(Checkpoint { index: 1_024, hash: "ab".repeat(32) }),
            clock: Some(ClockReading { wall_ms: 1_767_225_600_000, votes: true }),
            ..Heartbeat::default()
        }
    }

    #[test]
    fn the_largest_heartbeat_survives_a_round_trip() {
        let heartbeat = heartbeat(SUSPECTS_MAX);
        assert_eq!(Heartbeat::decode(&heartbeat.encode()).unwrap(), heartbeat);
    }

    #[test]
    fn a_long_load_sample_loses_its_last_services() {
        let service = |n| (format!("{n:063}").as_str().into(), "web".into(), Default::default());
        let load = NodeLoad { services: (0..500).map(service).collect(), ..NodeLoad::default() };
        let bytes =
            Heartbeat { load: Some(Box::new(load.clone())), ..heartbeat(SUSPECTS_MAX) }.encode();
        let kept = Heartbeat::decode(&bytes).unwrap().load.unwrap().services;
        assert!(kept.len() > 30 && load.services.starts_with(&kept), "{}", kept.len());
    }

    #[test]
    fn too_many_suspects_are_rejected() {
        let bytes = heartbeat(SUSPECTS_MAX + 1).encode();
        assert_matches!(Heartbeat::decode(&bytes), Err(HeartbeatError::TooManySuspects(65)));
        let bytes = heartbeat(1_000).encode();
        assert_matches!(Heartbeat::decode(&bytes), Err(HeartbeatError::TooLong(_)));
    }

    #[test]
    fn unknown_fields_are_skipped_and_missing_ones_are_zero() {
        let read = Heartbeat::decode(br#"{"epoch":2,"from_the_future":[1]}"#).unwrap();
        assert_eq!(read, Heartbeat { epoch: 2, ..Heartbeat::default() });
    }

    #[test]
    fn garbage_is_rejected() {
        for bytes in [&b""[..], b"[]]", b"{\"epoch\":-1}", b"\xff\xfe", b"{\"suspects\":7}"] {
            assert!(
                matches!(Heartbeat::decode(bytes), Err(HeartbeatError::Malformed(_))),
                "{bytes:?}"
            );
        }
    }

    #[test]
    fn the_encoding_is_stable() {
        let text = String::from_utf8(heartbeat(1).encode()).unwrap();
        let expected = concat!(
            r#"{"epoch":3,"impaired":true,"pausing":false,"#,
            r#""suspects":["00000000000000000000000000000000"],"#,
            r#""applied_index":77}"#
        );
        let bare = Heartbeat { checkpoint: None, clock: None, ..heartbeat(1) };
        assert_eq!(String::from_utf8(bare.encode()).unwrap(), expected);
        let with_more = format!(
            concat!(
                r#"{},"checkpoint":{{"index":1024,"hash":"{}"}},"#,
                r#""clock":{{"wall_ms":1767225600000,"votes":true}}}}"#
            ),
            expected.trim_end_matches('}'),
            "ab".repeat(32)
        );
        assert_eq!(text, with_more);
    }
}

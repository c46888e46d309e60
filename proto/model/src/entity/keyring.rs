//! The data keys of the content store, as stored in the replicated state.

use crate::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The data keys, wrapped for each node. The replicated state alone cannot decrypt any content.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keyring {
    /// The number of the newest data key; 0 before the first.
    pub generation: u32,
    /// The nodes that have published a seal key. Removed nodes remain until the next rotation.
    pub members: BTreeMap<NodeId, KeyringMember>,
}

/// One node's entry in the keyring.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyringMember {
    /// The node's public seal key, in hex.
    pub public_key: String,
    /// All data keys, encrypted to that key, in hex; `None` until a member has shared them.
    pub wrapped: Option<String>,
}

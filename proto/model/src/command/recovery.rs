//! The commands that turn a log or a backup into the first snapshot of a new lineage. Like
//! `InitCluster`, they are applied before the member starts and are in no log.

use crate::entity::{Keyring, Node, Recovery, StoredImage};
use crate::{ContentId, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Payload of [`super::Command::Rescue`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rescue {
    /// The survivor, which becomes the only voter.
    pub node: NodeId,
    /// Its new raft id.
    pub raft_id: u64,
    pub recovery: Recovery,
    /// The other survivors. They follow within seconds, so they are not marked as down.
    pub reachable: BTreeSet<NodeId>,
}

/// Payload of [`super::Command::Restore`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    /// The only member.
    pub node: Node,
    pub recovery: Recovery,
    /// The data keys, wrapped for `node`.
    pub keyring: Keyring,
    /// The content that the backup has. Secrets, configs, logins and images without it are removed.
    pub content: BTreeSet<ContentId>,
    /// The images that were exported from engines for the backup.
    pub images: Vec<StoredImage>,
    pub paused: bool,
    pub revoke_tokens: bool,
}

//! Changes to secrets, configs, cluster-owned networks, images, credentials and the keyring.

use crate::entity::{
    ClusterNetwork, Credential, CredentialKey, KeyringMember, ObjectKey, StoredImage,
};
use crate::{ContentId, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A change to a resource that several deployments may share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ResourceChange {
    /// Creates a secret or config.
    CreateObject { key: ObjectKey, content: ContentId, labels: BTreeMap<String, String> },
    /// Sets a new value for a secret or config.
    RotateObject {
        key: ObjectKey,
        content: ContentId,
        /// Create a revision with the new value for each deployment that uses the object.
        roll: bool,
        /// Put the new value into all retained revisions too.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        revoke: bool,
    },
    /// Removes a secret or config.
    RemoveObject {
        key: ObjectKey,
        /// Remove the object even if a retained revision uses it.
        force: bool,
    },
    /// Creates a cluster-owned network.
    CreateNetwork(ClusterNetwork),
    /// Removes a cluster-owned network by name.
    RemoveNetwork(String),
    /// Records an image and points its references at it.
    StoreImage(StoredImage),
    /// Removes an image reference, and the image too if it is then neither referenced nor in use.
    RemoveImageName(String),
    /// Removes the images with these digests, provided that no retained revision uses any of them.
    RemoveImages(Vec<String>),
    /// Adds or replaces a credential.
    StoreCredential(Credential),
    /// Removes a credential if it exists.
    RemoveCredential(CredentialKey),
}

impl From<ResourceChange> for super::Command {
    fn from(change: ResourceChange) -> super::Command {
        super::Command::ChangeResource { change }
    }
}

/// A node's change to the keyring.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyringChange {
    /// Publishes the node's public seal key.
    Enrol(String),
    /// Shares the current data keys with nodes that lack them.
    Share(WrappedKeys),
    /// Adds a data key and drops the entries of all nodes that are not listed.
    Rotate(WrappedKeys),
}

/// The data keys, wrapped for a set of nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrappedKeys {
    /// The keyring generation on which the change is based.
    pub based_on: u32,
    /// The new entries.
    pub members: BTreeMap<NodeId, KeyringMember>,
}

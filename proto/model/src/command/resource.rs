//! Changes of secrets, configs, networks of the cluster, images, credentials and the keyring.

use crate::entity::{
    ClusterNetwork, Credential, CredentialKey, KeyringMember, ObjectKey, StoredImage,
};
use crate::{ContentId, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A user's change of something that several deployments may use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ResourceChange {
    /// Makes a secret or config.
    CreateObject {
        /// Its full name.
        key: ObjectKey,
        /// Its value.
        content: ContentId,
        /// User labels.
        labels: BTreeMap<String, String>,
    },
    /// Gives a secret or config a new value.
    RotateObject {
        /// Its full name.
        key: ObjectKey,
        /// The new value.
        content: ContentId,
        /// Each deployment that uses it gets a revision with the new value.
        roll: bool,
    },
    /// Removes a secret or config.
    RemoveObject {
        /// Its full name.
        key: ObjectKey,
        /// Also if a kept revision uses it.
        force: bool,
    },
    /// Makes a network of the cluster.
    CreateNetwork(ClusterNetwork),
    /// Removes the network of this name.
    RemoveNetwork(String),
    /// Records an image, and moves its references to it.
    StoreImage(StoredImage),
    /// Takes a reference from its image. The image goes too if nothing else names or runs it.
    RemoveImageName(String),
    /// Removes the images with these digests, if no kept revision runs any of them.
    RemoveImages(Vec<String>),
    /// Adds or replaces a credential.
    StoreCredential(Credential),
    /// Removes a credential, if it is there.
    RemoveCredential(CredentialKey),
}

/// A member's change of the keyring.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyringChange {
    /// Publishes the public half of its own seal key.
    Enrol(String),
    /// Gives the present keys to members that lack them.
    Share(WrappedKeys),
    /// Adds a data key, and drops every entry that is not named.
    Rotate(WrappedKeys),
}

/// The data keys, wrapped for some members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrappedKeys {
    /// The keyring's generation that the change was made for.
    pub based_on: u32,
    /// The new entries.
    pub members: BTreeMap<NodeId, KeyringMember>,
}

//! [`Entity`] implementations for secrets, configs, cluster networks, images, credentials and the
//! keyring.

use super::Entity;
use crate::State;
use imbl::OrdMap;
use jaco_model::entity::{
    ClusterNetwork, Credential, CredentialKey, Keyring, Object, ObjectKey, StoredImage,
};
use std::sync::Arc;

impl Entity for Keyring {
    const TAG: u8 = 36;
    type Key = ();

    fn key(&self) {}
    fn map(state: &mut State) -> &mut OrdMap<(), Arc<Keyring>> {
        &mut state.keyrings
    }
}

impl Entity for Object {
    const TAG: u8 = 37;
    type Key = ObjectKey;

    fn key(&self) -> ObjectKey {
        self.key.clone()
    }
    fn map(state: &mut State) -> &mut OrdMap<ObjectKey, Arc<Object>> {
        &mut state.objects
    }
}

impl Entity for ClusterNetwork {
    const TAG: u8 = 38;
    type Key = String;

    fn key(&self) -> String {
        self.name.clone()
    }
    fn map(state: &mut State) -> &mut OrdMap<String, Arc<ClusterNetwork>> {
        &mut state.cluster_networks
    }
}

impl Entity for StoredImage {
    const TAG: u8 = 39;
    type Key = String;

    fn key(&self) -> String {
        self.digest.clone()
    }
    fn map(state: &mut State) -> &mut OrdMap<String, Arc<StoredImage>> {
        &mut state.images
    }
}

impl Entity for Credential {
    const TAG: u8 = 40;
    type Key = CredentialKey;

    fn key(&self) -> CredentialKey {
        self.key.clone()
    }
    fn map(state: &mut State) -> &mut OrdMap<CredentialKey, Arc<Credential>> {
        &mut state.credentials
    }
}

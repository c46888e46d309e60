//! Secrets, configs, networks of the cluster and the keyring as entities.

use super::Entity;
use crate::State;
use imbl::OrdMap;
use jaco_model::entity::{ClusterNetwork, Keyring, Object, ObjectKey};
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

//! Snapshot format 7: adds the keyring, secrets, configs, cluster networks, images and credentials.

use super::lines::{HEADER, Header, entities, restore, section};
use super::{Section, SnapshotError, v6};
use crate::State;
use jaco_model::entity::{ClusterNetwork, Credential, Keyring, Object, StoredImage};

pub(super) const FORMAT: u32 = 7;

const KEYRING: &str = "keyring";
const OBJECTS: &str = "objects";
const NETWORKS: &str = "cluster_networks";
const IMAGES: &str = "images";
const CREDENTIALS: &str = "credentials";
const ADDED: [&str; 5] = [KEYRING, OBJECTS, NETWORKS, IMAGES, CREDENTIALS];

pub(super) fn is_needed(state: &State) -> bool {
    !(state.keyrings.is_empty()
        && state.objects.is_empty()
        && state.cluster_networks.is_empty()
        && state.images.is_empty()
        && state.credentials.is_empty())
}

pub(super) fn write(state: &State) -> Vec<Section> {
    let mut sections = v6::write(state);
    sections[0] = section(HEADER, [Header { format: FORMAT, applied_index: state.applied_index }]);
    sections.push(entities(KEYRING, &state.keyrings));
    sections.push(entities(OBJECTS, &state.objects));
    sections.push(entities(NETWORKS, &state.cluster_networks));
    sections.push(entities(IMAGES, &state.images));
    sections.push(entities(CREDENTIALS, &state.credentials));
    sections
}

pub(super) fn read(sections: &[Section]) -> Result<State, SnapshotError> {
    let is_older = |section: &&Section| !ADDED.contains(&section.name.as_str());
    let (older, own) = sections.split_at(sections.iter().take_while(is_older).count());
    super::lines::check_names(own, &ADDED)?;
    let mut state = v6::read(older)?;
    restore::<Keyring>(&mut state, own, KEYRING)?;
    restore::<Object>(&mut state, own, OBJECTS)?;
    restore::<ClusterNetwork>(&mut state, own, NETWORKS)?;
    restore::<StoredImage>(&mut state, own, IMAGES)?;
    restore::<Credential>(&mut state, own, CREDENTIALS)?;
    Ok(state)
}

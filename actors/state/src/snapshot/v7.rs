//! Snapshot format 7: format 6 with the keyring, secrets, configs and networks of the cluster.

use super::lines::{HEADER, Header, entities, restore, section};
use super::{Section, SnapshotError, v6};
use crate::State;
use jaco_model::entity::{ClusterNetwork, Keyring, Object};

pub(super) const FORMAT: u32 = 7;

const KEYRING: &str = "keyring";
const OBJECTS: &str = "objects";
const NETWORKS: &str = "cluster_networks";

pub(super) fn is_needed(state: &State) -> bool {
    !(state.keyrings.is_empty() && state.objects.is_empty() && state.cluster_networks.is_empty())
}

pub(super) fn write(state: &State) -> Vec<Section> {
    let mut sections = v6::write(state);
    sections[0] = section(HEADER, [Header { format: FORMAT, applied_index: state.applied_index }]);
    sections.push(entities(KEYRING, &state.keyrings));
    sections.push(entities(OBJECTS, &state.objects));
    sections.push(entities(NETWORKS, &state.cluster_networks));
    sections
}

pub(super) fn read(sections: &[Section]) -> Result<State, SnapshotError> {
    let is_older =
        |section: &&Section| ![KEYRING, OBJECTS, NETWORKS].contains(&section.name.as_str());
    let (older, own) = sections.split_at(sections.iter().take_while(is_older).count());
    super::lines::check_names(own, &[KEYRING, OBJECTS, NETWORKS])?;
    let mut state = v6::read(older)?;
    restore::<Keyring>(&mut state, own, KEYRING)?;
    restore::<Object>(&mut state, own, OBJECTS)?;
    restore::<ClusterNetwork>(&mut state, own, NETWORKS)?;
    Ok(state)
}

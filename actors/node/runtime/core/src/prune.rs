//! The protection of volumes against `docker volume prune` and `docker system prune`.
//!
//! A prune takes the `local` volumes that have no options and that no container has. A new volume
//! therefore gets an option without an effect. The engine cannot add one to an existing volume, so
//! an idle container mounts those: the keeper.

use crate::copies::volume_location;
use jaco_model::NodeId;
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};

/// The option that sets no quota. The engine accepts it on every file system.
const NO_QUOTA: (&str, &str) = ("size", "0");

/// Returns the options that keep a prune away from a new `local` volume.
pub fn prune_guard() -> BTreeMap<String, String> {
    let (key, value) = NO_QUOTA;
    BTreeMap::from([(key.to_owned(), value.to_owned())])
}

/// Returns the options of a new volume for which the manifest gives `driver` and `options`.
pub(crate) fn guarded_options(
    driver: &str,
    options: BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    if driver == "local" && options.is_empty() { prune_guard() } else { options }
}

/// Returns true if a volume's only option is the one that keeps a prune away.
pub fn is_prune_guard(options: &BTreeMap<String, String>) -> bool {
    options.iter().map(|(key, value)| (key.as_str(), value.as_str())).eq([NO_QUOTA])
}

/// Returns the engine's names of the volumes and copies that the state records on a node, and of the
/// external volumes of all deployments. Anonymous volumes have no record, but have labels.
pub fn recorded_volumes(state: &State, node: &NodeId) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for volume in state.volumes.values().filter(|volume| volume.node == *node) {
        if !volume.is_written_file() {
            names.extend(volume_location(state, &volume.name, node));
        }
    }
    for copy in state.volume_copies.values().filter(|copy| copy.key.node == *node) {
        if !copy.is_directory() {
            names.insert(copy.location());
        }
    }
    for record in state.deployments.keys().filter_map(|name| state.current(name)) {
        for volume in record.spec.volumes.values().filter(|volume| volume.external) {
            if !volume.per_replica {
                names.insert(volume.name.clone());
                continue;
            }
            let replicas = state.replicas.values();
            let own = replicas.filter(|replica| replica.deployment == record.spec.name);
            names.extend(own.map(|replica| volume.name_for(&replica.slot)));
        }
    }
    names
}

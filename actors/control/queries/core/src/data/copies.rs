//! The nodes, retired copies and repositories in which a command can find data.

use super::directories::directory_holders;
use jaco_model::data::DataSource;
use jaco_model::entity::{DataOperation, DataPhase, GroupKey, Role, Slot};
use jaco_model::spec::{DeploymentSpec, ServiceSpec, VolumeSpec};
use jaco_model::{DeploymentName, NodeId};
use jaco_state::{RetiredSet, State};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the nodes that have each local volume and host directory of a single replica, also
/// in a spec that is about to be applied. Data without a known node is left out.
pub fn nodes_with_data(
    state: &State,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
) -> BTreeMap<String, BTreeSet<NodeId>> {
    let mut found = BTreeMap::new();
    for volume in service.mounted_volumes().filter_map(|key| spec.volumes.get(key)) {
        if volume.is_node_local() && volume.recreate_after.is_none() {
            let name = volume.name_for(&Slot::Index(0));
            found.insert(name.clone(), nodes_with_volume(state, name, volume));
        }
    }
    // A service that the manifest places elsewhere binds the same path there, as in Swarm.
    let is_admitted =
        |id: &&NodeId| state.nodes.get(*id).is_some_and(|node| service.placement.admits(node));
    for path in service.local_directories() {
        let nodes = directory_holders(state, spec, path).into_iter().map(|holder| holder.node);
        found.insert(path.to_owned(), nodes.filter(is_admitted).cloned().collect());
    }
    found.retain(|_, nodes| !nodes.is_empty());
    found
}

fn nodes_with_volume(state: &State, name: String, volume: &VolumeSpec) -> BTreeSet<NodeId> {
    let records = state.records_of(&DataSource::Volume { name, is_external: volume.external });
    records.iter().map(|record| record.node).chain(&volume.adopted_from).cloned().collect()
}

/// Returns the repositories of a deployment that this cluster has seen in a target, each with
/// the service that names it.
pub fn repositories_of<'a>(
    state: &'a State,
    target: &str,
    name: &DeploymentName,
) -> Vec<(&'a str, &'a str)> {
    let all = state.backup_targets.get(target).into_iter().flat_map(|target| &target.repositories);
    all.filter_map(|path| {
        let rest = path.strip_prefix(name.as_str())?.strip_prefix('/')?;
        if rest == GroupKey::PROJECT {
            return Some((path.as_str(), rest));
        }
        Some((path.as_str(), rest.split('@').next()?))
    })
    .collect()
}

/// Returns the copies with the data that an operation has replaced, until a later switch.
pub fn replaced_set<'a>(state: &'a State, operation: &DataOperation) -> Option<RetiredSet<'a>> {
    if operation.phase != DataPhase::Succeeded || !operation.overwritten().is_empty() {
        return None;
    }
    let group = state.group(&operation.group)?;
    let incoming = state.volume_copies.get(*operation.incoming().first()?)?;
    let mut sets = state.retired_sets(&group);
    let lost = operation.as_promotion().and_then(|work| work.lost.as_ref());
    let is_unrefreshed = state.whole_standby(&group.key).is_some_and(|place| place.awaits_ready);
    let is_replaced = |set: &RetiredSet<'_>| match lost {
        Some(lost) => {
            *set.node == lost.node
                && set.copies.iter().all(|copy| copy.changed_at == incoming.changed_at)
        }
        None => {
            set.retired_at == incoming.changed_at
                && (is_unrefreshed || !set.has_role(Role::Standby))
        }
    };
    sets.retain(|set| incoming.role == Role::Primary && is_replaced(set));
    // After a move, the new node may have retired some older data of its own.
    sets.into_iter().max_by_key(|set| *set.node != operation.node)
}

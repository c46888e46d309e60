//! Records the node on which each host directory was last written. The record outlives the service,
//! so that one which returns, by a rollback or under any name, does not start on an older copy.

use super::Tx;
use crate::ownership::DataUser;
use jaco_model::entity::{Instance, Node, Slot, WrittenFolder};
use jaco_model::level;

/// Moves the records of a started instance's directories to its node.
pub(super) fn record(tx: &mut Tx<'_>, instance: &Instance) {
    if tx.state.feature_level() < level::WRITTEN_FOLDERS || matches!(instance.slot, Slot::Node(_)) {
        return;
    }
    let paths = DataUser::of(tx.state, instance).map(|user| user.folders()).unwrap_or_default();
    for path in paths {
        let folder = WrittenFolder { path, slot: instance.slot.clone() };
        let nodes = tx.state.nodes.values();
        let outdated = nodes.filter(|it| it.folders.contains(&folder) != (it.id == instance.node));
        for mut node in outdated.map(|it| Node::clone(it)).collect::<Vec<_>>() {
            node.folders.retain(|it| *it != folder);
            node.folders.extend((node.id == instance.node).then(|| folder.clone()));
            node.folders.drain(..node.folders.len().saturating_sub(WrittenFolder::KEPT));
            tx.state.put(node);
        }
    }
}

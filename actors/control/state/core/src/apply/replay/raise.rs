//! The records that the raise of the feature level adds, because lower levels do not write them.

use super::MEMBER_KEYS;
use crate::State;
use crate::apply::Tx;
use crate::apply::data::volume;
use crate::apply::jobs::runs;
use crate::apply::traffic::slot_address;
use jaco_model::entity::{Desired, Instance, Node, NodeStatus};
use jaco_model::event::Event;
use jaco_model::{ErrorCode, Fault, NodeId};
use std::collections::BTreeMap;

/// Adds the times of down nodes, the owners of volumes, the addresses of slots and the runs of open
/// jobs. The new level must be stored already. Every release does this at each raise.
pub(in crate::apply) fn backfill(tx: &mut Tx<'_>) {
    for node in tx.state.nodes.clone().values() {
        if node.status == NodeStatus::Down && node.liveness_since.is_none() {
            tx.state.put(Node { liveness_since: Some(tx.now), ..Node::clone(node) });
        }
    }
    let instances = tx.state.instances.clone();
    for instance in instances.values().filter(|instance| instance.desired == Desired::Run) {
        volume::assign_owner(tx, instance);
    }
    slot_address::allocate_all(tx);
    for instance in instances.values() {
        runs::record_progress(tx, &mut Instance::clone(instance));
    }
}

/// Lists the keys of the members that have joined without one, before a raise to `level`.
pub(in crate::apply) fn list_member_keys(
    tx: &mut Tx<'_>,
    level: u32,
    keys: &BTreeMap<NodeId, String>,
) -> Result<(), Fault> {
    tx.state.check_member_keys(level, keys)?;
    for (id, key) in keys {
        if let Some(member) = tx.state.nodes.get(id).filter(|member| member.key.is_none()).cloned()
        {
            tx.state.put(Node { key: Some(key.clone()), ..member.as_ref().clone() });
            tx.events.push(Event::NodeChanged(id.clone()));
        }
    }
    Ok(())
}

impl State {
    /// Returns true if a raise to `level` starts the listing of the members' keys.
    pub fn starts_listing_keys(&self, level: u32) -> bool {
        self.predates(MEMBER_KEYS) && level >= MEMBER_KEYS
    }

    /// Checks that a raise to `level` with these keys locks out no member.
    ///
    /// # Errors
    /// If a member with peers has no key in `keys`.
    pub fn check_member_keys(
        &self,
        level: u32,
        keys: &BTreeMap<NodeId, String>,
    ) -> Result<(), Fault> {
        let has_ca = self.cluster.as_ref().is_some_and(|cluster| cluster.trust.is_some());
        let unknown = self.nodes.values().filter(|node| !keys.contains_key(&node.id));
        let unknown: Vec<&str> = unknown.map(|node| node.name.as_str()).collect();
        if !self.starts_listing_keys(level)
            || !has_ca
            || self.nodes.len() == 1
            || unknown.is_empty()
        {
            return Ok(());
        }
        let message = format!(
            "feature level {level} admits members by their keys, and the leader has not received \
             the key of {}",
            unknown.join(", ")
        );
        Err(Fault::new(ErrorCode::NodeUnreachable, message)
            .with_host(unknown.join(","))
            .with("hint", "start or remove each node that is down, then try again"))
    }
}

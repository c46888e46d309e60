//! Keyring updates. The state machine sees only public keys and ciphertext.

use super::node::unknown_node;
use crate::apply::Tx;
use jaco_model::command::{KeyringChange, Reply};
use jaco_model::entity::{AuditType, KeyringMember};
use jaco_model::event::Event;
use jaco_model::{ErrorCode, Fault, NodeId};

pub(in crate::apply) fn change(
    tx: &mut Tx<'_>,
    node: &NodeId,
    change: &KeyringChange,
) -> Result<Reply, Fault> {
    if !tx.state.nodes.contains_key(node) {
        return Err(unknown_node(node));
    }
    let mut keyring = tx.state.keyring().cloned().unwrap_or_default();
    match change {
        KeyringChange::Enrol(public_key) => {
            if keyring.members.get(node).is_none_or(|known| known.public_key != *public_key) {
                keyring.members.insert(
                    node.clone(),
                    KeyringMember { public_key: public_key.clone(), wrapped: None },
                );
            }
        }
        KeyringChange::Share(keys) | KeyringChange::Rotate(keys)
            if keys.based_on != keyring.generation =>
        {
            return Err(Fault::new(ErrorCode::Conflict, "another member has rotated the data key"));
        }
        KeyringChange::Share(keys) => {
            for (id, member) in
                keyring.members.iter_mut().filter(|(_, member)| member.wrapped.is_none())
            {
                // Ignore a data key that was wrapped for a public key the node has since replaced.
                let given =
                    keys.members.get(id).filter(|given| given.public_key == member.public_key);
                member.wrapped = given.and_then(|given| given.wrapped.clone());
            }
        }
        KeyringChange::Rotate(keys) => {
            keyring.generation += 1;
            keyring.members.clone_from(&keys.members);
            super::rekey::on_rotation(tx, &keyring);
            tx.audit(AuditType::DataKeyRotated, &[("generation", keyring.generation.to_string())]);
        }
    }
    if tx.state.put(keyring) {
        tx.events.push(Event::ClusterChanged);
    }
    Ok(Reply::Done)
}

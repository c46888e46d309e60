//! Passes a volume or host directory of a removed node on to a member.

use super::{data_constraints, directories};
use crate::apply::Tx;
use crate::apply::cluster::node::unknown_node;
use crate::host_of;
use jaco_model::command::Reply;
use jaco_model::entity::{AuditType, Volume};
use jaco_model::{ErrorCode, Fault, NodeId};

pub(in crate::apply) fn adopt(
    tx: &mut Tx<'_>,
    name: &str,
    from: &NodeId,
    to: &NodeId,
) -> Result<Reply, Fault> {
    if !tx.state.nodes.contains_key(to) {
        return Err(unknown_node(to));
    }
    let lost =
        tx.state.lost_data().into_iter().find(|lost| lost.name == name && lost.node == *from);
    match lost {
        Some(lost) if lost.is_path() => {
            data_constraints::check_adoption(tx.state, name, to)?;
            directories::adopt(tx, name, from, to)?;
            data_constraints::release(tx, name, from, Some(to));
        }
        Some(_) => adopt_volume(tx, name, from, to)?,
        None => {
            let message = format!("no removed node had a volume \"{name}\"");
            let fault = Fault::new(ErrorCode::NotFound, message);
            return Err(fault.with("kind", "volume").with_name(name));
        }
    }
    super::copies::adopt(tx, name, from, to);
    let from = host_of(tx.state, from);
    let host = host_of(tx.state, to);
    tx.audit(
        AuditType::VolumeAdopt,
        &[("volume", name.to_owned()), ("from", from), ("host", host)],
    );
    Ok(Reply::Done)
}

fn adopt_volume(tx: &mut Tx<'_>, name: &str, from: &NodeId, to: &NodeId) -> Result<(), Fault> {
    let key = (name.to_owned(), from.clone());
    let Some(lost) = tx.state.volumes.get(&key).cloned() else { return Ok(()) };
    let is_same_host = tx.state.returned_node(from).is_some_and(|node| node.id == *to);
    let own = tx.state.volumes.get(&(name.to_owned(), to.clone()));
    // Below feature level 6, a host that returns reports its volume beside the old record.
    if own.is_some_and(|own| own.removing || !is_same_host) {
        let message = format!("{} has its own volume \"{name}\" already", host_of(tx.state, to));
        return Err(Fault::new(ErrorCode::AlreadyExists, message)
            .with("kind", "volume")
            .with_name(name));
    }
    let slot = own.and_then(|own| own.slot.clone()).or_else(|| lost.slot.clone());
    // On another host, somebody has made the volume by hand.
    let adopted = lost.adopted || !is_same_host;
    tx.state.take::<Volume>(&key);
    tx.state.put(Volume { node: to.clone(), slot, adopted, ..lost.as_ref().clone() });
    tx.mark_changed(&lost.deployment);
    Ok(())
}

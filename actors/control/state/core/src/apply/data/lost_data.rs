//! Passes a volume or host directory of a removed node on to a member, and the anonymous volumes of a
//! database on to the same host under its new id.

use super::{data_constraints, directories};
use crate::apply::Tx;
use crate::apply::cluster::node::unknown_node;
use crate::{MountedData, State, host_of};
use jaco_model::command::Reply;
use jaco_model::data::DataSource;
use jaco_model::entity::{
    AuditType, CopyKey, Part, PartKind, Replica, Role, Slot, Volume, VolumeCopy,
};
use jaco_model::{ErrorCode, Fault, NodeId};
use std::collections::BTreeSet;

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

/// Binds the databases with anonymous volumes to a node that is being removed, so that none starts empty.
pub(super) fn bind_databases(tx: &mut Tx<'_>, node: &NodeId) {
    let state = tx.state.clone();
    for replica in state.replicas.values() {
        let Replica { id, deployment, service, slot: Slot::Index(_), .. } = &**replica else {
            continue;
        };
        if state.database_home(deployment, service, id) != Some(node) {
            continue;
        }
        tx.state.put(Replica { restored_on: Some(node.clone()), ..Replica::clone(replica) });
        tx.mark_changed(deployment);
        for mounted in state.inventory(deployment) {
            if mounted.instance.id.replica == *id
                && mounted.instance.node == *node
                && let Some(original) = record_of_original(&state, &mounted)
            {
                tx.state.put(original);
            }
        }
    }
}

/// Returns a record for an anonymous volume that has none. A node creates no volume that is recorded as
/// a primary, so the database does not start on a host that has only the name of the removed one.
fn record_of_original(state: &State, mounted: &MountedData<'_>) -> Option<VolumeCopy> {
    let instance = mounted.instance;
    let group = state.find_group(&instance.deployment, &instance.service, Some(&instance.slot));
    let group = group.ok()?.key;
    let replica = group.replica_of(&instance.slot);
    let service = instance.service.clone();
    let part = Part { kind: PartKind::Anonymous, service, target: mounted.target.into(), replica };
    let name = DataSource::Anonymous(instance.id.replica.clone()).copy_name(&part);
    let is_recorded = state.copies_named(&name).any(|copy| copy.key.node == instance.node);
    if name != mounted.name || is_recorded || !group.covers(&instance.slot) {
        return None;
    }
    Some(VolumeCopy {
        key: CopyKey { name, node: instance.node.clone(), number: 0 },
        group,
        part,
        role: Role::Primary,
        epoch: 0,
        data_as_of: instance.created_at,
        changed_at: state.cluster_time(),
        is_marked: true,
        unsaved: None,
        is_expired: false,
        divergence: None,
        takeover: None,
        precedes_unclean_boot: false,
        is_retired_by_undo: false,
    })
}

/// Gives a host that has joined again the records of its databases. Named volumes wait until the host
/// has found them, but these must be in place before the scheduler sends the replica there.
pub(in crate::apply) fn return_databases(tx: &mut Tx<'_>, member: &NodeId) {
    let state = tx.state.clone();
    let is_returned = |copy: &VolumeCopy| {
        copy.part.kind == PartKind::Anonymous
            && state.returned_node(&copy.key.node).is_some_and(|node| node.id == *member)
    };
    let copies = state.volume_copies.values().filter(|copy| is_returned(copy));
    for (name, from) in BTreeSet::from_iter(copies.map(|copy| (&copy.key.name, &copy.key.node))) {
        super::copies::adopt(tx, name, from, member);
    }
}

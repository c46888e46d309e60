//! The events of retired deployments. Each is one of its node, and has only the id of the deletion,
//! because whoever has the name now must learn nothing of them.

use super::{event, record};
use crate::apply::Tx;
use crate::host_of;
use jaco_model::NodeId;
use jaco_model::entity::{ClusterEvent, EventType};
use jaco_model::retired_deployment::RetiredKey;

pub(in crate::apply) fn retirement_hindered(tx: &mut Tx<'_>, key: &RetiredKey, node: &NodeId) {
    let message =
        format!("cannot rename or remove the volumes of deletion {}, and keeps trying", key.id());
    record_on(tx, node, "retirement_hindered", message);
}

pub(in crate::apply) fn retired_volumes_lost(
    tx: &mut Tx<'_>,
    key: &RetiredKey,
    node: &NodeId,
    is_for_space: bool,
) {
    let id = key.id();
    let message = if is_for_space {
        format!("has erased retired volumes of deletion {id}, because it is short of space")
    } else {
        format!("no longer has all retired volumes of deletion {id}")
    };
    record_on(tx, node, "retired_volumes_lost", message);
}

fn record_on(tx: &mut Tx<'_>, node: &NodeId, to: &str, message: String) {
    let host = Some(host_of(tx.state, node).as_str().into());
    let event = event(tx, EventType::Node, to, message);
    record(tx, ClusterEvent { host, ..event });
}

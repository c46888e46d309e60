//! A node's report of the routes that fail in its proxy.

use crate::apply::Tx;
use crate::apply::cluster::node::unknown_node;
use jaco_model::command::Reply;
use jaco_model::entity::{FailingRoutes, Node};
use jaco_model::event::Event;
use jaco_model::{Fault, NodeId};

pub(in crate::apply) fn report(
    tx: &mut Tx<'_>,
    id: &NodeId,
    failing: &FailingRoutes,
) -> Result<Reply, Fault> {
    let node = tx.state.nodes.get(id).ok_or_else(|| unknown_node(id))?;
    let node = Node { failing_routes: failing.clone(), ..Node::clone(node) };
    if tx.state.put(node) {
        tx.events.push(Event::NodeChanged(id.clone()));
    }
    Ok(Reply::Done)
}

//! Creates the networks of the services that a move brings to this node, while they still run on the
//! old one. The state gives this node their address blocks for that purpose.
//!
//! Tested by `tests/testdata/50_moves.txt`.

use crate::context::Context;
use crate::plan;
use jaco_model::NodeId;
use jaco_state::{DataGroup, State};

/// Returns the groups that are moving to `node`.
pub(crate) fn groups(state: &State, node: &NodeId) -> Vec<DataGroup> {
    let moves = state.open_operations().filter(|operation| operation.as_move().is_some());
    let arriving = moves.filter(|operation| operation.node == *node);
    arriving.filter_map(|operation| state.group(&operation.group)).collect()
}

pub(crate) fn create_networks(groups: &[DataGroup], cx: &mut Context<'_>) {
    let Context { state, host, .. } = *cx;
    for group in groups {
        let Some(record) = state.current(&group.key.deployment) else { continue };
        let spec = &record.spec;
        for service in group.services.iter().filter_map(|name| spec.services.get(name)) {
            let container = &service.container;
            let plans = plan::networks(
                &host.cluster,
                state,
                &host.node,
                spec,
                container,
                &cx.bridge_config,
            );
            // Without a block, the engine would choose a subnet, and the network be replaced later.
            for plan in plans.iter().filter(|plan| plan.bridge.is_some()) {
                cx.resources.create_network_ahead(plan, cx.ops);
            }
        }
    }
}

//! [`GivenUp`]: selects the connections to containers that the cluster has given up, as the switch of
//! a promotion does with the old primary.

use crate::conntrack::FlowFilter;
use crate::prefix::Prefix;
use jaco_model::entity::Instance;
use jaco_model::{InstanceId, NodeId};
use jaco_queries::given_up_instances;
use jaco_state::State;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

/// The instances whose connections were selected already.
#[derive(Debug, Default)]
pub(crate) struct GivenUp(BTreeSet<InstanceId>);

impl GivenUp {
    /// Returns the filters for the instances that are new since the last call. A container on `me`
    /// closes its connections itself, when it is stopped.
    pub(crate) fn new_flows(
        &mut self,
        state: &State,
        me: &NodeId,
        pool: Prefix,
    ) -> Vec<FlowFilter> {
        let known = std::mem::take(&mut self.0);
        let mut silent = BTreeSet::new();
        for instance in given_up_instances(state).filter(|instance| instance.node != *me) {
            self.0.insert(instance.id.clone());
            if !known.contains(&instance.id) {
                silent.extend(addresses(instance).filter(|address| pool.contains(*address)));
            }
        }
        if silent.is_empty() {
            return Vec::new();
        }
        // After a long absence of this node, another container may have the address.
        for address in state.instances.values().flat_map(|instance| addresses(instance)) {
            silent.remove(&address);
        }
        silent.into_iter().map(FlowFilter::GivenUp).collect()
    }
}

fn addresses(instance: &Instance) -> impl Iterator<Item = Ipv4Addr> {
    instance.status.addresses.values().filter_map(|address| address.parse().ok())
}

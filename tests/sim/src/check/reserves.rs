//! Invariant 127: a service with a ready reserve is never without an endpoint.

use crate::bug::Bug;
use crate::event::HostId;
use crate::world::World;
use jaco_ingress_core::Endpoint;
use jaco_model::NodeId;
use jaco_model::entity::Instance;
use jaco_queries::{preference_of, takes_requests};
use jaco_state::State;
use std::collections::BTreeSet;

/// Compares the table of a daemon's ingress core with the state that the core has received.
pub(crate) fn check_reserves(world: &mut World, host: HostId) {
    let Some(process) = world.host(host).running() else { return };
    let core = &process.cores.ingress.core;
    let state = core.state();
    let check = core.table().services.iter().try_for_each(|(key, service)| {
        let mut endpoints: Vec<&Endpoint> = service.endpoints.iter().collect();
        if world.plan.bug == Some(Bug::EarlyHandover) {
            endpoints.retain(|endpoint| is_newest(state, endpoint));
        }
        let mut instances = state.instances_of_service(key);
        if endpoints.is_empty()
            && let Some(ready) = instances.find(|one| is_usable(state, one, &process.me))
        {
            return Err(format!("{} is ready, and its service has no endpoint", ready.id));
        }
        check_slots(&endpoints)
    });
    world.require(check.map_err(|what| format!("invariant 127: {host}: {what}")));
}

/// Checks that exactly one endpoint of each slot is no reserve.
fn check_slots(endpoints: &[&Endpoint]) -> Result<(), String> {
    for endpoint in endpoints {
        let slot = &endpoint.instance.replica;
        let serving =
            endpoints.iter().filter(|other| other.instance.replica == *slot && !other.is_reserve);
        let count = serving.count();
        if count != 1 {
            return Err(format!("{slot} has {count} endpoints that are no reserve"));
        }
    }
    Ok(())
}

fn is_usable(state: &State, instance: &Instance, from: &NodeId) -> bool {
    takes_requests(state, instance)
        && !instance.status.addresses.is_empty()
        && preference_of(state, &instance.node, from, &BTreeSet::new()).is_some()
}

fn is_newest(state: &State, endpoint: &Endpoint) -> bool {
    let own = &endpoint.instance;
    state.instances_of(&own.replica).all(|other| other.id.generation <= own.generation)
}

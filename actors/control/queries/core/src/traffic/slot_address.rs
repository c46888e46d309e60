//! Maps the virtual addresses of slots to container addresses.

use super::preference::{Preference, preference_of};
use jaco_model::entity::{Desired, Instance, Scope, Slot};
use jaco_model::spec::ServiceSpec;
use jaco_model::{InstanceId, NodeId};
use jaco_state::{ServiceKey, State, down_node_of};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// Priority of an instance for new connections, from lowest to highest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    /// The node is down. The container may still run if only the daemon has failed.
    Lost,
    Retired,
    Unready,
    Ready(Preference),
}

/// Addresses of the local containers by network key. They can be newer than the replicated state.
pub type LocalAddresses = BTreeMap<InstanceId, BTreeMap<String, String>>;

/// The container addresses of one service in one network, by slot.
struct Candidates<'a> {
    best: BTreeMap<&'a Slot, Ipv4Addr>,
    /// Replicas with data. Their address is not redirected when they fail, because a monitor such
    /// as Redis Sentinel would mistake the substitute for the failed replica.
    stateful: BTreeMap<&'a Slot, Option<Ipv4Addr>>,
}

/// Returns the target of each slot address in the networks present on `node`.
///
/// The target is the slot's newest instance, unless another replica has a higher priority.
/// Addresses without any target are omitted.
pub fn slot_targets(
    state: &State,
    node: &NodeId,
    local: &LocalAddresses,
    suspects: &BTreeSet<NodeId>,
) -> BTreeMap<Ipv4Addr, Ipv4Addr> {
    let mut by_service = BTreeMap::new();
    let mut targets = BTreeMap::new();
    for ((service, scope, slot), entry) in &state.slot_addresses {
        let Candidates { best, stateful } = by_service
            .entry((service, scope))
            .or_insert_with(|| slot_candidates(state, service, scope, node, local, suspects));
        // Spread the redirected slots over the remaining replicas.
        let spread = (entry.address.to_bits() as usize).checked_rem(best.len());
        let target = best.get(slot).or_else(|| match stateful.get(slot) {
            Some(own) => own.as_ref(),
            None => best.values().nth(spread?),
        });
        targets.extend(target.map(|target| (entry.address, *target)));
    }
    targets
}

fn slot_candidates<'a>(
    state: &'a State,
    service: &ServiceKey,
    scope: &Scope,
    node: &NodeId,
    local: &LocalAddresses,
    suspects: &BTreeSet<NodeId>,
) -> Candidates<'a> {
    if state.block(scope, node).is_none() {
        return Candidates { best: BTreeMap::new(), stateful: BTreeMap::new() };
    }
    let mut by_priority: BTreeMap<Priority, BTreeMap<&Slot, Ipv4Addr>> = BTreeMap::new();
    let mut stateful = BTreeMap::new();

    for instance in state.instances_of_service(service) {
        let status = &instance.status;
        let addresses = local.get(&instance.id).unwrap_or(&status.addresses);
        let address = if status.state.has_process() {
            addresses_by_scope(state, instance, addresses).remove(scope)
        } else {
            None
        };
        let priority =
            match (preference_of(state, &instance.node, node, suspects), instance.desired) {
                (None, _) => Priority::Lost,
                (_, Desired::Stop) => Priority::Retired,
                (Some(rank), Desired::Run) if status.state.is_ready() => Priority::Ready(rank),
                (_, Desired::Run) => Priority::Unready,
            };
        if let Some(address) = address {
            by_priority.entry(priority).or_default().insert(&instance.slot, address);
        }
        let has_served = status.last_health_at.is_some() && instance.desired == Desired::Run;
        if has_served && state.spec_of(instance).is_some_and(ServiceSpec::writes_data) {
            stateful.insert(&instance.slot, address);
        }
    }
    Candidates { best: by_priority.into_values().next_back().unwrap_or_default(), stateful }
}

/// Returns true if the instance is on `from` or is not lost with a down node.
pub fn is_reachable(state: &State, instance: &Instance, from: &NodeId) -> bool {
    instance.node == *from || down_node_of(state, instance).is_none()
}

/// Parses an instance's addresses and keys them by scope instead of by network key.
pub fn addresses_by_scope(
    state: &State,
    instance: &Instance,
    addresses: &BTreeMap<String, String>,
) -> BTreeMap<Scope, Ipv4Addr> {
    let Some((spec, _)) = state.specs_of(instance) else { return BTreeMap::new() };
    let parse = |(key, text): (&String, &String)| Some((spec.scope_of(key), text.parse().ok()?));
    addresses.iter().filter_map(parse).collect()
}

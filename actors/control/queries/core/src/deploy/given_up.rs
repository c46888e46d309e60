//! The instances that the cluster has ended without their nodes, as the switch of a promotion does.
//!
//! Such a container may still run, and it has told none of its clients that their connections are
//! over.

use jaco_model::InstanceId;
use jaco_model::entity::Instance;
use jaco_state::State;

/// Returns the instances that were given up, as far as the history of their slots has them.
/// Other containers may have their addresses by now.
pub fn given_up_instances(state: &State) -> impl Iterator<Item = &Instance> {
    let ended = state.replicas.values().flat_map(|replica| &replica.past);
    ended.filter(|instance| instance.is_given_up())
}

pub fn was_given_up(state: &State, id: &InstanceId) -> bool {
    let Some(replica) = state.replicas.get(&id.replica) else { return false };
    replica.past.iter().any(|instance| instance.id == *id && instance.is_given_up())
}

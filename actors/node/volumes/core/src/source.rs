//! The answers of the old node of a move. It gives them from its own state, which may be behind.
//!
//! Phases only rise, so an old state makes the node wait too long, but never too little.

use jaco_model::entity::{DataOperation, DataPhase};
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_state::State;

/// The answer to a request of the new node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Permission {
    Granted,
    /// A later state may grant it.
    NotYet,
    Refused(Fault),
}

/// Decides whether `me` lists the parts of a move for `caller`.
pub fn may_list(state: &State, me: &NodeId, caller: &NodeId, id: u64) -> Permission {
    may_ask_from(DataPhase::Waiting, state, me, caller, id)
}

/// Decides whether `me` sends the data of a move to `caller`.
pub fn may_send(state: &State, me: &NodeId, caller: &NodeId, id: u64) -> Permission {
    may_ask_from(DataPhase::Filling, state, me, caller, id)
}

fn may_ask_from(
    first: DataPhase,
    state: &State,
    me: &NodeId,
    caller: &NodeId,
    id: u64,
) -> Permission {
    let Some(operation) = state.data_operations.get(&id) else { return Permission::NotYet };
    if !is_source(operation, me) || operation.node != *caller {
        return Permission::Refused(other_nodes(id));
    }
    until_switch(first, operation)
}

/// Decides whether the state keeps the group's containers on `me` from running. A point counts only
/// if this is granted at its `Pause` and at its `Resume`.
pub fn may_pause(state: &State, me: &NodeId, id: u64) -> Permission {
    let Some(operation) = state.data_operations.get(&id) else {
        return Permission::Refused(ended(id));
    };
    if !is_source(operation, me) {
        return Permission::Refused(other_nodes(id));
    }
    until_switch(DataPhase::Finishing, operation)
}

/// Grants a request from the phase `first` on, until the move switches or fails.
fn until_switch(first: DataPhase, operation: &DataOperation) -> Permission {
    if operation.phase < first {
        Permission::NotYet
    } else if operation.phase < DataPhase::Switched {
        Permission::Granted
    } else {
        Permission::Refused(ended(operation.id))
    }
}

fn is_source(operation: &DataOperation, me: &NodeId) -> bool {
    operation.as_move().is_some_and(|work| work.source == *me)
}

fn other_nodes(id: u64) -> Fault {
    Fault::new(ErrorCode::Forbidden, format!("operation {id} is no move between these two nodes"))
}

fn ended(id: u64) -> Fault {
    Fault::new(ErrorCode::RunCanceled, format!("the cluster has ended operation {id}"))
}

//! Fencing: the node of a standby stops confirming WAL once its promotion has begun (ADR 0100).
//!
//! In sync, the old primary acknowledges no commit without that confirmation. So it is fenced even if
//! no node can reach it. [`crate::promotion`] has the steps.
//!
//! Tested by `tests/volumes/standby.rs`.

use crate::standby::{should_maintain, standby_at};
use jaco_model::NodeId;
use jaco_model::entity::{DataOperation, GroupKey, Lineage, PromotionCause};
use jaco_model::spec::StandbySpec;
use jaco_state::State;
use serde::{Deserialize, Serialize};

/// A durable note that forbids a standby's node to confirm WAL. It is stored before the WAL is
/// written into the volume copy, because a restarted daemon may begin with a state from before the
/// promotion. The Raft index tells such a state from one in which the promotion has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Fence {
    lineage: Lineage,
    index: u64,
}

impl Fence {
    /// Call this only after the promotion's Raft entry has been applied to `state`.
    pub fn at(state: &State) -> Fence {
        Fence { lineage: state.lineage(), index: state.applied_index }
    }

    /// Returns true once the state shows that the promotion has failed. A switch ends the standby.
    pub fn is_lifted(&self, state: &State, me: &NodeId, id: u64) -> bool {
        Fence::at(state) >= *self && should_maintain(state, me, id)
    }
}

/// Returns true while `me` shall ask for the WAL of that standby, unless it has a [`Fence`].
pub fn should_stream(state: &State, me: &NodeId, id: u64) -> bool {
    should_maintain(state, me, id)
        && standby_at(state, id).is_some_and(|(standby, _)| has_stream(state, &standby.group))
}

/// Commits wait as long as there is a record, also after an apply has removed `sync`.
fn has_stream(state: &State, group: &GroupKey) -> bool {
    let spec = state.standby_spec_of(&group.deployment, &group.service);
    spec.is_some_and(StandbySpec::is_sync) || state.sync_record(group).is_some()
}

/// The conditions under which a standby's node lets a promotion go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PromotionChecks {
    /// The promotion is in sync. It needs a [`Fence`], and all WAL that the node has confirmed.
    pub is_in_sync: bool,
    /// The copies must have been no older than `max_age` at the loss.
    pub limits_age: bool,
}

impl PromotionChecks {
    pub fn of(state: &State, operation: &DataOperation) -> PromotionChecks {
        let work = operation.as_promotion();
        let is_in_sync = work.is_some_and(|work| work.sync_record.is_some());
        let is_auto = work.is_some_and(|work| work.cause == PromotionCause::Auto);
        PromotionChecks { is_in_sync, limits_age: is_auto && !state.is_lossless(operation) }
    }
}

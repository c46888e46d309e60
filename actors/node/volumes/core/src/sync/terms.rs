//! [`SyncTerms`]: the facts of a state that a group's sync depends on.

use jaco_model::entity::{Desired, GroupKey, Instance, InstanceState, OutOfSync, SyncRecord};
use jaco_model::{InstanceId, NodeId};
use jaco_state::{DataGroup, NoSync, State};
use std::collections::BTreeSet;

/// They are computed once for each state, so that no commit waits for a query.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SyncTerms {
    /// The group has `sync`, and its primary is on this node.
    pub is_wanted: bool,
    /// A promotion could follow the loss of this node.
    pub is_allowed: bool,
    /// The reason why none could, while the primary is on this node.
    pub obstacle: Option<NoSync>,
    /// The id of the standby's place.
    pub standby: Option<u64>,
    pub record: Option<SyncRecord>,
    /// A container of the group does not hold the lease that an automatic promotion needs.
    pub lacks_lease: bool,
    /// The last reason that was reported.
    pub reason: Option<OutOfSync>,
    /// The instances on this node whose commits need not wait.
    pub free: BTreeSet<InstanceId>,
    /// The instances of the server's service that wait for their start, or are not ready yet.
    pub starting: Vec<InstanceId>,
    /// A replica of the group is ready.
    pub is_serving: bool,
    /// The leader does not answer the group's halt with a promotion.
    pub is_promotion_refused: bool,
}

impl SyncTerms {
    pub fn of(state: &State, me: &NodeId, key: &GroupKey) -> SyncTerms {
        let own = state.instances_in(&key.deployment).filter(|instance| instance.node == *me);
        let ids = own.map(|instance| instance.id.clone());
        let free = ids.filter(|id| state.may_release_commits(id)).collect();
        let (Some(group), Some(standby)) = (own_group(state, me, key), state.standbys.get(key))
        else {
            return SyncTerms { free, ..SyncTerms::default() };
        };
        let is_halted = standby.halted_since.is_some();
        let is_starting = |instance: &&&Instance| {
            !is_halted
                && instance.desired == Desired::Run
                && instance.status.state == InstanceState::Starting
                && state.sync_record_barring_start(instance).is_some()
        };
        let obstacle = state.why_no_sync(&group);
        let instances = state.group_instances(&group);
        SyncTerms {
            is_wanted: group.wants_sync(),
            is_allowed: obstacle.is_none(),
            obstacle,
            standby: standby.place.as_ref().map(|place| place.id),
            record: standby.sync.record.clone(),
            lacks_lease: state.check_data_lease(&group).is_err(),
            reason: standby.sync.reason.clone(),
            free,
            starting: instances
                .iter()
                .filter(is_starting)
                .map(|instance| instance.id.clone())
                .collect(),
            is_serving: instances.iter().any(|instance| instance.status.state.is_ready()),
            is_promotion_refused: is_halted && standby.auto_fault.is_some(),
        }
    }
}

/// Returns the groups on `me` that have `sync`, or still have a sync record.
pub fn synchronized_groups(state: &State, me: &NodeId) -> Vec<GroupKey> {
    let groups = state.standbys.keys().filter_map(|key| own_group(state, me, key));
    let due = groups.filter(|group| group.wants_sync() || state.sync_record(&group.key).is_some());
    due.map(|group| group.key).collect()
}

fn own_group(state: &State, me: &NodeId, key: &GroupKey) -> Option<DataGroup> {
    state.group(key).filter(|group| group.node.as_ref() == Some(me))
}

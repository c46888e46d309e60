//! The hold-down of a primary's node that flaps too fast for a preventive switchover (ADR 0117).
//!
//! The leader ignores its short returns. The outages thus become one loss, which `auto` answers with
//! its usual lease, wait and check of the age.
//!
//! Tested by the scheduler's `tests/scheduler/standbys/bad_days.rs`.

use crate::State;
use crate::rules::data::data_group::DataGroup;
use jaco_model::entity::{FlapDamping, Node, Standby};
use jaco_model::{Millis, NodeId, WallMs};
use std::collections::BTreeSet;

/// The pause after a hold whose promotion has failed, because a hold prolongs the outage.
const RETRY_AFTER: Millis = Millis::secs(3_600);

impl State {
    /// Returns the nodes that are up again only after [`FlapDamping::STEADY_AFTER`].
    pub fn held_down_nodes(&self) -> BTreeSet<NodeId> {
        let held = self.standbys.values().filter(|standby| standby.held_down_at.is_some());
        let groups = held.filter_map(|standby| self.group(&standby.group));
        groups.filter(|group| self.is_held_down(group)).filter_map(|group| group.node).collect()
    }

    /// A hold lasts only while a promotion to a steady node is to follow.
    pub(crate) fn is_held_down(&self, group: &DataGroup) -> bool {
        let Some(standby) = self.standbys.get(&group.key) else { return false };
        let (Some(place), Some(since)) = (standby.whole(), standby.held_down_at) else {
            return false;
        };
        let source = self.nodes.get(&place.source);
        let holder = self.nodes.get(&place.node);
        source.is_some_and(|source| source.down_since() == Some(since))
            && holder.is_some_and(|holder| holder.steadiness.damped_until(since).is_none())
            && self.auto_obstacle(group).is_none()
    }
}

/// Returns [`Standby::held_down_at`] after the primary's `node` has gone down or returned. `before`
/// still has that node's earlier record.
pub(in crate::apply::data) fn after_liveness_change(
    before: &State,
    standby: &Standby,
    node: &Node,
) -> Option<WallMs> {
    let last_change = before.nodes.get(&node.id)?.liveness_since?;
    let Some(now) = node.down_since() else {
        let may_repeat = standby.held_down_at == Some(last_change) && standby.auto_fault.is_none();
        return if may_repeat { None } else { standby.held_down_at };
    };
    if standby.held_down_at.is_some_and(|last| now < last.after(RETRY_AFTER)) {
        return standby.held_down_at;
    }
    let is_flapping = node.steadiness.damped_until(now).is_some();
    let was_up_briefly = now < last_change.after(FlapDamping::STEADY_AFTER);
    if is_flapping && was_up_briefly { Some(now) } else { None }
}

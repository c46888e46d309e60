//! Preventive switchovers: the moves by which the leader takes a group with `auto` from a flapping
//! node to its standby. Such a node is never down for long enough for a promotion (ADR 0117).
//!
//! Tested by the scheduler's `tests/scheduler/standbys/bad_days.rs`.

use super::{record, store};
use crate::apply::Tx;
use crate::apply::data::moves::CheckedMove;
use crate::rules::data::data_group::DataGroup;
use crate::{AutoObstacle, State};
use jaco_model::command::NewMove;
use jaco_model::entity::{DataOperation, MoveOptions, NodeStatus, Standby};
use jaco_model::{Fault, Millis, WallMs};

/// The shortest time between two switchovers of a group, because each may stop its services.
const INTERVAL: Millis = Millis::secs(3_600);

impl State {
    /// Returns the move that the leader may start at `now`, if the services also fit on the new node.
    pub fn due_switchover(&self, group: &DataGroup, now: WallMs) -> Option<NewMove> {
        let standby = self.standbys.get(&group.key)?;
        let place = standby.whole()?;
        let source = self.nodes.get(&place.source)?;
        let is_flapping = source.steadiness.damped_until(now).is_some();
        let is_early = standby.evaded_at.is_some_and(|last| now < last.after(INTERVAL));
        if !is_flapping || is_early {
            return None;
        }
        let holder = self.nodes.get(&place.node)?;
        let is_holder_steady = holder.steadiness.damped_until(now).is_none();
        // A move sends all that an old standby lacks.
        let is_possible = source.status == NodeStatus::Ready
            && !place.awaits_ready
            && self.lost_primary(group).is_none()
            && matches!(
                self.auto_obstacle(group),
                None | Some(AutoObstacle::TooOld(_) | AutoObstacle::NotInSync)
            )
            && self.open_operation(&group.key).is_none()
            && self.unswitched_moves().all(|(_, work)| work.source != source.id);
        if !is_holder_steady || !is_possible || self.was_moved_since(group, source.liveness_since?)
        {
            return None;
        }
        let options = MoveOptions::default();
        self.check_movable(group, options).ok()?;
        self.check_move_to(group, &place.node).ok()?;
        Some(NewMove { group: group.key.clone(), node: place.node.clone(), options })
    }

    /// A group that has arrived since its node's last return has not been stopped by that node.
    fn was_moved_since(&self, group: &DataGroup, time: WallMs) -> bool {
        self.data_operations.values().any(|operation| {
            operation.group == group.key && operation.replaces_data() && operation.created_at > time
        })
    }

    /// Returns true for the leader's last move of a group away from a flapping node.
    pub fn is_preventive_switchover(&self, operation: &DataOperation) -> bool {
        let standby = self.standbys.get(&operation.group);
        operation.as_move().is_some()
            && standby.is_some_and(|standby| standby.evaded_at == Some(operation.created_at))
    }
}

pub(super) fn start(tx: &mut Tx<'_>, group: &DataGroup) -> Result<(), Fault> {
    // One entry can have this step for several groups of a node. The later ones wait for their turn.
    let Some(new) = tx.state.due_switchover(group, tx.now) else { return Ok(()) };
    CheckedMove::of(tx, &new)?.start(tx);
    if let Some(standby) = record(tx.state, &group.key) {
        store(tx, Standby { evaded_at: Some(tx.now), ..standby });
    }
    Ok(())
}

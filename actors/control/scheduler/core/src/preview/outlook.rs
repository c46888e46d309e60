//! [`FailoverOutlook`]: whether and when a data group fails over.
//!
//! `status`, `why`, `doctor`, `plan` and the alerts only word it, so they agree. It makes the checks
//! of `data/standbys.rs` in advance, and decides nothing.
//!
//! Tested by `actors/edge/api/src/tests/observe/survival.rs`.

use super::changes::mark_down;
use super::promotions::keeps_majority;
use crate::cluster::node_status::SilentNodes;
use crate::data::move_room;
use crate::placement::allocations::Allocations;
use crate::placement::capacity::ClusterCapacity;
use jaco_model::entity::Node;
use jaco_model::{Fault, Millis, NodeName, WallMs};
use jaco_queries::{takeover_wait, wait_for_writers};
use jaco_state::{AutoObstacle, DataGroup, NoLease, State};
use std::fmt;

/// The answer to the present loss of a group's primary, or to one that happened now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FailoverOutlook {
    /// The leader switches to the standby after `wait`, which ends at `switch_at`.
    Automatic { wait: Millis, switch_at: WallMs },
    /// It has at least one obstacle, and at most one of each kind, in the order of their enum.
    Blocked(Vec<FailoverObstacle>),
}

/// A reason why a group does not fail over by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FailoverObstacle {
    /// The services do not fit on the standby's node.
    NoRoom { host: NodeName, reason: String },
    /// The leader leaves the promotion to a user.
    Auto(AutoObstacle),
    /// The state machine would reject the promotion. That often only repeats another obstacle.
    Refused(Fault),
}

impl FailoverOutlook {
    pub fn of(state: &State, group: &DataGroup) -> FailoverOutlook {
        let checks = [lack_of_room, unmet_condition, refusal];
        let obstacles = Vec::from_iter(checks.iter().filter_map(|check| check(state, group)));
        if !obstacles.is_empty() {
            return FailoverOutlook::Blocked(obstacles);
        }
        let wait = takeover_wait(state, group).unwrap_or_default();
        let switch_at = match state.auto_promotion_at(group) {
            Some(begins_at) => begins_at.after(wait_for_writers(state, group)),
            None => state.cluster_time().after(wait),
        };
        FailoverOutlook::Automatic { wait, switch_at }
    }

    /// Returns the obstacle to name if there is room for only one.
    pub fn obstacle(self) -> Option<FailoverObstacle> {
        match self {
            FailoverOutlook::Automatic { .. } => None,
            FailoverOutlook::Blocked(obstacles) => obstacles.into_iter().next(),
        }
    }
}

impl FailoverObstacle {
    /// Returns true if a user has asked for it.
    pub fn is_intended(&self) -> bool {
        use AutoObstacle::{Stopped, Unleased};
        matches!(self, FailoverObstacle::Auto(Unleased(NoLease::Manual) | Stopped))
    }
}

/// Formats a clause for users.
impl fmt::Display for FailoverObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FailoverObstacle::NoRoom { host, reason } => {
                write!(f, "its services do not fit on {host} ({reason})")
            }
            FailoverObstacle::Auto(obstacle) => obstacle.fmt(f),
            FailoverObstacle::Refused(fault) => f.write_str(&fault.message),
        }
    }
}

fn lack_of_room(state: &State, group: &DataGroup) -> Option<FailoverObstacle> {
    let node = usable_node(state, group)?;
    let allocations = Allocations::of_node(state, &node.id);
    let silent = SilentNodes::default();
    let mut cluster = ClusterCapacity::of(state, &allocations, &silent, state.cluster_time());
    let reason = move_room::rejection_of_group(state, &mut cluster, group, node)?.text();
    Some(FailoverObstacle::NoRoom { host: node.name.clone(), reason })
}

fn unmet_condition(state: &State, group: &DataGroup) -> Option<FailoverObstacle> {
    let obstacle = match state.auto_obstacle(group) {
        Some(obstacle) => obstacle,
        None if usable_node(state, group).is_none() => AutoObstacle::Unleased(NoLease::StandbyDown),
        None if !keeps_majority(state) => AutoObstacle::Unleased(NoLease::ThinMajority),
        None => return None,
    };
    Some(FailoverObstacle::Auto(obstacle))
}

fn refusal(state: &State, group: &DataGroup) -> Option<FailoverObstacle> {
    // An open promotion has passed these checks, and is itself a reason to refuse another.
    if state.open_operation(&group.key).is_some_and(|open| open.as_standby_promotion().is_some()) {
        return None;
    }
    let mut after_loss = state.clone();
    if state.lost_primary(group).is_none() {
        let primary = state.nodes.get(group.node.as_ref()?)?;
        mark_down(&mut after_loss, &[primary.name.clone()].into());
    }
    after_loss.check_standby_promotion(group).err().map(FailoverObstacle::Refused)
}

/// Returns the node of a whole standby, if it could start containers.
pub(super) fn usable_node<'a>(state: &'a State, group: &DataGroup) -> Option<&'a Node> {
    let node = state.nodes.get(&state.whole_standby(&group.key)?.node)?;
    state.can_act(&node.id).then_some(node)
}

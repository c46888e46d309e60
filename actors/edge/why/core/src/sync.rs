//! The problem `standby_not_in_sync`, and its end.
//!
//! Tested by the scheduler's `tests/scheduler/standbys/sync_outlook.rs`, and by `standbys_sync.txt`.

use crate::chain::BrokenLink;
use crate::checks::Context;
use jaco_model::entity::Standby;
use jaco_model::view::ProblemKind;
use jaco_model::{Millis, WallMs};
use jaco_reports::{SyncHindrance, sync_hindrance};
use jaco_state::{DataGroup, NoLease, State};

/// A restart or a bulk load ends sync for less than this.
const ALERT_AFTER: Millis = Millis::secs(300);

/// The time that a group gets to enter sync once it can.
const ENTERING: Millis = Millis::secs(60);

/// Returns the finding of `standby_not_in_sync`.
pub(crate) fn overdue(cx: Context<'_>, group: &DataGroup, standby: &Standby) -> Option<BrokenLink> {
    let SyncHindrance { since, reason, remedy } = sync_hindrance(cx.state, group)?;
    let since = since?;
    let is_filling = standby.place.is_some() && standby.whole().is_none();
    if is_filling || is_excused(cx.state, group) || cx.observed.now < since.after(ALERT_AFTER) {
        return None;
    }
    if able_since(cx.state, group, standby)
        .is_some_and(|time| cx.observed.now < time.after(ENTERING))
    {
        return None;
    }
    let finding = format!("{} has not been in sync since {since}: {reason}", group.key);
    Some(BrokenLink::new(ProblemKind::StandbyNotInSync.as_str(), finding, remedy))
}

fn is_excused(state: &State, group: &DataGroup) -> bool {
    state.is_group_stopped(group) || state.why_no_auto_failover(group) == Some(NoLease::FewVoters)
}

/// Returns the time since which the group has its whole standby, its services and the voters.
fn able_since(state: &State, group: &DataGroup, standby: &Standby) -> Option<WallMs> {
    let filled_at = standby.whole().map(|place| place.changed_at);
    let started_at = state.group_instances(group).iter().map(|instance| instance.created_at).min();
    let joined_at = state.nodes.values().filter(|node| node.voter).map(|node| node.joined_at).max();
    filled_at.max(started_at).max(joined_at)
}

/// Words the end of the problem. A standby that is being filled anew leaves the outcome open.
pub(crate) fn outcome(state: &State, group: &DataGroup) -> Option<&'static str> {
    if !group.wants_sync() {
        return Some("no longer asks for `sync`");
    }
    if is_excused(state, group) {
        return Some("was stopped, or the cluster has fewer than three voters");
    }
    state.is_in_sync(&group.key).then_some("is in sync")
}

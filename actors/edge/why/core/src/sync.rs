//! The problem `standby_not_in_sync`, and its end.
//!
//! Tested by the scheduler's `tests/scheduler/standbys/sync_outlook.rs`, and by `standbys_sync.txt`.

use crate::chain::BrokenLink;
use crate::checks::Context;
use jaco_model::Millis;
use jaco_model::entity::Standby;
use jaco_model::view::ProblemKind;
use jaco_reports::{SyncHindrance, sync_hindrance};
use jaco_state::{DataGroup, NoLease, NoSync, State};

/// A restart or a bulk load ends sync for less than this.
const ALERT_AFTER: Millis = Millis::secs(300);

/// The time that a standby gets to enter sync once it is whole.
const ENTERING: Millis = Millis::secs(60);

/// Returns the finding of `standby_not_in_sync`.
pub(crate) fn overdue(cx: Context<'_>, group: &DataGroup, standby: &Standby) -> Option<BrokenLink> {
    let SyncHindrance { since, reason, remedy } = sync_hindrance(cx.state, group)?;
    let since = since?;
    let is_filling = standby.place.is_some() && standby.whole().is_none();
    if is_filling || is_excused(cx.state, group) || cx.observed.now < since.after(ALERT_AFTER) {
        return None;
    }
    if standby.whole().is_some_and(|place| cx.observed.now < place.changed_at.after(ENTERING)) {
        return None;
    }
    let finding = format!("{} has not been in sync since {since}: {reason}", group.key);
    Some(BrokenLink::new(ProblemKind::StandbyNotInSync.as_str(), finding, remedy))
}

fn is_excused(state: &State, group: &DataGroup) -> bool {
    matches!(
        state.why_no_sync(group),
        Some(NoSync::Stopped | NoSync::NoPromotion(NoLease::FewVoters))
    )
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

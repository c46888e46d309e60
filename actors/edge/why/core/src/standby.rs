//! The links about standbys and their promotions.
//!
//! They are derived from the state, which has the transitions of a standby but not its age. Trouble
//! with a standby stops no service, so its links come last.
//!
//! Tested by `tests/testdata/standbys.txt`.

use crate::chain::{BrokenLink, Chain, Link, broken};
use crate::checks::Context;
use crate::replica::in_progress;
use crate::subject::Subject;
use crate::{data_move, diverged, sync};
use jaco_model::ErrorCode;
use jaco_model::entity::{
    DataOperation, DataPhase, PromoteWork, PromotionCause, Replica, Standby, StandbyPhase,
};
use jaco_model::view::ProblemKind;
use jaco_reports::{StandbyHindrance, standby_hindrance, standby_overdue_at, sync_hindrance};
use jaco_scheduler::FailoverObstacle::{self, Auto};
use jaco_scheduler::FailoverOutlook;
use jaco_state::{AutoObstacle, DataGroup, NoLease, NoSync, State};
use jaco_views::WhyView;

const STEP: &str = "standby";

/// The name of the step about the promotion of a standby.
pub(crate) const PROMOTION_STEP: &str = "promotion";

/// Appends the standbys, promotions and diverged volume copies of `subject` to its explanation.
pub(crate) fn with_links(cx: Context<'_>, subject: &Subject, view: WhyView) -> WhyView {
    let state = cx.state;
    let summary = view.summary.clone();
    let mut chain = Chain::of(view);
    match subject {
        Subject::Deployment(name) => {
            for group in state.standbys_of(name).filter_map(|standby| state.group(&standby.group)) {
                add_group(cx, &mut chain, &group);
            }
            for (_, link) in diverged::findings(cx, name) {
                chain.add(diverged::STEP, "state", Err(link.into_warning()));
            }
        }
        Subject::Replica(slot) => {
            let replica = state.replicas.get(&slot.replica);
            if let Some(group) = replica.and_then(|replica| group_with_standby(state, replica)) {
                add_group(cx, &mut chain, &group);
            }
        }
        _ => {}
    }
    chain.end(summary)
}

fn group_with_standby(state: &State, replica: &Replica) -> Option<DataGroup> {
    // To find a group is to locate all slots of its service, and most deployments have no standby.
    state.standbys_of(&replica.deployment).next()?;
    let group =
        state.find_group(&replica.deployment, &replica.service, Some(&replica.slot)).ok()?;
    if group.standby.is_some() { Some(group) } else { None }
}

/// Returns true if a replica has lost its data, and a standby can take the place of that data.
pub(crate) fn can_take_over(state: &State, replica: &Replica) -> bool {
    group_with_standby(state, replica).is_some_and(|group| {
        state.whole_standby(&group.key).is_some() && state.lost_primary(&group).is_some()
    })
}

fn add_group(cx: Context<'_>, chain: &mut Chain, group: &DataGroup) {
    let Some(standby) = cx.state.standbys.get(&group.key) else { return };
    let obstacle = FailoverOutlook::of(cx.state, group).obstacle();
    let link = match stale(cx, group, standby).or_else(|| sync::overdue(cx, group, standby)) {
        Some(link) => Err(link.into_warning()),
        None => Ok(progress(cx, group, standby, obstacle.as_ref())),
    };
    let since = standby.place.as_ref().map(|place| place.changed_at).or(standby.absent_since);
    let promotion = last_promotion(cx.state, group);
    // The step of an open promotion says all about its standby.
    if promotion.is_none_or(|operation| operation.phase >= DataPhase::Switched) {
        chain.add_since(STEP, "state", since, link);
        let is_blocked = obstacle.is_some_and(|obstacle| !obstacle.is_intended());
        chain.warn_if(is_blocked || !is_following(cx.state, group, standby));
    }
    let Some(operation) = promotion else { return };
    match outcome_link(cx, operation) {
        // The replicas that wait for a promotion have no fix of their own.
        Some(link @ Err(_)) => chain.add_overriding(PROMOTION_STEP, "state", link),
        Some(link) => {
            chain.add_since(PROMOTION_STEP, "state", Some(operation.changed_at), link);
            chain.warn_if(operation.fault.is_some());
        }
        None => {}
    }
}

/// Returns true if a standby is complete, and gets the changes as its manifest says.
fn is_following(state: &State, group: &DataGroup, standby: &Standby) -> bool {
    (sync_hindrance(state, group).is_none() || state.is_group_stopped(group))
        && standby.whole().is_some_and(|place| state.can_act(&place.node))
        && standby_hindrance(state, group, standby).is_none()
}

/// Returns the finding of `standby_stale`.
pub(crate) fn stale(cx: Context<'_>, group: &DataGroup, standby: &Standby) -> Option<BrokenLink> {
    let key = &group.key;
    let max_age = group.standby.as_ref()?.max_age;
    let finding = match standby.whole() {
        Some(place) => {
            // A node that is down cannot report that its standby has become stale.
            let down_since = cx.state.nodes.get(&place.node).and_then(|node| node.down_since());
            let is_abandoned =
                down_since.is_some_and(|since| since.after(max_age) <= cx.observed.now);
            if place.phase != StandbyPhase::Stale && !is_abandoned {
                return None;
            }
            format!("the standby of {key} on {} is older than {max_age}", cx.host(&place.node))
        }
        None => {
            if cx.observed.now < standby_overdue_at(cx.state, standby)? {
                return None;
            }
            format!("{key} has had no complete standby since {}", standby.absent_since?)
        }
    };
    let code = ProblemKind::StandbyStale.as_str();
    let Some(hindrance) = standby_hindrance(cx.state, group, standby) else {
        let fix = format!("`jaco status {}` shows its age and what delays it", key.deployment);
        return Some(BrokenLink::new(code, finding, fix));
    };
    let fix = remedy(cx.state, group, standby, &hindrance);
    Some(BrokenLink::new(code, format!("{finding}: {hindrance}"), fix))
}

fn remedy(
    state: &State,
    group: &DataGroup,
    standby: &Standby,
    hindrance: &StandbyHindrance,
) -> String {
    match hindrance {
        StandbyHindrance::PrimaryDown(host) | StandbyHindrance::PrimaryLost(host)
            if standby.whole().is_some() =>
        {
            let commands = state.promotion_advice(group);
            format!("bring {host} back, or go on from the standby with {commands}")
        }
        StandbyHindrance::NodeDown(host)
        | StandbyHindrance::PrimaryDown(host)
        | StandbyHindrance::PrimaryLost(host) => format!("bring {host} back"),
        StandbyHindrance::PathBroken { host, .. } => {
            format!("`jaco why node {host}` names the ports to open")
        }
        StandbyHindrance::Paused => "run `jaco cluster resume`".to_owned(),
        StandbyHindrance::NotStarted | StandbyHindrance::AwaitsReady => {
            format!("`jaco ps {}` shows the replicas", group.key.deployment)
        }
        StandbyHindrance::AwaitsClones(_) => "`jaco volume ls` shows that copy".to_owned(),
        // Neither a dump nor another file system shortens the pause for a standby.
        StandbyHindrance::Failed(fault) if fault.code == ErrorCode::PauseTooLong => {
            if group.key.is_project() {
                return "raise `max_pause`, or give the busy service `data: separate`".to_owned();
            }
            "raise `max_pause`, or use `capture: {tar: …}`".to_owned()
        }
        StandbyHindrance::Failed(fault) => crate::backup::remedy(fault).to_owned(),
    }
}

/// Describes a standby that raises no alert.
fn progress(
    cx: Context<'_>,
    group: &DataGroup,
    standby: &Standby,
    obstacle: Option<&FailoverObstacle>,
) -> String {
    let key = &group.key;
    let mut detail = match &standby.place {
        None => format!("{key} has no standby yet"),
        Some(place) if place.phase.is_whole() => {
            let takeover = takeover(cx.state, group, obstacle);
            format!("{key} has a standby on {}, {takeover}", cx.host(&place.node))
        }
        Some(place) => format!("the standby of {key} is being filled on {}", cx.host(&place.node)),
    };
    // A cause that the clause about the takeover has named is not repeated.
    let named = standby.whole().and(obstacle).and_then(as_cause_against_sync);
    match (standby_hindrance(cx.state, group, standby), named) {
        (Some(StandbyHindrance::NodeDown(_)), Some(NoSync::NoPromotion(NoLease::StandbyDown)))
        | (Some(StandbyHindrance::Paused), Some(NoSync::Paused))
        | (None, _) => {}
        (Some(hindrance), _) => detail = format!("{detail}; {hindrance}"),
    }
    if standby.whole().is_some()
        && let Some(hindrance) = sync_hindrance(cx.state, group)
    {
        if named.is_some() && named == cx.state.why_no_sync(group) {
            return format!("{detail}; it is not in sync either");
        }
        detail = format!("{detail}; it is not in sync, because {}", hindrance.reason);
    }
    detail
}

fn as_cause_against_sync(obstacle: &FailoverObstacle) -> Option<NoSync> {
    match obstacle {
        Auto(AutoObstacle::Unleased(reason)) => Some(NoSync::NoPromotion(*reason)),
        Auto(AutoObstacle::Paused) => Some(NoSync::Paused),
        Auto(AutoObstacle::Stopped) => Some(NoSync::Stopped),
        _ => None,
    }
}

fn takeover(state: &State, group: &DataGroup, obstacle: Option<&FailoverObstacle>) -> String {
    match obstacle {
        None if state.is_in_sync(&group.key) => {
            "which is in sync and takes over by itself".to_owned()
        }
        None => "which takes over by itself".to_owned(),
        Some(Auto(AutoObstacle::Unleased(NoLease::Manual) | AutoObstacle::NotInSync)) => {
            format!("which takes over with {}", state.promotion_advice(group))
        }
        Some(obstacle) => format!("which does not take over by itself, because {obstacle}"),
    }
}

fn last_promotion<'a>(state: &'a State, group: &DataGroup) -> Option<&'a DataOperation> {
    let operations = state.data_operations.values().map(AsRef::as_ref);
    let own = operations.filter(|operation: &&DataOperation| {
        operation.group == group.key && operation.as_standby_promotion().is_some()
    });
    own.max_by_key(|operation| operation.id)
}

/// Explains a promotion that has just failed, or that is open but keeps no service stopped yet.
fn outcome_link(cx: Context<'_>, operation: &DataOperation) -> Option<Link> {
    let key = &operation.group;
    if let Some(fault) = &operation.fault
        && data_move::has_just_failed(cx.state, operation)
    {
        let host = cx.host(&operation.node);
        let message = &fault.message;
        return Some(Ok(format!("the promotion of {key} on {host} has failed: {message}")));
    }
    let has_link = cx.state.restore_locking_group(key).is_some_and(|lock| lock.id == operation.id);
    if operation.phase.has_ended() || has_link {
        return None;
    }
    Some(promotion_link(cx, operation, operation.as_standby_promotion()?))
}

/// Explains an open promotion of a standby. The link is never intact.
pub(crate) fn promotion_link(
    cx: Context<'_>,
    operation: &DataOperation,
    work: &PromoteWork,
) -> Link {
    let key = &operation.group;
    let host = cx.host(&operation.node);
    let origin = match work.cause {
        PromotionCause::User => "",
        PromotionCause::Auto if work.sync_record.is_some() => " by `sync`",
        PromotionCause::Auto => " by `auto`",
    };
    let lead = format!("the standby of {key} on {host} is being promoted{origin}");
    let cancel = cx.state.cancel_command(operation);
    let cancel = cancel.map(|command| format!("; `{command}` ends the promotion"));
    let cancel = cancel.unwrap_or_default();
    if !cx.state.is_alive(&operation.node) {
        let detail = format!("{lead}, but {host} is down");
        return broken(ErrorCode::NodeLost, detail, format!("bring {host} back{cancel}"));
    }
    let activity = match (operation.phase, &work.lost) {
        (DataPhase::Stopping, Some(lost)) => {
            format!("it waits until {} can no longer run the services", cx.host(&lost.node))
        }
        (DataPhase::Stopping, None) => "its services are stopping".to_owned(),
        (DataPhase::Switched, _) => format!("{host} switches to the data of {}", work.data_as_of),
        _ => format!("{host} completes the copy"),
    };
    let link = in_progress("promoting", format!("{lead}: {activity}"), &key.deployment);
    Err(BrokenLink { fix: link.fix + &cancel, ..link })
}

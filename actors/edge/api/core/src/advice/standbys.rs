//! Judges whether the standbys that the manifests ask for could take over now.
//!
//! Data without a standby gets a note, but is no fault: many services may wait for their node.

use crate::backups::is_scratch_space;
use jaco_endpoints::view::Advice;
use jaco_endpoints::view::AdviceTopic::Standbys;
use jaco_model::entity::{Standby, StandbyPhase};
use jaco_model::prose::list;
use jaco_reports::{SyncHindrance, standby_hindrance, sync_hindrance};
use jaco_scheduler::{FailoverObstacle, FailoverOutlook};
use jaco_state::{AutoObstacle, DataGroup, NoLease, State, host_of};

pub(super) fn advise(state: &State) -> Vec<Advice> {
    let groups = Vec::from_iter(state.deployments.keys().flat_map(|name| state.groups_of(name)));
    let mut advice = Vec::from_iter(groups.iter().filter_map(|group| gap(state, group)));
    if state.is_partial() {
        let message = "This token may not see the standbys of other deployments than its own.";
        advice.push(Advice::not_checked(Standbys, message));
    }
    if advice.is_empty() {
        advice.push(summary(state, &groups));
    }
    advice
}

/// Returns the advice for a group whose standby would not do what its manifest says.
fn gap(state: &State, group: &DataGroup) -> Option<Advice> {
    let key = &group.key;
    let standby = state.standbys.get(key)?;
    if let Some(problem) = why_not_current(state, group, standby) {
        let advice = Advice::to_do(Standbys, format!("The standby of {key} {problem}."));
        let command = format!("jaco status {}", key.deployment);
        return Some(advice.step("See its progress, or the cause", [command]));
    }
    let obstacle = FailoverOutlook::of(state, group).obstacle();
    if let Some(FailoverObstacle::NoRoom { host, reason }) = &obstacle {
        let message = format!("{key} would not fit on {host}, which has its standby: {reason}.");
        let instruction =
            "Make room there, or name another node in `standby.node`. See what it has";
        let command = format!("jaco ps --node {host}");
        return Some(Advice::to_do(Standbys, message).step(instruction, [command]));
    }
    if let Some(SyncHindrance { reason, remedy, .. }) = sync_hindrance(state, group)
        && !state.is_group_stopped(group)
    {
        let advice = Advice::to_do(Standbys, format!("{key} is not in sync: {reason}; {remedy}."));
        return Some(advice.step("See its progress", [format!("jaco status {}", key.deployment)]));
    }
    let obstacle = obstacle.filter(|obstacle| !obstacle.is_intended())?;
    let message =
        format!("The standby of {key} would not take over by itself, because {obstacle}.");
    if let FailoverObstacle::Refused(_) = obstacle {
        let command = format!("jaco status {}", key.deployment);
        return Some(
            Advice::to_do(Standbys, message).step("Remove that cause, and check", [command]),
        );
    }
    if obstacle == FailoverObstacle::Auto(AutoObstacle::Unleased(NoLease::ThinMajority)) {
        // The loss of the service's node would leave no majority for a promotion.
        let instruction = "Bring back the voters that are down. See which they are";
        return Some(Advice::to_do(Standbys, message).step(instruction, ["jaco node ls"]));
    }
    let instruction = "Until that changes, promote it yourself if the node of the service is lost";
    Some(Advice::to_do(Standbys, message).step(instruction, [group.promote_command()]))
}

fn why_not_current(state: &State, group: &DataGroup, standby: &Standby) -> Option<String> {
    let Some(place) = &standby.place else { return Some("has no node".to_owned()) };
    if !state.can_act(&place.node) {
        return Some(format!(
            "is on {}, which could not start it now",
            host_of(state, &place.node)
        ));
    }
    match place.phase {
        StandbyPhase::Waiting | StandbyPhase::Filling => Some("is not complete yet".to_owned()),
        StandbyPhase::Stale => Some("is older than its `max_age`".to_owned()),
        StandbyPhase::Current => {
            let hindrance = standby_hindrance(state, group, standby)?;
            Some(format!("is not kept up to date, because {hindrance}"))
        }
    }
}

fn summary(state: &State, groups: &[DataGroup]) -> Advice {
    let lead = if state.standbys.is_empty() {
        "No service asks for a standby."
    } else {
        "Every standby is current."
    };
    // A service with several groups cannot have a standby.
    let is_single = |group: &DataGroup| {
        let is_sibling = |other: &&DataGroup| {
            other.key.deployment == group.key.deployment && other.key.service == group.key.service
        };
        groups.iter().filter(is_sibling).count() == 1
    };
    let mut waiting = Vec::new();
    for group in groups {
        if group.standby.is_none() && is_single(group) && !is_scratch_space(state, group) {
            waiting.push(group);
        }
    }
    if waiting.is_empty() || state.nodes.len() < 2 {
        return Advice::fine(Standbys, lead);
    }
    let remedy = if waiting.iter().any(|group| super::suits_project_keys(state, group)) {
        "at the top of the compose file keeps a copy of all its data"
    } else {
        "in a service keeps a copy of its data"
    };
    let message = format!(
        "{lead} If a node fails, {} would wait for it. `x-jaco: {{standby: auto}}` {remedy} on \
         another node.",
        list(waiting.iter().map(|group| &group.key))
    );
    Advice::notice(Standbys, message)
}

//! The forecast with which the alert about a lost host begins, and the problem `recovery_late`,
//! which corrects it. The scheduler has reacted to the loss by then, so the state has the answer.
//!
//! Tested by the scheduler's `tests/scheduler/standbys/forecasts.rs`.

use super::lost_host::{announced, down_node, is_interrupted_by};
use super::{SUMMARY_MAX, Search, publishable};
use jaco_model::entity::{DataPhase, Forecast, Incident, IncidentCause, Node};
use jaco_model::prose::list;
use jaco_model::view::{Problem, ProblemKind};
use jaco_model::{DeploymentName, ErrorCode, Fault, Millis, WallMs};
use jaco_queries::{
    DETECTION_AND_START, interrupted_services, rescheduling_delay, wait_for_writers,
};
use jaco_reports::sync_hindrance;
use jaco_scheduler::FailoverObstacle::{Auto, NoRoom, Refused};
use jaco_scheduler::FailoverOutlook;
use jaco_state::{AutoObstacle, DataGroup, State, host_of};
use std::collections::BTreeMap;

/// A forecast has failed once it is overdue by this time.
const TOLERANCE: Millis = Millis::secs(60);
/// The deployments that a message names at most.
const NAMES_MAX: usize = 5;

/// The time at which a deployment is back, or else a clause that tells the user what to do.
type Outlook = Result<WallMs, String>;

/// Returns the forecast for a host that is down, whose incident has begun at `since`.
pub fn forecast(state: &State, host: &str, since: WallMs) -> Option<Forecast> {
    let node = down_node(state, host)?;
    let mut stuck = BTreeMap::new();
    let mut returning = Vec::new();
    let mut awaits_grace = false;
    let mut back_at = since.after(DETECTION_AND_START);
    for name in state.deployments.keys().filter(|name| is_interrupted_by(state, name, node)) {
        match outlook(state, name, node) {
            Ok(time) => {
                back_at = back_at.max(time);
                returning.push(name.to_string());
                awaits_grace |= awaits_cluster_grace(state, name);
            }
            Err(action) => _ = stuck.insert(name.clone(), action),
        }
    }
    let back_after = Millis::secs(back_at.0.saturating_sub(since.0) / 1_000);
    let had_primary = state.placed_standbys().any(|(_, place)| place.source == node.id);
    let replaced = replaced_in_sync(state, node);
    let text = fitted(|names_max| {
        let mut text = if stuck.is_empty() {
            "Nothing is needed now.".to_owned()
        } else {
            to_do(&stuck, names_max)
        };
        if !replaced.is_empty() {
            let names = list(shortened(replaced.clone(), names_max));
            text += &format!(" A standby has taken over {names} with each acknowledged commit.");
        }
        if !returning.is_empty() {
            let names = list(shortened(returning.clone(), names_max));
            text +=
                &format!(" Expect {names} back at {back_at}, about {back_after} after the loss.");
        } else if stuck.is_empty() && replaced.is_empty() {
            text += " No service waits for this host.";
        }
        if awaits_grace {
            text += " The wait for the node (`reschedule_grace`) comes on top.";
        }
        if had_primary {
            text += &format!(" Keep the disk of {host}: it may have writes that no standby has.");
        }
        format!("{text} Until {host} is back or replaced, another loss may not be survived.")
    });
    Some(Forecast { text, stuck: stuck.into_keys().collect(), back_after })
}

/// Returns the groups in sync that have left the node already, which takes less time than an alert.
fn replaced_in_sync(state: &State, node: &Node) -> Vec<String> {
    let mut groups = Vec::new();
    for operation in state.data_operations.values() {
        let Some(work) = operation.as_promotion() else { continue };
        let answers_loss = work
            .lost
            .as_ref()
            .is_some_and(|lost| lost.node == node.id && Some(lost.since) == node.down_since());
        let has_switched = operation.phase >= DataPhase::Switched && operation.fault.is_none();
        if answers_loss && has_switched && work.sync_record.is_some() {
            groups.push(operation.group.to_string());
        }
    }
    groups
}

/// Words a text with as many names as leave room for its last sentences.
fn fitted(text_with: impl Fn(usize) -> String) -> String {
    let fitting = (1..=NAMES_MAX).rfind(|names_max| text_with(*names_max).len() <= SUMMARY_MAX);
    publishable(&text_with(fitting.unwrap_or(1)))
}

fn to_do(stuck: &BTreeMap<DeploymentName, String>, names_max: usize) -> String {
    let clauses = stuck.iter().map(|(name, action)| format!("for {name}, {action}"));
    format!("To do: {}.", shortened(clauses.collect(), names_max).join("; "))
}

fn shortened(mut items: Vec<String>, names_max: usize) -> Vec<String> {
    if items.len() > names_max {
        let more = items.split_off(names_max).len();
        items.push(format!("{more} more, which `jaco status` lists"));
    }
    items
}

fn outlook(state: &State, name: &DeploymentName, node: &Node) -> Outlook {
    let lost_at = node.down_since().unwrap_or(state.cluster_time());
    let Some(record) = state.current(name) else { return Ok(lost_at) };
    let mut services = interrupted_services(state, name);
    let mut start_at = lost_at;
    for group in state.groups_of(name) {
        let is_needed = services.iter().any(|service| group.services.contains(&service.name));
        if is_needed && group.node.as_ref() == Some(&node.id) && group.standby.is_some() {
            start_at = start_at.max(promotion(state, &group, node)?);
            services.retain(|service| !group.services.contains(&service.name));
        }
    }
    let awaits_promotion = start_at > lost_at;
    for service in services {
        let spec = &record.spec;
        let mut volumes = service.mounted_volumes().filter_map(|key| spec.volumes.get(key));
        let is_recreated = volumes.any(|volume| volume.recreate_after.is_some());
        let follows_owner = awaits_promotion && !service.namespace_owners().is_empty();
        let replicas = state.replicas_of(&(name.clone(), service.name.clone()));
        let lasting: Option<Vec<&Fault>> = replicas
            .map(|replica| replica.waiting.as_ref().filter(|fault| is_lasting(fault, is_recreated)))
            .collect();
        if !follows_owner && let Some(fault) = lasting.unwrap_or_default().first() {
            let host = &node.name;
            return Err(format!("bring {host} back ({} waits: {})", service.name, fault.message));
        }
        start_at = start_at.max(lost_at.after(rescheduling_delay(spec, service)));
    }
    Ok(start_at.after(DETECTION_AND_START))
}

/// Returns true if a service waits for a time that only the leader's settings have.
fn awaits_cluster_grace(state: &State, name: &DeploymentName) -> bool {
    interrupted_services(state, name).iter().any(|service| {
        let replicas = state.replicas_of(&(name.clone(), service.name.clone()));
        let mut reasons = replicas.filter_map(|replica| replica.waiting.as_ref());
        !service.singleton
            && service.on_node_loss.grace.is_none()
            && reasons.any(Fault::is_timed_wait)
    })
}

/// Returns true for a reason to wait that time alone does not end.
fn is_lasting(fault: &Fault, is_recreated: bool) -> bool {
    match fault.code {
        ErrorCode::DependsOnUnmet => false,
        ErrorCode::VolumeWaiting => !is_recreated && !fault.awaits_deploy_backup(),
        _ => !fault.is_timed_wait(),
    }
}

fn promotion(state: &State, group: &DataGroup, lost: &Node) -> Outlook {
    if state.open_operation(&group.key).is_some_and(|open| open.as_promotion().is_some()) {
        return Ok(state.cluster_time().after(wait_for_writers(state, group)));
    }
    let host = &lost.name;
    let Some(place) = state.whole_standby(&group.key) else {
        return Err(format!("bring {host} back (there is no complete standby)"));
    };
    let standby_host = host_of(state, &place.node);
    if !state.can_act(&place.node) {
        return Err(format!("bring {host} back, or {standby_host} with the standby"));
    }
    let obstacles = match FailoverOutlook::of(state, group) {
        FailoverOutlook::Automatic { switch_at, .. } => return Ok(switch_at),
        FailoverOutlook::Blocked(obstacles) => obstacles,
    };
    let command = format!("run {} or bring {host} back", state.promotion_advice(group));
    let left_sync_at = sync_hindrance(state, group).and_then(|hindrance| hindrance.since);
    let by_user = |condition: &AutoObstacle| match (condition, left_sync_at) {
        (AutoObstacle::NotInSync, Some(since)) => {
            format!("{command} (it left sync at {since}, and later commits may be missing)")
        }
        _ => format!("{command} ({condition})"),
    };
    Err(match obstacles.as_slice() {
        [] => command,
        [Auto(condition), ..] => by_user(condition),
        // Room alone starts no takeover that is also ruled out for another reason.
        [lack @ NoRoom { .. }, Auto(condition), ..]
            if !matches!(condition, AutoObstacle::Withheld(_)) =>
        {
            format!("{}, though {lack}", by_user(condition))
        }
        [NoRoom { reason, .. } | Refused(Fault { message: reason, .. }), ..] => {
            format!("bring {host} back, or let {standby_host} take over ({reason})")
        }
    })
}

/// Returns the deployments for which the forecast of `loss` has failed, each with what to do.
fn late(
    state: &State,
    loss: &Incident,
    node: &Node,
    now: WallMs,
) -> BTreeMap<DeploymentName, String> {
    let mut late = BTreeMap::new();
    let Some(forecast) = loss.forecast() else { return late };
    let is_overdue = loss.since.after(forecast.back_after).after(TOLERANCE) <= now;
    for name in state.deployments.keys().filter(|name| !forecast.stuck.contains(*name)) {
        if !is_interrupted_by(state, name, node) && !is_still_down(state, name, node) {
            continue;
        }
        let action = match outlook(state, name, node) {
            Err(action) => action,
            Ok(_) if !is_overdue || awaits_cluster_grace(state, name) => continue,
            Ok(time) if time > now => format!("wait until {time}"),
            Ok(_) => format!("run `jaco why {name}` (it is not back yet)"),
        };
        late.insert(name.clone(), action);
    }
    late
}

/// Returns true if a service that the loss has stopped does not serve on its new node either.
fn is_still_down(state: &State, name: &DeploymentName, node: &Node) -> bool {
    let has_incident = state.incidents.values().any(|incident| {
        incident.end.is_none()
            && incident.problem.kind == ProblemKind::ServiceDown
            && incident.problem.deployment.as_deref() == Some(name.as_str())
            && incident.lost_host() == Some(&node.name)
    });
    has_incident && !interrupted_services(state, name).is_empty()
}

/// Returns the causes of the problem `recovery_late` of a host.
pub(super) fn causes(state: &State, host: &str, now: WallMs) -> Vec<IncidentCause> {
    let own = announced(state).filter(|(_, node)| node.name.as_str() == host);
    let names = own.flat_map(|(loss, node)| late(state, loss, node, now).into_keys());
    names.map(IncidentCause::LateDeployment).collect()
}

impl Search<'_> {
    pub(super) fn failed_forecasts(&mut self) {
        let state = self.cx.state;
        for (loss, node) in announced(state) {
            let late = late(state, loss, node, self.cx.observed.now);
            if late.is_empty() {
                continue;
            }
            let host = node.name.to_string();
            let summary = fitted(|names_max| {
                format!("{} This corrects the alert about {host}.", to_do(&late, names_max))
            });
            let kind = ProblemKind::RecoveryLate;
            let problem = Problem {
                kind,
                subject: host.clone(),
                deployment: None,
                summary,
                hint: None,
                command: format!("jaco why node {host}"),
            };
            self.found.insert((kind, host), problem);
        }
    }
}

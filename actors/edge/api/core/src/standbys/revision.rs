//! The warnings of a plan or an apply about the standbys of a revision. None of them stops it.

use super::{members, sync};
use crate::backups::is_scratch_space;
use jaco_endpoints::view::Warning;
use jaco_model::entity::{GroupKey, Node};
use jaco_model::spec::{Capture, DeploymentSpec, HealthcheckTest, StandbySpec};
use jaco_model::{ErrorCode, Fault, prose};
use jaco_scheduler::standby_node;
use jaco_state::{DataGroup, NoLease, State, host_of};
use std::collections::BTreeSet;

const ONE_FOR_ALL: &str = "move `standby: auto` to the top-level `x-jaco`, and all data of the \
                           project gets one standby";

/// Returns the warnings for `spec`. `after` is the state in which it is the current revision.
pub(crate) fn revision_warnings(
    before: &State,
    after: &State,
    spec: &DeploymentSpec,
) -> Vec<Warning> {
    let mut warnings = replaced(before, after, spec);
    let mut automatic = Vec::new();
    let mut others = Vec::new();
    for group in after.groups_of(&spec.name) {
        if group.standby.is_some() {
            warnings.extend(without_node(before, after, &group));
            if is_changed(before, &group) {
                warnings.extend(without_volumes(&group));
                warnings.extend(unhealthy_in_pauses(after, &group));
                warnings.extend(lease(after, &group));
                warnings.extend(sync_for_mysql(after, &group));
            }
        }
        if group.standby.as_ref().is_some_and(StandbySpec::fails_over) {
            automatic.push(group);
        } else if !is_scratch_space(after, &group) {
            others.push(group.key.to_string());
        }
    }
    warnings.extend(separate_instants(before, after, &automatic));
    if !automatic.is_empty() {
        warnings.extend(too_few_voters(after, &automatic));
        warnings.extend(without_auto(spec, &others));
    }
    warnings
}

/// Names the whole standbys that the revision replaces. `data::protection` names those that it ends.
fn replaced(before: &State, after: &State, spec: &DeploymentSpec) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for standby in before.standbys_of(&spec.name) {
        let Some(place) = standby.whole() else { continue };
        let group = &standby.group;
        let is_kept = after.placed_standbys().any(|(_, kept)| kept.id == place.id);
        if is_kept || !has_successor(before, after, group) {
            continue;
        }
        let host = host_of(before, &place.node);
        let message = format!(
            "this revision gives up the standby of {group} on {host}, and fills a new one for the \
             services that keep `standby`"
        );
        let hint = "nothing can take over until the new one is complete";
        warnings.push(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint));
    }
    warnings
}

/// Returns true if a group keeps a standby, also by joining or leaving the project's group.
fn has_successor(before: &State, after: &State, key: &GroupKey) -> bool {
    let name = &key.deployment;
    let mut services = before.group(key).into_iter().flat_map(|group| group.services);
    after.standbys.contains_key(key)
        || services.any(|service| {
            let is_of_project = key.is_project() || after.is_project_member(name, &service);
            is_of_project && after.standby_spec_of(name, &service).is_some()
        })
}

/// Returns true if the revision adds or changes the group's standby. The consequences of a key that
/// works as intended are not repeated at each apply.
fn is_changed(before: &State, group: &DataGroup) -> bool {
    before.group(&group.key).and_then(|old| old.standby) != group.standby
}

/// Warns if the leader would find no node for a standby. A group that has yet to start is judged on
/// each node that it may start on.
fn without_node(before: &State, after: &State, group: &DataGroup) -> Option<Warning> {
    // A standby stays on a node that would not be chosen now, such as a drained one.
    let is_placed = after.standbys.get(&group.key).is_some_and(|record| record.place.is_some());
    let named_before = before.group(&group.key).and_then(|old| old.standby?.node);
    if is_placed && named_before == group.standby.as_ref()?.node {
        return None;
    }
    let services = members(after, group);
    let is_source = |node: &Node| match &group.node {
        Some(primary) => node.id == *primary,
        None => services.iter().all(|service| service.placement.admits(node)),
    };
    // While the data is on the named node, any other one may have the standby.
    let named = group.standby.as_ref()?.node.as_ref();
    let mut sources = Vec::from_iter(after.nodes.values().filter(|node| is_source(node)));
    if sources.len() > 1 {
        sources.retain(|node| Some(&node.name) != named);
    }
    let mut refusal = None;
    for source in sources {
        // The ties to a project's directory follow a switch only once the group has a node.
        let started = DataGroup { node: Some(source.id.clone()), ..group.clone() };
        refusal = Some(standby_node(after, &started, source).err()?);
    }
    let refusal = refusal?;
    let message = format!("{} gets no new standby for now: {}", group.key, refusal.message);
    Some(Fault { message, ..refusal })
}

fn without_volumes(group: &DataGroup) -> Option<Warning> {
    if !group.parts.is_empty() {
        return None;
    }
    let message = format!(
        "{} mounts no local volume and no writable host directory, so its standby has only the \
         volumes that its image declares, if there are any",
        group.key
    );
    let hint = "mount a volume for its data; a service without data moves without a standby";
    Some(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint))
}

fn unhealthy_in_pauses(state: &State, group: &DataGroup) -> Option<Warning> {
    let services = members(state, group);
    let checked = services.iter().find(|service| {
        let healthcheck = service.container.healthcheck.as_ref();
        healthcheck.is_some_and(|check| check.test != HealthcheckTest::Disabled)
    })?;
    // With `sync`, a lone writer can only be PostgreSQL, whatever its image is called.
    let is_lone_writer = |name: &jaco_model::ServiceName| !state.has_other_writers(group, name);
    let has_base_backups = group.wants_sync() && group.services.iter().any(is_lone_writer);
    if has_base_backups || !matches!(group.capture.for_standby(), Capture::Pause { .. }) {
        return None;
    }
    let message = format!(
        "the standby of {} pauses it briefly if its files keep changing, and `docker ps` then \
         shows {} as unhealthy until its next health check",
        group.key, checked.name
    );
    let hint = "JACO ignores that status, but a tool that restarts unhealthy containers must too";
    Some(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint))
}

fn lease(state: &State, group: &DataGroup) -> Option<Warning> {
    if matches!(state.why_no_auto_failover(group), Some(NoLease::Manual | NoLease::FewVoters)) {
        return None;
    }
    let message = format!(
        "with `{}`, {} stops when its node is cut off or most voters are lost at once, and it \
         does not start without a leader",
        group.standby.as_ref()?.failover.as_str(),
        group.key
    );
    let hint = "this keeps two copies from running at once; with `standby: manual` it runs on";
    Some(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint))
}

fn sync_for_mysql(state: &State, group: &DataGroup) -> Option<Warning> {
    if !group.wants_sync() {
        return None;
    }
    let message = format!(
        "`sync` is only for PostgreSQL, so {} can still lose its last writes with its host",
        sync::mysql_member(state, group)?.name
    );
    let hint = "use `standby: auto` for data without PostgreSQL";
    Some(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint))
}

fn too_few_voters(state: &State, automatic: &[DataGroup]) -> Option<Warning> {
    if state.why_no_auto_failover(automatic.first()?) != Some(NoLease::FewVoters) {
        return None;
    }
    let standbys = automatic.iter().filter_map(|group| group.standby.as_ref());
    let failovers = BTreeSet::from_iter(standbys.map(|standby| standby.failover.as_str()));
    let message = format!(
        "`{}` acts as `manual` for {}, because the cluster has fewer than three voters",
        Vec::from_iter(failovers).join("` or `"),
        prose::list(automatic.iter().map(|group| &group.key))
    );
    let hint = match state.nodes.len() {
        0 | 1 => "add two nodes; one of them may be small and cordoned",
        2 => "add a third node; a small cordoned one is enough",
        _ => "a node becomes a voter a few seconds after it is ready; see `jaco node ls`",
    };
    Some(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint))
}

/// Tells once that the standbys of several services do not fit together.
fn separate_instants(before: &State, after: &State, automatic: &[DataGroup]) -> Option<Warning> {
    let spec = &after.current(&automatic.first()?.key.deployment)?.spec;
    let is_new = automatic.iter().any(|group| is_changed(before, group));
    if automatic.len() < 2 || !is_new || spec.project_data.is_some() {
        return None;
    }
    let message = format!(
        "the standbys of {} are of different instants, so after a loss a database may name files \
         that are gone",
        prose::list(automatic.iter().map(|group| &group.key))
    );
    Some(Fault::new(ErrorCode::ValidationFailed, message).with("hint", ONE_FOR_ALL))
}

fn without_auto(spec: &DeploymentSpec, groups: &[String]) -> Option<Warning> {
    if groups.is_empty() {
        return None;
    }
    let message = format!(
        "the data of {} has no `standby: auto`, so its services wait if its node is lost",
        prose::list(groups)
    );
    let hint = if spec.project_data.is_none() {
        ONE_FOR_ALL
    } else {
        "give them `standby: auto` too if the other services need them"
    };
    Some(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint))
}

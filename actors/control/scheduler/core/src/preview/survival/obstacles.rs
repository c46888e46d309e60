//! The reasons why a deployment would not survive a loss, each with its remedy.

use jaco_model::prose::list;
use jaco_model::spec::{DeploymentSpec, Failover, ServiceSpec, StandbySpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, Millis, ServiceName};
use jaco_queries::{entry_candidates, is_serving};
use jaco_state::{DataGroup, State, host_of};
use jaco_views::PlannedPromotion;

/// A clause for the verdict, and the remedy.
#[derive(Clone)]
pub(super) struct Obstacle {
    pub(super) reason: String,
    pub(super) remedy: String,
    pub(super) concerns_majority: bool,
}

fn obstacle(reason: impl Into<String>, remedy: impl Into<String>) -> Obstacle {
    Obstacle { reason: reason.into(), remedy: remedy.into(), concerns_majority: false }
}

pub(super) fn no_majority(before: &State) -> Obstacle {
    let down = before.nodes.values().filter(|node| node.voter && !before.is_alive(&node.id));
    let down = list(down.map(|node| &node.name));
    let remedy = if before.nodes.len() == 2 {
        "add a third node".to_owned()
    } else if down.is_empty() {
        "`jaco cluster status` shows the voters".to_owned()
    } else {
        format!("bring {down} back")
    };
    Obstacle { concerns_majority: true, ..obstacle("the cluster would have no majority", remedy) }
}

pub(super) fn of_entry(after: &State) -> Option<Obstacle> {
    after.entry_settings()?;
    let has_holder = after.entry_holder().is_some_and(|holder| after.is_alive(&holder.id));
    if has_holder || !entry_candidates(after, after.cluster_time()).is_empty() {
        return None;
    }
    let remedy = "`jaco cluster status` shows the entry, and `jaco why node` a node's obstacle";
    Some(obstacle("no other node could hold the entry", remedy))
}

pub(super) fn of_guards(after: &State, spec: &DeploymentSpec) -> Option<Obstacle> {
    for auth in spec.routes.iter().filter_map(|route| route.options.forward_auth.as_ref()) {
        if let Some(owner) = &auth.deployment
            && !is_serving(after, owner, &auth.service)
        {
            let reason = format!("its routes need {owner}/{}, which would not run", auth.service);
            return Some(obstacle(reason, format!("`jaco status {owner}` has the remedy")));
        }
    }
    None
}

pub(super) fn no_standby(
    spec: &DeploymentSpec,
    group: &DataGroup,
    service: &ServiceName,
) -> Obstacle {
    let remedy = if spec.project_data.is_some() && !group.key.is_project() {
        format!(
            "its data is separate from the project's, so give {service} its own `standby: auto`"
        )
    } else {
        "add `x-jaco: {standby: auto}` at the top of the compose file".to_owned()
    };
    obstacle(format!("{service} has no standby"), remedy)
}

/// Returns the time after which `auto` would promote the standby of a group that asks for one.
pub(super) fn check_promotion(
    state: &State,
    group: &DataGroup,
    planned: Option<&PlannedPromotion>,
) -> Result<Millis, Obstacle> {
    let owner = if group.key.is_project() { "the project" } else { group.key.service.as_str() };
    let details = format!("`jaco why {}` has the details", group.key.deployment);
    let record = state.standbys.get(&group.key);
    let fault = record.and_then(|record| record.fault.as_ref());
    let hindered = |lead: String, fault: &Fault| {
        obstacle(format!("{lead}: {}", fault.message), fault.detail("hint").unwrap_or(&details))
    };
    let Some(place) = state.whole_standby(&group.key) else {
        return Err(match fault {
            Some(fault) => hindered(format!("{owner} has no standby"), fault),
            None => obstacle(format!("{owner} has no complete standby yet"), "wait for the copy"),
        });
    };
    let host = host_of(state, &place.node);
    let standby = format!("the standby of {owner} on {host}");
    let Some(planned) = planned else {
        return Err(obstacle(format!("{standby} is out of reach"), format!("bring {host} back")));
    };
    if state.nodes.get(&place.node).is_some_and(|node| node.drain.is_some()) {
        let reason = format!("the standby of {owner} is on {host}, which is drained");
        return Err(obstacle(reason, format!("run `jaco node uncordon {host}`")));
    }
    if let Some(rejection) = &planned.rejection {
        let reason = format!("{standby} could not take over: {rejection}");
        return Err(obstacle(reason, remedy_on(state, &host)));
    }
    if !group.standby.as_ref().is_some_and(StandbySpec::fails_over) {
        let reason = format!("{standby} waits for `{}`", planned.command);
        return Err(obstacle(reason, "set `standby: auto`"));
    }
    if state.effective_failover(group) == Failover::Manual {
        return Err(obstacle(format!("{standby} is not in sync"), details.as_str()));
    }
    if let Some(fault) = fault
        && !state.is_in_sync(&group.key)
    {
        return Err(hindered(format!("{standby} is not refreshed"), fault));
    }
    planned.after_seconds.map(Millis::secs).ok_or_else(|| {
        let cause = planned.auto_off.as_deref().unwrap_or_default();
        obstacle(format!("`auto` is off for {owner}, because {cause}"), details.as_str())
    })
}

fn remedy_on(state: &State, host: &str) -> String {
    if state.nodes.values().any(|node| node.name.as_str() == host && !node.schedulable) {
        return format!("run `jaco node uncordon {host}`");
    }
    format!("remove that cause on {host}, or name another node in `standby.node`")
}

/// Checks that the interrupted services serve at the end of the dry run, and have their images.
pub(super) fn check_services(
    after: &State,
    name: &DeploymentName,
    interrupted: &[&ServiceSpec],
) -> Result<(), Obstacle> {
    let mut stuck = Vec::new();
    for service in interrupted {
        if is_serving(after, name, &service.name) {
            check_image(after, name, service)?;
        } else {
            let mut replicas = after.replicas_of(&(name.clone(), service.name.clone()));
            stuck.push((&service.name, replicas.find_map(|replica| replica.waiting.as_ref())));
        }
    }
    // A service that only waits for another one is not the cause.
    stuck.sort_by_key(|(_, fault)| {
        fault.is_none_or(|fault| fault.code == ErrorCode::DependsOnUnmet)
    });
    let Some((service, fault)) = stuck.first() else { return Ok(()) };
    let cause = fault.map(|fault| format!(": {}", fault.message)).unwrap_or_default();
    let remedy =
        "give it room or a place on another node; `jaco plan --without-node` has the details";
    Err(obstacle(format!("{service} would not start elsewhere{cause}"), remedy))
}

/// An image without a registry reaches a node from the cluster's store, or from another engine.
fn check_image(after: &State, name: &DeploymentName, spec: &ServiceSpec) -> Result<(), Obstacle> {
    let service = &spec.name;
    let Some(record) = after.current(name) else { return Ok(()) };
    let Some(pin) = record.images.get(service).filter(|pin| pin.local) else { return Ok(()) };
    let Some(stored) = after.images.get(&pin.digest) else {
        // The node of a standby fetches the images of its group from the other engines in advance.
        if after.standby_spec_of(name, service).is_some() {
            return Ok(());
        }
        // An apply stores the image unless each node that could run it has it.
        let mut up = after.nodes.values().filter(|node| after.can_act(&node.id));
        if up.any(|node| node.joined_at <= record.applied_at && spec.placement.admits(node)) {
            return Ok(());
        }
        let reason = format!("the image of {service} is in no registry, and not in the cluster");
        return Err(obstacle(reason, format!("run `jaco image push {}`", pin.reference)));
    };
    let instances = after.instances_of_service(&(name.clone(), service.clone()));
    let mut nodes = instances.filter_map(|instance| after.nodes.get(&instance.node));
    let can_run = nodes.any(|node| {
        let arch = &node.facts.platform.arch;
        after.is_alive(&node.id) && (*arch == stored.arch || pin.variants.contains_key(arch))
    });
    if can_run {
        return Ok(());
    }
    let reason = format!("the image of {service} is only for {}", stored.arch);
    Err(obstacle(reason, "build it for the other nodes too, or set `platform`"))
}

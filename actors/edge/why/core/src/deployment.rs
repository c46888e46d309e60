//! `jaco why <deployment>`: one link for each service, about its worst replica, one for each
//! schedule, those of its backups and follows, and those of an auth service that does not answer.

use crate::chain::{BrokenLink, Chain, Link, broken};
use crate::checks::Context;
use crate::crashes::{self, crash_loop};
use crate::health::{add_deployment_problems, deployment_health};
use crate::replica::{broken_by, in_progress, is_failing, stopped};
use crate::{
    backup, failing_route, follow, job, maintenance, planned_stop, route, route_port, surroundings,
    unclean_boot,
};
use jaco_model::entity::InstanceState;
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_model::{DeploymentName, ErrorCode, NodeId, ServiceName};
use jaco_reports::lacks_auth_service;
use jaco_state::{Assessment, DeploymentStatus, ServiceCount, assess, stopped_fault};
use jaco_views::{SubjectKind, WhyView};

pub(crate) fn explain(cx: Context<'_>, name: &DeploymentName) -> WhyView {
    let mut chain = Chain::new(SubjectKind::Deployment, name.to_string());
    let (Some(deployment), Some(record)) = (cx.state.deployments.get(name), cx.state.current(name))
    else {
        return chain.end("");
    };
    let summary = deployment_health(cx.state, deployment, cx.observed.now);
    if summary.status == DeploymentStatus::Deleting {
        let fix = format!("`jaco ps {name}` shows the replicas that are left");
        chain.add("manifest", "state", broken("deleting", "it is being deleted", fix));
        return chain.end("");
    }
    let applied = format!("revision {} by {}", record.number, record.identity);
    chain.add_since("manifest", "state", Some(record.applied_at), Ok(applied));
    if summary.status == DeploymentStatus::Stopped {
        chain.add("services", "state", Err(stopped(&stopped_fault(name, None))));
        follow::links(cx, &mut chain, name);
        return chain.end("");
    }
    auth_links(cx, &mut chain, &record.spec, &summary.services);
    let has_replicas = |count: &&ServiceCount| {
        count.running > 0
            || !record.spec.services.get(&count.name).is_some_and(ServiceSpec::is_scheduled)
    };
    let services = summary.services.iter().filter(has_replicas);
    let mut links: Vec<_> =
        services.map(|service| (service, service_link(cx, name, service))).collect();
    // The first broken link becomes the summary, so causes must precede the services that wait.
    links.sort_by_key(|(service, link)| link.as_ref().err().map(|link| rank(service, link)));
    let culprit = links.iter().find(|(_, link)| link.is_err()).map(|(service, _)| &service.name);
    let node = culprit.and_then(|service| failing_node(cx, name, service));
    for (service, link) in links {
        chain.add(service.name.as_str(), "state", link);
    }
    backup::upgrade_link(cx, &mut chain, name);
    unclean_boot::add_for_deployment(cx, &mut chain, name);
    if let Some(node) = node {
        surroundings::add(cx, &mut chain, node);
    }
    failing_route::links(cx.state, &mut chain, name, |_| true);
    route_port::links(cx.state, &mut chain, name, &record.spec.routes);
    add_deployment_problems(cx, &mut chain, name);
    let caveat = maintenance::links(&mut chain, &record.spec.routes);
    for service in record.spec.services.values() {
        job::schedule_links(cx, &mut chain, name, service);
    }
    for group in cx.state.groups_of(name) {
        backup::links(cx, &mut chain, &group);
    }
    follow::links(cx, &mut chain, name);
    let status = summary.status.as_str();
    let running = summary.running;
    let wanted = summary.wanted;
    let done = if summary.services.iter().any(|service| cx.state.is_waived(name, &service.name)) {
        "are running or do not need to run"
    } else {
        "are running or have completed"
    };
    chain.end(format!("{status}, {running} of {wanted} replicas {done}{caveat}"))
}

/// Orders the broken links, the most telling one first. The last is that of a service which has lost
/// a node but lacks no replica, as a global one does.
fn rank(service: &ServiceCount, link: &BrokenLink) -> (bool, bool, bool) {
    let is_unharmed =
        link.code == ErrorCode::NodeLost.as_str() && service.running >= service.wanted;
    (is_unharmed, link.is_in_progress, link.code == ErrorCode::DependsOnUnmet.as_str())
}

/// Returns the node of the first replica that is held up, if the replica fails there.
fn failing_node<'a>(
    cx: Context<'a>,
    name: &DeploymentName,
    service: &ServiceName,
) -> Option<&'a NodeId> {
    let slots = cx.state.replicas_of(&(name.clone(), service.clone()));
    let mut replicas = slots.map(|replica| assess(cx.state, replica));
    let held_up = replicas.find(|assessed| assessed.obstacle().is_some())?;
    if held_up.state == InstanceState::Lost || !is_failing(&held_up.verdict) {
        return None;
    }
    Some(&held_up.instance?.node)
}

/// Adds each auth service that does not answer.
fn auth_links(
    cx: Context<'_>,
    chain: &mut Chain,
    spec: &DeploymentSpec,
    services: &[ServiceCount],
) {
    let mut asked = Vec::new();
    for auth in spec.routes.iter().filter_map(|route| route.options.forward_auth.as_ref()) {
        let service = (&auth.deployment, &auth.service);
        // The link of an own service says why its replicas are missing.
        let is_wanted = |count: &ServiceCount| count.name == auth.service && count.wanted > 0;
        let has_link = auth.deployment.is_none() && services.iter().any(is_wanted);
        if !has_link && !asked.contains(&service) && lacks_auth_service(cx.state, spec, auth) {
            asked.push(service);
            route::auth_links(cx, chain, spec, auth);
        }
    }
}

fn service_link(cx: Context<'_>, name: &DeploymentName, service: &ServiceCount) -> Link {
    let slots = cx.state.replicas_of(&(name.clone(), service.name.clone()));
    let replicas: Vec<Assessment<'_>> = slots.map(|replica| assess(cx.state, replica)).collect();
    let locks = cx.state.restore_locks(name);
    if let Some(lock) = locks.iter().find(|lock| lock.stops(&service.name)) {
        return backup::lock_link(cx, lock.operation);
    }
    if let Some(failure) =
        replicas.iter().find_map(|assessed| job::failure(cx, assessed.replica, &assessed.verdict))
    {
        return Err(failure);
    }
    let count = format!("{} of {} available", service.running, service.wanted);
    if let Some((id, fault)) =
        replicas.iter().find_map(|assessed| Some((&assessed.replica.id, assessed.obstacle()?)))
    {
        return Err(broken_by(fault, format!("{count}; {id}: {}", fault.message), id));
    }
    if cx.state.is_stopped(name, &service.name) {
        return Err(stopped(&stopped_fault(name, Some(&service.name))));
    }
    if let Some(looping) = replicas.iter().find_map(|assessed| crash_loop(cx, assessed.replica)) {
        let link = crashes::link(cx.state, &looping);
        return Err(BrokenLink { detail: format!("{count}; {}", link.detail), ..link });
    }
    // A run that goes on matters more than one that has ended.
    let first = replicas.iter().min_by_key(|assessed| assessed.state.has_ended());
    if let Some(link) =
        first.and_then(|assessed| job::settled(cx, assessed.replica, &assessed.verdict))
    {
        return link;
    }
    let mut instances = replicas.iter().filter_map(|assessed| assessed.instance);
    if let Some(link) = instances.find_map(|own| planned_stop::awaited_requests(cx.state, own)) {
        return Err(link);
    }
    let port = route_port::awaited(cx, &(name.clone(), service.name.clone()));
    let port = port.map(|awaited| format!("; {awaited}")).unwrap_or_default();
    if service.running < service.wanted {
        let awaited = replicas.iter().find_map(|assessed| assessed.verdict.reason());
        let is_job = cx.state.job(name, &service.name).is_some();
        let doing = if is_job { "the job has not ended" } else { "the others are starting" };
        let doing = awaited.map_or(doing, |fault| &fault.message);
        return Err(in_progress("pending", format!("{count}; {doing}{port}"), name));
    }
    if service.updated < service.running {
        let detail = format!("{count}, {} updated{port}", service.updated);
        return Err(in_progress("updating", detail, name));
    }
    Ok(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_that_lacks_no_replica_is_blamed_last_for_a_lost_node() {
        let rank_of = |running: u32, code: ErrorCode| {
            let service = ServiceCount {
                name: ServiceName::from("db"),
                wanted: 2,
                running,
                updated: running,
                failed: 0,
                is_complete: false,
            };
            rank(&service, &BrokenLink::new(code, "its node is down", ""))
        };
        assert!(rank_of(0, ErrorCode::VolumeWaiting) < rank_of(2, ErrorCode::NodeLost));
        assert!(rank_of(1, ErrorCode::NodeLost) < rank_of(0, ErrorCode::DependsOnUnmet));
    }
}

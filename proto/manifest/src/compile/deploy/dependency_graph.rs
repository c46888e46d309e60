//! Checks the dependency graph of services (`depends_on`, links, shared namespaces and
//! `volumes_from`) for unknown targets and cycles.

use super::depends_on::{condition_name, started};
use super::resolve_service::restart;
use super::service::{Draft, Join};
use super::service_index::Services;
use crate::compile::decode::context::{Context, Location, Spanned};
use crate::{Problem, Problems, Reason};
use jaco_model::spec::{Condition, Dependency, RestartCondition};
use jaco_model::{ErrorCode, ServiceName};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the checked dependencies of a service. Optional dependencies on absent services are
/// dropped.
pub(crate) fn dependencies(
    cx: &mut Context,
    draft: &Draft,
    services: &Services<'_>,
) -> Vec<Dependency> {
    let mut kept: BTreeMap<ServiceName, Dependency> = BTreeMap::new();
    let links = draft
        .links
        .iter()
        .map(|link| Spanned::new(started(link.value.service.as_str()), &link.location));
    // Links come last, so that an explicit `depends_on` keeps its condition.
    for spanned in draft.depends_on.iter().cloned().chain(links) {
        if !kept.contains_key(&spanned.value.service) && check(cx, draft, &spanned, services) {
            kept.insert(spanned.value.service.clone(), spanned.value);
        }
    }
    kept.into_values().collect()
}

/// Reports an invalid dependency. Returns true if the dependency is kept.
fn check(
    cx: &mut Context,
    draft: &Draft,
    spanned: &Spanned<Dependency>,
    services: &Services<'_>,
) -> bool {
    let Spanned { value: dependency, location } = spanned;
    let target = &dependency.service;
    if *target == draft.name {
        let message = format!("{target} cannot depend on itself");
        cx.push(
            location
                .problem(ErrorCode::InvalidDependsOn, message)
                .with("service", &draft.name)
                .with("cycle", format!("{target} -> {target}")),
        );
        return false;
    }
    let Some(other) = services.enabled(target) else {
        if !dependency.required {
            cx.warn(location, format!("ignored: optional dependency {target} is not deployed"));
            return false;
        }
        cx.push(missing_dependency(cx, draft, spanned, services));
        return false;
    };
    if let Some(reason) = never_met(dependency.condition, other) {
        cx.push(
            location
                .problem(ErrorCode::UnsupportedDependsOnCondition, format!("{target} {reason}"))
                .with("service", &draft.name)
                .with("depends_on", target)
                .with("condition", condition_name(dependency.condition)),
        );
    }
    true
}

/// Defaults `restart` to `on-failure` for services whose completion another service waits for.
pub(crate) fn default_awaited_restart(drafts: &mut [Draft]) {
    let dependencies =
        drafts.iter().flat_map(|draft| &draft.depends_on).map(|spanned| &spanned.value);
    let awaited = dependencies
        .filter(|dependency| dependency.condition == Condition::ServiceCompletedSuccessfully);
    let awaited: BTreeSet<_> = awaited.map(|dependency| dependency.service.clone()).collect();
    for draft in drafts.iter_mut().filter(|draft| awaited.contains(&draft.name)) {
        draft.restart.get_or_insert_with(|| {
            super::deploy_section::default_restart(RestartCondition::OnFailure)
        });
    }
}

/// Returns the reason why a wait for `target` would never end.
fn never_met(condition: Condition, target: &Draft) -> Option<&'static str> {
    let never_exits = restart(target).condition == RestartCondition::Any;
    match condition {
        _ if target.is_scheduled() => {
            Some("runs only on its schedule, so no service can wait for it; remove the dependency")
        }
        Condition::ServiceCompletedSuccessfully if never_exits => Some(
            "is always restarted: service_completed_successfully needs restart: no or on-failure, \
             or a job",
        ),
        Condition::ServiceHealthy if target.job_at().is_some() => {
            Some("is a job, whose health is not checked; use service_completed_successfully")
        }
        _ => None,
    }
}

fn missing_dependency(
    cx: &Context,
    draft: &Draft,
    spanned: &Spanned<Dependency>,
    services: &Services<'_>,
) -> Problem {
    let target = &spanned.value.service;
    let message = if services.is_disabled(target) {
        format!("{target} is disabled by its profiles; pass --profile, or set required: false")
    } else {
        format!("no service \"{target}\" in this deployment")
    };
    let mut problem = spanned
        .location
        .problem(ErrorCode::UnknownDependsOnService, message)
        .with("service", &draft.name)
        .with("depends_on", target);
    problem.suggestion = cx.nearest(target.as_str(), services.names());
    problem
}

/// Checks the targets of shared namespaces and of `volumes_from`.
pub(crate) fn check_joins(cx: &mut Context, draft: &Draft, services: &Services<'_>) {
    for (service, location) in joined(draft) {
        if *service == draft.name {
            cx.fail(location, Reason::Conflict, format!("{service} cannot refer to itself"));
        } else if services.enabled(service).is_none() {
            unknown_service(cx, service.as_str(), location, services);
        }
    }
    for Spanned { value: Join { field, service }, location } in &draft.joins {
        if services.enabled(service).is_some_and(Draft::is_scheduled) {
            let message = format!("{service} runs only on its schedule, so {field} cannot join it");
            cx.fail(location, Reason::Conflict, message);
        }
    }
}

/// Returns the services whose namespaces or volumes a service uses.
fn joined(draft: &Draft) -> impl Iterator<Item = (&ServiceName, &Location)> {
    let joins = draft.joins.iter().map(|join| (&join.value.service, &join.location));
    joins.chain(draft.volumes_from.iter().map(|from| (&from.value.service, &from.location)))
}

/// Reports `unknown_service` and suggests the closest name.
pub(crate) fn unknown_service(
    cx: &mut Context,
    name: &str,
    location: &Location,
    services: &Services<'_>,
) {
    let message = if services.is_disabled(&ServiceName::new(name)) {
        format!("service \"{name}\" is disabled by its profiles")
    } else {
        format!("no service \"{name}\" in the compose file")
    };
    let mut problem = location.problem(ErrorCode::UnknownService, message).with("service", name);
    problem.suggestion = cx.nearest(name, services.names());
    cx.push(problem);
}

type Edges<'d> = BTreeMap<&'d ServiceName, Vec<(&'d ServiceName, &'d Location)>>;

/// Reports each cycle once, with its path, at the entry that closes it.
pub(crate) fn check_cycles(cx: &mut Context, services: &Services<'_>) {
    let mut edges: Edges<'_> = services.iter().map(|draft| (&draft.name, Vec::new())).collect();
    for draft in services.iter() {
        let waits =
            draft.depends_on.iter().map(|spanned| (&spanned.value.service, &spanned.location));
        let links = draft.links.iter().map(|spanned| (&spanned.value.service, &spanned.location));
        let all = waits.chain(links).chain(joined(draft));
        let known = all.filter(|(to, _)| **to != draft.name && services.enabled(to).is_some());
        edges.entry(&draft.name).or_default().extend(known);
    }
    for _ in 0..Problems::MAX_REPORTED {
        let Some((cycle, location)) = find_cycle(&mut edges) else { return };
        let mut names: Vec<&str> = cycle.iter().map(|name| name.as_str()).collect();
        names.push(names[0]);
        let path = names.join(" -> ");
        let message = format!("services depend on each other: {path}");
        cx.push(
            location
                .problem(ErrorCode::InvalidDependsOn, message)
                .with("service", names[0])
                .with("cycle", &path),
        );
        for name in cycle {
            edges.remove(name);
        }
    }
}

/// Finds a cycle and the location of the edge that closes it.
fn find_cycle<'d>(edges: &mut Edges<'d>) -> Option<(Vec<&'d ServiceName>, &'d Location)> {
    strip_leaves(edges);
    // Every remaining service has an outgoing edge, so any walk runs into a cycle.
    let mut at = *edges.keys().next()?;
    let mut walked: Vec<&ServiceName> = Vec::new();
    let mut seen = BTreeSet::new();
    let mut location = None;
    while seen.insert(at) {
        walked.push(at);
        let (next, entry) = edges.get(at)?.iter().find(|(to, _)| edges.contains_key(to))?;
        (at, location) = (*next, Some(*entry));
    }
    let start = walked.iter().position(|name| *name == at)?;
    Some((walked.split_off(start), location?))
}

/// Repeatedly removes services without remaining dependencies (Kahn's algorithm).
fn strip_leaves(edges: &mut Edges<'_>) {
    let mut needed_by: BTreeMap<&ServiceName, Vec<&ServiceName>> = BTreeMap::new();
    let mut needs: BTreeMap<&ServiceName, usize> = BTreeMap::new();
    for (from, targets) in &*edges {
        let left = targets.iter().filter(|(to, _)| edges.contains_key(to));
        needs.insert(from, left.clone().count());
        for (to, _) in left {
            needed_by.entry(to).or_default().push(from);
        }
    }
    let mut free: Vec<&ServiceName> =
        needs.iter().filter(|(_, count)| **count == 0).map(|(name, _)| *name).collect();
    while let Some(name) = free.pop() {
        edges.remove(name);
        for dependent in needed_by.remove(name).unwrap_or_default() {
            if let Some(count) = needs.get_mut(dependent) {
                *count -= 1;
                if *count == 0 {
                    free.push(dependent);
                }
            }
        }
    }
}

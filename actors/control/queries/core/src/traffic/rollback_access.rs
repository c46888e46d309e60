//! Tells of the access rules that a rollback loosens, or that an automatic one has kept.

use super::route_changes::{guard_warnings, lost_guard, warning};
use jaco_model::entity::RevisionRecord;
use jaco_model::prose::list;
use jaco_model::spec::{DeploymentSpec, RouteSpec};
use jaco_state::{State, route_for};
use jaco_views::Warning;

/// Like [`guard_warnings`], for a rollback. Whoever edits a list of users or addresses sees what it
/// admits, but a rollback brings an old one back unseen, so that counts as a lost guard too.
pub fn rollback_guard_warnings(
    state: &State,
    undone: &DeploymentSpec,
    restored: &DeploymentSpec,
) -> Vec<Warning> {
    let mut warnings = guard_warnings(state, undone, restored);
    let loosened = stricter_rules(restored, &state.with_stricter_access(restored, undone));
    if !loosened.is_empty() && !warnings.iter().any(Warning::has_lost_guard) {
        warnings.push(lost_guard(format!("the rollback loosens {}", list(&loosened))));
    }
    warnings
}

/// Names the rules by which the revision of a rollback is stricter than the one that it has restored.
pub fn kept_access_warnings(state: &State, rollback: &RevisionRecord) -> Vec<Warning> {
    let spec = &rollback.spec;
    let name = &spec.name;
    let Some(restored) = rollback.restored_from.and_then(|number| state.revision(name, number))
    else {
        return Vec::new();
    };
    let kept = stricter_rules(&restored.spec, spec);
    if kept.is_empty() {
        return Vec::new();
    }
    let message = format!("the rollback keeps the failed revision's {}", list(&kept));
    let hint = format!("`jaco rollback {name} --to {}` drops that too", restored.number);
    let mut warnings = vec![warning("guard_kept", message).with("hint", hint)];
    warnings.extend(spec.routes.iter().filter_map(|route| lost_auth_service(spec, route)));
    warnings
}

fn lost_auth_service(spec: &DeploymentSpec, route: &RouteSpec) -> Option<Warning> {
    let auth = route.options.forward_auth.as_ref()?;
    if auth.deployment.is_some() || spec.services.contains_key(&auth.service) {
        return None;
    }
    let message = format!(
        "the route {}{} gets 503: the rollback has removed its auth service {}",
        route.domain, route.path, auth.service
    );
    Some(warning("route_closed", message))
}

/// Describes the rules by which [`State::with_stricter_access`] has made `strict` of `loose`.
fn stricter_rules(loose: &DeploymentSpec, strict: &DeploymentSpec) -> Vec<String> {
    let mut rules = Vec::new();
    for route in &strict.routes {
        let Some(before) = route_for(loose, &route.domain, &route.path) else { continue };
        let keys = changed_keys(before, route).into_iter();
        rules.extend(keys.map(|key| format!("{key} of {}{}", route.domain, route.path)));
    }
    for (name, service) in &loose.services {
        let Some(restricted) = strict.services.get(name) else { continue };
        let limited = service.ports.iter().filter(|port| !restricted.ports.contains(port));
        let numbers = limited.filter_map(|port| port.published);
        rules.extend(numbers.map(|number| format!("restriction of port {number} of {name}")));
    }
    rules
}

fn changed_keys(before: &RouteSpec, after: &RouteSpec) -> Vec<&'static str> {
    let old = &before.options;
    let new = &after.options;
    let keys = [
        ("blocking", before.is_blocked() != after.is_blocked()),
        ("ip_allow", old.ip_allow != new.ip_allow),
        ("ip_deny", old.ip_deny != new.ip_deny),
        ("methods", old.methods != new.methods),
        ("rate_limit", old.rate_limit != new.rate_limit),
        ("basic_auth", old.basic_auth != new.basic_auth),
        ("forward_auth", old.forward_auth != new.forward_auth),
        ("tls", before.tls != after.tls),
    ];
    keys.into_iter().filter_map(|(key, differs)| differs.then_some(key)).collect()
}

//! Tells of the maintenance pages that a change switches on or off. The page is part of a revision,
//! so a change that is about something else can switch it too.

use jaco_model::prose::list;
use jaco_model::spec::{DeploymentSpec, RouteSpec, Routes};
use jaco_model::{ErrorCode, Fault};
use jaco_views::Warning;

/// Returns the notice of an apply that ends a maintenance.
pub fn maintenance_notice(before: &DeploymentSpec, after: &DeploymentSpec) -> Option<Warning> {
    Some(ending("apply", before, after)?.marked_as_notice())
}

/// Warns of a rollback that begins or ends a maintenance.
pub fn maintenance_warnings(undone: &DeploymentSpec, restored: &DeploymentSpec) -> Vec<Warning> {
    let begins =
        |route: &RouteSpec| route.is_in_maintenance() && !has_maintenance_at(&undone.routes, route);
    let beginning = addresses(restored, begins).map(|addresses| {
        warning(format!("the rollback turns the maintenance page of {addresses} on again"))
            .with("hint", "to end it, apply again, or roll back --to a revision without it")
    });
    beginning.into_iter().chain(ending("rollback", undone, restored)).collect()
}

/// Returns true if `route` takes the place of a maintenance page in `before`.
pub(crate) fn ends_maintenance(before: &Routes, route: &RouteSpec) -> bool {
    !route.is_in_maintenance() && has_maintenance_at(before, route)
}

fn has_maintenance_at(routes: &Routes, route: &RouteSpec) -> bool {
    routes.at_address_of(route).is_some_and(RouteSpec::is_in_maintenance)
}

fn ending(change: &str, before: &DeploymentSpec, after: &DeploymentSpec) -> Option<Warning> {
    let addresses = addresses(after, |route| ends_maintenance(&before.routes, route))?;
    Some(warning(format!("the {change} ends the maintenance of {addresses}")))
}

/// Lists the routes that match, if there are any.
fn addresses(spec: &DeploymentSpec, matches: impl Fn(&RouteSpec) -> bool) -> Option<String> {
    let matching = spec.routes.iter().filter(|route| matches(route));
    let addresses = Vec::from_iter(matching.map(|route| format!("{}{}", route.domain, route.path)));
    if addresses.is_empty() { None } else { Some(list(&addresses)) }
}

fn warning(message: String) -> Warning {
    Fault::new(ErrorCode::ValidationFailed, message).with("reason", "maintenance")
}

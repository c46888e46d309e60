//! Domain ownership: a domain belongs to the first deployment that routes it, for as long as it
//! does.
//!
//! Ownership is not stored. Commands that would create a second owner are rejected, so every
//! deployment that routes a domain is its owner or is listed in the owner's `shared_with`.

use jaco_model::spec::{DeploymentSpec, RouteSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, name};

/// Checks the routes of `spec` against an existing deployment. `held` are the deployment's current
/// routes, which it keeps even under a wildcard that was added later.
pub(in crate::apply) fn check(
    spec: &DeploymentSpec,
    held: &[RouteSpec],
    other: &DeploymentSpec,
) -> Result<(), Fault> {
    for ours in &spec.routes {
        for theirs in &other.routes {
            check_route(ours, held, theirs, (&spec.name, &other.name))?;
        }
    }
    Ok(())
}

fn check_route(
    ours: &RouteSpec,
    held: &[RouteSpec],
    theirs: &RouteSpec,
    (us, them): (&DeploymentName, &DeploymentName),
) -> Result<(), Fault> {
    let is_same = ours.domain == theirs.domain;
    let is_under = name::is_under_wildcard(&ours.domain, &theirs.domain);
    if !is_same && !is_under {
        return Ok(());
    }
    let is_held = held.iter().any(|route| route.domain == ours.domain);
    // Our `shared_with` counts only if we already route the domain. Otherwise a deployment could
    // grant itself access.
    let is_guest = is_held && ours.shared_with.contains(them);
    let is_shared = theirs.shared_with.contains(us) || is_guest;
    if is_under && (is_shared || is_held) {
        return Ok(());
    }
    if is_same && is_shared && ours.path != theirs.path {
        return check_same_tls_mode(ours, theirs, them);
    }
    let place = format!("{}{}", ours.domain, ours.path);
    let message = if !is_same {
        format!("{} is under {} of deployment \"{them}\"", ours.domain, theirs.domain)
    } else if is_shared {
        format!("{place} is routed by deployment \"{them}\" already")
    } else {
        format!("{} belongs to deployment \"{them}\"", ours.domain)
    };
    let fault = Fault::new(ErrorCode::HostClaimed, message);
    Err(fault.with_domain(&ours.domain).with_owner(them))
}

/// Requires the same TLS mode on all routes of a domain, because they share one certificate.
fn check_same_tls_mode(
    ours: &RouteSpec,
    theirs: &RouteSpec,
    them: &DeploymentName,
) -> Result<(), Fault> {
    if ours.tls == theirs.tls {
        return Ok(());
    }
    let message = format!("{} has another tls mode in deployment \"{them}\"", ours.domain);
    Err(Fault::new(ErrorCode::RouteTlsMixed, message).with_domain(&ours.domain))
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_fixtures as fixtures;
    use jaco_model::spec::TlsMode;

    fn route(domain: &str, path: &str, shared: &[&str]) -> RouteSpec {
        let shared_with = shared.iter().map(|name| DeploymentName::from(*name)).collect();
        RouteSpec { shared_with, ..fixtures::route(domain, path, TlsMode::Off) }
    }

    fn deployment(name: &str, routes: Vec<RouteSpec>) -> DeploymentSpec {
        DeploymentSpec { routes: routes.into(), ..fixtures::deployment(name, &[]) }
    }

    fn rejection(ours: RouteSpec, held: &[RouteSpec], theirs: RouteSpec) -> Option<ErrorCode> {
        let (a, b) = (deployment("a", vec![ours]), deployment("b", vec![theirs]));
        check(&a, held, &b).err().map(|fault| fault.code)
    }

    #[test]
    fn a_domain_has_one_owner_who_may_share_it() {
        let claimed = Some(ErrorCode::HostClaimed);
        let x = |path| route("x.test", path, &[]);
        assert_eq!(rejection(x("/a"), &[], x("")), claimed);
        assert_eq!(rejection(x(""), &[], route("y.test", "", &[])), None);
        let shared = |path| route("x.test", path, &["a"]);
        assert_eq!(rejection(x("/a"), &[], shared("")), None);
        assert_eq!(rejection(x(""), &[], shared("")), claimed, "the very same route");
        assert_eq!(rejection(x("/a"), &[], route("x.test", "", &["c"])), claimed);
        let mixed = RouteSpec { tls: TlsMode::Auto, ..x("/a") };
        assert_eq!(rejection(mixed, &[], shared("")), Some(ErrorCode::RouteTlsMixed));
        let open = |path| route("x.test", path, &["b"]);
        assert_eq!(rejection(open("/a"), &[], x("")), claimed, "only the owner can share");
        assert_eq!(rejection(open(""), &[open("")], x("/a")), None, "the owner again");
    }

    #[test]
    fn a_wildcard_claims_one_label_below_it() {
        let claimed = Some(ErrorCode::HostClaimed);
        let wild = |shared: &[&str]| route("*.x.test", "", shared);
        let name = || route("a.x.test", "", &[]);
        assert_eq!(rejection(name(), &[], wild(&[])), claimed);
        assert_eq!(rejection(name(), &[], wild(&["a"])), None);
        assert_eq!(rejection(name(), &[name()], wild(&[])), None, "it was there before");
        assert_eq!(rejection(wild(&[]), &[], name()), None, "it does not cover what is taken");
        assert_eq!(rejection(route("a.b.x.test", "", &[]), &[], wild(&[])), None);
        assert_eq!(rejection(route("x.test", "", &[]), &[], wild(&[])), None);
    }
}

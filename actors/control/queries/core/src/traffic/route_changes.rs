//! Describes how a new spec changes routes, and warns where it opens or closes one.

use super::lost_guards::lost_guards;
use super::maintenance::ends_maintenance;
use jaco_model::entity::NodeStatus;
use jaco_model::spec::{DeploymentSpec, RouteSpec, Routes};
use jaco_model::{DeploymentName, ErrorCode, Fault};
use jaco_state::{State, routed_specs};
use jaco_views::{RouteAction, RouteChange, Warning};

/// Refuses a change whose `warnings` name a lost guard. The caller can repeat it with `drop_guards`.
pub fn check_guards_kept(warnings: &[Warning]) -> Result<(), Fault> {
    let lost = warnings.iter().filter(|warning| warning.has_lost_guard());
    let lost = Vec::from_iter(lost.map(|warning| warning.message.clone()));
    if lost.is_empty() { Ok(()) } else { Err(ask_to_drop_guards(&lost)) }
}

/// Builds the refusal of [`check_guards_kept`] from the messages of its warnings.
pub fn ask_to_drop_guards(messages: &[String]) -> Fault {
    let hint = "keep the access rule, or confirm with --yes (in the API, `drop_guards`)";
    lost_guard(messages.join("; ")).with_confirmation("drop_guards").with("hint", hint)
}

/// Lists the routes that `after` adds, changes and removes.
pub fn route_changes(before: Option<&DeploymentSpec>, after: &DeploymentSpec) -> Vec<RouteChange> {
    let none = Routes::default();
    let before = before.map_or(&none, |spec| &spec.routes);
    let change = |action: RouteAction, route: &RouteSpec| RouteChange {
        action,
        domain: route.domain.clone(),
        path: route.path.clone(),
        guards: route.options.guards().map(str::to_owned).collect(),
        ends_maintenance: ends_maintenance(before, route),
    };
    let mut changes = Vec::new();
    for new in &after.routes {
        match before.at_address_of(new) {
            Some(old) if old == new => {}
            Some(_) => changes.push(change(RouteAction::Change, new)),
            None => changes.push(change(RouteAction::Add, new)),
        }
    }
    let is_removed = |old: &&RouteSpec| after.routes.at_address_of(old).is_none();
    changes.extend(before.iter().filter(is_removed).map(|old| change(RouteAction::Remove, old)));
    changes
}

/// Warns of the guards that are lost when `after` replaces `before`, and of the nodes that
/// cannot learn of new ones.
pub fn guard_warnings(
    state: &State,
    before: &DeploymentSpec,
    after: &DeploymentSpec,
) -> Vec<Warning> {
    let lost = lost_guards(before, after).into_iter();
    let mut warnings: Vec<Warning> = lost.map(lost_guard).collect();
    if !lost_guards(after, before).is_empty() {
        for node in state.nodes.values().filter(|node| node.status == NodeStatus::Down) {
            let message = format!(
                "{} is down; if it still serves, it lacks the new access rules until it returns",
                node.name
            );
            warnings.push(warning("guard_pending", message));
        }
    }
    warnings
}

/// Warns of the routes of other deployments that lose their auth service when `after` replaces
/// `before`. `None` is a deletion. Only the deployments that pass `is_visible` are named.
pub fn closed_routes(
    state: &State,
    before: &DeploymentSpec,
    after: Option<&DeploymentSpec>,
    is_visible: &dyn Fn(&DeploymentName) -> bool,
) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for guest in routed_specs(state).filter(|guest| guest.name != before.name) {
        for route in &guest.routes {
            let Some(auth) = &route.options.forward_auth else { continue };
            let is_open = |owner: &DeploymentSpec| {
                let service = owner.services.get(&auth.service);
                auth.deployment.as_ref() == Some(&owner.name)
                    && service.is_some_and(|service| owner.opens_to(service, &guest.name))
            };
            if !is_open(before) || after.is_some_and(is_open) {
                continue;
            }
            let subject = if is_visible(&guest.name) {
                format!("the route {}{} of {}", route.domain, route.path, guest.name)
            } else {
                "a route of another deployment".to_owned()
            };
            let message = format!(
                "{subject} gets 503: it can no longer ask its auth service {}/{}",
                before.name, auth.service
            );
            warnings.push(warning("route_closed", message));
        }
    }
    warnings.dedup();
    warnings
}

pub(super) fn lost_guard(message: String) -> Warning {
    Fault::new(ErrorCode::ValidationFailed, message).with_lost_guard()
}

pub(super) fn warning(reason: &str, message: String) -> Warning {
    Fault::new(ErrorCode::ValidationFailed, message).with("reason", reason)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_fixtures as fixtures;
    use jaco_model::spec::{
        BasicAuth, ForwardAuth, PortSpec, RouteTarget, TlsMode, UpstreamProtocol,
    };

    /// Builds routes from `DOMAIN[/PATH] SERVICE [OPTION…]`, separated by commas.
    fn spec(routes: &str) -> DeploymentSpec {
        let route = |line: &str| {
            let words: Vec<&str> = line.split_whitespace().collect();
            let (domain, path) = words[0].split_at(words[0].find('/').unwrap_or(words[0].len()));
            let mut route = fixtures::route(domain, path, TlsMode::Off);
            let (service, protocol) = (words[1].into(), UpstreamProtocol::Http);
            route.target = Some(RouteTarget { service, port: 80, protocol, verify: false });
            let options = &mut route.options;
            options.basic_auth = words.contains(&"password").then(BasicAuth::default);
            let value = |key| words.iter().find_map(|word| word.strip_prefix(key));
            let networks = value("allow=").into_iter().flat_map(|list| list.split('+'));
            options.ip_allow = networks.map(|network| network.parse().unwrap()).collect();
            options.forward_auth = value("auth=").map(auth_service);
            options.matches_exactly = words.contains(&"exact");
            options.matches_characters = words.contains(&"characters");
            options.vouched_headers.extend(words.contains(&"vouches").then(|| "user".to_owned()));
            route
        };
        let routes = routes.split(',').filter(|text| !text.is_empty()).map(route).collect();
        DeploymentSpec { routes, ..fixtures::deployment("shop", &[]) }
    }

    /// Parses `SERVICE/PATH`.
    fn auth_service(text: &str) -> Box<ForwardAuth> {
        let (service, path) = text.split_at(text.find('/').unwrap());
        Box::new(ForwardAuth {
            deployment: None,
            service: service.into(),
            port: 9091,
            path: path.to_owned(),
            copy_headers: Vec::new(),
            send_headers: Vec::new(),
            timeout: jaco_model::Millis::secs(1),
        })
    }

    #[test]
    fn a_guard_is_also_lost_by_emptying_it_or_by_a_way_around_it() {
        let (password, lan) = ("a.test web password", "a.test web allow=10.0.0.0/8");
        let (asks, other_auth) =
            ("a.test web auth=sso/check", "a.test loses its forward_auth to sso:9091");
        for (before, after, lost) in [
            (lan, "a.test web allow=10.0.0.0/8+192.0.2.7/32", ""),
            (lan, "a.test web allow=0.0.0.0/0", "a.test loses ip_allow"),
            (lan, "a.test web allow=0.0.0.0/1+128.0.0.0/1", "a.test loses ip_allow"),
            ("a.test web allow=0.0.0.0/0", "a.test web", ""),
            (asks, "a.test web auth=web/check", other_auth),
            (asks, "a.test web auth=sso/health", other_auth),
            (asks, "a.test web auth=sso/check, a.test/oauth2 sso", ""),
            (password, "a.test web password, a.test/api web", "a.test/api loses basic_auth"),
            ("*.test web password", "*.test web password, a.test web", "a.test loses basic_auth"),
            (password, "b.test web", "b.test reaches web without basic_auth"),
            (password, "b.test web password", ""),
            (
                "a.test web password, b.test app",
                "b.test web",
                "b.test reaches web without basic_auth",
            ),
            ("a.test web password, b.test web", "c.test web", ""),
        ] {
            assert_eq!(lost_guards(&spec(before), &spec(after)).join("; "), lost, "{after}");
        }
    }

    #[test]
    fn a_published_port_bypasses_the_guards_of_its_routes() {
        let with_port = |port: Option<PortSpec>| {
            let mut web = fixtures::service("web", &[]);
            web.ports.extend(port);
            DeploymentSpec {
                services: [(web.name.clone(), web)].into(),
                ..spec("a.test web password")
            }
        };
        let open = fixtures::port(80, Some(8080));
        let lost = lost_guards(&with_port(None), &with_port(Some(open.clone())));
        assert_eq!(lost, ["the published port 8080 reaches web without basic_auth"]);
        let local = PortSpec { host_ip: Some([127, 0, 0, 1].into()), ..open.clone() };
        for (before, after) in
            [(None, local), (None, fixtures::port(22, Some(2222))), (Some(open.clone()), open)]
        {
            assert_eq!(lost_guards(&with_port(before), &with_port(Some(after))), [""; 0]);
        }
    }

    #[test]
    fn a_guard_is_lost_when_its_requests_reach_the_service_without_it() {
        let before = spec("a.test web, a.test/admin web password characters");
        for (after, lost) in [
            ("a.test web, a.test/admin web password characters", None),
            ("a.test web password", None),
            ("a.test other", None),
            ("", None),
            ("a.test web, a.test/admin web", Some("")),
            ("a.test web, a.test/admin other", Some("")),
            ("a.test web, a.test/amdin web password", Some("")),
            ("*.test web", Some("")),
            ("* web", Some("")),
            ("a.test web, a.test/admin web password exact", Some(" below it")),
            ("a.test web, a.test/admin web password", Some(" for longer names")),
        ] {
            let wanted = lost.map(|place| format!("a.test/admin loses basic_auth{place}"));
            assert_eq!(lost_guards(&before, &spec(after)), Vec::from_iter(wanted), "{after}");
        }
    }

    #[test]
    fn a_header_that_clients_may_set_again_is_a_lost_guard() {
        let lost = lost_guards(&spec("a.test web vouches"), &spec("a.test web"));
        assert_eq!(lost, ["a.test loses the protection of the header user"]);
    }

    #[test]
    fn routes_are_compared_by_domain_and_path() {
        let before = spec("a.test web, a.test/x web password, a.test/y web");
        let after = spec("a.test web, a.test/y web password, b.test web");
        let line = |change: RouteChange| {
            format!("{} {}{} {:?}", change.action, change.domain, change.path, change.guards)
        };
        let lines: Vec<String> =
            route_changes(Some(&before), &after).into_iter().map(line).collect();
        let wanted = [
            r#"change a.test/y ["basic_auth"]"#,
            "add b.test []",
            r#"remove a.test/x ["basic_auth"]"#,
        ];
        assert_eq!(lines, wanted);
    }
}

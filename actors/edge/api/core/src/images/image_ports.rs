//! Gives each route from labels that name no port the port that follows from its image.

use super::Pins;
use crate::decision::Findings;
use crate::facts::{ConfigQuery, Facts, Need, Undecided};
use crate::warning_kind::WarningKind;
use jaco_endpoints::view::Warning;
use jaco_manifest::ImagePort;
use jaco_model::spec::{DeploymentSpec, Maintenance, RouteSpec};
use jaco_model::{ErrorCode, Fault, Millis, ServiceName};
use jaco_state::State;

/// Replaces the provisional ports of `routes`.
pub(crate) fn resolve_ports(
    facts: &Facts,
    spec: &mut DeploymentSpec,
    pins: &Pins,
    routes: &[ImagePort],
    findings: &mut Findings,
) -> Result<(), Undecided> {
    let images = pins.by_service();
    let mut targets = Vec::new();
    let mut queries = Vec::new();
    for open in routes {
        let route = spec.routes.iter().find(|route| is_meant(open, route));
        let Some(target) = route.and_then(|route| route.target.as_ref()) else { continue };
        let Some(service) = spec.services.get(&target.service) else { continue };
        let Some(pin) = images.get(&target.service) else { continue };
        targets.push((open, target.service.clone()));
        queries.push(ConfigQuery::of(service, pin));
    }
    let answers = facts.exposed_ports.get_all(&queries, Need::ExposedPorts)?;
    for ((open, service), answer) in targets.into_iter().zip(answers) {
        let deployed = deployed_port(&facts.state, spec, open, &service);
        let exposed = match answer {
            Ok(exposed) => exposed.as_deref(),
            Err(_) if deployed.is_some() => None,
            Err(fault) => return Err(unreadable_image(fault.clone(), open, &service).into()),
        };
        if let Some(route) = spec.routes.iter_mut().find(|route| is_meant(open, route)) {
            findings.warn(WarningKind::Routes, settle(route, open, exposed, deployed));
        }
    }
    Ok(())
}

fn is_meant(open: &ImagePort, route: &RouteSpec) -> bool {
    route.domain == open.domain && route.path == open.path
}

/// Returns the port that the route has in the current revision, if it leads to the same service.
fn deployed_port(
    state: &State,
    spec: &DeploymentSpec,
    open: &ImagePort,
    service: &ServiceName,
) -> Option<u16> {
    let route =
        state.current(&spec.name)?.spec.routes.iter().find(|route| is_meant(open, route))?;
    let target = route.target.as_ref()?;
    if target.service == *service { Some(target.port) } else { None }
}

fn unreadable_image(fault: Fault, open: &ImagePort, service: &ServiceName) -> Fault {
    let hint = format!("the route {} needs its EXPOSE, or {}", open.domain, open.default.setting());
    fault.with_service(service).with("hint", hint)
}

/// Sets the port of one route. `exposed` is `None` if the image could not be read.
fn settle(
    route: &mut RouteSpec,
    open: &ImagePort,
    exposed: Option<&[u16]>,
    deployed: Option<u16>,
) -> Option<Warning> {
    let target = route.target.as_mut()?;
    let service = target.service.clone();
    let problem = match (exposed.map(|ports| open.default.choose(ports)), deployed) {
        // The route may work, and would stop working on a port that is only exposed.
        (Some(Some(port)), Some(deployed))
            if port != deployed && open.default.declares_only(deployed) =>
        {
            target.port = deployed;
            format!("keeps port {deployed}, although its image leads to port {port}")
        }
        (Some(Some(port)), _) => {
            target.port = port;
            return None;
        }
        (Some(None), _) => {
            let retry_after = Millis::secs(300);
            route.options.maintenance =
                Some(Maintenance { status: 503, retry_after, body: None, allow: Vec::new() });
            route.target = None;
            "responds with 503, because neither the service nor its image exposes a port".to_owned()
        }
        (None, _) => {
            target.port = deployed.unwrap_or(target.port);
            format!("is given port {} until its image is on a node", target.port)
        }
    };
    let ImagePort { domain, path, default } = open;
    let setting = default.setting();
    let message = format!("services.{service}: the route {domain}{path} {problem}; set {setting}");
    Some(Fault::new(ErrorCode::ValidationFailed, message).with_service(service))
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_manifest::DefaultPort::{Lowest, Only};
    use jaco_model::spec::{RouteTarget, TlsMode, UpstreamProtocol};

    #[test]
    fn the_port_is_the_one_that_the_old_proxy_chose() {
        for (default, exposed, deployed, port, warning) in [
            (Lowest(vec![9000]), Some(&[8080, 3000][..]), None, Some(3000), ""),
            (Lowest(vec![90]), Some(&[3000]), None, Some(90), ""),
            (Lowest(vec![]), Some(&[4000]), Some(3000), Some(4000), ""),
            (Lowest(vec![8080]), Some(&[80]), Some(8080), Some(8080), "keeps port 8080"),
            (Lowest(vec![]), Some(&[]), None, None, "server.port"),
            (Lowest(vec![]), None, Some(3000), Some(3000), "until its image"),
            (Only(vec![]), Some(&[3000]), Some(80), Some(3000), ""),
            (Only(vec![3000]), Some(&[3000]), None, Some(3000), ""),
            (Only(vec![3000]), Some(&[3001]), None, Some(80), ""),
            (Only(vec![]), Some(&[]), None, Some(80), ""),
        ] {
            let protocol = UpstreamProtocol::Http;
            let target =
                Some(RouteTarget { service: "web".into(), port: 1, protocol, verify: false });
            let mut route =
                RouteSpec { target, ..jaco_fixtures::route("a.example", "", TlsMode::Off) };
            let open = ImagePort { domain: route.domain.clone(), path: String::new(), default };
            let said = settle(&mut route, &open, exposed, deployed).map(|warning| warning.message);
            assert_eq!(route.target.map(|target| target.port), port, "{open:?} {exposed:?}");
            assert_eq!(route.options.maintenance.is_some(), port.is_none());
            assert_eq!(said.is_none(), warning.is_empty(), "{said:?}");
            assert!(said.unwrap_or_default().contains(warning));
        }
    }
}

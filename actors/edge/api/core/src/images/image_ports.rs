//! Gives each route from labels that name no port the port that follows from its image.

use crate::cluster_handle::Cluster;
use jaco_endpoints::view::{ProjectFiles, Warning};
use jaco_images::WantedImage;
use jaco_manifest::ImagePort;
use jaco_model::command::ApplyDeployment;
use jaco_model::spec::{Maintenance, RouteSpec};
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_state::State;

/// Replaces the provisional ports of `routes`. A plan does not fetch images.
pub(super) async fn resolve(
    cluster: &Cluster,
    state: &State,
    command: &mut ApplyDeployment,
    routes: &[ImagePort],
    (caller, may_fetch): (&ProjectFiles, bool),
) -> Result<Vec<Warning>, Fault> {
    let (spec, mut warnings) = (&mut command.spec, Vec::new());
    let current = state.current(&spec.name);
    for open in routes {
        let is_it = |it: &RouteSpec| (&it.domain, &it.path) == (&open.domain, &open.path);
        let Some(route) = spec.routes.iter_mut().find(|it| is_it(it)) else { continue };
        let Some(name) = route.target.as_ref().map(|it| &it.service) else { continue };
        let Some((service, pin)) = spec.services.get(name).zip(command.images.get(name)) else {
            continue;
        };
        let deployed =
            current.and_then(|it| it.spec.routes.iter().find(|it| is_it(it))?.target.as_ref());
        let deployed = deployed.filter(|it| it.service == *name).map(|it| it.port);
        let (policy, platform) =
            (service.container.pull_policy, service.container.platform.clone());
        let image = WantedImage { pin: pin.clone(), policy, platform };
        let exposed = match cluster.images.exposed_ports(&spec.name, image, caller, may_fetch).await
        {
            Err(fault) if may_fetch && deployed.is_none() => {
                let hint = format!(
                    "the route {} needs its EXPOSE, or {}",
                    open.domain,
                    open.default.setting()
                );
                return Err(fault.with("service", name).with("hint", hint));
            }
            exposed => exposed.ok().flatten(),
        };
        warnings.extend(settle(route, open, exposed.as_deref(), deployed));
    }
    Ok(warnings)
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
            let (retry_after, allow) = (Millis::secs(300), Vec::new());
            route.options.maintenance =
                Some(Maintenance { status: 503, retry_after, body: None, allow });
            route.target = None;
            "responds with 503, because neither the service nor its image exposes a port".to_owned()
        }
        (None, _) => {
            target.port = deployed.unwrap_or(target.port);
            format!("is given port {} until its image is on a node", target.port)
        }
    };
    let (ImagePort { domain, path, .. }, setting) = (open, open.default.setting());
    let message = format!("services.{service}: the route {domain}{path} {problem}; set {setting}");
    Some(Fault::new(ErrorCode::ValidationFailed, message).with("service", service))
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
            let said = settle(&mut route, &open, exposed, deployed).map(|it| it.message);
            assert_eq!(route.target.map(|it| it.port), port, "{open:?} {exposed:?}");
            assert_eq!(route.options.maintenance.is_some(), port.is_none());
            assert_eq!(said.is_none(), warning.is_empty(), "{said:?}");
            assert!(said.unwrap_or_default().contains(warning));
        }
    }
}

//! Builds a container's network mode, endpoints and port bindings.

use super::host::container_mode;
use super::{Translation, Unsupported};
use crate::engine::ApiVersion;
use bollard::models::{
    EndpointIpamConfig, EndpointSettings, NetworkingConfig, PortBinding, PortMap,
};
use jaco_model::spec::{ContainerSpec, NetworkMode, PortSpec, Protocol};
use jaco_runtime_core::{ContainerPlan, Endpoint};

/// The first version that accepts several networks, each with a MAC address, in a create request.
const MANY_ENDPOINTS: ApiVersion = ApiVersion::v1(44);
/// The engine's name for the option that names an interface.
const INTERFACE_NAME: &str = "com.docker.network.endpoint.ifname";

#[derive(Default)]
pub(super) struct NetworkRequest {
    pub(super) mode: String,
    pub(super) config: Option<NetworkingConfig>,
    pub(super) connect: Vec<(String, EndpointSettings)>,
    pub(super) mac_address: Option<String>,
    pub(super) exposed: Option<Vec<String>>,
    pub(super) bindings: Option<PortMap>,
}

pub(super) fn network(
    translation: &mut Translation,
    plan: &ContainerPlan,
    spec: &ContainerSpec,
) -> Result<NetworkRequest, Unsupported> {
    let mode = |mode: &str| NetworkRequest { mode: mode.to_owned(), ..NetworkRequest::default() };
    match &spec.network_mode {
        NetworkMode::None => Ok(mode("none")),
        NetworkMode::Host => Ok(mode("host")),
        NetworkMode::Service(_) => {
            let dns = [&spec.extra_hosts, &spec.dns, &spec.dns_opt, &spec.dns_search];
            if dns.iter().any(|list| !list.is_empty()) {
                translation.warnings.push(
                    "extra_hosts and dns* are left out: with network_mode service: they are \
                     those of the other service"
                        .to_owned(),
                );
            }
            Ok(mode(&container_mode(plan.network_of.as_ref(), "network_mode: service")?))
        }
        NetworkMode::Networks => Ok(attached(translation, plan, spec)),
    }
}

/// Returns true if the container can have its own hostname. The engine rejects one in a shared
/// network or UTS namespace.
pub(super) fn has_own_hostname(translation: &mut Translation, spec: &ContainerSpec) -> bool {
    let shared = matches!(spec.network_mode, NetworkMode::Service(_)) || spec.security.uts_host;
    if shared && (spec.hostname.is_some() || spec.domainname.is_some()) {
        translation.warnings.push(
            "hostname and domainname are left out: the container shares those of the host or of \
             another service"
                .to_owned(),
        );
    }
    !shared
}

fn attached(
    translation: &mut Translation,
    plan: &ContainerPlan,
    spec: &ContainerSpec,
) -> NetworkRequest {
    // Without a mode, Docker would use its default bridge, which foreign containers share.
    let Some(first) = plan.endpoints.first() else {
        return NetworkRequest { mode: "none".to_owned(), ..NetworkRequest::default() };
    };
    let many = translation.api >= MANY_ENDPOINTS;
    let mut endpoints: Vec<(String, EndpointSettings)> = Vec::new();
    for (index, endpoint) in plan.endpoints.iter().enumerate() {
        let mut mac = endpoint.mac_address.clone();
        if mac.is_none() && index == 0 {
            mac.clone_from(&spec.mac_address);
        }
        if mac.is_some() && index > 0 {
            translation.supports(44, "mac_address on a further network");
        }
        let settings = settings(translation, endpoint, if many { mac } else { None });
        endpoints.push((endpoint.network.clone(), settings));
    }
    let connect = if many { Vec::new() } else { endpoints.split_off(1) };
    let first_mac = first.mac_address.clone().or_else(|| spec.mac_address.clone());
    let (exposed, bindings) = ports(&plan.publish);
    NetworkRequest {
        mode: first.network.clone(),
        config: Some(NetworkingConfig { endpoints_config: Some(endpoints.into_iter().collect()) }),
        connect,
        mac_address: if many { None } else { first_mac },
        exposed,
        bindings,
    }
}

fn settings(
    translation: &mut Translation,
    endpoint: &Endpoint,
    mac_address: Option<String>,
) -> EndpointSettings {
    let has_priority =
        endpoint.gw_priority != 0 && translation.supports(48, "networks.gw_priority");
    let gw_priority = if has_priority { Some(endpoint.gw_priority) } else { None };
    let name = match &endpoint.interface_name {
        Some(name) if translation.supports(49, "networks.interface_name") => Some(name),
        Some(_) | None => None,
    };
    let ipam_config = endpoint.address.map(|address| EndpointIpamConfig {
        ipv4_address: Some(address.to_string()),
        ..EndpointIpamConfig::default()
    });
    EndpointSettings {
        ipam_config,
        aliases: super::unless_empty(&endpoint.aliases),
        mac_address,
        gw_priority,
        driver_opts: name.map(|name| [(INTERFACE_NAME.to_owned(), name.clone())].into()),
        ..EndpointSettings::default()
    }
}

fn ports(publish: &[PortSpec]) -> (Option<Vec<String>>, Option<PortMap>) {
    let mut exposed = Vec::new();
    let mut bindings = PortMap::new();
    for port in publish {
        let protocol = match port.protocol {
            Protocol::Tcp => "tcp",
            Protocol::Udp => "udp",
        };
        let key = format!("{}/{protocol}", port.target);
        let binding = PortBinding {
            host_ip: port.host_ip.map(|ip| ip.to_string()),
            host_port: port.published.map(|port| port.to_string()),
        };
        if !exposed.contains(&key) {
            exposed.push(key.clone());
        }
        bindings.entry(key).or_default().get_or_insert_default().push(binding);
    }
    if exposed.is_empty() { (None, None) } else { (Some(exposed), Some(bindings)) }
}

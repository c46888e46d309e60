//! Fallback to services that publish port 80 or 443, for traffic that matches no virtual host.
//!
//! These ports are in the table like any other, but have no socket of their own. Requests on port
//! 80 pass through the proxy, so each such port also has a virtual host, whose name is not a valid
//! `Host` value.

use crate::listeners::{ListenKey, ListenKind};
use crate::table::{PortTarget, Route, RouteConfig, Table, VirtualHost};
use jaco_model::spec::{PortSpec, Protocol, RouteOptions, RouteTarget, TlsMode, UpstreamProtocol};
use jaco_model::{Millis, private_network};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

const TCP: ListenKind = ListenKind::Port(Protocol::Tcp);

impl Table {
    /// Returns the fallback virtual host for plain HTTP requests to the address `local`.
    pub fn http_fallback(&self, local: IpAddr) -> Option<&Arc<VirtualHost>> {
        self.virtual_hosts.get(&vhost_name(self.published(local, PortSpec::HTTP)?))
    }

    /// Returns the fallback port for TLS connections to the address `local`.
    pub fn tls_fallback(&self, local: IpAddr) -> Option<ListenKey> {
        self.published(local, PortSpec::HTTPS)
    }

    fn published(&self, local: IpAddr, port: u16) -> Option<ListenKey> {
        // A port published on the exact address takes precedence over the wildcard address.
        let addresses = [local.to_canonical(), Ipv4Addr::UNSPECIFIED.into()];
        let keys = addresses.map(|ip| ListenKey { kind: TCP, address: (ip, port).into() });
        keys.into_iter().find(|key| self.ports.contains_key(key))
    }
}

impl ListenKey {
    /// Returns true for a published port that is served through the proxy's sockets.
    pub fn is_fallback(&self) -> bool {
        self.kind == TCP && matches!(self.address.port(), PortSpec::HTTP | PortSpec::HTTPS)
    }
}

impl VirtualHost {
    /// Returns true for the virtual host of a published port 80.
    pub(crate) fn is_fallback(&self) -> bool {
        self.domain.starts_with("*@")
    }

    /// Builds the virtual host of a published port 80. Returns `None` for other ports.
    pub fn of_fallback(key: ListenKey, port: &PortTarget) -> Option<VirtualHost> {
        if (key.kind, key.address.port()) != (TCP, PortSpec::HTTP) {
            return None;
        }
        // A published port has no HTTP timeout settings, so timeouts are left to the service.
        let mut options = RouteOptions::default();
        options.timeouts.response = Millis(0);
        options.timeouts.read = options.timeouts.stream_idle;
        if port.options.is_private {
            options.ip_allow = private_network::NETWORKS.to_vec();
        }
        let target = RouteTarget {
            service: port.service.clone(),
            port: port.port,
            protocol: UpstreamProtocol::Http,
            verify: false,
        };
        let spec = RouteConfig {
            domain: vhost_name(key),
            path: String::new(),
            target: Some(target),
            tls: TlsMode::Off,
            options: Arc::new(options),
        };
        let route = Arc::new(Route { deployment: port.deployment.clone(), spec, auth_route: None });
        Some(VirtualHost {
            domain: vhost_name(key),
            owner: port.deployment.clone(),
            tls: TlsMode::Off,
            certificate: None,
            routes: [route].into_iter().collect(),
        })
    }
}

fn vhost_name(key: ListenKey) -> String {
    format!("*@{}", key.address)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::header_values::is_ip_allowed;
    use jaco_model::spec::PortOptions;

    #[test]
    fn a_private_port_80_admits_the_same_clients_as_any_other_port() {
        let key = ListenKey { kind: TCP, address: (Ipv4Addr::UNSPECIFIED, PortSpec::HTTP).into() };
        for (is_private, client, wanted) in [
            (true, "192.168.0.9", true),
            (true, "fd00::9", true),
            (true, "203.0.113.9", false),
            (true, "2001:db8::9", false),
            (false, "203.0.113.9", true),
        ] {
            let target = PortTarget {
                deployment: "shop".into(),
                service: "db".into(),
                port: 5984,
                options: PortOptions { is_private, ..PortOptions::default() },
                shows_client: true,
            };
            let client = client.parse().unwrap();
            let host = VirtualHost::of_fallback(key, &target).unwrap();
            let options = &host.routes.iter().next().unwrap().spec.options;
            assert_eq!(is_ip_allowed(&options.ip_allow, &[], client), wanted, "{client}");
            assert_eq!(target.admits(client), wanted, "{client}");
        }
    }
}

//! Services that publish port 80 or 443, and get from the ingress what no route claims.
//!
//! Their ports are in the table as any other, but have no socket. Requests on port 80 pass the
//! proxy, so each such port also is a site, under a name that no request can have as its host.

use crate::listeners::{ListenKey, ListenKind};
use crate::table::{PortTarget, Route, Site, Table, Terms};
use jaco_model::Millis;
use jaco_model::spec::{PortSpec, Protocol, RouteOptions, RouteTarget, TlsMode, UpstreamProtocol};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

const TCP: ListenKind = ListenKind::Port(Protocol::Tcp);

impl Table {
    /// The site for plain requests that came to this address and whose host has no route.
    pub fn http_fallback(&self, local: IpAddr) -> Option<&Arc<Site>> {
        self.sites.get(&site_name(self.published(local, PortSpec::HTTP)?))
    }

    /// The port for TLS connections that came to this address and whose name has no route.
    pub fn tls_fallback(&self, local: IpAddr) -> Option<ListenKey> {
        self.published(local, PortSpec::HTTPS)
    }

    fn published(&self, local: IpAddr, port: u16) -> Option<ListenKey> {
        let addresses = [local.to_canonical(), Ipv4Addr::UNSPECIFIED.into()];
        let keys = addresses.map(|ip| ListenKey { kind: TCP, address: (ip, port).into() });
        keys.into_iter().find(|key| self.ports.contains_key(key))
    }
}

impl ListenKey {
    /// Whether this is a published port whose clients come through the sockets of the ingress.
    pub fn is_fallback(&self) -> bool {
        self.kind == TCP && matches!(self.address.port(), PortSpec::HTTP | PortSpec::HTTPS)
    }
}

impl Site {
    /// The site of a published port 80; `None` for other ports.
    pub fn of_fallback(key: ListenKey, port: &PortTarget) -> Option<Site> {
        if (key.kind, key.address.port()) != (TCP, PortSpec::HTTP) {
            return None;
        }
        // A port has no place to write timeouts, so they are left to the service.
        let mut options = RouteOptions::default();
        options.timeouts.response = Millis(0);
        options.timeouts.read = options.timeouts.stream_idle;
        let target = RouteTarget {
            service: port.service.clone(),
            port: port.port,
            protocol: UpstreamProtocol::Http,
            verify: false,
        };
        let spec = Terms {
            domain: site_name(key),
            path: String::new(),
            target: Some(target),
            tls: TlsMode::Off,
            options: Arc::new(options),
        };
        let route = Arc::new(Route { deployment: port.deployment.clone(), spec });
        Some(Site {
            domain: site_name(key),
            owner: port.deployment.clone(),
            tls: TlsMode::Off,
            certificate: None,
            routes: [route].into_iter().collect(),
        })
    }
}

fn site_name(key: ListenKey) -> String {
    format!("*@{}", key.address)
}

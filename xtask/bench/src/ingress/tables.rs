//! Route tables for JACO's proxy.

use std::net::Ipv4Addr;
use std::sync::Arc;

use jaco_ingress_core::{
    Endpoint, Route, RouteConfig, ServedCertificate, Service, Table, VirtualHost,
};
use jaco_model::spec::{Redirect, RouteOptions, RouteTarget, TlsMode, UpstreamProtocol};
use jaco_model::{
    DeploymentName, Generation, InstanceId, Millis, NodeId, ReplicaId, ServiceName, WallMs,
};

use super::proxies::{NAME, PATHS, SERVICE, host_name, path_name};

/// Builds a table with `routes` routes and one service per host.
pub(super) fn table(routes: usize, certificate: &Arc<ServedCertificate>) -> Table {
    let mut table = Table::default();
    let mut sites = Vec::new();
    let options = Arc::new(plain());
    for host in 0..routes.div_ceil(PATHS) {
        let name = if host == 0 { NAME.to_owned() } else { host_name(host) };
        let service = ServiceName::new(format!("web-{host}"));
        let paths = (0..PATHS.min(routes))
            .map(|path| Arc::new(route(&name, path_name(path), &service, &options)));
        let site = VirtualHost {
            domain: name.clone(),
            owner: deployment(),
            tls: TlsMode::Auto,
            certificate: (host == 0).then(|| certificate.clone()),
            routes: paths.collect(),
        };
        sites.push(Arc::new(site));
        table.services.insert((deployment(), service.clone()), Arc::new(replicas(service)));
    }
    table.virtual_hosts = sites.into_iter().collect();
    table
}

/// Copies the table and adds the redirect `/fresh-{fresh}` to its first host.
pub(super) fn changed(table: &Table, fresh: u64) -> Table {
    let mut changed = table.clone();
    if let Some(site) = table.virtual_hosts.get(NAME) {
        let mut now = VirtualHost::clone(site);
        let path = format!("/fresh-{fresh}");
        let redirect =
            Redirect { to: "/".to_owned(), status: 302, keep_path: false, keep_query: false };
        let options = Arc::new(RouteOptions { redirect: Some(redirect), ..plain() });
        let route = route(NAME, path, &ServiceName::new("web-0"), &options);
        now.routes.extend([Arc::new(route)]);
        changed.virtual_hosts.extend([Arc::new(now)]);
    }
    changed
}

fn deployment() -> DeploymentName {
    DeploymentName::new("bench")
}

/// Disables the HTTPS redirect, because the same host is measured with and without TLS.
fn plain() -> RouteOptions {
    RouteOptions { https_redirect: false, ..RouteOptions::default() }
}

fn route(domain: &str, path: String, service: &ServiceName, options: &Arc<RouteOptions>) -> Route {
    let target = RouteTarget {
        service: service.clone(),
        port: SERVICE,
        protocol: UpstreamProtocol::Http,
        verify: false,
    };
    let spec = RouteConfig {
        domain: domain.to_owned(),
        path,
        target: Some(target),
        tls: TlsMode::Auto,
        options: options.clone(),
    };
    Route { deployment: deployment(), spec, auth_route: None }
}

fn replicas(name: ServiceName) -> Service {
    let replica = ReplicaId::new(format!("bench-{}-0", name.as_str()));
    let endpoint = Endpoint {
        instance: InstanceId { replica, generation: Generation(1) },
        address: Ipv4Addr::LOCALHOST,
        node: NodeId::new("n1"),
        is_local: true,
        is_reserve: false,
        ready_since: WallMs(0),
        client_option: None,
    };
    Service {
        deployment: deployment(),
        name,
        endpoints: vec![endpoint],
        wanted: 1,
        awaits_successor: false,
        drain_timeout: Millis::secs(30),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_has_as_many_routes_as_asked() {
        let certificate = ServedCertificate { chain_pem: String::new(), key_pem: String::new() };
        let certificate = Arc::new(certificate);
        let count =
            |table: &Table| table.virtual_hosts.iter().map(|site| site.routes.len()).sum::<usize>();
        assert_eq!(count(&table(1, &certificate)), 1);
        let many = table(10_000, &certificate);
        assert_eq!((count(&many), many.virtual_hosts.len()), (10_000, 1_000));
        assert_eq!(count(&changed(&many, 7)), 10_001);
    }
}

//! The defaults for the port of a database, for a password before the first certificate, and for the
//! host of a probe.

use crate::support::compile_text;
use jaco_manifest::ClusterContext;
use jaco_model::level;
use jaco_model::spec::{DeploymentSpec, ProbeCheck};

fn compiled(services: &str, cluster: ClusterContext<'_>) -> DeploymentSpec {
    let outcome = compile_text(&format!("services: {{{services}}}"), cluster);
    assert_eq!(outcome.problems.errors, [], "{services}");
    outcome.spec.unwrap()
}

fn private_ports(spec: &DeploymentSpec) -> Vec<u16> {
    let ports = spec.services.values().flat_map(|service| &service.ports);
    ports.filter(|port| port.options.is_private).filter_map(|port| port.published).collect()
}

#[test]
fn the_own_port_of_a_database_is_private_unless_it_has_an_address() {
    for (service, wanted) in [
        ("image: postgres, ports: ['5432:5432']", &[5432][..]),
        ("image: 'bitnami/redis:8', ports: ['16379:6379', '9121:9121']", &[16379]),
        ("image: mariadb, ports: ['4305-4307:3305-3307']", &[4306]),
        ("image: mongo, ports: [{target: 27017, published: 1-9}]", &[1]),
        ("image: mysql, ports: [{target: 3306, published: 3306, mode: host}]", &[3306]),
        ("image: couchdb, ports: ['80:5984']", &[80]),
        ("image: redis, command: [--port=6380], ports: ['6380:6380']", &[6380]),
        ("image: postgres, environment: [PGPORT=5433], ports: ['5433:5433']", &[5433]),
        ("image: postgres, environment: [WORKERS=8008], ports: ['8008:8008']", &[]),
        ("image: postgres, ports: ['0.0.0.0:5432:5432', '127.0.0.1:5433:5432']", &[]),
        ("image: postgres, ports: [{target: 5432, published: 5432, host_ip: 0.0.0.0}]", &[]),
        ("image: postgres, ports: ['5432', '5432:5432/udp']", &[]),
        ("image: pgbouncer, ports: ['5432:5432']", &[]),
    ] {
        let spec = compiled(&format!("db: {{{service}}}"), ClusterContext::default());
        assert_eq!(private_ports(&spec), wanted, "{service}");
    }
    let sidecar = "vpn: {image: vpn, ports: ['5432:5432']}, \
                   db: {image: postgres, network_mode: 'service:vpn'}";
    assert_eq!(private_ports(&compiled(sidecar, ClusterContext::default())), [5432]);
}

#[test]
fn a_notice_says_who_can_reach_the_database() {
    for (port, wanted) in [
        ("6379:6379", Some("admits only clients with private addresses")),
        ("0.0.0.0:6379:6379", Some("opens a database to the internet")),
        ("127.0.0.1:6379:6379", None),
    ] {
        let compose = format!("services: {{cache: {{image: redis, ports: ['{port}']}}}}");
        let outcome = compile_text(&compose, ClusterContext::default());
        assert_eq!(outcome.problems.warnings, []);
        assert_eq!(outcome.notices.len(), usize::from(wanted.is_some()), "{:?}", outcome.notices);
        assert!(
            wanted.is_none_or(|text| outcome.notices[0].contains(text)),
            "{:?}",
            outcome.notices
        );
    }
}

#[test]
fn a_route_with_a_password_refuses_plain_http_until_its_first_certificate() {
    let password = "basic_auth: {users: {ann: '{SHA}qUqP5cyxm6YcTAhz05Hph5gvu9M='}}";
    for (options, refuses) in [
        (password.to_owned(), true),
        (format!("{password}, https_redirect: false"), true),
        (format!("{password}, tls_pending: serve"), false),
        (format!("{password}, tls: 'off'"), false),
        ("compress: true".to_owned(), false),
    ] {
        let route = format!("{{domain: a.example.com, port: 80, {options}}}");
        let web = format!("web: {{image: web, x-jaco: {{routes: [{route}]}}}}");
        let spec = compiled(&web, ClusterContext::default());
        assert_eq!(spec.routes[0].options.tls_pending_refuse, refuses, "{options}");
    }
}

fn probed(http: &str, routes: &str) -> String {
    let options = format!("probe: {{http: {{port: 80, {http}}}}}, routes: [{routes}]");
    format!("web: {{image: web, x-jaco: {{{options}}}}}")
}

fn probe_host(spec: &DeploymentSpec) -> &str {
    let probes = spec.services["web"].probe.as_ref().unwrap();
    assert_eq!(probes.readiness, probes.liveness);
    let ProbeCheck::Http(http) = &probes.readiness.as_ref().unwrap().check else {
        panic!("no http")
    };
    &http.host
}

#[test]
fn a_probe_sends_the_host_that_visitors_send() {
    for (http, routes, wanted) in [
        ("", "{domain: shop.test, port: 80}", "shop.test"),
        ("", "{domain: shop.test, port: 81}", "shop.test"),
        ("", "{domain: admin.test, port: 81}, {domain: shop.test, port: 80}", "shop.test"),
        ("", "{domain: '*.a.test', port: 80, tls: 'off'}", "www.a.test"),
        ("", "{domain: '*.a.test', port: 80, tls: 'off'}, {domain: b.test, port: 80}", "b.test"),
        ("", "{domain: shop.test, port: 80, host_header: inner.test}", "inner.test"),
        ("", "{domain: '*', port: 80, tls: 'off'}", "web"),
        ("", "", "web"),
        ("host: own.test", "{domain: shop.test, port: 80}", "own.test"),
    ] {
        let spec = compiled(&probed(http, routes), ClusterContext::default());
        assert_eq!(probe_host(&spec), wanted, "{routes}");
    }
}

#[test]
fn a_further_domain_leaves_the_probe_as_it_is() {
    let deployed = compiled(&probed("", "{domain: b.test, port: 80}"), ClusterContext::default());
    let cluster = ClusterContext { current: Some(&deployed), ..ClusterContext::default() };
    let both = probed("", "{domain: a.test, port: 80}, {domain: b.test, port: 80}");
    assert_eq!(compiled(&both, cluster).services, deployed.services);
}

#[test]
fn a_cluster_with_an_older_member_gets_the_spec_that_this_member_compiles() {
    let web = probed("", "{domain: shop.test, port: 80}");
    let services = format!("{web}, db: {{image: postgres, ports: ['5432:5432']}}");
    let cluster = ClusterContext { level: level::PRIVATE_PORTS - 1, ..ClusterContext::default() };
    let spec = compiled(&services, cluster);
    assert_eq!((probe_host(&spec), private_ports(&spec)), ("web", Vec::new()));
}

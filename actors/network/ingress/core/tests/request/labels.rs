//! Labels for other proxies, from the compose file to the route of a request.
//!
//! The expectations in `testdata/labels.txt` are written by hand, from the manuals of those proxies.

use jaco_ingress_core::request::{MatchError, stripped};
use jaco_ingress_core::{Route, Table, VirtualHost};
use jaco_manifest::{Input, LoadOptions, MemFiles, Outcome, compile, emit, load, parse_document};
use jaco_model::spec::{DeploymentSpec, RouteSpec, TlsMode};
use std::sync::Arc;

const CASES: &str = include_str!("../testdata/labels.txt");
const HASH: &str = "$$2y$$05$$bvIG6Nmid91Mu9RcmmWZfO5HJIMCT8riNW0hEp8f6/FuA2/mHZFpe";

#[test]
fn requests_go_where_the_old_proxy_sent_them_or_nowhere() {
    let mut faults = Vec::new();
    for (title, services, checks) in cases() {
        let outcome = compiled(services, true);
        let spec = outcome.spec.as_ref().unwrap_or_else(|| panic!("{title}: {outcome:#?}"));
        let mut warnings: Vec<&str> =
            outcome.problems.warnings.iter().map(|warning| &*warning.message).collect();
        let table = table(spec);
        let whole = format!("{:?}", spec.routes);
        for (subject, wanted) in checks.lines().filter_map(|line| line.split_once(' ')) {
            let found = match subject {
                "warns"
                    if warnings.extract_if(.., |warning| warning.contains(wanted)).count() > 0 =>
                {
                    continue;
                }
                "has" if whole.contains(wanted) => continue,
                "says" if outcome.notices.iter().any(|notice| notice.contains(wanted)) => continue,
                "warns" | "has" | "says" => "missing".to_owned(),
                "exposing" => image_ports(&outcome, wanted),
                "asks" => outcome.unconfirmed_routes.len().to_string(),
                url => routing_result(&table, url),
            };
            if found != wanted {
                faults.push(format!("{title}: {subject} {wanted}: {found}"));
            }
        }
        faults.extend(warnings.iter().map(|warning| format!("{title}: {warning}")));
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn without_the_setting_there_is_a_notice_and_no_route() {
    for (title, services, _) in cases().filter(|(_, services, _)| !services.contains("x-jaco")) {
        let outcome = compiled(services, false);
        assert!(
            outcome.notices.iter().any(|notice| notice.contains("routes_from: labels")),
            "{title}"
        );
        assert_eq!(outcome.spec.expect("a spec").routes, [].into(), "{title}");
    }
}

fn cases() -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
    CASES.split("\n=== ").skip(1).map(|case| {
        let (title, rest) = case.split_once('\n').expect("a title");
        let (services, checks) = rest.split_once("---\n").expect("checks");
        (title, services, checks)
    })
}

/// Compiles the document that the client sends, as the daemon does.
fn compiled(services: &str, routes_from_labels: bool) -> Outcome {
    let mut text = "name: app\nservices:\n".to_owned();
    for line in services.replace("HASH", HASH).replace("- .", "- traefik.http.").lines() {
        let has_image = services.contains(&format!("{line}\n  image:"));
        let image = if line.starts_with(' ') || has_image { "" } else { "    image: app\n" };
        text.extend(["  ", line, "\n", image]);
    }
    let mut files = MemFiles::default();
    files.add_directory("/app");
    files.add("/app/compose.yaml", text.as_bytes());
    let path = "/app".into();
    let current_dir = "/app".into();
    let options = LoadOptions { path, current_dir, routes_from_labels, ..LoadOptions::default() };
    let sent = emit(&load(&options, &files).expect("a project").compose);
    let document = parse_document(&sent, "sent").expect("a document");
    compile(&Input::new(&document, Vec::new()))
}

/// Completes `PORTS: ` with the ports of the routes that depend on an image which exposes those.
fn image_ports(outcome: &Outcome, line: &str) -> String {
    let (listed, _) = line.split_once(": ").expect("two lists");
    let exposed: Vec<u16> = listed.split(' ').map(|port| port.parse().expect("a port")).collect();
    let ports = outcome.image_ports.iter().filter_map(|port| port.default.choose(&exposed));
    format!("{listed}: {}", ports.map(|port| port.to_string()).collect::<Vec<_>>().join(" "))
}

fn table(spec: &DeploymentSpec) -> Table {
    let route =
        |route: &RouteSpec| Route::new(spec.name.clone(), route, Arc::new(route.options.clone()));
    let sites = spec.routes.chunk_by(|a, b| a.domain == b.domain).map(|routes| VirtualHost {
        domain: routes[0].domain.clone(),
        owner: spec.name.clone(),
        tls: routes[0].tls.clone(),
        certificate: None,
        routes: routes.iter().map(route).map(Arc::new).collect(),
    });
    Table { virtual_hosts: sites.map(Arc::new).collect(), ..Table::default() }
}

/// Describes the routing result: an error status, or the upstream service, port and path with the
/// guards applied.
fn routing_result(table: &Table, url: &str) -> String {
    let (host, path) = url.split_at(url.find('/').expect("a path"));
    let found = match table.virtual_host(host).map(|vhost| vhost.find(path)) {
        Some(Ok(found)) => found,
        Some(Err(MatchError::BadPath)) => return "400".to_owned(),
        Some(Err(MatchError::NoRoute)) | None => return "404".to_owned(),
    };
    let passed = || found.guards.iter().chain([&found.route]).map(|route| &route.spec.options);
    if let Some(closed) = passed().find_map(|options| options.maintenance.as_ref()) {
        return closed.status.to_string();
    }
    let spec = &found.route.spec;
    let target = spec.target.as_ref().expect("a service");
    let seen = stripped(if spec.options.strip_path { &spec.path } else { "" }, path, None);
    let mut routing_result = format!("{}:{}{seen}", target.service, target.port);
    let marks = [
        (" password", passed().any(|options| options.basic_auth.is_some())),
        (" addresses", passed().any(|options| !options.ip_allow.is_empty())),
        (" sso", passed().any(|options| options.forward_auth.is_some())),
        (" https", spec.options.tls_pending_refuse),
        (" plain", spec.tls == TlsMode::Off),
    ];
    routing_result.extend(marks.iter().filter(|(_, is_so)| *is_so).map(|(mark, _)| *mark));
    routing_result
}

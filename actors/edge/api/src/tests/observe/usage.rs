//! The use over time, and the addresses of a deployment.

use crate::tests::Server;
use jaco_endpoints::view::{ApplyRequest, DocumentsRequest};
use jaco_endpoints::{Apply, GetUsage, ListAddresses, UsageKind, UsageQuery, UsageView};
use jaco_fixtures as fixtures;
use jaco_inspect_core::{
    ContainerReading, Reading, Requests, RouteKey, STEP_MS, ServiceKey, Space, UsageStore,
};
use jaco_model::command::Command;
use jaco_model::entity::InstanceState;
use jaco_model::{ClusterId, ErrorCode, WallMs};

fn now_ms() -> u64 {
    jaco_kit::Clock::new().wall().0
}

/// Returns two recent readings of a service and a route of each deployment.
pub(crate) fn ring(deployments: &[&str]) -> UsageStore<Vec<u8>> {
    ring_of_revision(deployments, WallMs(u64::MAX))
}

fn ring_of_revision(deployments: &[&str], applied_at: WallMs) -> UsageStore<Vec<u8>> {
    let mut ring = UsageStore::open(&ClusterId::new("test"), |_| Vec::new());
    let start_ms = now_ms() - 4 * STEP_MS;
    for step in [0, 1] {
        let memory = Some(Space { used: 1, total: 2 });
        let mut reading = Reading { at_ms: step * STEP_MS, memory, ..Reading::default() };
        for name in deployments.iter().copied() {
            reading.applied_at.insert(name.into(), applied_at);
            let service = ServiceKey { deployment: name.into(), service: "web".into() };
            let container = ContainerReading {
                service,
                age_ms: None,
                cpu_ns: 0,
                memory_bytes: 1_024,
                cache_bytes: 0,
                peak_bytes: 0,
            };
            reading.containers.insert(name.to_owned(), container);
            let domain = format!("{name}.example.com");
            let route = RouteKey { domain, path: String::new(), deployment: name.into() };
            reading.routes.insert(route, Requests { durations: [step; 13], ..Requests::default() });
        }
        ring.record(WallMs(start_ms + step * STEP_MS), reading).unwrap();
    }
    ring
}

/// Returns a cluster with `shop` and `blog`, in which the given nodes keep samples of these and of
/// the deleted `gone`.
async fn cluster(nodes: &[&str]) -> Server {
    let server = Server::with_shop().await;
    let compose = "services: {web: {image: 'ghost:5'}}".to_owned();
    let documents = DocumentsRequest { name: "blog".into(), compose, ..Default::default() };
    server.call(Apply { body: ApplyRequest { documents, ..Default::default() } }).await.unwrap();
    let rings = nodes.iter().map(|node| ((*node).into(), ring(&["shop", "blog", "gone"])));
    server.daemon.rings.lock().unwrap().extend(rings);
    server
}

fn query(of: UsageKind) -> UsageQuery {
    UsageQuery { of, ..UsageQuery::default() }
}

async fn usage(server: &Server, query: UsageQuery) -> UsageView {
    server.call(GetUsage { query }).await.unwrap()
}

#[actix_web::test]
async fn a_caller_sees_only_existing_deployments_that_it_may_read() {
    let server = cluster(&["a", "b"]).await;
    let confined = server.with_token("deploy:shop");
    for (caller, expected) in [(&server, vec!["blog", "shop"]), (&confined, vec!["shop"])] {
        let services = usage(caller, query(UsageKind::Services)).await.services;
        assert_eq!(Vec::from_iter(services.iter().map(|row| row.deployment.as_str())), expected);
        let routes = usage(caller, query(UsageKind::Routes)).await.routes;
        assert_eq!(Vec::from_iter(routes.iter().map(|row| row.deployment.as_str())), expected);
    }
    let domain = Some("blog.example.com".to_owned());
    assert_eq!(
        usage(&confined, UsageQuery { domain, ..query(UsageKind::Routes) }).await.routes,
        []
    );
}

#[actix_web::test]
async fn a_deployment_does_not_inherit_the_samples_of_its_name() {
    let server = cluster(&[]).await;
    let first = server.daemon.state().first_applied_at(&"shop".into()).unwrap();
    for (applied_at, expected) in [(first, 1), (WallMs(first.0 - 1), 0)] {
        let ring = ring_of_revision(&["shop"], applied_at);
        server.daemon.rings.lock().unwrap().insert("a".into(), ring);
        let view = usage(&server.with_token("deploy:shop"), query(UsageKind::Services)).await;
        assert_eq!(view.services.len(), expected);
    }
}

#[actix_web::test]
async fn a_range_selects_the_points_and_begins_at_most_14_days_ago() {
    let server = cluster(&["a"]).await;
    let all = UsageQuery { since: Some(0), until: Some(u64::MAX), ..query(UsageKind::Services) };
    let view = usage(&server, all.clone()).await;
    assert_eq!((view.step_seconds, view.services.len()), (3_600, 2));
    assert!((336..=337).contains(&view.reporting_nodes.len()));
    let earlier = UsageQuery { since: None, until: Some(now_ms() - 600_000), ..all };
    assert_eq!(usage(&server, earlier).await.services, []);
}

#[actix_web::test]
async fn the_filters_select_a_node_a_deployment_and_domains() {
    let server = cluster(&["a", "b"]).await;
    let requests = async |query| {
        let routes = usage(&server, query).await.routes;
        Vec::from_iter(routes.iter().map(|route| route.summary.requests))
    };
    let all = query(UsageKind::Routes);
    assert_eq!(requests(all.clone()).await, [26, 26]);
    assert_eq!(requests(UsageQuery { node: Some("b".into()), ..all.clone() }).await, [13, 13]);
    assert_eq!(requests(UsageQuery { deployment: Some("shop".into()), ..all.clone() }).await, [26]);
    let domain = Some("blog.example.com,other.example.com".to_owned());
    assert_eq!(requests(UsageQuery { domain, ..all }).await, [26]);
}

#[actix_web::test]
async fn a_failing_or_silent_node_is_named_and_hides_no_other() {
    let server = cluster(&["a"]).await;
    for reason in ["it has no ring", "the node cannot be reached"] {
        let view = usage(&server, query(UsageKind::Nodes)).await;
        assert_eq!(Vec::from_iter(view.nodes.iter().map(|row| row.node.as_str())), ["a"]);
        assert_eq!((view.asked_nodes, view.reporting_nodes.iter().max()), (2, Some(&1)));
        let [fault] = &view.errors[..] else { panic!("{view:?}") };
        assert_eq!(fault.message, format!("no figures from b: {reason}"));
        server.daemon.suspects.lock().unwrap().insert("b".into());
    }
}

#[actix_web::test]
async fn a_bad_query_is_refused() {
    let server = cluster(&[]).await;
    let all = UsageQuery::default;
    for (query, code) in [
        (UsageQuery { minutes: Some(0), ..all() }, ErrorCode::ValidationFailed),
        (UsageQuery { minutes: Some(20_161), ..all() }, ErrorCode::ValidationFailed),
        (UsageQuery { since: Some(1), minutes: Some(1), ..all() }, ErrorCode::ValidationFailed),
        (UsageQuery { since: Some(u64::MAX), ..all() }, ErrorCode::ValidationFailed),
        (UsageQuery { until: Some(1), ..all() }, ErrorCode::ValidationFailed),
        (UsageQuery { node: Some("c".into()), ..all() }, ErrorCode::NotFound),
        (UsageQuery { deployment: Some("gone".into()), ..all() }, ErrorCode::DeploymentNotFound),
    ] {
        assert_eq!(server.refusal(GetUsage { query }).await, code);
    }
}

#[actix_web::test]
async fn a_route_is_an_address_once_a_replica_is_ready() {
    let server = Server::with_shop().await;
    let addresses = async || server.call(ListAddresses { name: "shop".into() }).await.unwrap();
    assert_eq!(addresses().await, []);
    let steps = [fixtures::add_replica("shop", "web", 0), fixtures::place("shop-web-0", 1, "a", 1)];
    server.daemon.commit(fixtures::schedule(steps.into())).unwrap();
    let id = "shop-web-0.g1".parse().unwrap();
    let instances = vec![fixtures::instance_report(id, InstanceState::Running, WallMs(1))];
    server.daemon.commit(Command::Report { node: "a".into(), instances, volumes: vec![] }).unwrap();
    let [row] = <[_; 1]>::try_from(addresses().await).unwrap();
    assert!(row.url.unwrap().ends_with("://shop.example.com"));
}

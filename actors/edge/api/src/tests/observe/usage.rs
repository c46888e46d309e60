//! The last hour of use, and the addresses of a deployment.

use crate::tests::Server;
use jaco_endpoints::view::{ApplyRequest, DocumentsRequest};
use jaco_endpoints::{Apply, GetUsage, ListAddresses, UsageKind, UsageQuery, UsageView};
use jaco_fixtures as fixtures;
use jaco_inspect_core::{
    ContainerReading, Reading, Requests, RouteKey, STEP_MS, ServiceKey, Space, UsageRing,
};
use jaco_model::command::Command;
use jaco_model::entity::InstanceState;
use jaco_model::{ErrorCode, WallMs};

/// Returns two readings of a service and a route of each deployment.
pub(crate) fn ring(deployments: &[&str]) -> UsageRing {
    let mut ring = UsageRing::default();
    for step in [0, 1] {
        let memory = Some(Space { used: 1, total: 2 });
        let mut reading = Reading { at_ms: step * STEP_MS, memory, ..Reading::default() };
        for name in deployments.iter().copied() {
            let service = ServiceKey { deployment: name.into(), service: "web".into() };
            let container =
                ContainerReading { service, age_ms: None, cpu_ns: 0, memory_bytes: 1_024 };
            reading.containers.insert(name.to_owned(), container);
            let domain = format!("{name}.example.com");
            let route = RouteKey { domain, path: String::new(), deployment: name.into() };
            reading.routes.insert(route, Requests { durations: [step; 13], ..Requests::default() });
        }
        ring.record(reading);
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
async fn an_old_or_silent_node_is_named_and_hides_no_other() {
    let server = cluster(&["a"]).await;
    for reason in ["its daemon is too old to keep any; upgrade it", "the node cannot be reached"] {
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
        (UsageQuery { minutes: Some(61), ..all() }, ErrorCode::ValidationFailed),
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

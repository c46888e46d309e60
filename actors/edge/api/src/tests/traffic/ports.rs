//! A port that nodes cannot open, as `wait`, `status` and the lists show it.

use crate::tests::Server;
use crate::tests::jobs::runs::shop;
use jaco_endpoints::view::{DeploymentState, Progress, StatusView, WaitFor};
use jaco_endpoints::{GetStatus, ListDeployments, StatusQuery, Wait, WaitQuery};
use jaco_fixtures as fixtures;
use jaco_model::command::Command;
use jaco_model::entity::{EntryHost, InstanceState, RoutePorts};
use jaco_model::{ErrorCode, WallMs};
use jaco_why::{BindFailure, ClosedSocket, ListenerStatus};
use std::assert_matches;

/// Without replicas, the service has reached its goal at once.
const SHOP: &str = "services: {web: {image: web, ports: ['22:80'], deploy: {replicas: 0}}}";

fn hold(server: &Server, node: &str) {
    let cause = BindFailure::Program("sshd".to_owned());
    let held = ListenerStatus::Closed(ClosedSocket { address: ([0, 0, 0, 0], 22).into(), cause });
    server.daemon.listeners.lock().unwrap().insert(node.into(), held);
}

async fn wait(server: &Server) -> Progress {
    let query = WaitQuery { goal: WaitFor::Running, ..WaitQuery::default() };
    server.lines(Wait { name: "shop".into(), query }).await.next().await.unwrap()
}

async fn status(server: &Server) -> StatusView {
    server.call(GetStatus { query: StatusQuery::default() }).await.unwrap()
}

#[actix_web::test]
async fn a_port_that_one_node_lacks_is_a_warning() {
    let server = shop(SHOP).await;
    hold(&server, "a");
    let Progress::Reached { warnings, .. } = wait(&server).await else { panic!("it has failed") };
    let message = "not every node can listen on port 22/tcp for shop/web: sshd holds it on a";
    assert_eq!(Vec::from_iter(warnings.iter().map(|warning| &warning.message)), [message]);
    let view = status(&server).await;
    assert_eq!((&view.deployments[0].state, &view.warnings), (&DeploymentState::Active, &warnings));
    let row = &view.closed_ports[0];
    assert_eq!(
        (&*row.port, &*row.open_on.join(","), &*row.closed_on.join(",")),
        ("22/tcp", "b", "a")
    );

    let confined = status(&server.with_token("deploy:shop")).await;
    assert!(confined.warnings[0].message.ends_with("another program holds it on a"));
}

#[actix_web::test]
async fn a_port_that_all_nodes_lack_fails_until_it_is_free() {
    let server = shop(SHOP).await;
    hold(&server, "a");
    hold(&server, "b");
    let Progress::Ended { error, state, .. } = wait(&server).await else { panic!("it is reached") };
    assert_eq!((error.code, &state), (ErrorCode::PortConflict, &DeploymentState::Degraded));
    let row = status(&server).await.deployments.remove(0);
    assert_eq!((&row.state, row.message), (&state, Some(error.message)));
    assert_eq!(server.call(ListDeployments {}).await.unwrap()[0].state, state);

    server.daemon.listeners.lock().unwrap().clear();
    assert_matches!(wait(&server).await, Progress::Reached { warnings, .. } if warnings.is_empty());
    assert_eq!(status(&server).await.deployments[0].state, DeploymentState::Active);
}

#[actix_web::test]
async fn a_port_is_shown_at_the_public_address_of_its_node() {
    let server = shop("services: {web: {image: web, ports: ['8080:80']}}").await;
    let steps = [fixtures::add_replica("shop", "web", 0), fixtures::place("shop-web-0", 1, "a", 1)];
    server.daemon.commit(fixtures::schedule(steps.into())).unwrap();
    let id = "shop-web-0.g1".parse().unwrap();
    let instances = vec![fixtures::instance_report(id, InstanceState::Running, WallMs(1))];
    server.daemon.commit(Command::Report { node: "a".into(), instances, volumes: vec![] }).unwrap();
    let mut host = EntryHost::default();
    host.public.insert("203.0.113.7".parse().unwrap());
    server.daemon.entry_hosts.lock().unwrap().insert("a".into(), host);
    let query = StatusQuery { consistent: true, ..StatusQuery::default() };
    let view = server.call(GetStatus { query }).await.unwrap();
    assert_eq!(view.addresses(&[])[0].address, "203.0.113.7:8080");
}

#[actix_web::test]
async fn a_starting_replica_shows_the_closed_port_of_its_route() {
    let routes = "routes: [{domain: shop.test, port: 8000, tls: 'off'}]";
    let server = shop(&format!("services: {{web: {{image: web, x-jaco: {{{routes}}}}}}}")).await;
    let steps = [fixtures::add_replica("shop", "web", 0), fixtures::place("shop-web-0", 1, "a", 1)];
    server.daemon.commit(fixtures::schedule(steps.into())).unwrap();
    let id = "shop-web-0.g1".parse().unwrap();
    let mut report = fixtures::instance_report(id, InstanceState::Starting, WallMs(1));
    let found = RoutePorts { closed: [8000].into(), ..RoutePorts::default() };
    report.route_ports = Some(Box::new(found));
    let instances = vec![report];
    server.daemon.commit(Command::Report { node: "a".into(), instances, volumes: vec![] }).unwrap();
    let row = status(&server).await.replicas.remove(0);
    let message = "the proxy cannot connect to port 8000 of its route";
    assert_eq!((row.code, row.message.as_deref()), (None, Some(message)));
}

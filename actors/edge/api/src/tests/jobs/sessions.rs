//! The admission of sessions: the choice of an instance, and the privileged right.

use crate::testing::TestDaemon;
use crate::tests::Server;
use jaco_endpoints::reply::DESCRIPTION;
use jaco_endpoints::view::{ApplyRequest, DocumentsRequest};
use jaco_endpoints::{
    Apply, CopyFiles, CopyRequest, Endpoint, Exec, ExecRequest, ForwardPorts, ForwardRequest,
    Opened, SessionQuery,
};
use jaco_fixtures as fixtures;
use jaco_model::command::Command;
use jaco_model::entity::InstanceState::{self, Degraded, Draining, Failed, Running, Starting};
use jaco_model::entity::{Desired, Instance};
use jaco_model::{ErrorCode, InstanceId};
use std::sync::Arc;

/// Returns a cluster of `a` and `b` with the deployment `shop`, which has no instances.
async fn shop(compose: &str) -> Server {
    let server = Server::of(TestDaemon::member_of(&["a", "b"]));
    let documents =
        DocumentsRequest { name: "shop".into(), compose: compose.into(), ..Default::default() };
    server.call(Apply { body: ApplyRequest { documents, ..Default::default() } }).await.unwrap();
    server
}

/// Places a running instance of `web`, after adding the slots up to its own.
fn place(server: &Server, index: u32, generation: u64, node: &str) {
    let replica = format!("shop-web-{index}");
    let slots = (0..=index).skip(server.daemon.state().replicas.len());
    let mut steps: Vec<_> = slots.map(|slot| fixtures::add_replica("shop", "web", slot)).collect();
    steps.push(fixtures::place(&replica, generation, node, 1));
    server.daemon.commit(fixtures::schedule(steps)).unwrap();
    set(server, &format!("{replica}.g{generation}"), Running, Desired::Run);
}

fn set(server: &Server, id: &str, current: InstanceState, desired: Desired) {
    let id: InstanceId = id.parse().unwrap();
    let mut instance = Instance::clone(server.daemon.state().instances.get(&id).unwrap());
    (instance.status.state, instance.desired) = (current, desired);
    server.daemon.change(|state| _ = state.instances.insert(id, Arc::new(instance)));
}

fn query(target: &str) -> SessionQuery {
    SessionQuery { target: target.into(), ..SessionQuery::default() }
}

/// Returns the instance that a query means, or the message of the refusal.
async fn chosen(server: &Server, query: SessionQuery) -> String {
    match server.send(Exec { query, body: ExecRequest::default() }.encode()).await {
        Ok(response) => {
            let description = response.headers().get(DESCRIPTION).unwrap();
            serde_json::from_slice::<Opened>(description.as_bytes()).unwrap().instance
        }
        Err(fault) => fault.message,
    }
}

#[actix_web::test]
async fn a_service_means_its_ready_replica_with_the_lowest_index_else_a_running_one() {
    let server = Server::with_shop().await;
    assert_eq!(chosen(&server, query("shop/web")).await, "shop/web has no running container");
    place(&server, 2, 1, "a");
    place(&server, 10, 1, "b");
    for (second, tenth, expected) in [
        (Running, Running, "shop-web-2.g1"),
        (Starting, Running, "shop-web-10.g1"),
        (Degraded, Starting, "shop-web-2.g1"),
        (Draining, Starting, "shop-web-10.g1"),
        (Failed, Draining, "shop-web-10.g1"),
        (Failed, Failed, "shop-web-2 on a is failed"),
    ] {
        set(&server, "shop-web-2.g1", second, Desired::Run);
        set(&server, "shop-web-10.g1", tenth, Desired::Run);
        assert_eq!(chosen(&server, query("shop/web")).await, expected, "{second:?}, {tenth:?}");
    }
}

#[actix_web::test]
async fn a_suspect_node_comes_last_and_has_no_ready_replica() {
    let server = Server::with_shop().await;
    place(&server, 0, 1, "b");
    place(&server, 1, 1, "a");
    set(&server, "shop-web-1.g1", Starting, Desired::Run);
    let ready = || SessionQuery { ready: true, ..query("shop/web") };
    assert_eq!(chosen(&server, ready()).await, "shop-web-0.g1");

    server.daemon.suspects.lock().unwrap().insert("b".into());
    assert_eq!(chosen(&server, query("shop/web")).await, "shop-web-1.g1");
    assert_eq!(chosen(&server, query("shop-web-0")).await, "shop-web-0.g1");
    assert_eq!(chosen(&server, ready()).await, "shop-web-1 on a is starting");
}

#[actix_web::test]
async fn a_replica_means_its_new_instance_once_that_is_ready_or_the_old_one_leaves() {
    let server = Server::with_shop().await;
    place(&server, 0, 1, "a");
    place(&server, 0, 2, "a");
    for (old, new, expected) in [
        (Desired::Run, Starting, "shop-web-0.g1"),
        (Desired::Run, Running, "shop-web-0.g2"),
        (Desired::Stop, Starting, "shop-web-0.g2"),
    ] {
        set(&server, "shop-web-0.g1", Running, old);
        set(&server, "shop-web-0.g2", new, Desired::Run);
        assert_eq!(chosen(&server, query("shop-web-0")).await, expected, "{old:?}, {new:?}");
        assert_eq!(chosen(&server, query("shop-web-0.g1")).await, "shop-web-0.g1");
    }
}

#[actix_web::test]
async fn an_index_selects_among_the_replicas_of_one_service() {
    let server = Server::with_shop().await;
    place(&server, 0, 1, "a");
    place(&server, 1, 1, "b");
    for (target, index, expected) in [
        ("shop/web", 1, "shop-web-1.g1"),
        ("shop", 1, "shop-web-1.g1"),
        ("shop/web", 2, "shop/web has no running replica with the index 2"),
        ("shop-web-0", 1, "shop-web-0 is one replica; an index needs a service"),
    ] {
        let query = SessionQuery { index: Some(index), ..query(target) };
        assert_eq!(chosen(&server, query).await, expected);
    }
}

#[actix_web::test]
async fn an_ambiguous_or_stopped_target_is_explained() {
    let server = shop("services: {db: {image: db}, web: {image: web}}").await;
    assert_eq!(chosen(&server, query("shop")).await, "name one service of shop: shop/db, shop/web");
    let stop = Command::Stop { deployment: "shop".into(), services: ["db".into()].into() };
    server.daemon.commit(stop).unwrap();
    assert_eq!(chosen(&server, query("shop/db")).await, "shop/db is stopped");
}

/// Returns whether `exec`, `debug`, `cp` and `port-forward` are admitted to `web`.
async fn admitted(server: &Server) -> [bool; 4] {
    let exec = |image| {
        let body = ExecRequest { image, ..ExecRequest::default() };
        Exec { query: query("shop/web"), body }.encode()
    };
    let body = CopyRequest::Download { path: "/".into(), follow_link: false };
    let requests = [
        exec(None),
        exec(Some("tools".to_owned())),
        CopyFiles { query: query("shop/web"), body }.encode(),
        ForwardPorts { query: query("shop/web"), body: ForwardRequest {} }.encode(),
    ];
    let mut admitted = [true; 4];
    for (request, is_admitted) in requests.into_iter().zip(&mut admitted) {
        if let Err(fault) = server.send(request).await {
            assert_eq!(fault.code, ErrorCode::PrivilegedRequired, "{fault}");
            *is_admitted = false;
        }
    }
    admitted
}

#[actix_web::test]
async fn a_privileged_service_admits_only_callers_with_the_right() {
    for (keys, expected) in [
        ("user: root", [true; 4]),
        ("cap_add: [SYS_ADMIN]", [false, false, false, true]),
        ("network_mode: host", [false; 4]),
    ] {
        let server = shop(&format!("services: {{web: {{image: web, {keys}}}}}")).await;
        place(&server, 0, 1, "a");
        let mut token = server.with_token("deploy:shop");
        assert_eq!(admitted(&token).await, expected, "{keys}");
        token.caller.rights.privileged = true;
        assert_eq!(admitted(&token).await, [true; 4], "{keys}");
    }
}

#[actix_web::test]
async fn a_privileged_volume_on_the_node_makes_a_service_privileged() {
    let compose =
        "{services: {web: {image: web, volumes: ['data:/data']}}, volumes: {data: {name: disk}}}";
    let server = shop(compose).await;
    place(&server, 0, 1, "a");
    let token = server.with_token("deploy:shop");
    assert_eq!(admitted(&token).await, [true; 4]);

    let mut host = jaco_inspect::Inventory::default();
    host.privileged_volumes.insert("disk".to_owned());
    server.daemon.hosts.lock().unwrap().insert("a".into(), host);
    assert_eq!(admitted(&token).await, [false, false, false, true]);
}

#[actix_web::test]
async fn a_privileged_command_needs_the_right_in_any_service() {
    let server = Server::with_shop().await;
    place(&server, 0, 1, "a");
    let body = ExecRequest { privileged: true, ..ExecRequest::default() };
    let token = server.with_token("deploy:shop");
    let refusal = token.refusal(Exec { query: query("shop/web"), body }).await;
    assert_eq!(refusal, ErrorCode::PrivilegedRequired);
}

//! Requests whose client leaves. They need a socket, because only that shows the hangup.

use crate::server::http_server::serve;
use crate::testing::TestDaemon;
use jaco_endpoints::view::{ApplyRequest, DocumentsRequest, PlanRequest};
use jaco_endpoints::{Apply, Endpoint, GetVersion, Plan};
use std::os::unix::net::UnixListener;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

fn documents() -> DocumentsRequest {
    let compose = "services: {web: {image: web}}".to_owned();
    DocumentsRequest { name: "shop".into(), compose, ..Default::default() }
}

fn plan() -> Plan {
    Plan { body: PlanRequest { documents: documents(), ..Default::default() } }
}

fn apply() -> Apply {
    Apply { body: ApplyRequest { documents: documents(), ..Default::default() } }
}

fn serving_daemon() -> Arc<TestDaemon> {
    let daemon = TestDaemon::member_of(&["a"]);
    let listener = UnixListener::bind(daemon.directory.path().join("api")).unwrap();
    actix_web::rt::spawn(serve(daemon.cluster(), listener).unwrap());
    daemon
}

async fn send(daemon: &TestDaemon, call: impl Endpoint) -> UnixStream {
    let request = call.encode();
    let method = request.route.method.as_str();
    let length = request.body.len();
    let uri = request.uri();
    let head = format!("{method} {uri} HTTP/1.1\r\nHost: jaco\r\nContent-Length: {length}\r\n\r\n");
    let mut client = UnixStream::connect(daemon.directory.path().join("api")).await.unwrap();
    client.write_all(&[head.as_bytes(), &request.body].concat()).await.unwrap();
    client
}

async fn status(client: UnixStream) -> String {
    eventually(BufReader::new(client).lines().next_line()).await.unwrap().unwrap()
}

async fn eventually<T>(event: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_mins(1), event).await.expect("it happens")
}

/// Leaves a request while it looks up its image, and waits until the daemon has dropped it.
async fn abandon(daemon: &TestDaemon, call: impl Endpoint) {
    daemon.image_lookups.close();
    let client = send(daemon, call).await;
    eventually(daemon.image_lookups.reached()).await;
    drop(client);
    eventually(daemon.image_lookups.left()).await;
    daemon.image_lookups.open();
}

#[actix_web::test]
async fn a_plan_and_an_undecided_apply_end_with_their_clients_and_change_nothing() {
    let daemon = serving_daemon();
    let before = daemon.state();
    abandon(&daemon, plan()).await;
    abandon(&daemon, apply()).await;
    assert_eq!(status(send(&daemon, plan()).await).await, "HTTP/1.1 200 OK");
    assert_eq!(daemon.state().applied_index, before.applied_index);
}

#[actix_web::test]
async fn an_apply_that_has_begun_to_act_goes_on_without_its_client() {
    let daemon = serving_daemon();
    daemon.proposals.close();
    let client = send(&daemon, apply()).await;
    eventually(daemon.proposals.reached()).await;
    drop(client);
    // The daemon sees the hangups in their order.
    abandon(&daemon, plan()).await;
    daemon.proposals.open();
    eventually(daemon.proposals.left()).await;
    assert!(daemon.state().deployments.contains_key("shop"));
}

#[actix_web::test]
async fn a_plan_in_progress_survives_a_half_close_and_lets_the_daemon_answer_others() {
    let daemon = serving_daemon();
    daemon.image_lookups.close();
    let mut client = send(&daemon, plan()).await;
    client.shutdown().await.unwrap();
    eventually(daemon.image_lookups.reached()).await;
    // By this call a client tells a busy daemon from a dead one, if its request is a slow one.
    const { assert!(Plan::ROUTE.is_slow) };
    assert_eq!(status(send(&daemon, GetVersion {}).await).await, "HTTP/1.1 200 OK");
    daemon.image_lookups.open();
    assert_eq!(status(client).await, "HTTP/1.1 200 OK");
}

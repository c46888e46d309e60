//! Tests of the dashboard's server: the log-in, and what a cookie can do.

use crate::access::authenticate::secret_hash;
use crate::observe::dashboard::add_routes;
use crate::testing::TestDaemon;
use actix_web::App;
use actix_web::dev::{Service, ServiceResponse};
use actix_web::test::{self, TestRequest};
use futures_util::FutureExt;
use jaco_fixtures as fixtures;
use jaco_model::WallMs;
use jaco_model::access::Rights;
use jaco_model::command::{Command, NewToken};
use serde_json::{Value, json};
use std::sync::Arc;

const DOMAIN: &str = "jaco.example.com";

trait Site: Service<actix_http::Request, Response = ServiceResponse, Error = actix_web::Error> {}
impl<S> Site for S where
    S: Service<actix_http::Request, Response = ServiceResponse, Error = actix_web::Error>
{
}

/// Returns a cluster with the deployments `blog` and `shop`, and its dashboard.
async fn cluster() -> (Arc<TestDaemon>, impl Site) {
    let daemon = TestDaemon::member_of(&["a"]);
    for name in ["blog", "shop"] {
        let spec = fixtures::deployment(name, &[fixtures::service("web", &[])]);
        daemon.commit(fixtures::apply(spec)).unwrap();
    }
    set_domain(&daemon, DOMAIN);
    let site = site_of(&daemon).await;
    (daemon, site)
}

async fn site_of(daemon: &Arc<TestDaemon>) -> impl Site + use<> {
    test::init_service(App::new().configure(|config| add_routes(config, daemon.cluster()))).await
}

fn set_domain(daemon: &TestDaemon, domain: &str) {
    let set = [("dashboard.domain".to_owned(), domain.to_owned())].into();
    daemon.commit(Command::ChangeSettings { set, remove: [].into() }).unwrap();
}

/// Issues a token and returns its secret.
fn issue(daemon: &TestDaemon, scope: &str) -> String {
    let secret = blake3::hash(scope.as_bytes());
    let rights = Rights { scopes: [scope.parse().unwrap()].into(), privileged: false };
    let (name, secret_hash) = (scope.replace(':', "-"), secret_hash(secret.as_bytes()));
    let new = NewToken { name: name.as_str().into(), secret_hash, rights, ttl: None };
    daemon.commit(Command::IssueToken(Box::new(new))).unwrap();
    secret.to_string()
}

/// Builds a request such as `GET /v1/nodes` as the page sends it.
fn call(line: &str, cookie: &str) -> TestRequest {
    let (method, uri) = line.split_once(' ').unwrap();
    let request = TestRequest::with_uri(uri).method(method.parse().unwrap());
    let headers = [("host", DOMAIN), ("x-jaco-dashboard", "1"), ("cookie", cookie)];
    headers.into_iter().fold(request, TestRequest::insert_header)
}

async fn send(site: &impl Site, request: TestRequest) -> ServiceResponse {
    site.call(request.to_request()).await.unwrap()
}

async fn status(site: &impl Site, request: TestRequest) -> u16 {
    send(site, request).await.status().as_u16()
}

fn header<'a>(response: &'a ServiceResponse, name: &str) -> &'a str {
    response.headers().get(name).map_or("", |value| value.to_str().unwrap())
}

async fn log_in(site: &impl Site, token: &str) -> String {
    let response = send(site, call("POST /login", "").set_json(json!({ "token": token }))).await;
    let (cookie, attributes) = header(&response, "set-cookie").split_once("; ").unwrap();
    assert_eq!(attributes, "Max-Age=604800; Path=/; Secure; HttpOnly; SameSite=Strict");
    assert!(cookie.starts_with("__Host-") && !cookie.contains(token));
    cookie.to_owned()
}

#[actix_web::test]
async fn only_the_page_is_served_without_a_cookie() {
    let (daemon, site) = cluster().await;
    let page = send(&site, TestRequest::get().insert_header(("host", DOMAIN))).await;
    assert!(header(&page, "content-security-policy").starts_with("default-src 'self'"));
    let again = call("GET /", "").insert_header(("if-none-match", header(&page, "etag")));
    assert_eq!((page.status().as_u16(), status(&site, again).await), (200, 304));

    let bearer = ("authorization", format!("Bearer {}", issue(&daemon, "admin")));
    let unknown = json!({ "token": "0".repeat(64) });
    for request in [
        call("GET /v1/nodes", ""),
        call("GET /v1/nodes", "").insert_header(bearer),
        call("POST /login", "").set_json(unknown),
    ] {
        let response = send(&site, request).await;
        assert_eq!((response.status().as_u16(), header(&response, "set-cookie")), (401, ""));
        assert_eq!(header(&response, "cache-control"), "no-store");
        let body: Value = test::read_body_json(response).await;
        assert_eq!(body["error"]["details"]["login"], "token");
    }
}

#[actix_web::test]
async fn a_cookie_works_on_every_node_and_sees_what_its_token_may() {
    let (daemon, site) = cluster().await;
    let other_node = site_of(&daemon).await;
    for (scope, seen) in [("read", json!(["blog", "shop"])), ("deploy:shop", json!(["shop"]))] {
        let cookie = log_in(&site, &issue(&daemon, scope)).await;
        let response = send(&other_node, call("GET /v1/overview", &cookie)).await;
        let body: Value = test::read_body_json(response).await;
        let names = body["deployments"]
            .as_array()
            .unwrap()
            .iter()
            .map(|deployment| deployment["status"]["name"].clone());
        assert_eq!(names.collect::<Value>(), seen);
    }
    let response = send(&site, call("POST /logout", "")).await;
    assert!(header(&response, "set-cookie").starts_with("__Host-jaco=; Max-Age=0;"));
}

#[actix_web::test]
async fn an_admin_only_reads_and_only_from_the_page() {
    let (daemon, site) = cluster().await;
    let cookie = log_in(&site, &issue(&daemon, "admin")).await;
    let nodes = || call("GET /v1/nodes", &cookie);
    let with_port = nodes()
        .insert_header(("host", "jaco.example.com:8443"))
        .insert_header(("origin", "https://jaco.example.com:8443"));
    assert_eq!(status(&site, with_port).await, 200);
    let foreign = ("origin", "https://shop.example.com");
    for request in [
        call("DELETE /v1/deployments/shop", &cookie),
        call("GET /v1/deployments/shop", &cookie),
        call("GET /v1/tokens", &cookie),
        call("POST /login", "").insert_header(foreign),
        call("POST /logout", &cookie).insert_header(foreign),
        nodes().insert_header(foreign),
        nodes().insert_header(("origin", "http://jaco.example.com")),
        nodes().insert_header(("host", "shop.example.com")),
        TestRequest::with_uri("/v1/nodes")
            .insert_header(("host", DOMAIN))
            .insert_header(("cookie", &*cookie)),
    ] {
        assert_eq!(status(&site, request).await, 403);
    }
}

#[actix_web::test]
async fn a_cookie_is_bound_to_its_token_its_expiry_and_the_domain() {
    let (daemon, site) = cluster().await;
    let cookie = log_in(&site, &issue(&daemon, "read")).await;
    let admin = log_in(&site, &issue(&daemon, "admin")).await;
    let parts = |cookie: &str| {
        <[String; 3]>::try_from(Vec::from_iter(cookie.split('.').map(String::from))).unwrap()
    };
    let ([id, expiry, mac], [other_id, ..]) = (parts(&cookie), parts(&admin));
    for altered in [
        format!("{other_id}.{expiry}.{mac}"),
        format!("{id}.{expiry}0.{mac}"),
        format!("{id}.{expiry}."),
    ] {
        assert_eq!(status(&site, call("GET /v1/nodes", &altered)).await, 401, "{altered}");
    }
    let nodes = || call("GET /v1/nodes", &cookie);
    set_domain(&daemon, "ops.example.com");
    assert_eq!(status(&site, nodes().insert_header(("host", "ops.example.com"))).await, 401);
    set_domain(&daemon, DOMAIN);
    let stream = send(&site, call("GET /v1/overview?watch=true", &cookie)).await;
    assert_eq!(stream.status(), 200);
    daemon.change(|state| {
        let cluster = Arc::make_mut(state.cluster.as_mut().unwrap());
        cluster.cluster_time = WallMs(expiry.parse().unwrap());
    });
    assert_eq!(status(&site, nodes()).await, 401);
    assert!(str::from_utf8(&test::read_body(stream).await).unwrap().contains("token_invalid"));
}

#[actix_web::test]
async fn the_route_has_no_ready_replica_while_the_dashboard_is_off() {
    let (daemon, _site) = cluster().await;
    for (enabled, ready) in [("false", 0), ("true", 1)] {
        let set = [("dashboard.enabled".to_owned(), enabled.to_owned())].into();
        daemon.commit(Command::ChangeSettings { set, remove: [].into() }).unwrap();
        let rows =
            crate::traffic::ingress_routes::rows(&daemon.cluster().states.unfiltered(), None);
        assert_eq!((rows[0].ready_replicas, rows[0].total_replicas), (ready, 1));
    }
}

#[actix_web::test]
async fn the_end_of_a_token_ends_its_streams_and_its_cookie() {
    let (daemon, site) = cluster().await;
    let cookie = log_in(&site, &issue(&daemon, "read")).await;
    let stream = send(&site, call("GET /v1/overview?watch=true", &cookie)).await;
    daemon.change(|state| {
        let id = state.tokens.keys().next().unwrap().clone();
        Arc::make_mut(&mut state.tokens[&id]).expires_at = Some(WallMs(1));
    });
    assert!(str::from_utf8(&test::read_body(stream).await).unwrap().contains("token_expired"));
    assert_eq!(status(&site, call("GET /v1/nodes", &cookie)).await, 401);
}

#[actix_web::test]
async fn open_streams_count_against_their_token() {
    let (daemon, site) = cluster().await;
    let cookie = log_in(&site, &issue(&daemon, "read")).await;
    let mut streams = Vec::new();
    for _ in 0..128 {
        let response = send(&site, call("GET /v1/overview?watch=true", &cookie)).await;
        streams.push(response.into_body());
    }
    assert_eq!(status(&site, call("GET /v1/nodes", &cookie)).await, 429);
    streams.pop();
    assert_eq!(status(&site, call("GET /v1/nodes", &cookie)).await, 200);
}

#[actix_web::test]
async fn stalled_log_ins_displace_only_those_of_their_own_address() {
    let (_daemon, site) = cluster().await;
    let stall = |address: &str| {
        let request = call("POST /login", "").insert_header(("x-real-ip", address)).to_request();
        let body: actix_http::BoxedPayloadStream = Box::pin(futures_util::stream::pending());
        let mut response = Box::pin(site.call(request.replace_payload(body.into()).0));
        assert!((&mut response).now_or_never().is_none());
        response
    };
    let mut other = stall("192.0.2.1");
    let mut many = Vec::from_iter((0..65).map(|_| stall("192.0.2.2")));
    let refusal = many.remove(0).await.unwrap_err();
    assert_eq!(refusal.as_response_error().status_code(), 429);
    assert!((&mut other).now_or_never().is_none() && (&mut many[0]).now_or_never().is_none());
}

//! Tests of issuing tokens, and of authenticating with them.

use crate::access::authenticate::Authenticator;
use crate::access::caller::Caller;
use crate::server::backend::Membership;
use crate::server::dispatch::Router;
use crate::testing::TestDaemon;
use crate::tests::Server;
use actix_web::App;
use actix_web::dev::ServiceResponse;
use actix_web::test::{self, TestRequest};
use futures_util::future::join_all;
use jaco_endpoints::view::TokenRequest;
use jaco_endpoints::{IssueToken, RevokeQuery, RevokeToken, visit_all};
use jaco_model::command::Command;
use jaco_model::entity::ClusterCaPem;
use serde_json::Value;
use std::rc::Rc;
use std::sync::atomic::Ordering;

const KEY: &str = "000102030405060708090a0b0c0d0e0f";

fn cluster() -> Server {
    let daemon = TestDaemon::member_of(&["a"]);
    let root = rcgen::generate_simple_self_signed([]).unwrap();
    let trust = ClusterCaPem { certificate: root.cert.pem(), key: "key".to_owned() };
    daemon.commit(Command::EstablishTrust(trust)).unwrap();
    Server::of(daemon)
}

async fn issue(server: &Server, name: &str, ttl_ms: Option<u64>) -> String {
    let (name, scopes) = (name.to_owned(), vec!["admin".to_owned()]);
    let body = TokenRequest { name, scopes, allows_privileged: false, ttl_ms };
    server.call(IssueToken { body }).await.unwrap().token
}

/// The routes of the TLS port.
struct Port<'a>(&'a Server, Rc<Authenticator>);

impl Port<'_> {
    fn of(server: &Server) -> Port<'_> {
        Port(server, Authenticator::start(server.daemon.cluster()))
    }

    async fn send(&self, token: &str, mut request: TestRequest) -> ServiceResponse {
        if !token.is_empty() {
            request = request.insert_header(("Authorization", format!("Bearer {token}")));
        }
        let (api, caller) = (self.0.api.clone(), Caller::anonymous(&[]));
        let app = App::new().configure(|config| visit_all(&mut Router { config, api, caller }));
        let app = test::init_service(app.app_data(self.1.clone())).await;
        test::call_service(&app, request.to_request()).await
    }

    async fn code(&self, token: &str, uri: &str) -> String {
        last_code(self.send(token, TestRequest::with_uri(uri)).await).await
    }
}

/// Returns the error code in the last line of the body, or `ok`.
async fn last_code(response: ServiceResponse) -> String {
    let body = test::read_body(response).await;
    let line = str::from_utf8(&body).unwrap().lines().last().unwrap();
    let line: Value = serde_json::from_str(line).unwrap();
    line["error"]["code"].as_str().unwrap_or("ok").to_owned()
}

#[actix_web::test]
async fn a_retry_gets_the_same_token_and_the_state_holds_neither_secret_nor_key() {
    let server = Server { key: Some(KEY), ..cluster() };
    let token = issue(&server, "ci", None).await;
    assert_eq!(issue(&server, "ci", None).await, token);
    let state = server.daemon.state();
    assert_eq!(state.tokens.len(), 1);
    let stored: Vec<u8> =
        state.to_sections().into_iter().flat_map(|section| section.bytes).collect();
    let stored = String::from_utf8(stored).unwrap();
    assert!(!stored.contains(&token[token.len() - 64..]) && !stored.contains(KEY));
}

#[actix_web::test]
async fn the_key_of_another_caller_does_not_yield_its_reply() {
    let server = cluster();
    let port = Port::of(&server);
    let (a, b) = (issue(&server, "a", None).await, issue(&server, "b", None).await);
    for (token, code) in [(&a, "ok"), (&a, "ok"), (&b, "already_exists")] {
        let request = TestRequest::post().uri("/v1/tokens").insert_header(("Idempotency-Key", KEY));
        let request = request.set_payload(r#"{"name":"ci","scopes":["read"]}"#);
        assert_eq!(last_code(port.send(token, request).await).await, code);
    }
}

#[actix_web::test]
async fn a_stream_ends_with_the_reason_when_its_token_does() {
    let server = cluster();
    let port = Port::of(&server);
    let follow = || TestRequest::with_uri("/v1/audit?follow=true");
    let (a, b) = (issue(&server, "a", None).await, issue(&server, "b", Some(3_600_000)).await);
    let (of_a, of_b) = (port.send(&a, follow()).await, port.send(&b, follow()).await);
    let overview = port.send(&a, TestRequest::with_uri("/v1/overview?watch=true")).await;
    assert!(overview.status().is_success());
    assert!(of_a.status().is_success() && of_b.status().is_success());
    server.call(RevokeToken { name: "a".into(), query: RevokeQuery::default() }).await.unwrap();
    assert_eq!(last_code(of_a).await, "token_revoked");
    assert_eq!(last_code(overview).await, "token_revoked");
    assert_eq!(port.code(&a, "/v1/whoami").await, "token_revoked");
    server.daemon.change(|state| {
        std::sync::Arc::make_mut(state.cluster.as_mut().unwrap()).cluster_time.0 += 7_200_000;
    });
    assert_eq!(last_code(of_b).await, "token_expired");
}

#[actix_web::test]
async fn wrong_tokens_share_their_reads_and_a_valid_one_needs_none() {
    let server = cluster();
    let port = Port::of(&server);
    let reads = || server.daemon.reads.load(Ordering::Relaxed);
    let token = issue(&server, "a", None).await;
    assert_eq!(port.code(&token, "/v1/nodes").await, "ok");
    assert_eq!(port.code("", "/v1/version").await, "ok");
    assert_eq!(port.code("", "/v1/nodes").await, "token_invalid");
    assert_eq!(port.code("abc", "/v1/nodes").await, "token_invalid");
    assert_eq!(reads(), 0);
    let wrong: Vec<_> = (0..50).map(|number| format!("{number:064x}")).collect();
    let codes = join_all(wrong.iter().map(|token| port.code(token, "/v1/nodes"))).await;
    assert!(codes.iter().all(|code| code == "token_invalid" || code == "no_leader"), "{codes:?}");
    assert!((1..25).contains(&reads()), "{}", reads());
}

#[actix_web::test]
async fn a_node_that_has_found_no_leader_answers_only_for_diagnosis() {
    let server = cluster();
    let token = issue(&server, "a", None).await;
    server.daemon.set_membership(Membership::Member { node: "a".into(), leader: None });
    let port = Port::of(&server);
    assert_eq!(port.code(&token, "/v1/status").await, "ok");
    assert_eq!(port.code(&token, "/v1/overview").await, "ok");
    assert!(port.send(&token, TestRequest::with_uri("/metrics")).await.status().is_success());
    assert_eq!(port.code(&token, "/v1/tokens").await, "no_leader");
    server.daemon.act_as("a");
    assert_eq!(port.code(&token, "/v1/tokens").await, "ok");
    // An election is no reason to refuse.
    server.daemon.set_membership(Membership::Member { node: "a".into(), leader: None });
    assert_eq!(port.code(&token, "/v1/tokens").await, "ok");
}

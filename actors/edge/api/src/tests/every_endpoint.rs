//! Rules that hold for all endpoints: routing and the handling of bad requests.

use crate::server::dispatch::BODY_MAX;
use crate::testing::TestDaemon;
use crate::tests::Server;
use jaco_endpoints::{
    AddChunk, Chunk, Chunks, Endpoint, GetCluster, GetOpenApi, GetStatus, InitCluster, ListNodes,
    Method, OPENAPI, RaiseLevel, Request, Route, Visit, visit_all,
};
use jaco_model::ErrorCode;
use std::any::TypeId;

/// A request without query and body for each endpoint, and whether the endpoint has those.
#[derive(Default)]
struct Samples(Vec<(Request, bool, bool)>);

impl<E: Endpoint<Query: 'static, Body: 'static>> Visit<E> for Samples {
    fn visit(&mut self) {
        let (parameter, query, body) = ("shop".to_owned(), String::new(), Vec::new());
        let has_query = TypeId::of::<E::Query>() != TypeId::of::<()>();
        let has_json = ![TypeId::of::<()>(), TypeId::of::<Chunk>(), TypeId::of::<Chunks>()]
            .contains(&TypeId::of::<E::Body>());
        self.0.push((Request { route: E::ROUTE, parameter, query, body }, has_query, has_json));
    }
}

fn samples() -> Vec<(Request, bool, bool)> {
    let mut samples = Samples::default();
    visit_all(&mut samples);
    samples.0
}

#[actix_web::test]
async fn every_endpoint_answers_with_its_declared_status_or_a_known_error() {
    for (request, ..) in samples() {
        let route = request.route;
        match Server::with_shop().await.send(request).await {
            Ok(response) => assert_eq!(response.status(), route.status, "{route:?}"),
            Err(fault) => {
                assert_ne!(fault.detail("kind"), Some("call"), "{route:?} has no route");
                assert_ne!(fault.code, ErrorCode::Internal, "{route:?}: {fault}");
            }
        }
    }
}

#[actix_web::test]
async fn an_unknown_field_is_named_as_version_skew() {
    let server = Server::with_shop().await;
    for (request, has_query, has_json) in samples() {
        let bad_query = Request { query: "nope=1".to_owned(), ..request.clone() };
        // In two bodies, a key selects the form.
        let body = match request.route.path {
            "/v1/images" => r#"{"engine": {"nope": 1}}"#,
            "/v1/copy" => r#"{"direction": "download", "nope": 1}"#,
            _ => r#"{"nope": 1}"#,
        };
        let query = match request.route.path {
            "/v1/attach" => "run=shop",
            _ if request.route.is_session => "target=shop",
            _ => "",
        };
        let bad_body = Request { body: body.into(), query: query.to_owned(), ..request };
        for request in
            has_query.then_some(bad_query).into_iter().chain(has_json.then_some(bad_body))
        {
            let route = request.route;
            let fault = server.send(request).await.unwrap_err();
            assert_eq!(fault.code, ErrorCode::VersionSkew, "{route:?}");
            assert!(fault.message.contains("`nope`"), "{route:?}: {fault}");
        }
    }
}

#[actix_web::test]
async fn before_init_no_read_shows_a_state() {
    let server = Server::of(TestDaemon::uninitialized());
    let mut working = Vec::new();
    for (request, ..) in
        samples().into_iter().filter(|(request, ..)| request.route.method == Method::Get)
    {
        let path = request.route.path;
        working.extend(server.send(request).await.ok().map(|_| path));
    }
    let of_daemon = ["/healthz", "/metrics", "/v1/openapi.json", "/v1/version"];
    assert_eq!(working, [&of_daemon[..], &["/v1/cluster", "/v1/whoami"]].concat());
    assert_eq!(server.call(GetOpenApi {}).await.unwrap(), OPENAPI.as_bytes());
    assert_eq!(server.refusal(ListNodes {}).await, ErrorCode::ClusterUninitialized);
    assert!(!server.call(GetCluster {}).await.unwrap().initialized);

    server.call(InitCluster { body: Default::default() }).await.unwrap();
    let cluster = server.call(GetCluster {}).await.unwrap();
    assert_eq!((cluster.initialized, cluster.leader.as_deref()), (true, Some("a")));
}

#[actix_web::test]
async fn an_unknown_path_or_method_is_not_found() {
    let server = Server::of(TestDaemon::uninitialized());
    let known = ListNodes {}.encode();
    let other_path = Route { path: "/v1/nope", ..known.route };
    let other_method = Route { method: Method::Delete, ..known.route };
    for (route, call) in [(other_path, "GET /v1/nope"), (other_method, "DELETE /v1/nodes")] {
        let fault = server.send(Request { route, ..known.clone() }).await.unwrap_err();
        assert_eq!(fault.to_string(), format!("not_found: there is no endpoint {call}"));
    }
}

#[actix_web::test]
async fn an_oversized_body_and_a_malformed_key_are_refused() {
    let mut server = Server::with_shop().await;
    let body = Chunk(vec![0; BODY_MAX + 1]);
    assert_eq!(server.refusal(AddChunk { body }).await, ErrorCode::LimitExceeded);
    server.key = Some("short");
    assert_eq!(server.refusal(RaiseLevel {}).await, ErrorCode::ValidationFailed);
    assert!(server.call(GetStatus { query: Default::default() }).await.is_ok());
}

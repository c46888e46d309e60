//! Tests of the handlers: requests pass the real routes to a [`TestDaemon`], without a socket.

mod access;
mod data;
mod defects;
mod deploy;
mod every_endpoint;
mod floor;
mod follows;
mod jobs;
mod observe;
mod traffic;
mod work;

use crate::access::caller::Caller;
use crate::server::context::Api;
use crate::server::dispatch::Router;
use crate::server::response::unknown_endpoint;
use crate::testing::TestDaemon;
use actix_web::body::{BoxBody, MessageBody};
use actix_web::dev::ServiceResponse;
use actix_web::test::{self, TestRequest};
use actix_web::{App, web};
use jaco_endpoints::reply::{Streamed, Whole};
use jaco_endpoints::view::{AppliedView, ApplyRequest, DocumentsRequest, ErrorBody};
use jaco_endpoints::{Apply, Endpoint, Request, visit_all};
use jaco_model::access::Rights;
use jaco_model::command::{Command, NewToken};
use jaco_model::{ErrorCode, Fault, Identity};
use serde::de::DeserializeOwned;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;

/// A daemon with its API, and one of its callers.
pub(crate) struct Server {
    daemon: Arc<TestDaemon>,
    api: Arc<Api>,
    caller: Caller,
    /// The idempotency key of the following requests.
    key: Option<&'static str>,
}

impl Server {
    fn of(daemon: Arc<TestDaemon>) -> Server {
        let api = Arc::new(Api::new(daemon.cluster()));
        Server { api, daemon, caller: Caller::local(), key: None }
    }

    /// Returns the same daemon for a token with these comma-separated scopes.
    fn with_token(&self, scopes: &str) -> Server {
        let name = Identity::new(format!("ci-{}", self.daemon.state().tokens.len()));
        let secret_hash = blake3::hash(name.as_str().as_bytes()).to_string();
        let scopes = scopes.split(',').map(|scope| scope.parse().unwrap()).collect();
        let rights = Rights { scopes, privileged: false };
        let new = NewToken { name: name.clone(), secret_hash, rights, ttl: None };
        self.daemon.commit(Command::IssueToken(Box::new(new))).unwrap();
        let state = self.daemon.state();
        let token = state.tokens.values().find(|token| token.identity == name).unwrap();
        self.with_caller(Caller::of_token(token))
    }

    fn with_caller(&self, caller: Caller) -> Server {
        Server { daemon: self.daemon.clone(), api: self.api.clone(), caller, key: None }
    }

    /// Returns a cluster of the nodes `a` and `b` with the deployment `shop`.
    async fn with_shop() -> Server {
        let server = Server::of(TestDaemon::member_of(&["a", "b"]));
        server.apply("nginx:1").await;
        server
    }

    async fn apply(&self, image: &str) -> AppliedView {
        let compose = format!(
            "services: {{web: {{image: '{image}', environment: {{PASSWORD: hunter2}}, \
             x-jaco: {{routes: [{{domain: shop.example.com, port: 80}}]}}}}}}"
        );
        let documents = DocumentsRequest { name: "shop".into(), compose, ..Default::default() };
        self.call(Apply { body: ApplyRequest { documents, ..Default::default() } }).await.unwrap()
    }

    async fn call<E>(&self, call: E) -> Result<<E::Reply as Whole>::Value, Fault>
    where
        E: Endpoint<Reply: Whole>,
    {
        let response = self.send(call.encode()).await?;
        assert_eq!(response.status(), E::ROUTE.status);
        Ok(E::Reply::decode(&test::read_body(response).await).unwrap())
    }

    /// Returns the code of the error that the call must fail with.
    async fn refusal(&self, call: impl Endpoint) -> ErrorCode {
        self.send(call.encode()).await.unwrap_err().code
    }

    async fn lines<E>(&self, call: E) -> Lines<<E::Reply as Streamed>::Line>
    where
        E: Endpoint<Reply: Streamed>,
    {
        Lines(self.send(call.encode()).await.unwrap().into_body(), Default::default())
    }

    async fn send(&self, request: Request) -> Result<ServiceResponse, Fault> {
        self.send_for_errors(request).await.map_err(|body| body.error)
    }

    /// Like `send`, with all errors of the response.
    async fn send_for_errors(&self, request: Request) -> Result<ServiceResponse, ErrorBody> {
        let method = request.route.method.as_str().parse().unwrap();
        let mut http = TestRequest::with_uri(&request.uri()).method(method);
        if let Some(key) = self.key {
            http = http.insert_header(("Idempotency-Key", key));
        }
        let (api, caller) = (self.api.clone(), self.caller.clone());
        let app = App::new().configure(|config| visit_all(&mut Router { config, api, caller }));
        let app = test::init_service(app.default_service(web::to(unknown_endpoint))).await;
        let response = test::call_service(&app, http.set_payload(request.body).to_request()).await;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let body: ErrorBody = test::read_body_json(response).await;
        assert_eq!(status, body.error.code.http_status());
        Err(body)
    }
}

/// A streamed body, in which each chunk is one line.
struct Lines<L>(BoxBody, std::marker::PhantomData<L>);

impl<L: DeserializeOwned> Lines<L> {
    async fn next(&mut self) -> Option<L> {
        let line = poll_fn(|context| Pin::new(&mut self.0).poll_next(context)).await?.unwrap();
        assert!(line.ends_with(b"\n"));
        Some(serde_json::from_slice(&line).unwrap())
    }
}

//! A route loses a guard only on request, and the token that has dropped it can put it back.

use crate::testing::TestDaemon;
use crate::tests::Server;
use jaco_endpoints::view::{AppliedView, ApplyRequest, DocumentsRequest, RollbackRequest};
use jaco_endpoints::{Apply, PlanRollback, Rollback};
use jaco_model::{ErrorCode, Fault, level};
use std::sync::Arc;

const SSO: &str = "{services: {auth: {image: auth, networks: [auth]}}, \
                   networks: {auth: {x-jaco: {shared: true}}}}";
const GUARD: &str = ", forward_auth: {service: sso/auth, port: 9091}";

fn apply(name: &str, compose: &str, drop_guards: bool) -> Apply {
    let documents =
        DocumentsRequest { name: name.into(), compose: compose.into(), ..Default::default() };
    Apply { body: ApplyRequest { documents, drop_guards, ..Default::default() } }
}

fn wiki(image: &str, guard: &str, drop_guards: bool) -> Apply {
    let route = format!("{{domain: wiki.example.com, port: 80{guard}}}");
    let compose = format!("services: {{web: {{image: {image}, x-jaco: {{routes: [{route}]}}}}}}");
    apply("wiki", &compose, drop_guards)
}

fn rollback(to: Option<u64>, drop_guards: bool) -> Rollback {
    Rollback {
        name: "wiki".into(),
        body: RollbackRequest { to, drop_guards, ..Default::default() },
    }
}

/// Returns the token of a pipeline for `wiki`, whose first revision is guarded.
async fn pipeline() -> Server {
    let socket = Server::of(TestDaemon::member_of(&["a"]));
    socket.call(apply("sso", SSO, false)).await.unwrap();
    socket.call(wiki("web", GUARD, false)).await.unwrap();
    socket.with_token("deploy:wiki")
}

#[track_caller]
fn assert_asks(result: Result<AppliedView, Fault>) {
    let fault = result.unwrap_err();
    assert_eq!(fault.code, ErrorCode::ValidationFailed);
    assert_eq!(fault.message, "wiki.example.com loses forward_auth");
    assert_eq!(fault.detail("confirm"), Some("drop_guards"));
}

#[actix_web::test]
async fn an_apply_and_a_rollback_drop_a_guard_only_on_request() {
    let token = pipeline().await;
    assert_asks(token.call(wiki("web", "", false)).await);
    let applied = token.call(wiki("web", "", true)).await.unwrap();
    assert_eq!(applied.revision, 2);
    assert_eq!(applied.warnings[0].detail("reason"), Some("guard_lost"));

    assert_eq!(token.call(rollback(None, false)).await.unwrap().restored_revision, Some(1));
    assert_asks(token.call(rollback(Some(2), false)).await);
    assert_eq!(token.call(rollback(Some(2), true)).await.unwrap().revision, 4);
    // The revision that has lost the guard is current, so nothing more is lost.
    assert!(!token.call(rollback(Some(4), false)).await.unwrap().changed);
}

#[actix_web::test]
async fn a_token_puts_back_the_auth_service_of_any_retained_revision_and_no_other() {
    let token = pipeline().await;
    for image in ["second", "third", "fourth"] {
        token.call(wiki(image, "", true)).await.unwrap();
    }
    let with_headers = GUARD.replace("9091", "9091, copy_headers: X-Token");
    assert_eq!(token.refusal(wiki("web", &with_headers, false)).await, ErrorCode::Forbidden);
    token.call(wiki("web", GUARD, false)).await.unwrap();
}

#[actix_web::test]
async fn a_rollback_that_closes_an_auth_service_names_only_routes_that_the_caller_may_read() {
    let socket = Server::of(TestDaemon::member_of(&["a"]));
    socket.call(apply("sso", &SSO.replace("true", "false"), false)).await.unwrap();
    socket.call(apply("sso", SSO, false)).await.unwrap();
    socket.call(wiki("web", GUARD, false)).await.unwrap();
    let token = socket.with_token("deploy:sso");

    for (caller, route) in
        [(&socket, "the route wiki.example.com of wiki"), (&token, "a route of another deployment")]
    {
        let preview = PlanRollback { name: "sso".into(), query: RollbackRequest::default() };
        let warnings = caller.call(preview).await.unwrap().preview.plan.warnings;
        let messages = Vec::from_iter(warnings.iter().map(|warning| warning.message.as_str()));
        let expected = format!("{route} gets 503: it can no longer ask its auth service sso/auth");
        assert_eq!(messages, [expected]);
    }
}

fn database(image: &str, port: &str) -> Apply {
    apply("wiki", &format!("services: {{db: {{image: {image}, ports: ['{port}']}}}}"), false)
}

#[actix_web::test]
async fn a_rollback_asks_before_it_brings_back_a_password_or_opens_a_port() {
    let password = |hash| format!(", basic_auth: {{users: {{ann: '{{SHA}}{hash}'}}}}");
    let leaked = password("qUqP5cyxm6YcTAhz05Hph5gvu9M=");
    let renewed = password("W6ph5Mm5Pz8GgiULbPgzG37mj9g=");
    for (earlier, later, loosened) in [
        (
            wiki("web", &leaked, false),
            wiki("web", &renewed, false),
            "basic_auth of wiki.example.com",
        ),
        (
            database("redis", "0.0.0.0:6379:6379"),
            database("redis", "6379:6379"),
            "restriction of port 6379 of db",
        ),
    ] {
        let socket = Server::of(TestDaemon::member_of(&["a"]));
        socket.call(earlier).await.unwrap();
        socket.call(later).await.unwrap();
        let fault = socket.call(rollback(None, false)).await.unwrap_err();
        assert_eq!(fault.message, format!("the rollback loosens {loosened}"));
        assert_eq!(socket.call(rollback(None, true)).await.unwrap().restored_revision, Some(1));
    }
}

#[actix_web::test]
async fn a_private_port_is_opened_by_an_address_and_not_by_another_image() {
    let socket = Server::of(TestDaemon::member_of(&["a"]));
    socket.call(database("redis", "6379:6379")).await.unwrap();
    let fault = socket.call(database("my-cache", "6379:6379")).await.unwrap_err();
    assert_eq!(fault.message, "port 6379 was private, and is opened to the internet");
    socket.call(database("my-cache", "0.0.0.0:6379:6379")).await.unwrap();
}

#[actix_web::test]
async fn a_cluster_that_cannot_make_a_port_private_says_so() {
    let socket = Server::of(TestDaemon::member_of(&["a"]));
    socket.daemon.change(|state| {
        Arc::make_mut(state.cluster.as_mut().unwrap()).feature_level = level::PRIVATE_PORTS - 1;
    });
    let warnings = socket.call(database("redis", "6379:6379")).await.unwrap().warnings;
    let notice = warnings.iter().find(|warning| warning.code == ErrorCode::VersionSkew).unwrap();
    assert!(notice.is_notice() && notice.message.contains("port 6379 stays open"), "{notice:?}");
}

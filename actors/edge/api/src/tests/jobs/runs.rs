//! One-off runs: their admission, their images, their history, and the session with one.

use crate::testing::TestDaemon;
use crate::tests::Server;
use actix_web::body::MessageBody;
use jaco_endpoints::frame::{Control, Decoder, Frame, STDIN};
use jaco_endpoints::view::{
    AppliedView, ApplyRequest, DocumentsRequest, RestartRequest, RunRequest,
};
use jaco_endpoints::*;
use jaco_fixtures as fixtures;
use jaco_model::command::{Command, InstanceReport, RunStep, Step};
use jaco_model::entity::{InstanceState, NodeStatus, Slot};
use jaco_model::{ErrorCode, Fault, WallMs};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;

const SHOP: &str = "
services:
  db: {image: db}
  web: {image: web, depends_on: [db]}
x-jaco-disabled:
  tools: {image: tools, profiles: [tools]}
  root: {image: tools, profiles: [tools], privileged: true}
";

pub(crate) async fn shop(compose: &str) -> Server {
    let server = Server::of(TestDaemon::member_of(&["a", "b"]));
    apply(&server, compose).await;
    server
}

pub(crate) async fn apply(server: &Server, compose: &str) -> AppliedView {
    let documents =
        DocumentsRequest { name: "shop".into(), compose: compose.into(), ..Default::default() };
    server.call(Apply { body: ApplyRequest { documents, ..Default::default() } }).await.unwrap()
}

pub(crate) fn of(service: &str) -> RunRequest {
    RunRequest { service: service.into(), ..RunRequest::default() }
}

pub(crate) fn start(body: RunRequest) -> StartRun {
    StartRun { name: "shop".into(), body }
}

pub(crate) fn decide(server: &Server, change: RunStep) {
    server.daemon.commit(fixtures::schedule(vec![Step::Run { change }])).unwrap();
}

pub(crate) fn place(server: &Server, run: &str) {
    decide(server, RunStep::Place { run: run.into(), node: "a".into(), slot: Slot::Index(0) });
}

/// Reports the state of an instance on `a`.
pub(crate) fn report(server: &Server, id: &str, state: InstanceState, exit_code: Option<i64>) {
    let plain = fixtures::instance_report(id.parse().unwrap(), state, WallMs(1));
    let instances = vec![InstanceReport { container_id: Some(id.into()), exit_code, ..plain }];
    server.daemon.commit(Command::Report { node: "a".into(), instances, volumes: vec![] }).unwrap();
}

/// Takes a pending run to its end, and removes its instance.
pub(crate) fn finish(server: &Server, run: &str, exit_code: i64) {
    use InstanceState::{Completed, Failed, Running, Stopped};
    let (id, result) = (format!("{run}.g1"), if exit_code == 0 { Completed } else { Failed });
    place(server, run);
    report(server, &id, Running, None);
    report(server, &id, result, Some(exit_code));
    report(server, &id, Stopped, Some(exit_code));
    assert!(
        !server
            .daemon
            .state()
            .instances
            .contains_key(&id.parse::<jaco_model::InstanceId>().unwrap())
    );
}

#[actix_web::test]
async fn a_run_starts_at_once_names_a_dependency_that_is_down_and_keeps_its_result() {
    let server = shop(SHOP).await;
    let run = server.call(start(of("web"))).await.unwrap();
    assert_eq!((&*run.run, run.state.as_str(), &*run.image), ("shop-web.run1", "pending", "web"));
    assert_eq!(run.warnings[0].message, "the dependency shop/db is pending; a run starts none");

    finish(&server, &run.run, 3);
    let run = server.call(GetRun { id: run.run }).await.unwrap();
    assert_eq!((run.state.as_str(), run.ended, run.exit_code), ("failed", true, Some(3)));
    assert_eq!((run.host.as_deref(), run.warnings.len()), (Some("a"), 0));
}

#[actix_web::test]
async fn a_list_is_in_the_order_of_creation_and_rejects_unknown_names() {
    let server = shop(SHOP).await;
    for service in ["web", "db", "web"] {
        server.call(start(of(service))).await.unwrap();
    }
    let list = |deployment: Option<&str>, service: Option<&str>| ListRuns {
        query: RunsQuery {
            deployment: deployment.map(Into::into),
            service: service.map(Into::into),
        },
    };
    let ids = async |list| {
        Vec::from_iter(
            server.call::<ListRuns>(list).await.unwrap().into_iter().map(|view| view.run),
        )
    };
    assert_eq!(ids(list(None, None)).await, ["shop-web.run1", "shop-db.run2", "shop-web.run3"]);
    assert_eq!(ids(list(Some("shop"), Some("db"))).await, ["shop-db.run2"]);
    assert_eq!(ids(list(Some("shop"), Some("tools"))).await, [""; 0]);
    assert_eq!(server.refusal(list(Some("shop"), Some("wbe"))).await, ErrorCode::UnknownService);
    assert_eq!(server.refusal(list(None, Some("db"))).await, ErrorCode::ValidationFailed);
    let fault = server.call(GetRun { id: "shop-db.run9".into() }).await.unwrap_err();
    assert_eq!(fault.detail("suggestion"), Some("shop-db.run2"));
}

#[actix_web::test]
async fn another_image_and_that_of_a_disabled_service_are_pinned_only_for_the_run() {
    let server = shop(SHOP).await;
    for (body, digest) in [
        (RunRequest { image: Some("web:next".into()), ..of("web") }, "sha256:web:next"),
        (of("tools"), "sha256:tools"),
    ] {
        let run = server.call(start(body)).await.unwrap().run;
        assert_eq!(server.daemon.state().runs[run.as_str()].image.digest, digest);
    }
    let state = server.daemon.state();
    let images = state.current(&"shop".into()).unwrap().images.values();
    assert_eq!(Vec::from_iter(images.map(|image| image.reference.as_str())), ["db", "web"]);
}

#[actix_web::test]
async fn a_disabled_service_with_the_image_of_an_enabled_one_runs_the_deployed_version() {
    let server = shop("{services: {web: {image: web}}, x-jaco-disabled: {sh: {image: web}}}").await;
    server.daemon.change(|state| {
        let key = state.revisions.keys().next().unwrap().clone();
        let record = Arc::make_mut(state.revisions.get_mut(&key).unwrap());
        record.images.get_mut("web").unwrap().digest = "sha256:older".into();
    });
    let run = server.call(start(of("sh"))).await.unwrap().run;
    assert_eq!(server.daemon.state().runs[run.as_str()].image.digest, "sha256:older");
}

#[actix_web::test]
async fn a_bad_request_names_its_field_and_starts_nothing() {
    let server = shop(SHOP).await;
    let text = |text: &str| Some(text.to_owned());
    for (body, key, value) in [
        (of(""), "field", "service"),
        (of("tols"), "suggestion", "tools"),
        (of("root"), "reason", "disabled_profile"),
        (RunRequest { node: text("c"), ..of("web") }, "kind", "node"),
        (RunRequest { image: text("a b"), ..of("web") }, "field", "image"),
        (RunRequest { user: text(""), ..of("web") }, "field", "user"),
        (RunRequest { working_dir: text("src"), ..of("web") }, "field", "working_dir"),
        (RunRequest { timeout_seconds: Some(0), ..of("web") }, "field", "timeout_seconds"),
        (RunRequest { timeout_seconds: Some(u64::MAX), ..of("web") }, "field", "timeout_seconds"),
        (RunRequest { command: vec!["a\0".into()], ..of("web") }, "field", "command"),
        (RunRequest { command: vec!["a".repeat(1 << 18)], ..of("web") }, "limit", "262144"),
        (
            RunRequest { environment: [("A=".into(), "b".into())].into(), ..of("web") },
            "field",
            "environment",
        ),
    ] {
        let fault = server.call(start(body)).await.unwrap_err();
        assert_eq!(fault.detail(key), Some(value), "{fault:?}");
    }
    assert!(server.daemon.state().runs.is_empty());
}

#[actix_web::test]
async fn a_retry_gets_the_first_run() {
    let server = Server { key: Some("0123456789abcdef0123456789abcdef"), ..shop(SHOP).await };
    let first = server.call(start(of("web"))).await.unwrap();
    assert_eq!(server.call(start(of("web"))).await.unwrap(), first);
    assert!(server.call(start(of("db"))).await.is_err());
    assert_eq!(server.daemon.state().runs.len(), 1);
}

#[actix_web::test]
async fn a_canceled_run_has_failed_and_cannot_be_restarted() {
    let server = shop(SHOP).await;
    let id = server.call(start(of("web"))).await.unwrap().run;
    let run = server.call(CancelRun { id: id.clone() }).await.unwrap();
    assert_eq!((run.state.as_str(), run.code.as_deref()), ("failed", Some("run_canceled")));
    let body = RestartRequest { target: id, in_place: false };
    assert_eq!(server.refusal(Restart { body }).await, ErrorCode::Usage);
}

#[actix_web::test]
async fn a_run_is_no_replica() {
    let server = shop(SHOP).await;
    let run = server.call(start(of("web"))).await.unwrap().run;
    place(&server, &run);
    report(&server, "shop-web.run1.g1", InstanceState::Running, None);
    assert_eq!(server.call(GetStatus { query: Default::default() }).await.unwrap().replicas, []);
    assert_eq!(server.call(ListNodes {}).await.unwrap().nodes[0].replicas, 0);
    for (target, count) in [("shop", 0), ("shop/web", 0), (&run, 1)] {
        let query = StatsQuery { target: Some(target.into()) };
        assert_eq!(server.call(GetStats { query }).await.unwrap().replicas.len(), count);
        let query = SessionQuery { target: target.into(), ..Default::default() };
        let opened = server.send(Exec { query, body: Default::default() }.encode()).await;
        assert_eq!(opened.is_ok(), count == 1, "{target}");
    }
}

fn attach(run: &str) -> AttachRun {
    AttachRun { query: AttachQuery { run: run.into() }, body: AttachRequest::default() }
}

#[actix_web::test]
async fn a_privileged_volume_needs_the_right_to_start_a_run_and_to_attach_to_one() {
    let server = shop(
        "{services: {web: {image: web, volumes: ['data:/data:ro']}}, \
          volumes: {data: {name: disk, external: true}}, \
          x-jaco-disabled: {tools: {image: tools, volumes: ['data:/data:ro']}}}",
    )
    .await;
    let (token, body) = (server.with_token("deploy"), RunRequest { attach: true, ..of("tools") });
    let run = token.call(start(body.clone())).await.unwrap().run;

    let mut host = jaco_inspect::Inventory::default();
    host.privileged_volumes.insert("disk".to_owned());
    server.daemon.hosts.lock().unwrap().insert("b".into(), host);
    assert_eq!(token.refusal(start(body.clone())).await, ErrorCode::PrivilegedRequired);
    assert_eq!(token.refusal(attach(&run)).await, ErrorCode::PrivilegedRequired);

    server.daemon.change(|state| {
        Arc::make_mut(state.nodes.get_mut("b").unwrap()).status = NodeStatus::Down;
    });
    assert_eq!(token.refusal(start(body.clone())).await, ErrorCode::NodeUnreachable);
    server.call(start(body)).await.unwrap();
}

#[actix_web::test]
async fn a_disabled_service_that_needs_a_right_is_left_out_and_fails_no_apply() {
    let compose = |disabled: &str| {
        format!(
            "{{services: {{web: {{image: web}}, \
               root: {{image: root, privileged: true, volumes: ['data:/data']}}}}, \
              volumes: {{data: {{}}}}, x-jaco-disabled: {{{disabled}}}}}"
        )
    };
    let server = shop(&compose("")).await;
    let disabled = "plain: {image: tools}, writer: {image: tools, volumes: ['data:/data']}";
    let warnings = apply(&server.with_token("deploy"), &compose(disabled)).await.warnings;
    let refused = warnings.iter().filter(|warning| warning.code == ErrorCode::PrivilegedRequired);
    assert_eq!(Vec::from_iter(refused.map(|warning| warning.detail("service"))), [Some("writer")]);
    let state = server.daemon.state();
    let stored = state.current(&"shop".into()).unwrap().spec.disabled.keys();
    assert_eq!(Vec::from_iter(stored.map(|service| service.as_str())), ["plain"]);
}

/// Attaches to a new run that waits for a node, and reads the reason. The client sends `input`,
/// which the test's node echoes.
async fn attach_to_waiting(server: &Server, input: &Frame) -> impl AsyncFnMut() -> Frame + use<> {
    let run = server.call(start(RunRequest { attach: true, ..of("web") })).await.unwrap().run;
    let waiting = Fault::new(ErrorCode::NodeLost, "no node");
    decide(server, RunStep::Explain { run: run.as_str().into(), waiting });
    let mut request = attach(&run).encode();
    request.body = [b"{}\n".to_vec(), input.to_bytes()].concat();
    let mut body = server.send(request).await.unwrap().into_body();
    let mut next = async move || loop {
        let bytes = poll_fn(|context| Pin::new(&mut body).poll_next(context)).await;
        let mut decoder = Decoder::default();
        decoder.buffer().extend_from_slice(&bytes.unwrap().unwrap());
        if let Some(frame) = decoder.frame().unwrap().filter(|frame| *frame != Control::Ping.into())
        {
            return frame;
        }
    };
    assert_eq!(next().await, Control::Notice { message: format!("{run} waits: no node") }.into());
    next
}

#[actix_web::test]
async fn a_session_reaches_its_run_once_that_is_placed() {
    let (server, input) = (shop(SHOP).await, Frame::Data(STDIN, b"input".to_vec()));
    let mut next = attach_to_waiting(&server, &input).await;
    place(&server, "shop-web.run1");
    assert_eq!(next().await, input);
}

#[actix_web::test]
async fn a_session_fails_with_a_run_that_ends_first_or_takes_no_client() {
    let server = shop(SHOP).await;
    let mut next = attach_to_waiting(&server, &Control::Ping.into()).await;
    server.call(CancelRun { id: "shop-web.run1".into() }).await.unwrap();
    let Frame::Control(Control::Failed { error }) = next().await else { panic!("it goes on") };
    assert_eq!(
        (error.code, error.detail("outcome")),
        (ErrorCode::RunCanceled, Some("not_started"))
    );

    let detached = server.call(start(of("web"))).await.unwrap().run;
    assert_eq!(server.refusal(attach(&detached)).await, ErrorCode::Conflict);
}

#[actix_web::test]
async fn a_confined_token_runs_no_image_that_needs_a_credential_of_others() {
    let server = Server::of(TestDaemon::member_of(&["a"]));
    apply(&server, SHOP).await;
    let body = br#"{"registry": "example.com", "username": "u", "secret": "hush"}"#.to_vec();
    let (route, query) = (StoreCredential::ROUTE, "no_verify=true".to_owned());
    server.send(Request { route, parameter: String::new(), query, body }).await.unwrap();
    let with = |image: &str| start(RunRequest { image: Some(image.into()), ..of("web") });
    let token = server.with_token("deploy:shop");
    assert_eq!(token.refusal(with("example.com/other")).await, ErrorCode::Forbidden);
    token.call(with("example.org/public")).await.unwrap();
}

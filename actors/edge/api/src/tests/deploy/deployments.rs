//! Changing deployments, and following them through streams.

use crate::tests::Server;
use jaco_endpoints::view::{
    ApplyRequest, CertificateState, DeploymentState, DocumentsRequest, PlanRequest, Progress,
    RestartRequest, ScaleRequest,
};
use jaco_endpoints::{
    Apply, AuditQuery, DeleteDeployment, DeploymentQuery, GetCertificate, GetDeployment,
    GetHistory, GetLogs, GetReplica, GetRoute, GetStatus, ListAudit, ListDeployments, ListReplicas,
    LogsQuery, Plan, PlanDelete, ReplicasQuery, Restart, Rollback, Scale, StatusQuery, Wait,
    WaitQuery,
};
use jaco_fixtures::{self as fixtures, data};
use jaco_model::ErrorCode;
use jaco_model::entity::{AuditType, Role, VolumeCopy};
use std::assert_matches;
use std::sync::Arc;

fn scale(deployment: &str, service: &str, replicas: u32) -> Scale {
    let services = [(service.to_owned(), replicas)].into();
    Scale { name: deployment.to_owned(), body: ScaleRequest { services } }
}

fn place_on_b(server: &Server) {
    let steps =
        vec![fixtures::add_replica("shop", "web", 0), fixtures::place("shop-web-0", 1, "b", 1)];
    server.daemon.commit(fixtures::schedule(steps)).unwrap();
}

#[actix_web::test]
async fn a_rollback_restores_the_previous_revision_as_a_new_one() {
    let server = Server::with_shop().await;
    let rollback = || Rollback { name: "shop".into(), body: Default::default() };
    assert_eq!(server.refusal(rollback()).await, ErrorCode::NoPreviousRevision);
    assert!(!server.apply("nginx:1").await.changed);
    assert_eq!(server.apply("nginx:2").await.revision, 2);

    let applied = server.call(rollback()).await.unwrap();
    assert_eq!((applied.revision, applied.restored_revision), (3, Some(1)));
    let history = server.call(GetHistory { name: "shop".into() }).await.unwrap();
    assert_eq!(Vec::from_iter(history.iter().map(|row| row.revision)), [3, 2, 1]);
    assert_eq!(history[0].digests, history[2].digests);
    assert_ne!(history[0].digests, history[1].digests);
}

#[actix_web::test]
async fn secret_values_are_shown_only_on_request() {
    let server = Server::with_shop().await;
    let get = |revision, reveal| GetDeployment {
        name: "shop".into(),
        query: DeploymentQuery { revision, reveal },
    };
    let masked = server.call(get(None, false)).await.unwrap();
    assert!(masked.env_masked && !masked.compose_yaml.contains("hunter2"), "{masked:?}");
    assert!(server.call(get(None, true)).await.unwrap().compose_yaml.contains("hunter2"));
    assert_eq!(server.refusal(get(Some(9), false)).await, ErrorCode::RevisionNotFound);
}

#[actix_web::test]
async fn scaling_checks_names_and_range() {
    let server = Server::with_shop().await;
    assert_eq!(server.refusal(scale("shop", "web", u32::MAX)).await, ErrorCode::ValidationFailed);
    assert_eq!(server.refusal(scale("shop", "db", 2)).await, ErrorCode::UnknownService);
    let fault = server.call(scale("shob", "web", 2)).await.unwrap_err();
    assert_eq!(fault.detail("suggestion"), Some("shop"));
    let fault = server.call(scale("a/b %+", "web", 2)).await.unwrap_err();
    assert_eq!(fault.detail("deployment"), Some("a/b %+"));
}

#[actix_web::test]
async fn a_retry_gets_the_first_response_and_another_request_a_conflict() {
    let key = Some("0123456789abcdef0123456789abcdef");
    let server = Server { key, ..Server::with_shop().await };
    let first = server.call(scale("shop", "web", 3)).await.unwrap();
    assert_eq!((first.services[0].from, first.services[0].to), (1, 3));
    let index = server.daemon.state().applied_index;
    assert_eq!(server.call(scale("shop", "web", 3)).await.unwrap(), first);
    assert_eq!(server.refusal(scale("shop", "web", 4)).await, ErrorCode::RequestIdConflict);
    assert_eq!(server.daemon.state().applied_index, index);
}

#[actix_web::test]
async fn replicas_are_listed_by_node_and_deleted_with_their_deployment() {
    let server = Server::with_shop().await;
    place_on_b(&server);
    let on = |node: &str| ListReplicas {
        query: ReplicasQuery { node: Some(node.into()), ..Default::default() },
    };
    assert_eq!(server.call(on("a")).await.unwrap(), []);
    assert_eq!(server.call(on("b")).await.unwrap()[0].instance, "shop-web-0.g1");
    assert_eq!(server.call(GetReplica { id: "shop-web-0".into() }).await.unwrap().row.host, "b");
    let body = RestartRequest { target: "shop/web".into(), in_place: false };
    assert_eq!(server.call(Restart { body }).await.unwrap().restarted, ["shop-web-0.g1"]);

    let delete = DeleteDeployment { name: "shop".into(), query: Default::default() };
    assert_eq!(server.call(delete).await.unwrap().deployment, "shop");
    assert_eq!(server.call(ListDeployments {}).await.unwrap()[0].state, DeploymentState::Deleting);
}

#[actix_web::test]
async fn a_removal_names_a_host_path_only_if_its_own_data_has_moved() {
    let server = Server::with_shop().await;
    let moved = ["the data of /srv/data is on b now"];
    for (owner_of_retired, expected) in [("blog", &[][..]), ("shop", &moved)] {
        let copy = |node: &str, role| data::directory_copy(&node.into(), "/srv/data", 0, role);
        let group = data::group_key(owner_of_retired, "db", 0);
        let copies = [copy("b", Role::Primary), VolumeCopy { group, ..copy("a", Role::Retired) }];
        server.daemon.change(|state| {
            for copy in &copies {
                state.volume_copies.insert(copy.key.clone(), Arc::new(copy.clone()));
            }
        });
        let removal = PlanDelete { name: "shop".into(), query: Default::default() };
        let warnings = server.call(removal).await.unwrap().warnings;
        let messages = warnings.iter().map(|warning| warning.message.as_str());
        assert_eq!(Vec::from_iter(messages.filter(|text| text.contains("/srv/data"))), expected);
    }
}

#[actix_web::test]
async fn a_domain_has_its_route_and_a_pending_certificate() {
    let server = Server::with_shop().await;
    let domain = || "shop.example.com".to_owned();
    let view = server.call(GetRoute { domain: domain() }).await.unwrap();
    assert_eq!((view.routes[0].row.service.as_str(), view.routes[0].row.port), ("web", Some(80)));
    assert_eq!(
        server.call(GetCertificate { domain: domain() }).await.unwrap().state,
        CertificateState::Pending
    );
    assert_eq!(server.refusal(GetRoute { domain: "other".into() }).await, ErrorCode::NotFound);
}

#[actix_web::test]
async fn a_wait_ends_with_its_timeout_or_with_a_newer_revision() {
    let server = Server::with_shop().await;
    let wait = |timeout_ms| Wait {
        name: "shop".into(),
        query: WaitQuery { timeout_ms, ..Default::default() },
    };
    let (mut short, mut endless) = (server.lines(wait(1)).await, server.lines(wait(0)).await);
    let mut last = None;
    while let Some(line) = short.next().await {
        last = Some(line);
    }
    let ended_with = |line| match line {
        Some(Progress::Ended { error, .. }) => error.code,
        other => panic!("{other:?}"),
    };
    assert_eq!(ended_with(last), ErrorCode::WaitTimeout);

    assert_matches!(endless.next().await, Some(Progress::Step { .. }));
    server.apply("nginx:2").await;
    assert_eq!(ended_with(endless.next().await), ErrorCode::Conflict);
    assert_eq!(endless.next().await, None);
}

#[actix_web::test]
async fn a_watched_status_and_a_followed_audit_log_show_each_change() {
    let server = Server::with_shop().await;
    let query = StatusQuery { watch: true, ..Default::default() };
    let mut statuses = server.lines(GetStatus { query }).await;
    let query =
        AuditQuery { kinds: Some("apply,scale".into()), follow: true, ..Default::default() };
    let mut events = server.lines(ListAudit { query }).await;
    assert_eq!(statuses.next().await.unwrap().deployments[0].wanted, 1);
    assert_eq!(events.next().await.unwrap().kind, AuditType::Apply);

    server.call(scale("shop", "web", 3)).await.unwrap();
    assert_eq!(statuses.next().await.unwrap().deployments[0].wanted, 3);
    assert_eq!(events.next().await.unwrap().kind, AuditType::Scale);
}

#[actix_web::test]
async fn logs_need_a_container_and_an_ended_one_cannot_be_followed() {
    let server = Server::with_shop().await;
    let logs = |both| GetLogs {
        query: LogsQuery {
            target: "shop".into(),
            follow: both,
            previous: both,
            ..Default::default()
        },
    };
    assert_eq!(server.refusal(logs(true)).await, ErrorCode::ValidationFailed);
    place_on_b(&server);
    assert_eq!(server.refusal(logs(false)).await, ErrorCode::NotFound);
}

#[actix_web::test]
async fn only_a_write_needs_a_valid_idempotency_key() {
    let server = Server { key: Some("job-7"), ..Server::with_shop().await };
    let (name, compose) = ("blog".to_owned(), "services: {web: {image: web}}".to_owned());
    let documents = DocumentsRequest { name, compose, ..Default::default() };
    let body = PlanRequest { documents: documents.clone(), ..Default::default() };
    assert_eq!(server.call(Plan { body }).await.unwrap().plan.to_revision, 1);
    let body = ApplyRequest { documents, ..Default::default() };
    assert_eq!(server.refusal(Apply { body }).await, ErrorCode::ValidationFailed);
}

#[actix_web::test]
async fn a_future_revision_is_not_called_replaced() {
    let server = Server::with_shop().await;
    let query = WaitQuery { revision: Some(9), ..WaitQuery::default() };
    let first = server.lines(Wait { name: "shop".into(), query }).await.next().await;
    let Some(Progress::Ended { error, .. }) = first else { panic!("{first:?}") };
    assert_eq!(error.message, "there is no revision 9 yet; the current one is 1");
}

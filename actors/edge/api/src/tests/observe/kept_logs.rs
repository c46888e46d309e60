//! The history of logs: its sources, its warnings, and the rights that it needs.

use crate::tests::Server;
use crate::tests::jobs::run_logs::{logs, place_replica, read};
use crate::tests::jobs::runs::{finish, shop};
use crate::tests::jobs::schedules::{SHOP, run};
use jaco_endpoints::{
    DeleteDeployment, DeleteQuery, Endpoint, LineContext, LogEvent, LogHistory, LogPosition,
    LogsRequest, StreamLogs,
};
use jaco_inspect::{KeptRun, ListedLog, LogKey};
use jaco_model::entity::{InstanceState, Trigger};
use jaco_model::{ErrorCode, Fault, WallMs};

const PRESENT: &str = "shop-web-0.g1";

/// Returns a log from long ago, whose only line is `text`.
fn kept(service: &str, instance: &str, text: &str) -> ListedLog {
    let (deployment, service) = service.split_once('/').unwrap();
    let key = LogKey {
        deployment: deployment.into(),
        service: service.into(),
        instance: instance.parse().unwrap(),
        container: Some(text.into()),
        placed_at: WallMs(1),
    };
    ListedLog { key, run: None, lines: None }
}

fn kept_run(service: &str, id: &str, trigger: Option<Trigger>, needs_privilege: bool) -> ListedLog {
    let run = Some(KeptRun { id: id.into(), trigger, needs_privilege });
    ListedLog { run, ..kept(service, &format!("{id}.g1"), id) }
}

/// Returns a cluster in which `a` runs [`PRESENT`] and keeps these logs.
async fn keeping(logs: Vec<ListedLog>) -> Server {
    let server = shop(SHOP).await;
    place_replica(&server, "web", InstanceState::Running, None);
    server.daemon.logs.kept.lock().unwrap().insert("a".into(), Ok(logs));
    server
}

fn history(target: &str) -> LogsRequest {
    let history = Some(LogHistory::default());
    LogsRequest { targets: vec![target.into()], history, ..LogsRequest::default() }
}

/// Returns the lines and warnings, up to the end or the first followed line.
async fn texts(server: &Server, body: LogsRequest) -> Vec<String> {
    let follows = body.follow;
    let mut events = server.lines(StreamLogs { body }).await;
    let mut texts = Vec::new();
    loop {
        match events.next().await.unwrap() {
            LogEvent::HistoryLine(found) => texts.push(found.line.line),
            LogEvent::Gap(fault) => texts.push(fault.message),
            LogEvent::Line { line, .. } if follows => return [texts, vec![line.line]].concat(),
            LogEvent::End => return texts,
            LogEvent::Positions(_) | LogEvent::HistoryEnd {} => {}
            other => panic!("{other:?}"),
        }
    }
}

async fn refusal(server: &Server, scopes: &str, target: &str) -> ErrorCode {
    server.with_token(scopes).refusal(StreamLogs { body: history(target) }).await
}

#[actix_web::test]
async fn a_container_that_is_being_removed_is_read_once_after_an_earlier_one_with_its_id() {
    let server =
        keeping(vec![kept("shop/web", PRESENT, "old"), kept("shop/web", PRESENT, PRESENT)]).await;
    for target in ["shop", "shop/web", "shop-web-0"] {
        for follow in [false, true] {
            assert_eq!(
                texts(&server, LogsRequest { follow, ..history(target) }).await,
                ["old", PRESENT]
            );
        }
        assert_eq!(read(&server, target, false).await, [PRESENT], "without the history");
    }
}

#[actix_web::test]
async fn a_history_that_has_ended_is_not_sent_again() {
    let server = keeping(vec![kept("shop/web", PRESENT, "old")]).await;
    let request = LogsRequest {
        follow: true,
        resume: Some([(PRESENT.to_owned(), LogPosition::Start)].into()),
        history: Some(LogHistory { ended: true, ..LogHistory::default() }),
        ..history("shop")
    };
    assert_eq!(texts(&server, request).await, [PRESENT]);
}

#[actix_web::test]
async fn a_pattern_is_checked_and_filters_the_lines_of_a_node_that_cannot() {
    let server = keeping(vec![kept("shop/web", PRESENT, "old")]).await;
    let grep = |pattern: &str| LogsRequest { grep: Some(pattern.into()), ..history("shop") };
    assert_eq!(texts(&server, grep("^o")).await, ["old"]);
    assert_eq!(server.refusal(StreamLogs { body: grep("(") }).await, ErrorCode::ValidationFailed);
}

#[actix_web::test]
async fn a_context_needs_a_pattern_and_leaves_the_lines_of_an_older_node_to_the_client() {
    let server = keeping(vec![kept("shop/web", PRESENT, "old")]).await;
    let body =
        LogsRequest { context: Some(LineContext { before: 0, after: 1 }), ..history("shop") };
    let search = LogsRequest { grep: Some("^o".into()), ..body.clone() };
    assert_eq!(texts(&server, search).await, ["old", PRESENT]);
    assert_eq!(server.refusal(StreamLogs { body }).await, ErrorCode::ValidationFailed);
}

#[actix_web::test]
async fn a_removed_service_is_read_but_is_no_part_of_the_latest_lines() {
    let server = keeping(vec![kept("shop/gone", "shop-gone-0.g3", "old")]).await;
    let tail = |target| LogsRequest { tail: Some(5), ..history(target) };
    for target in ["shop/gone", "shop-gone-0", "shop-gone-0.g3"] {
        assert_eq!(texts(&server, LogsRequest { follow: true, ..tail(target) }).await, ["old"]);
    }
    assert_eq!(texts(&server, history("shop")).await, ["old", PRESENT]);
    assert_eq!(texts(&server, tail("shop")).await, [PRESENT]);
    let search = LogsRequest { grep: Some("old".into()), ..tail("shop") };
    assert_eq!(texts(&server, search).await, ["old"]);
    assert_eq!(refusal(&server, "admin", "shop/wbe").await, ErrorCode::UnknownService);
}

#[actix_web::test]
async fn a_node_that_is_down_or_fails_is_named_unless_the_tail_is_whole() {
    let server = keeping(Vec::new()).await;
    for (code, reason) in [
        (ErrorCode::NodeUnreachable, "the node is down"),
        (ErrorCode::StorageFailed, "its disk fails"),
    ] {
        let fault = Fault::new(code, "its disk fails");
        server.daemon.logs.kept.lock().unwrap().insert("b".into(), Err(fault));
        let tail = |lines| texts(&server, LogsRequest { tail: Some(lines), ..history("shop") });
        assert_eq!(tail(1).await, [PRESENT]);
        let found = tail(2).await;
        assert!(
            found[0].starts_with(&format!("lines of shop on b may be missing: {reason}")),
            "{found:?}"
        );
        assert_eq!(found[1..], [PRESENT]);
    }
}

#[actix_web::test]
async fn a_token_reads_only_the_kept_logs_of_its_deployments() {
    let server =
        keeping(vec![kept("a/b-c", "a-b-c-0.g1", "of a"), kept("a-b/c", "a-b-c-0.g1", "of a-b")])
            .await;
    assert_eq!(texts(&server.with_token("read"), history("a-b")).await, ["of a-b"]);
    assert_eq!(texts(&server.with_token("deploy:a"), history("a-b-c-0")).await, ["of a"]);
    for (target, unknown) in [("a", "x"), ("a/b-c", "x/b-c"), ("a-b-c-0.g1", "x-b-c-0.g1")] {
        let unknown = refusal(&server, "deploy:shop", unknown).await;
        assert_eq!(refusal(&server, "deploy:shop", target).await, unknown);
    }
}

#[actix_web::test]
async fn a_kept_run_needs_the_rights_that_it_needed_whatever_its_service_is_now() {
    let schedule = Trigger::Schedule { name: "backup".into(), time: None };
    let ids = ["shop-backup.run1", "shop-backup.run2", "shop-backup.run3", "shop-backup.run4"];
    let server = keeping(vec![
        kept_run("shop/backup", ids[0], Some(schedule), true),
        kept_run("shop/backup", ids[1], Some(Trigger::Command), false),
        kept_run("shop/backup", ids[2], Some(Trigger::Command), true),
        kept_run("shop/backup", ids[3], None, true),
    ])
    .await;
    for (scopes, readable) in [("read", 1), ("deploy:shop", 2), ("admin", 4)] {
        assert_eq!(
            texts(&server.with_token(scopes), history("shop/backup")).await,
            ids[..readable]
        );
    }
    assert_eq!(texts(&server, history("shop")).await, [ids[0], PRESENT]);
    assert_eq!(refusal(&server, "read", ids[1]).await, ErrorCode::Forbidden);
    assert_eq!(refusal(&server, "deploy", ids[2]).await, ErrorCode::PrivilegedRequired);
    assert_eq!(refusal(&server, "deploy", ids[3]).await, ErrorCode::Forbidden);
}

#[actix_web::test]
async fn a_scheduled_run_does_not_open_an_earlier_one_off_run_with_its_id() {
    let earlier = kept_run("shop/backup", "shop-backup.run1", Some(Trigger::Command), false);
    let server = keeping(vec![earlier]).await;
    finish(&server, &server.call(run("backup", None)).await.unwrap().run, 0);
    for target in ["shop/backup", "shop-backup.run1"] {
        assert_eq!(
            texts(&server.with_token("read"), history(target)).await,
            ["shop-backup.run1.g1"]
        );
    }
    assert_eq!(texts(&server, history("shop/backup")).await.len(), 2);
}

#[actix_web::test]
async fn a_plain_read_of_a_deleted_deployment_points_its_readers_to_the_kept_logs() {
    let server = keeping(vec![kept("blog/web", "blog-web-0.g1", "old")]).await;
    for (scopes, has_hint) in [("read", true), ("deploy:shop", false)] {
        let fault = server.with_token(scopes).send(logs("blog", false).encode()).await.unwrap_err();
        assert_eq!(fault.detail("hint").is_some_and(|hint| hint.contains("--since")), has_hint);
    }
}

#[actix_web::test]
async fn the_logs_of_a_deleted_deployment_are_erased_by_those_who_could_delete_it() {
    let server = keeping(vec![kept("blog/web", "blog-web-0.g1", "old")]).await;
    let delete = |name: &str| DeleteDeployment {
        name: name.into(),
        query: DeleteQuery { volumes: true, purge: false },
    };
    let fault = server.call(delete("shp")).await.unwrap_err();
    assert_eq!((fault.code, fault.detail("suggestion")), (ErrorCode::DeploymentNotFound, None));
    server.with_token("read,deploy:shop").call(delete("blog")).await.unwrap_err();
    assert!(server.daemon.state().log_erasures.is_empty());
    let fault = server.call(delete("blog")).await.unwrap_err();
    assert_eq!(fault.code, ErrorCode::DeploymentNotFound);
    assert!(fault.message.contains("kept logs"), "{fault}");
    assert!(server.daemon.state().log_erasures.contains_key("blog"));
}

#[actix_web::test]
async fn an_erasure_is_recorded_for_a_node_that_is_down() {
    let server = keeping(Vec::new()).await;
    let down = Fault::new(ErrorCode::NodeUnreachable, "");
    server.daemon.logs.kept.lock().unwrap().insert("b".into(), Err(down));
    for (name, is_recorded) in [("blog".to_owned(), true), ("a".repeat(300), false)] {
        let delete = DeleteDeployment {
            name: name.clone(),
            query: DeleteQuery { volumes: true, purge: false },
        };
        server.call(delete).await.unwrap_err();
        assert_eq!(server.daemon.state().log_erasures.contains_key(name.as_str()), is_recorded);
    }
}

//! Logs and stats.

use crate::tests::Server;
use jaco_endpoints::{
    GetLogs, GetStats, LogEvent, LogPosition, LogsQuery, LogsRequest, StatsQuery, StreamLogs,
};
use jaco_fixtures as fixtures;
use jaco_model::command::Command;
use jaco_model::entity::InstanceState;
use jaco_model::{ErrorCode, WallMs};

/// A daemon with `shop-web-0.g1` running on `a`, and `shop-web-1.g1` on `b`.
async fn two_replicas() -> Server {
    let server = Server::with_shop().await;
    for (index, node) in [(0, "a"), (1, "b")] {
        let replica = format!("shop-web-{index}");
        let steps =
            [fixtures::add_replica("shop", "web", index), fixtures::place(&replica, 1, node, 1)];
        server.daemon.commit(fixtures::schedule(steps.into())).unwrap();
        let id = format!("{replica}.g1").parse().unwrap();
        let mut report = fixtures::instance_report(id, InstanceState::Running, WallMs(1));
        report.container_id = Some(replica);
        let (node, instances) = (node.into(), vec![report]);
        server.daemon.commit(Command::Report { node, instances, volumes: vec![] }).unwrap();
    }
    server
}

#[actix_web::test]
async fn a_follow_that_has_passed_until_ends_and_old_clients_get_no_new_events() {
    let server = two_replicas().await;
    let (target, follow, until) = ("shop-web-0".to_owned(), true, Some(0));
    let body = LogsRequest { targets: vec![target.clone()], follow, until, ..Default::default() };
    let mut events = server.lines(StreamLogs { body }).await;
    let positions = [("shop-web-0.g1".to_owned(), LogPosition::Tail)].into();
    assert_eq!(events.next().await, Some(LogEvent::Positions(positions)));
    assert_eq!((events.next().await, events.next().await), (Some(LogEvent::End), None));
    let query = LogsQuery { target, follow, until, ..Default::default() };
    assert_eq!(server.lines(GetLogs { query }).await.next().await, None);
}

#[actix_web::test]
async fn a_follow_needs_targets_that_can_have_lines() {
    let server = two_replicas().await;
    for (targets, code) in [
        (vec![], ErrorCode::ValidationFailed),
        (vec!["shop".into(), "shop/db".into()], ErrorCode::UnknownService),
        (vec!["shop-web-0.g9".into()], ErrorCode::NotFound),
    ] {
        let body = LogsRequest { targets, follow: true, ..Default::default() };
        assert_eq!(server.refusal(StreamLogs { body }).await, code);
    }
}

#[actix_web::test]
async fn a_failing_node_is_named_and_hides_no_other() {
    let server = two_replicas().await;
    let view = server.call(GetStats { query: StatsQuery::default() }).await.unwrap();
    assert_eq!(Vec::from_iter(view.replicas.iter().map(|row| &row.replica)), ["shop-web-0"]);
    let [fault] = &view.errors[..] else { panic!("{view:?}") };
    assert!(fault.detail("host").is_some() && fault.message.contains("engine fails"), "{fault}");
    let query = StatsQuery { target: Some("shop-web-0,shop-web-0.g1".into()) };
    let view = server.call(GetStats { query }).await.unwrap();
    assert_eq!((view.replicas.len(), view.errors.len()), (1, 0));
}

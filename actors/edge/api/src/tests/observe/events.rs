//! Listing, following and resuming events.

use crate::tests::Server;
use jaco_endpoints::{EventPage, EventsQuery, ListEvents};
use jaco_model::command::{Command, IncidentChange, NodeAction, Step};
use jaco_model::view::{Problem, ProblemKind};
use jaco_model::{ErrorCode, WallMs};
use jaco_state::State;

fn after(position: &str) -> ListEvents {
    ListEvents { query: EventsQuery { after: Some(position.into()), ..Default::default() } }
}

fn scale(server: &Server, replicas: u32) {
    let services = [("web".into(), replicas)].into();
    server.daemon.commit(Command::Scale { deployment: "shop".into(), services }).unwrap();
}

fn actions(page: &EventPage) -> Vec<&str> {
    page.events.iter().map(|event| event.to.as_str()).collect()
}

#[actix_web::test]
async fn a_stream_continues_after_its_position_without_a_repeat() {
    let server = Server::with_shop().await;
    let query = EventsQuery { follow: true, target: Some("shop".into()), ..Default::default() };
    let mut pages = server.lines(ListEvents { query }).await;
    let first = pages.next().await.unwrap();
    assert_eq!(actions(&first), ["applied"]);
    scale(&server, 2);
    let second = pages.next().await.unwrap();
    assert_eq!(actions(&second), ["scaled"]);

    assert_eq!(server.call(after(&first.position)).await.unwrap(), second);
    assert_eq!(server.call(after(&second.events[0].id)).await.unwrap().events, []);
}

#[actix_web::test]
async fn events_that_are_no_longer_kept_are_a_gap() {
    let server = Server::with_shop().await;
    let since = |since| ListEvents { query: EventsQuery { since, ..Default::default() } };
    let start = server.call(since(Some(0))).await.unwrap();
    assert_eq!(start.gap, None);
    let mut pages = {
        let query = EventsQuery { follow: true, ..after(&start.position).query };
        server.lines(ListEvents { query }).await
    };
    assert_eq!(pages.next().await.unwrap().gap, None);

    // Each step is an event, because its reason differs from the one before.
    let codes = [ErrorCode::Unschedulable, ErrorCode::NodeLost].into_iter().cycle();
    let steps = codes.take(2 * State::EVENTS_KEPT).map(|code| Step::Explain {
        replica: "shop-web-0".into(),
        waiting: Some(jaco_model::Fault::new(code, "")),
    });
    let steps = std::iter::once(jaco_fixtures::add_replica("shop", "web", 0)).chain(steps);
    server.daemon.commit(jaco_fixtures::schedule(steps.collect())).unwrap();

    let resumed = server.call(after(&start.position)).await.unwrap();
    for page in
        [&resumed, &pages.next().await.unwrap(), &server.call(since(Some(0))).await.unwrap()]
    {
        assert_eq!(page.gap.as_ref().map(|gap| gap.code), Some(ErrorCode::ResyncRequired));
        assert!(page.events.len() < 2 * State::EVENTS_KEPT);
    }
    let (older, latest) = resumed.events.split_at(resumed.events.len() - State::EVENTS_KEPT);
    assert_eq!(server.call(after(&latest[0].id)).await.unwrap().gap, None);
    // This event is kept, but some after it are not.
    assert!(server.call(after(&older[0].id)).await.unwrap().gap.is_some());
    let all = server.call(since(Some(0))).await.unwrap();
    let warning = all.gap.unwrap().message;
    assert!(warning.ends_with(&format!("none from before {}", all.events[0].ts)), "{warning}");
    let afterwards = server.daemon.state().cluster_time().0 + 1;
    assert_eq!(server.call(since(Some(afterwards))).await.unwrap().gap, None);
    assert_eq!(server.call(since(None)).await.unwrap().gap, None);
}

#[actix_web::test]
async fn a_confined_token_sees_no_node_and_a_deleted_deployment_keeps_its_events() {
    let server = Server::with_shop().await;
    let purge = jaco_fixtures::schedule(vec![Step::Purge { deployment: "shop".into() }]);
    let cordon = Command::ManageNode { node: "a".into(), action: NodeAction::Cordon };
    for command in
        [cordon, Command::Delete { deployment: "shop".into(), volumes: false, purge: false }, purge]
    {
        server.daemon.commit(command).unwrap();
    }
    let list = async |caller: &Server, target: Option<&str>, kinds: Option<&str>| {
        let (target, kinds) = (target.map(Into::into), kinds.map(Into::into));
        let query = EventsQuery { target, kinds, ..Default::default() };
        actions(&caller.call(ListEvents { query }).await.unwrap()).join(" ")
    };
    assert_eq!(list(&server, Some("shop"), None).await, "applied deleting deleted");
    assert!(list(&server, None, Some("node,rollout")).await.ends_with("cordoned"));
    let token = server.with_token("deploy:shop");
    assert_eq!(list(&token, None, None).await, "applied deleting deleted");
}

/// Opens an incident whose problem has begun at `since`.
fn open_alert(server: &Server, subject: &str, deployment: Option<&str>, since: u64) {
    let problem = Problem {
        kind: ProblemKind::ServiceDown,
        subject: subject.to_owned(),
        deployment: deployment.map(str::to_owned),
        summary: "blog/auth is gone".to_owned(),
        hint: None,
        command: String::new(),
    };
    let open = IncidentChange::Open { problem, since: WallMs(since), causes: Vec::new() };
    server.daemon.commit(Command::ChangeIncidents { changes: vec![open] }).unwrap();
}

#[actix_web::test]
async fn a_range_selects_events_by_their_time_and_includes_both_ends() {
    let server = Server::with_shop().await;
    for (subject, since) in [("c", 7_000), ("a", 4_999), ("b", 6_999), ("d", 5_000)] {
        open_alert(&server, subject, None, since);
    }
    let query = EventsQuery { since: Some(5_000), until: Some(6_000), ..Default::default() };
    let page = server.call(ListEvents { query }).await.unwrap();
    let times = Vec::from_iter(page.events.iter().map(|event| event.ts.as_str()));
    assert_eq!(times, ["1970-01-01T00:00:06Z", "1970-01-01T00:00:05Z"]);
}

#[actix_web::test]
async fn a_confined_token_sees_the_events_of_its_own_alerts_without_their_causes() {
    let server = Server::with_shop().await;
    for (subject, deployment) in [("shop/web", Some("shop")), ("blog", Some("blog")), ("a", None)] {
        open_alert(&server, subject, deployment, 0);
    }
    let messages = async |caller: &Server| {
        let query = EventsQuery { kinds: Some("alert".into()), ..Default::default() };
        let page = caller.call(ListEvents { query }).await.unwrap();
        Vec::from_iter(page.events.into_iter().map(|event| event.message))
    };
    let reader = server.with_token("read");
    assert_eq!(messages(&reader).await, ["service_down began: blog/auth is gone"; 3]);
    assert_eq!(messages(&server.with_token("deploy:shop")).await, ["service_down began"]);
}

#[actix_web::test]
async fn a_query_that_cannot_match_is_refused() {
    let server = Server::with_shop().await;
    let none = EventsQuery::default;
    for (query, code) in [
        (EventsQuery { kinds: Some("replicas".into()), ..none() }, ErrorCode::Usage),
        (EventsQuery { target: Some("shp".into()), ..none() }, ErrorCode::DeploymentNotFound),
        (EventsQuery { target: Some("shop/wbe".into()), ..none() }, ErrorCode::UnknownService),
        (EventsQuery { since: Some(2_000), until: Some(1_000), ..none() }, ErrorCode::Usage),
        (after("17").query, ErrorCode::Usage),
        (after("9-9999-0").query, ErrorCode::NotFound),
    ] {
        assert_eq!(server.refusal(ListEvents { query: query.clone() }).await, code, "{query:?}");
    }
}

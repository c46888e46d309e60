//! Listing, following and resuming events.

use crate::tests::Server;
use jaco_endpoints::{EventPage, EventsQuery, ListEvents};
use jaco_model::ErrorCode;
use jaco_model::command::{Command, NodeAction, Step};
use jaco_model::entity::ClusterMeta;
use jaco_state::State;
use std::sync::Arc;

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
    let steps = codes.take(State::EVENTS_KEPT).map(|code| Step::Explain {
        replica: "shop-web-0".into(),
        waiting: Some(jaco_model::Fault::new(code, "")),
    });
    let steps = std::iter::once(jaco_fixtures::add_replica("shop", "web", 0)).chain(steps);
    server.daemon.commit(jaco_fixtures::schedule(steps.collect())).unwrap();

    let resumed = server.call(after(&start.position)).await.unwrap();
    for page in
        [&resumed, &pages.next().await.unwrap(), &server.call(since(Some(0))).await.unwrap()]
    {
        let gap = page.gap.as_ref().map(|gap| gap.code);
        assert_eq!((gap, page.events.len()), (Some(ErrorCode::ResyncRequired), State::EVENTS_KEPT));
    }
    assert_eq!(server.call(after(&resumed.events[0].id)).await.unwrap().gap, None);
    assert_eq!(server.call(since(None)).await.unwrap().gap, None);
}

#[actix_web::test]
async fn a_confined_token_sees_no_node_and_a_deleted_deployment_keeps_its_events() {
    let server = Server::with_shop().await;
    let purge = jaco_fixtures::schedule(vec![Step::Purge { deployment: "shop".into() }]);
    let cordon = Command::ManageNode { node: "a".into(), action: NodeAction::Cordon };
    for command in [cordon, Command::Delete { deployment: "shop".into(), volumes: false }, purge] {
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

#[actix_web::test]
async fn a_query_that_cannot_match_is_refused() {
    let server = Server::with_shop().await;
    let none = EventsQuery::default;
    for (query, code) in [
        (EventsQuery { kinds: Some("replicas".into()), ..none() }, ErrorCode::Usage),
        (EventsQuery { target: Some("shp".into()), ..none() }, ErrorCode::DeploymentNotFound),
        (EventsQuery { target: Some("shop/wbe".into()), ..none() }, ErrorCode::UnknownService),
        (after("17").query, ErrorCode::Usage),
        (after("9-9999-0").query, ErrorCode::NotFound),
    ] {
        assert_eq!(server.refusal(ListEvents { query: query.clone() }).await, code, "{query:?}");
    }
    server.daemon.change(|state| {
        let cluster = state.cluster.as_deref().unwrap().clone();
        state.cluster = Some(Arc::new(ClusterMeta { feature_level: 5, ..cluster }));
    });
    assert_eq!(server.refusal(ListEvents { query: none() }).await, ErrorCode::VersionSkew);
}

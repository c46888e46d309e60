//! Drains that take the data along, and the refusals of those that do not.

use super::moves::{GB, change_node, cluster, decide, set_room, set_size, start_with_volume};
use crate::tests::Server;
use crate::tests::jobs::runs;
use jaco_endpoints::view::*;
use jaco_endpoints::*;
use jaco_model::command::Step;
use jaco_model::entity::InstanceState;
use jaco_model::{ErrorCode, Fault};

const SHOP: &str = "
services:
  db: {image: db, volumes: ['db:/data'], deploy: {resources: {reservations: {memory: 600M}}}}
  files: {image: files, volumes: ['files:/data'], deploy: {resources: {reservations: {memory: 600M}}}}
volumes: {db: {}, files: {}}
";

/// Returns a [`cluster`] whose node `a` runs `db` with 1 GB and `files` with 2 GB.
async fn shop() -> Server {
    let server = cluster(SHOP).await;
    for node in ["a", "b", "c"] {
        set_memory(&server, node, 8 * GB);
    }
    for (service, size) in [("db", GB), ("files", 2 * GB)] {
        start_with_volume(&server, service);
        set_size(&server, &format!("shop/{service}"), Ok(size));
    }
    server
}

fn set_memory(server: &Server, node: &str, bytes: u64) {
    change_node(server, node, |node| node.facts.capacity.memory = bytes);
}

fn with_data() -> DrainNodeRequest {
    DrainNodeRequest { with_data: true, ..DrainNodeRequest::default() }
}

fn drain(body: DrainNodeRequest) -> DrainNode {
    DrainNode { name: "a".into(), body }
}

/// Returns the new nodes that a preview chooses for `db` and `files`.
async fn chosen_nodes(server: &Server) -> Vec<String> {
    let before = server.daemon.state();
    let plan = server.call(PlanDrain { name: "a".into(), body: with_data() }).await;
    assert_eq!(server.daemon.state(), before);
    plan.expect("a plan").moves.into_iter().map(|planned| planned.to).collect()
}

fn groups(node: &NodeView) -> Vec<&str> {
    node.moves.iter().map(|operation| operation.group.as_str()).collect()
}

#[actix_web::test]
async fn a_drain_starts_a_move_for_each_group_and_waits_for_them() {
    let server = shop().await;
    let body = DrainNodeRequest { max_downtime_ms: Some(90_000), ..with_data() };
    let node = server.call(drain(body)).await.unwrap();
    assert_eq!(groups(&node), ["shop/db", "shop/files"]);
    assert!(node.conditions.contains(&NodeCondition::Draining));
    let second = node.moves[1].moving.clone().unwrap();
    assert_eq!(second.max_downtime_ms, 90_000);
    assert_eq!(second.waiting_for.as_deref(), Some("an earlier move from a"));
    let cancels = Vec::from_iter(node.remaining.iter().filter_map(|view| view.cancel.as_deref()));
    assert_eq!(cancels, ["jaco move shop/db --cancel", "jaco move shop/files --cancel"]);

    assert_eq!(server.call(drain(with_data())).await.unwrap().moves, node.moves);
}

#[actix_web::test]
async fn a_drain_that_is_repeated_starts_only_the_moves_that_have_failed() {
    let server = shop().await;
    let first = server.call(drain(with_data())).await.unwrap().moves;
    let body = GroupRequest { service: "db".into(), replica: None };
    server.call(CancelMove { name: "shop".into(), body }).await.unwrap();

    let node = server.call(drain(with_data())).await.unwrap();
    assert_eq!(groups(&node), ["shop/files", "shop/db"]);
    assert_eq!(node.moves[0].id, first[1].id);
}

#[actix_web::test]
async fn a_retry_gets_the_moves_of_its_first_attempt_even_if_they_have_ended() {
    let mut server = shop().await;
    server.key = Some("000102030405060708090a0b0c0d0e0f");
    let first = server.call(drain(with_data())).await.unwrap().moves;
    let body = GroupRequest { service: "db".into(), replica: None };
    let other = server.with_caller(server.caller.clone());
    other.call(CancelMove { name: "shop".into(), body }).await.unwrap();

    let again = server.call(drain(with_data())).await.unwrap().moves;
    assert_eq!(again.len(), 2);
    assert_eq!((again[0].id, again[0].phase.clone()), (first[0].id, OperationPhase::Failed));
}

#[actix_web::test]
async fn the_data_of_a_stopped_service_moves_too() {
    let server = shop().await;
    let body = SwitchRequest { services: vec!["files".into()] };
    server.call(StopServices { name: "shop".into(), body }).await.unwrap();
    decide(&server, vec![Step::Retire { instance: "shop-files-0.g1".parse().unwrap() }]);
    runs::report(&server, "shop-files-0.g1", InstanceState::Stopped, Some(0));

    let node = server.call(drain(with_data())).await.unwrap();
    assert_eq!(groups(&node), ["shop/db", "shop/files"]);
    assert_eq!(node.moves[1].moving.as_ref().unwrap().services, [""; 0]);
}

#[actix_web::test]
async fn the_room_of_all_groups_counts_together_and_the_largest_chooses_first() {
    let server = shop().await;
    assert_eq!(chosen_nodes(&server).await, ["c", "c"]);
    set_room(&server, "b", 2 * GB);
    set_room(&server, "c", 2 * GB + 1);
    assert_eq!(chosen_nodes(&server).await, ["b", "c"]);

    server.call(CordonNode { name: "b".into() }).await.unwrap();
    let refusal = server.call(drain(with_data())).await.unwrap_err();
    let lacking = "shop/db cannot move to c: beside the other data that moves there, 954 MiB of room \
                   is lacking for its 954 MiB";
    assert_eq!(refusal.detail("nodes").unwrap().lines().last(), Some(lacking));
}

#[actix_web::test]
async fn the_reservations_of_all_groups_count_together() {
    let server = shop().await;
    set_memory(&server, "c", GB);
    assert_eq!(chosen_nodes(&server).await, ["b", "c"]);
}

#[actix_web::test]
async fn all_obstacles_are_named_at_once_and_force_leaves_only_their_data() {
    let server = shop().await;
    set_size(&server, "shop/db", Err(Fault::new(ErrorCode::InUse, "another container writes")));
    set_size(&server, "shop/files", Ok(50 * GB));
    let before = server.daemon.state();
    let errors = server.send_for_errors(drain(with_data()).encode()).await.unwrap_err().errors;
    assert_eq!(
        Vec::from_iter(errors.iter().map(ToString::to_string)),
        [
            "in_use: shop/db cannot move: another container writes",
            "no_space: no other node can take shop/files"
        ]
    );
    assert!(errors[1].detail("next").unwrap().contains("--force"));
    assert_eq!(server.daemon.state(), before);

    set_size(&server, "shop/files", Ok(GB));
    let node = server.call(drain(DrainNodeRequest { force: true, ..with_data() })).await.unwrap();
    assert_eq!(groups(&node), ["shop/files"]);
    assert_eq!(
        node.warnings[0].message,
        "shop/db cannot move: another container writes; its services stop until you run \
         `jaco node uncordon a`"
    );
}

#[actix_web::test]
async fn a_drain_or_removal_without_the_data_names_it_with_its_sizes() {
    let server = shop().await;
    set_size(&server, "shop/files", Err(Fault::new(ErrorCode::NodeUnreachable, "a is busy")));
    let preview = PlanDrain { name: "a".into(), body: DrainNodeRequest::default() };
    let removal = RemoveNode { name: "a".into(), body: RemoveNodeRequest::default() };
    for request in [drain(DrainNodeRequest::default()).encode(), preview.encode(), removal.encode()]
    {
        let refusal = server.send(request).await.unwrap_err();
        assert_eq!(refusal.detail("data"), Some("shop/db (954 MiB)\nshop/files (size unknown)"));
        assert!(refusal.detail("hint").unwrap().contains("jaco node drain a --with-data"));
    }
}

#[actix_web::test]
async fn the_options_of_moves_need_with_data() {
    let body = DrainNodeRequest { discard_writes: true, ..DrainNodeRequest::default() };
    assert_eq!(shop().await.refusal(drain(body)).await, ErrorCode::ValidationFailed);
}

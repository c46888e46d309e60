//! The entry, as `cluster set`, `cluster status`, the addresses and a drain show it.

use crate::server::backend::Membership;
use crate::tests::Server;
use crate::tests::jobs::runs::shop;
use jaco_endpoints::view::{
    ChangeSettingsRequest, DocumentsRequest, DrainNodeRequest, EntryState, EntryView, PlanRequest,
};
use jaco_endpoints::{ChangeSettings, DrainNode, GetCluster, GetStatus, Plan, StatusQuery};
use jaco_model::command::Command;
use jaco_model::entity::{AddressReport, AddressStatus, EntryHost, EntryReport, LinkAddress};
use jaco_model::{ErrorCode, Fault};
use jaco_queries::plan_entry;
use std::sync::Arc;

const SHOP: &str = "
services:
  web:
    image: web
    ports: ['8080:80', '127.0.0.1:81:81', {target: 25, published: 25, mode: host}]
";

/// Returns the voter `a` in 192.0.2.0/24, and `b`, which does not vote, with this address.
async fn pair(address_of_b: &str) -> Server {
    let server = shop(SHOP).await;
    server.daemon.change(|state| Arc::make_mut(state.nodes.get_mut("b").unwrap()).voter = false);
    for (node, address) in [("a", "192.0.2.1/24"), ("b", address_of_b)] {
        let link = LinkAddress { interface: "eth0".to_owned(), address: address.parse().unwrap() };
        let dns_providers = [("aws".to_owned(), true), ("knot".to_owned(), true)].into();
        let host = EntryHost { links: vec![link], dns_providers, ..EntryHost::default() };
        server.daemon.entry_hosts.lock().unwrap().insert(node.into(), host);
    }
    server
}

async fn set(server: &Server, key: &str, value: &str) -> Result<(), Fault> {
    let set = [(key.to_owned(), value.to_owned())].into();
    let body = ChangeSettingsRequest { set, ..ChangeSettingsRequest::default() };
    server.call(ChangeSettings { body }).await.map(drop)
}

async fn entry(server: &Server) -> Option<EntryView> {
    server.call(GetCluster {}).await.unwrap().entry
}

fn report(server: &Server, node: &str, status: Option<AddressStatus>) {
    let host = server.daemon.entry_hosts.lock().unwrap()[node].clone();
    let address = server.daemon.state().entry_settings().unwrap().address.unwrap();
    let address = status.map(|status| AddressReport { address, status });
    let report =
        EntryReport { host, has_proxy: true, serves_http: true, address, ..EntryReport::default() };
    let command = Command::ReportEntry { node: node.into(), report: Box::new(report) };
    server.daemon.commit(command).unwrap();
}

/// Sets the address, and lets the nodes report and the leader choose a holder.
async fn choose_holder(server: &Server) {
    set(server, "entry.address", "192.0.2.50").await.unwrap();
    report(server, "a", None);
    report(server, "b", None);
    let state = server.daemon.state();
    let change = Box::new(plan_entry(&state, state.cluster_time()).change.unwrap());
    server.daemon.commit(Command::ChangeEntry { change }).unwrap();
}

fn held() -> AddressStatus {
    AddressStatus::Held { interface: "eth0".to_owned() }
}

#[actix_web::test]
async fn a_setting_that_the_hosts_cannot_provide_is_refused_with_the_choices() {
    let server = pair("198.51.100.2/24").await;
    for (key, value, part) in [
        ("entry.address", "203.0.113.50", "a has 192.0.2.0/24; b has 198.51.100.0/24"),
        ("entry.address", "198.51.100.2", "is an address of b"),
        ("entry.address", "192.0.2.50/24", "without a prefix length"),
        ("entry.nodes", "c", "the nodes are a and b"),
        ("entry.names", "example.com", "no node has a public address"),
    ] {
        let fault = set(&server, key, value).await.unwrap_err();
        assert_eq!(fault.code, ErrorCode::ValidationFailed, "{fault}");
        assert!(fault.message.contains(part), "{fault}");
    }
    assert_eq!(entry(&server).await, None);

    set(&server, "entry.address", "192.0.2.50").await.unwrap();
    let fault = set(&server, "entry.names", "example.com").await.unwrap_err();
    assert_eq!(fault.detail("hint"), Some("set entry.dns to aws or knot"));
    set(&server, "entry.dns", "knot").await.unwrap();
    set(&server, "entry.names", "example.com").await.unwrap();
}

#[actix_web::test]
async fn a_silent_node_blocks_no_change_and_is_named_in_a_refusal() {
    let server = pair("198.51.100.2/24").await;
    server.daemon.entry_hosts.lock().unwrap().remove("b");
    let fault = set(&server, "entry.address", "198.51.100.50").await.unwrap_err();
    assert_eq!(fault.detail("unanswered"), Some("b"));
    set(&server, "entry.address", "192.0.2.50").await.unwrap();

    server.daemon.entry_hosts.lock().unwrap().clear();
    set(&server, "rebalance", "off").await.unwrap();
    set(&server, "entry.address", "").await.unwrap();
    assert_eq!(entry(&server).await, None);
}

#[actix_web::test]
async fn the_address_is_shown_for_ports_only_once_its_holder_has_it() {
    let server = pair("192.0.2.2/24").await;
    let ports =
        async || server.call(GetStatus { query: StatusQuery::default() }).await.unwrap().entry;
    choose_holder(&server).await;
    let view = entry(&server).await.unwrap();
    assert_eq!((view.state, view.host.as_deref()), (EntryState::Pending, Some("b")));

    let mac = "02:00:00:00:00:99".to_owned();
    report(&server, "b", Some(AddressStatus::Conflict { address: [192, 0, 2, 50].into(), mac }));
    let view = entry(&server).await.unwrap();
    assert_eq!(
        (view.state, view.error.unwrap().code),
        (EntryState::Down, ErrorCode::EntryConflict)
    );
    assert_eq!(ports().await, None);

    report(&server, "b", Some(held()));
    let view = entry(&server).await.unwrap();
    assert_eq!((view.state, view.interface.as_deref()), (EntryState::Ready, Some("eth0")));
    assert_eq!(view.warning, None);
    let ports = ports().await.unwrap();
    assert_eq!((ports.address.as_str(), ports.host.as_str()), ("192.0.2.50", "b"));
    assert_eq!(ports.ports, ["8080->80/tcp"]);
}

#[actix_web::test]
async fn a_node_without_a_leader_names_only_the_last_known_holder() {
    let server = pair("192.0.2.2/24").await;
    choose_holder(&server).await;
    report(&server, "b", Some(held()));
    server.daemon.set_membership(Membership::Member { node: "b".into(), leader: None });
    let warning = entry(&server).await.unwrap().warning.unwrap();
    let expected = "b is only the last known holder; the entry may have moved";
    assert!(warning.starts_with(expected), "{warning}");
}

#[actix_web::test]
async fn the_only_voter_as_the_only_holder_gets_a_warning_and_holds_up_its_drain() {
    let server = pair("198.51.100.2/24").await;
    choose_holder(&server).await;
    report(&server, "a", Some(held()));
    let warning = entry(&server).await.unwrap().warning.unwrap();
    assert!(warning.contains("if a is lost") && warning.contains("b has no link"), "{warning}");

    let drain = DrainNode { name: "a".into(), body: DrainNodeRequest::default() };
    let left = server.call(drain).await.unwrap().remaining.pop().unwrap();
    assert_eq!(left.description, "the entry");
    assert_eq!(left.obstacle.as_deref(), Some("no other node can hold it"));
}

#[actix_web::test]
async fn a_working_address_is_not_given_up_for_a_taken_one() {
    let server = pair("192.0.2.2/24").await;
    // Without a working address, there is nothing to lose.
    set(&server, "entry.address", "192.0.2.99").await.unwrap();
    choose_holder(&server).await;
    report(&server, "b", Some(held()));
    let fault = set(&server, "entry.address", "192.0.2.99").await.unwrap_err();
    assert_eq!(fault.code, ErrorCode::EntryConflict);
    assert_eq!(fault.detail("mac"), Some("02:00:00:00:00:99"));
    assert_eq!(entry(&server).await.unwrap().addresses, ["192.0.2.50"]);
    set(&server, "entry.address", "192.0.2.51").await.unwrap();
}

#[actix_web::test]
async fn a_list_of_only_drained_nodes_is_refused() {
    let server = pair("192.0.2.2/24").await;
    choose_holder(&server).await;
    server.call(DrainNode { name: "a".into(), body: DrainNodeRequest::default() }).await.unwrap();
    let fault = set(&server, "entry.nodes", "a").await.unwrap_err();
    assert!(fault.message.ends_with("drained: a"), "{fault}");
    set(&server, "entry.nodes", "a,b").await.unwrap();
}

#[actix_web::test]
async fn a_token_for_one_deployment_does_not_see_the_output_of_the_command() {
    let server = pair("192.0.2.2/24").await;
    choose_holder(&server).await;
    report(&server, "b", Some(AddressStatus::Failed { cause: "bad token hunter2".to_owned() }));
    for (scope, is_shown) in [("read", true), ("deploy:shop", false)] {
        let error = entry(&server.with_token(scope)).await.unwrap().error.unwrap();
        assert_eq!(error.message.contains("hunter2"), is_shown, "{scope}");
    }
}

async fn planned_without(server: &Server, absent: &[&str]) -> Option<(bool, String)> {
    let documents =
        DocumentsRequest { name: "shop".into(), compose: SHOP.into(), ..Default::default() };
    let without_nodes = Vec::from_iter(absent.iter().map(ToString::to_string));
    let body = PlanRequest { documents, without_nodes, ..PlanRequest::default() };
    let planned = server.call(Plan { body }).await.unwrap().entry?;
    Some((planned.survives, planned.message))
}

#[actix_web::test]
async fn a_plan_without_a_node_says_where_the_entry_would_be() {
    let server = pair("192.0.2.2/24").await;
    assert_eq!(planned_without(&server, &["b"]).await, None);
    choose_holder(&server).await;
    assert_eq!(planned_without(&server, &[]).await, None);
    for (absent, phrase) in [("a", "would stay on b"), ("b", "would move to a")] {
        let expected = (true, format!("192.0.2.50 {phrase}"));
        assert_eq!(planned_without(&server, &[absent]).await, Some(expected));
    }
}

#[actix_web::test]
async fn a_plan_moves_the_entry_only_with_a_candidate_and_a_majority() {
    let server = pair("192.0.2.2/24").await;
    choose_holder(&server).await;
    set(&server, "entry.nodes", "b").await.unwrap();
    let (survives, message) = planned_without(&server, &["b"]).await.unwrap();
    assert!(!survives && message.ends_with("(a is not in entry.nodes; b is down)"), "{message}");

    set(&server, "entry.nodes", "a,b").await.unwrap();
    server.daemon.change(|state| Arc::make_mut(state.nodes.get_mut("b").unwrap()).voter = true);
    let (survives, message) = planned_without(&server, &["b"]).await.unwrap();
    assert!(!survives && message.ends_with("no majority"), "{message}");
}

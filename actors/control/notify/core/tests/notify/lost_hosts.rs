//! The messages about a lost host, to a chat and to a plain webhook.

use crate::cluster::Cluster;
use jaco_fixtures::data::directory_copy;
use jaco_model::entity::Role;
use jaco_model::level;
use jaco_model::view::ProblemKind;
use std::sync::Arc;

/// Returns a cluster whose `shop/web` serves on `n0`, after the commands of `script`.
fn after(script: &str) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.run(&format!("level {}", level::NEWEST));
    let start = "channels chat webhook, leader n1, deploy, web serves, wait 60";
    start.split(", ").chain(script.split(", ")).for_each(|line| cluster.run(line));
    cluster
}

/// Returns the kinds that a channel has got, with `+` for a beginning and `-` for an end.
pub(crate) fn received(cluster: &Cluster, channel: &str) -> String {
    let own = cluster.accepted.iter().filter(|(name, _)| name == channel);
    let words = own.map(|(_, alert)| {
        format!("{}{}", if alert.ended.is_some() { '-' } else { '+' }, alert.kind.as_str())
    });
    Vec::from_iter(words).join(" ")
}

#[test]
fn a_chat_gets_one_message_even_if_the_leader_changes() {
    let cluster = after("down n0, wait 30, leader n2, wait 20, up n0, wait 600");
    assert_eq!(received(&cluster, "chat"), "+node_lost -node_lost");
    assert_eq!(received(&cluster, "webhook"), "+node_lost +service_down -node_lost -service_down");
    assert!(cluster.accepted[0].1.forecast.as_ref().unwrap().starts_with("Nothing is needed"));
    assert!(cluster.state.incidents.is_empty());
}

#[test]
fn a_forecast_that_fails_is_corrected_once() {
    let cluster = after("down n0, wait 600, leader n2, wait 3600");
    assert_eq!(received(&cluster, "chat"), "+node_lost +recovery_late");
}

#[test]
fn a_problem_that_outlasts_the_loss_is_sent_after_all() {
    let cluster = after("down n0, wait 30, up n0, web exits, wait 400");
    assert_eq!(received(&cluster, "chat"), "+node_lost -node_lost +service_down");
}

#[test]
fn a_lost_host_hides_no_other_problem() {
    let cluster = after("down n2, wait 30, web exits, wait 30");
    assert_eq!(received(&cluster, "chat"), "+node_lost +service_down");
}

#[test]
fn the_messages_after_the_return_of_a_host_lead_to_its_diverged_writes() {
    let mut cluster = after("down n2, wait 30");
    let copy = directory_copy(&"n2".into(), "/srv/data", 0, Role::Diverged);
    cluster.state.volume_copies.insert(copy.key.clone(), Arc::new(copy));
    for line in ["down n2", "wait 60", "up n2", "wait 400"] {
        cluster.run(line);
    }
    let last = |kind: ProblemKind| {
        let mut sent = cluster.accepted.iter();
        &sent.rfind(|(name, alert)| name == "chat" && alert.kind == kind).unwrap().1
    };
    assert_eq!(received(&cluster, "chat"), "+node_lost -node_lost +data_diverged");
    assert!(last(ProblemKind::NodeLost).summary.contains("diverged data"));
    let hint = last(ProblemKind::DataDiverged).hint.as_ref().unwrap();
    assert!(hint.starts_with("save what you need"), "{hint}");
}

#[test]
fn a_beginning_that_is_sent_after_the_end_has_no_advice() {
    let cluster = after("reject chat, down n0, wait 30, up n0, wait 60, accept chat, wait 600");
    let (_, alert) = cluster.accepted.iter().find(|(name, _)| name == "chat").unwrap();
    assert_eq!((alert.ended, &alert.hint, &alert.forecast), (None, &None, &None));
}

//! The messages about a lost host, to a chat and to a plain webhook.

use crate::cluster::Cluster;
use jaco_model::level;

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

//! Judges whether an alert is sent, whichever node is the leader.

use super::Channels;
use jaco_endpoints::view::Advice;
use jaco_endpoints::view::AdviceTopic::Alerts;
use jaco_model::NodeId;
use jaco_model::prose::list;
use jaco_queries::cluster_channels;
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn advise(state: &State, answers: &BTreeMap<NodeId, Channels>) -> Vec<Advice> {
    if state.is_partial() {
        return vec![Advice::not_checked(Alerts, "This token may not see the alert channels.")];
    }
    let mut by_host = BTreeMap::new();
    let mut silent = Vec::new();
    for node in state.nodes.values() {
        match answers.get(&node.id) {
            Some(channels) => _ = by_host.insert(node.name.to_string(), channels),
            None => silent.push(node.name.to_string()),
        }
    }
    silent.sort();
    let all = by_host.values().flat_map(|channels| channels.usable.union(&channels.unreadable));
    let names: BTreeSet<String> = all.cloned().collect();

    let mut advice = Vec::new();
    if names.is_empty() && !by_host.is_empty() {
        advice.push(no_channel());
    }
    for name in &names {
        if cluster_channels(state).any(|(shared, _)| shared == name) {
            advice.extend(unopened_channel(name, &by_host));
            continue;
        }
        advice.extend(lacking_channel(name, &by_host));
        advice.extend(unreadable_channel(name, &by_host));
    }
    if !silent.is_empty() {
        advice.push(no_answer(&silent));
    }
    if advice.is_empty() {
        let names = list(names);
        advice
            .push(Advice::fine(Alerts, format!("Every node is set up to send alerts to {names}.")));
    }
    advice
}

fn no_channel() -> Advice {
    let message = "There is no alert channel, so nobody is told when something fails.";
    let command = "jaco cluster set 'notify.ops={type: slack, url_file: slack.url}'";
    let instruction = "Add a channel (slack, discord, ntfy, webhook or email)";
    let advice = Advice::to_do(Alerts, message);
    with_test_step(advice.step(instruction, [command]))
}

fn lacking_channel(name: &str, by_host: &BTreeMap<String, &Channels>) -> Option<Advice> {
    let lacks = |channels: &Channels| {
        !channels.usable.contains(name) && !channels.unreadable.contains(name)
    };
    let hosts = hosts_where(by_host, lacks)?;
    let message = format!(
        "The alert channel {name} is missing on {hosts}. Only the leader sends alerts, and any node \
         can become the leader."
    );
    let instruction = "On a node that has it, make that node's settings those of the cluster";
    let command = "sudo jaco cluster set -f /etc/jaco/jacod.yaml";
    let advice = Advice::to_do(Alerts, message);
    Some(with_test_step(advice.step(instruction, [command])))
}

fn unopened_channel(name: &str, by_host: &BTreeMap<String, &Channels>) -> Option<Advice> {
    let hosts = hosts_where(by_host, |channels| channels.unreadable.contains(name))?;
    let message = format!("The cluster's alert channel {name} cannot be opened on {hosts}.");
    let advice = Advice::to_do(Alerts, message).step("Read the cause there", ["jaco cluster get"]);
    Some(with_test_step(advice))
}

fn unreadable_channel(name: &str, by_host: &BTreeMap<String, &Channels>) -> Option<Advice> {
    let hosts = hosts_where(by_host, |channels| channels.unreadable.contains(name))?;
    let message = format!("A file of the alert channel {name} cannot be read on {hosts}.");
    let instruction = "Create the file there, and let the daemon read it";
    let commands = ["sudo chown root:jaco FILE", "sudo chmod 640 FILE"];
    Some(with_test_step(Advice::to_do(Alerts, message).step(instruction, commands)))
}

fn no_answer(hosts: &[String]) -> Advice {
    let message = format!(
        "The alert channels of {} are unknown, because a node that is down cannot list them.",
        list(hosts)
    );
    Advice::not_checked(Alerts, message)
}

/// Lists the hosts whose channels match, if there are any.
fn hosts_where(
    by_host: &BTreeMap<String, &Channels>,
    matches: impl Fn(&Channels) -> bool,
) -> Option<String> {
    let matching = by_host.iter().filter(|(_, channels)| matches(channels));
    let hosts = Vec::from_iter(matching.map(|(host, _)| host.clone()));
    if hosts.is_empty() { None } else { Some(list(&hosts)) }
}

fn with_test_step(advice: Advice) -> Advice {
    advice.step("Send a test message", ["jaco notify test"])
}

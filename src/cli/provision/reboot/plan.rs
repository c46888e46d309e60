//! Decides which hosts reboot in which order, and what the user must know first. It has no I/O.

use super::Request;
use super::cluster::Cluster;
use super::mark::{self, Mark};
use crate::provision::members::{costs_majority, rank};
use jaco_endpoints::view::{ClusterView, DataGroupView, LabelNodeRequest, NodeState, Suffrage};
use jaco_model::{ErrorCode, Fault, prose};
use std::collections::BTreeSet;

/// The facts about a host that the API lacks.
#[derive(Clone, Debug, Default)]
pub(super) struct HostFacts {
    pub(super) name: String,
    pub(super) boot_id: String,
    /// `None` if its `jaco` is too old to tell.
    pub(super) wants_reboot: Option<bool>,
    pub(super) runs_this_command: bool,
    pub(super) lacks_start_at_boot: bool,
    pub(super) needs_passphrase: bool,
}

/// The reboots of one run.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// The expected order. Each turn chooses again, by [`take_next`].
    pub(super) order: Vec<String>,
    pub(super) skipped: Vec<String>,
    /// The requests that mark the hosts, and then those that confirm the marks.
    pub(super) label_requests: Vec<(String, LabelNodeRequest)>,
    /// True if an earlier run has left some of the hosts.
    pub(super) is_repeat: bool,
    /// The sentences of the question. Without any, nothing is asked.
    pub(super) warnings: Vec<String>,
    pub(super) costs_majority: bool,
}

impl Plan {
    pub(super) fn new(
        cluster: &Cluster,
        groups: &[DataGroupView],
        hosts: &[&HostFacts],
        request: &Request,
    ) -> Result<Plan, Fault> {
        let nodes = hosts.iter().filter_map(|host| cluster.node(&host.name));
        let earlier = nodes.filter(|node| !mark::is_provisional(node)).find_map(Mark::of);
        let mut plan = Plan { is_repeat: earlier.is_some(), ..Plan::default() };
        // A gap that the earlier run has caused must not become an accepted one.
        let accepted = earlier.map_or_else(|| present_gaps(cluster), |mark| mark.accepted);
        let mut waiting = Vec::new();
        let mut to_reboot = Vec::new();
        let mut confirmations = Vec::new();
        for &host in hosts {
            let Some(node) = cluster.node(&host.name) else {
                let message = format!("{} is no longer a member", host.name);
                return Err(Fault::new(ErrorCode::Conflict, message));
            };
            let mark = Mark::of(node);
            if mark.is_none() && !is_wanted(host, request, plan.is_repeat)? {
                plan.skipped.push(host.name.clone());
                continue;
            }
            waiting.push(host.name.clone());
            if mark.as_ref().is_none_or(|mark| mark.boot_id == host.boot_id) {
                refuse_host(&cluster.view, host)?;
                to_reboot.push(host);
            }
            if mark.is_none() || mark::is_provisional(node) {
                confirmations.push((host.name.clone(), mark::confirming()));
            }
            if mark.is_none() {
                let boot_id = host.boot_id.clone();
                let mark = Mark { boot_id, before: None, accepted: accepted.clone() };
                plan.label_requests.push((host.name.clone(), mark.proposing(node)));
            }
        }
        plan.label_requests.extend(confirmations);
        while !waiting.is_empty() {
            plan.order.push(take_next(cluster, &mut waiting));
        }
        if !to_reboot.is_empty() {
            plan.warn_of_majority(&cluster.view, &to_reboot);
            plan.warn_of_outages(cluster, groups, &to_reboot);
            plan.warn_of_passphrases(&to_reboot);
            plan.warn_of_gaps(cluster, &accepted);
        }
        Ok(plan)
    }

    fn warn_of_majority(&mut self, view: &ClusterView, hosts: &[&HostFacts]) {
        let voters =
            Vec::from_iter(view.nodes.iter().filter(|node| node.suffrage == Suffrage::Voter));
        let is_only_voter = |name: &str| matches!(voters[..], [voter] if voter.hostname == name);
        let mut needed = Vec::from_iter(hosts.iter().map(|host| host.name.as_str()));
        needed.retain(|name| costs_majority(view, name) || is_only_voter(name));
        if view.nodes.len() > 1 && !needed.is_empty() {
            self.costs_majority = true;
            self.warnings.push(format!(
                "The cluster has no majority while {} reboots. Nothing can be deployed or fail over \
                 then, and singletons and services with an automatic standby may stop.",
                prose::alternatives(needed)
            ));
        }
    }

    fn warn_of_outages(
        &mut self,
        cluster: &Cluster,
        groups: &[DataGroupView],
        hosts: &[&HostFacts],
    ) {
        for name in hosts.iter().map(|host| host.name.as_str()) {
            let staying = cluster.staying(groups, name);
            if !cluster.can_drain(name) {
                self.warnings.push(format!(
                    "No other node can take the services of {name}, so their visitors get no answer \
                     until it is back."
                ));
            } else if !staying.is_empty() {
                self.warnings.push(format!(
                    "No standby can take over {} from {name}. Visitors who need that data get errors \
                     until the host is back.",
                    prose::list(staying)
                ));
            }
        }
        let status = &cluster.status;
        let has_ports = status.replicas.iter().any(|replica| !replica.ports.is_empty());
        let has_visitors = has_ports || !status.routes.is_empty();
        if has_visitors && cluster.view.nodes.len() > 1 && cluster.view.entry.is_none() {
            let warning = "The cluster has no entry. Unless a load balancer steers visitors away, \
                           those who connect to a host while it reboots get no answer.";
            self.warnings.push(warning.to_owned());
        }
    }

    fn warn_of_passphrases(&mut self, hosts: &[&HostFacts]) {
        let locked = hosts.iter().filter(|host| host.needs_passphrase);
        let names = Vec::from_iter(locked.map(|host| &host.name));
        if !names.is_empty() {
            let names = prose::list(names);
            self.warnings.push(format!(
                "You must enter the passphrase of an encrypted disk after the boot of {names}."
            ));
        }
    }

    fn warn_of_gaps(&mut self, cluster: &Cluster, accepted: &BTreeSet<String>) {
        let mut gaps = cluster.gaps();
        gaps.retain(|gap| gap.key.as_ref().is_some_and(|key| accepted.contains(key)));
        if !gaps.is_empty() {
            let texts = prose::list(gaps.iter().map(|gap| &gap.text));
            self.warnings.push(format!("The reboots go on although {texts}."));
        }
    }
}

fn present_gaps(cluster: &Cluster) -> BTreeSet<String> {
    cluster.gaps().into_iter().filter_map(|gap| gap.key).collect()
}

/// Decides on a host without a mark. A repeat has finished it, but it may have got updates since.
fn is_wanted(host: &HostFacts, request: &Request, is_repeat: bool) -> Result<bool, Fault> {
    match host.wants_reboot {
        _ if !request.if_needed && !is_repeat => Ok(true),
        Some(wants_reboot) => Ok(wants_reboot),
        None if is_repeat => Ok(false),
        None => {
            let message =
                format!("the jaco on {} cannot tell whether it needs a reboot", host.name);
            let hint = "run `jaco cluster upgrade` first, or leave out --if-needed";
            Err(Fault::new(ErrorCode::VersionSkew, message).with("hint", hint))
        }
    }
}

/// Takes the next host out of `waiting`, which must not be empty.
///
/// A host that was begun comes first. A host comes after those with the standbys of its data, which
/// then switches over only once. Among the others, the leader is last.
pub(super) fn take_next(cluster: &Cluster, waiting: &mut Vec<String>) -> String {
    let remaining = BTreeSet::from_iter(waiting.iter().cloned());
    waiting.sort_by_key(|host| {
        let is_begun = mark::begun(&cluster.view).any(|node| node.hostname == *host);
        let switchovers = cluster.switchovers(host);
        let repeated = switchovers.iter().filter(|(_, to)| remaining.contains(*to)).count();
        (!is_begun, repeated, rank(&cluster.view, host))
    });
    waiting.remove(0)
}

/// Refuses while any node is missing, also one that the request leaves out.
pub(super) fn refuse_missing_node(view: &ClusterView) -> Result<(), Fault> {
    let Some(node) = view.nodes.iter().find(|node| node.state != NodeState::Ready) else {
        return Ok(());
    };
    let host = &node.hostname;
    let message = format!("{host} is {}, so no host was rebooted", node.state);
    let hint = format!("bring it back or remove it first; see `jaco why node {host}`");
    Err(Fault::new(ErrorCode::NodeLost, message).with_host(host).with("hint", hint))
}

/// Refuses a request that leaves out a host whose turn has begun.
pub(super) fn refuse_unfinished_host(view: &ClusterView, names: &[String]) -> Result<(), Fault> {
    let left_out =
        mark::begun(view).find(|node| !names.is_empty() && !names.contains(&node.hostname));
    let Some(host) = left_out.map(|node| &node.hostname) else { return Ok(()) };
    let hint = format!(
        "finish it with `jaco cluster reboot {host}`, or give it up with `{}` and uncordon the node",
        mark::give_up_command(host)
    );
    let message = format!("the reboot of {host} is unfinished");
    Err(Fault::new(ErrorCode::Conflict, message).with_host(host).with("hint", hint))
}

fn refuse_host(view: &ClusterView, host: &HostFacts) -> Result<(), Fault> {
    if host.runs_this_command {
        return Err(runs_on_host(view, &host.name));
    }
    if host.lacks_start_at_boot {
        let message = format!("the daemon on {} would not start after a reboot", host.name);
        let hint = "run `systemctl enable jaco` there";
        return Err(Fault::new(ErrorCode::Conflict, message)
            .with_host(&host.name)
            .with("hint", hint));
    }
    Ok(())
}

/// Returns the refusal to reboot the host of this command, which could not end the drain afterwards.
pub(super) fn runs_on_host(view: &ClusterView, host: &str) -> Fault {
    let others = view.nodes.iter().map(|node| node.hostname.as_str()).filter(|name| *name != host);
    let others = Vec::from_iter(others);
    let hint = if others.is_empty() {
        "the only node needs no preparation, so run `sudo systemctl reboot`".to_owned()
    } else {
        format!(
            "run it on a machine outside the cluster; or run `jaco cluster reboot {}` here, and then \
             `jaco cluster reboot {host}` on one of those",
            others.join(" ")
        )
    };
    let message = format!("this command runs on {host}, and would end with its reboot");
    Fault::new(ErrorCode::Conflict, message).with_host(host).with("hint", hint)
}

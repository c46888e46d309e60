//! Names the hosts and services whose log driver is not the one that their owner may expect.

use crate::{InventoryRequest, LogDrivers};
use jaco_endpoints::view::Advice;
use jaco_endpoints::view::AdviceTopic::Logs;
use jaco_model::NodeId;
use jaco_model::entity::{Instance, NodeStatus};
use jaco_model::prose::list;
use jaco_model::spec::Logging;
use jaco_queries::{prefers_host_log_driver, uses_host_log_driver};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the request for a node's entry in [`Observed::log_drivers`](super::Observed::log_drivers).
pub fn log_drivers_request(state: &State, node: &NodeId) -> InventoryRequest {
    let on_node = replicas_for_host_driver(state).filter(|instance| instance.node == *node);
    let names = on_node.map(|instance| instance.id.to_string()).collect();
    InventoryRequest { log_drivers_of: Some(names), ..InventoryRequest::default() }
}

fn replicas_for_host_driver(state: &State) -> impl Iterator<Item = &Instance> {
    state.instances.values().map(AsRef::as_ref).filter(|instance: &&Instance| {
        instance.run.is_none()
            && state.job_of(instance).is_none()
            && instance.status.state.has_process()
            && state.spec_of(instance).is_some_and(|service| uses_host_log_driver(state, service))
    })
}

pub(super) fn advise(state: &State, drivers: &BTreeMap<NodeId, LogDrivers>) -> Vec<Advice> {
    if state.is_partial() {
        return Vec::new();
    }
    let mut configured = BTreeSet::new();
    let mut unconfigured = BTreeSet::new();
    let mut unknown = BTreeSet::new();
    for node in state.nodes.values().filter(|node| node.status != NodeStatus::Down) {
        let name = node.name.as_str();
        match drivers.get(&node.id) {
            Some(found) if found.default == Logging::default().driver => unconfigured.insert(name),
            Some(found) => configured.insert(format!("{} on {name}", found.default)),
            None => unknown.insert(name),
        };
    }
    if !prefers_host_log_driver(state) {
        return Vec::from_iter(overridden_drivers(&configured));
    }
    let findings = [
        unconfigured_hosts(&unconfigured),
        older_containers(state, drivers),
        unknown_hosts(&unknown),
    ];
    findings.into_iter().flatten().collect()
}

fn overridden_drivers(drivers: &BTreeSet<String>) -> Option<Advice> {
    if drivers.is_empty() {
        return None;
    }
    let message = format!(
        "Docker's default log driver is {}, but services without `logging` get json-file.",
        list(drivers)
    );
    let instruction = "Give new containers the driver of their host, as Compose does";
    Some(Advice::notice(Logs, message).step(instruction, ["jaco cluster set logs.driver=host"]))
}

fn unconfigured_hosts(names: &BTreeSet<&str>) -> Option<Advice> {
    if names.is_empty() {
        return None;
    }
    let message = format!(
        "The setting logs.driver=host has no effect on {}, where Docker's default is json-file. \
         Set `log-driver` in /etc/docker/daemon.json there, and restart Docker.",
        list(names)
    );
    Some(Advice::notice(Logs, message))
}

fn older_containers(state: &State, drivers: &BTreeMap<NodeId, LogDrivers>) -> Option<Advice> {
    let differs = |instance: &&Instance| {
        let on_node = drivers.get(&instance.node);
        on_node.is_some_and(|found| found.differing.contains(&instance.id.to_string()))
    };
    let commands: BTreeSet<String> = replicas_for_host_driver(state)
        .filter(differs)
        .map(|instance| format!("jaco restart {}/{}", instance.deployment, instance.service))
        .collect();
    if commands.is_empty() {
        return None;
    }
    let message = "Some containers do not have the log driver of their host yet.";
    Some(Advice::notice(Logs, message).step("Replace them when it suits you", commands))
}

fn unknown_hosts(names: &BTreeSet<&str>) -> Option<Advice> {
    if names.is_empty() {
        return None;
    }
    let message = format!("The log drivers on {} are unknown: no answer has come.", list(names));
    Some(Advice::not_checked(Logs, message))
}

//! Checks a change of the entry against the hosts, and lists the ports at its address.

use crate::context::Api;
use crate::replicas;
use crate::response::ApiResult;
use futures_util::future::join_all;
use jaco_api_core::entry::answers_at_entry;
use jaco_endpoints::view::EntryPortsView;
use jaco_model::command::Command;
use jaco_model::spec::EntrySettings;
use jaco_model::{DeploymentName, Fault, prose};
use jaco_state::{EntryObstacle, State};
use std::collections::{BTreeMap, BTreeSet};

/// Rejects a change of settings after which the nodes could not provide the entry. A node that does
/// not answer is left out, because its failure may be the reason for the change.
pub(crate) async fn check_change(api: &Api, command: &Command) -> ApiResult<()> {
    let state = api.checked_preview(command)?;
    if state.entry_settings().is_none() {
        return Ok(());
    }
    check_not_only_drained(&state, command)?;
    let nodes = Vec::from_iter(state.nodes.values().filter(|node| state.is_alive(&node.id)));
    let replies = join_all(nodes.iter().map(|node| api.backend.entry_host(&node.id))).await;
    let mut hosts = BTreeMap::new();
    let mut silent = BTreeSet::new();
    for (node, reply) in nodes.iter().zip(replies) {
        match reply {
            Ok(host) => _ = hosts.insert(node.id.clone(), host),
            Err(_) => _ = silent.insert(&node.name),
        }
    }
    let Err(fault) = state.check_entry_hosts(&hosts) else { return Ok(()) };
    if silent.is_empty() {
        return Err(fault.into());
    }
    Err(fault.with("unanswered", prose::list(silent)).into())
}

/// Rejects a list of nodes that would take the entry from its holder and leave it to nobody.
fn check_not_only_drained(state: &State, command: &Command) -> Result<(), Fault> {
    let Command::ChangeSettings { set, .. } = command else { return Ok(()) };
    let now = state.cluster_time();
    if !set.contains_key(EntrySettings::NODES) || !state.entry_candidates(now).is_empty() {
        return Ok(());
    }
    let mut drained = BTreeSet::new();
    for node in state.nodes.values() {
        match state.entry_obstacle(node, now) {
            Some(EntryObstacle::Drained) => _ = drained.insert(&node.name),
            // It may turn out to be a candidate.
            Some(EntryObstacle::Unreported) => return Ok(()),
            _ => {}
        }
    }
    if drained.is_empty() {
        return Ok(());
    }
    let message = format!("no node could hold the entry; drained: {}", prose::list(drained));
    let fault = EntrySettings::invalid(EntrySettings::NODES, "conflict", &message);
    Err(fault.with("hint", "end the drain with `jaco node uncordon`, or list another node"))
}

/// Returns the ports of all deployments or of one, while a node has the entry's address.
pub(crate) fn ports(state: &State, deployment: Option<&DeploymentName>) -> Option<EntryPortsView> {
    state.entry_interface()?;
    let specs = jaco_state::routed_specs(state)
        .filter(|spec| deployment.is_none_or(|name| spec.name == *name));
    let ports = specs.flat_map(|spec| spec.services.values()).flat_map(|service| &service.ports);
    Some(EntryPortsView {
        address: state.entry_settings()?.address?.ipv4.to_string(),
        host: state.entry_holder()?.name.to_string(),
        ports: ports.filter(|port| answers_at_entry(port)).filter_map(replicas::port).collect(),
    })
}

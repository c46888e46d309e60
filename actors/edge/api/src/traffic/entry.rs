//! Checks a change of the entry against the hosts, and lists the ports at its address.

use crate::deploy::replicas;
use crate::server::context::Api;
use crate::server::response::ApiResult;
use futures_util::future::join_all;
use jaco_api_core::entry::answers_at_entry;
use jaco_endpoints::view::EntryPortsView;
use jaco_model::command::Command;
use jaco_model::entity::EntryHost;
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, prose};
use jaco_queries::{check_entry_hosts, entry_address};
use jaco_reports::entry_interface;
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};

/// Rejects a change of settings after which the nodes could not provide the entry. A node that does
/// not answer is left out, because its failure may be the reason for the change.
pub(crate) async fn check_change(api: &Api, command: &Command) -> ApiResult<()> {
    let state = api.checked_preview(command)?;
    let (Command::ChangeSettings { set, .. } | Command::ChangeSecretSettings { set, .. }) = command
    else {
        return Ok(());
    };
    let removes_entry = set.is_empty() && state.entry_settings().is_none();
    if removes_entry {
        return Ok(());
    }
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
    let Err(fault) = check_entry_hosts(&state, set, &hosts) else {
        return check_new_address_is_free(api, &state, &hosts).await;
    };
    if silent.is_empty() {
        return Err(fault.into());
    }
    Err(fault.with("unanswered", prose::list(silent)).into())
}

/// Rejects the change of a working address to one that a stranger answers for. The holder would
/// drop the first and never take the second.
async fn check_new_address_is_free(
    api: &Api,
    preview: &State,
    hosts: &BTreeMap<NodeId, EntryHost>,
) -> ApiResult<()> {
    let state = api.state()?;
    let is_working = entry_interface(&state).is_some();
    if !is_working {
        return Ok(());
    }
    let Some((old, new)) = entry_address(&state).zip(entry_address(preview)) else {
        return Ok(());
    };
    for address in new.all().filter(|address| !old.contains(*address)) {
        let is_on_link = |host: &EntryHost| !host.has_command && host.link_of(address).is_some();
        let Some((node, _)) = hosts.iter().find(|(_, host)| is_on_link(host)) else { continue };
        if let Some(mac) = api.backend.find_stranger(node, address).await? {
            let message = format!("{mac} answers for {address}, so the entry stays at {old}");
            let hint = "choose a free address, or remove this one from the other host first";
            let fault = Fault::new(ErrorCode::EntryConflict, message);
            return Err(fault.with("mac", mac).with("hint", hint).into());
        }
    }
    Ok(())
}

/// Returns the ports of all deployments or of one, while a node has the entry's address.
pub(crate) fn ports(state: &State, deployment: Option<&DeploymentName>) -> Option<EntryPortsView> {
    entry_interface(state)?;
    let specs = jaco_state::routed_specs(state)
        .filter(|spec| deployment.is_none_or(|name| spec.name == *name));
    let ports = specs.flat_map(|spec| spec.services.values()).flat_map(|service| &service.ports);
    Some(EntryPortsView {
        address: state.entry_settings()?.address?.ipv4.to_string(),
        host: state.entry_holder()?.name.to_string(),
        ports: ports.filter(|port| answers_at_entry(port)).filter_map(replicas::port).collect(),
    })
}

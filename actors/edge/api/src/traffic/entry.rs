//! Checks a change of the entry against the hosts, and finds the addresses of published ports.

use crate::deploy::replicas;
use crate::server::context::Api;
use crate::server::response::ApiResult;
use futures_util::future::join_all;
use jaco_api_core::entry::answers_at_entry;
use jaco_endpoints::view::{EntryPortsView, StatusView};
use jaco_model::command::Command;
use jaco_model::entity::EntryHost;
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, prose};
use jaco_queries::{check_entry_hosts, entry_address};
use jaco_reports::entry_interface;
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;

/// A node that takes longer is shown with the address that its peers use.
const PUBLIC_TIMEOUT: Duration = Duration::from_millis(500);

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

/// Asks the nodes with published ports for their public addresses. The state has those only while
/// the cluster has an entry.
pub(crate) async fn add_public_addresses(api: &Api, state: &State, view: &mut StatusView) {
    let publishing =
        view.replicas.iter().filter(|replica| replica.ready && !replica.ports.is_empty());
    let mut hosts = BTreeSet::from_iter(publishing.map(|replica| replica.host.clone()));
    hosts.extend(view.closed_ports.iter().filter_map(|row| row.open_on.first().cloned()));
    let nodes =
        Vec::from_iter(state.nodes.values().filter(|node| hosts.contains(node.name.as_str())));
    let calls = Vec::from_iter(
        nodes.iter().map(|node| timeout(PUBLIC_TIMEOUT, api.backend.entry_host(&node.id))),
    );
    let replies = join_all(calls).await;
    for (node, reply) in nodes.iter().zip(replies) {
        if let Ok(Ok(host)) = reply
            && let Some(address) = host.public.iter().find(|address| address.is_ipv4())
        {
            view.public_addresses.insert(node.name.to_string(), address.to_string());
        }
    }
}

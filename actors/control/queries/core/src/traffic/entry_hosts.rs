//! The checks of new settings for the entry against the hosts.

use crate::cluster::secrets::dns_choices;
use jaco_model::entity::{EntryHost, Node};
use jaco_model::spec::{EntryAddress, EntrySettings};
use jaco_model::{Fault, NodeId, prose};
use jaco_state::{State, disruption_of, entry_address_taken_by, unusable_entry_address};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// Checks that the hosts can provide the entry. Call it on the preview of a change that sets
/// `changed`, with the answers of the nodes that are up.
///
/// # Errors
/// `validation_failed`, with each node's subnets or with the choices.
pub fn check_entry_hosts(
    state: &State,
    changed: &BTreeMap<String, String>,
    hosts: &BTreeMap<NodeId, EntryHost>,
) -> Result<(), Fault> {
    let changed = EntrySettings::parse(changed)?;
    let with_node = hosts.iter().filter_map(|(id, host)| Some((&**state.nodes.get(id)?, host)));
    let mut all: Vec<(&Node, &EntryHost)> = with_node.collect();
    all.sort_by(|(left, _), (right, _)| left.name.cmp(&right.name));
    if changed.dns.is_some() {
        check_provider(state, &changed, &all)?;
    }
    let Some(settings) = state.entry_settings() else { return Ok(()) };
    let mut listed = all.clone();
    listed.retain(|(node, _)| settings.lists(&node.name));
    if listed.is_empty() {
        let message = "none of these nodes is up";
        return Err(EntrySettings::invalid(EntrySettings::NODES, "conflict", message));
    }
    // A drained holder goes on serving, but a new list would take the entry from it.
    if !changed.nodes.is_empty() {
        remove_drained(&mut listed)?;
    }
    match settings.address {
        Some(address) => {
            check_unused(address, &all)?;
            address.all().try_for_each(|one| check_subnet(one, &listed))?;
        }
        None => check_public_address(&listed)?,
    }
    if !settings.names.is_empty() {
        check_provider(state, settings, &all)?;
    }
    Ok(())
}

/// Each node may become the leader, which writes the records.
fn check_provider(
    state: &State,
    settings: &EntrySettings,
    hosts: &[(&Node, &EntryHost)],
) -> Result<(), Fault> {
    for (node, host) in hosts {
        settings.dns_provider(node.name.as_str(), &dns_choices(state, &host.dns_providers))?;
    }
    Ok(())
}

/// Fails if no host is left.
fn remove_drained(hosts: &mut Vec<(&Node, &EntryHost)>) -> Result<(), Fault> {
    let drained = hosts.extract_if(.., |(node, _)| disruption_of(node).is_some());
    let drained = Vec::from_iter(drained.map(|(node, _)| &node.name));
    if !hosts.is_empty() {
        return Ok(());
    }
    let message = format!("no node could hold the entry; drained: {}", prose::list(drained));
    let fault = EntrySettings::invalid(EntrySettings::NODES, "conflict", &message);
    Err(fault.with("hint", "end the drain with `jaco node uncordon`, or list another node"))
}

fn check_unused(address: EntryAddress, hosts: &[(&Node, &EntryHost)]) -> Result<(), Fault> {
    for (node, host) in hosts {
        if let Some(link) = host.links.iter().find(|link| address.contains(link.address.addr())) {
            return Err(entry_address_taken_by(node, link.address.addr()));
        }
        let ipv4 = IpAddr::V4(address.ipv4);
        // A /31 has neither a network nor a broadcast address (RFC 3021).
        if let Some(subnet) = host.link_of(ipv4).map(|link| link.address.trunc())
            && subnet.prefix_len() < 31
            && [subnet.network(), subnet.broadcast()].contains(&ipv4)
        {
            return Err(unusable_entry_address(&format!(
                "{ipv4} is the first or last address of {subnet}"
            )));
        }
    }
    Ok(())
}

fn check_subnet(address: IpAddr, hosts: &[(&Node, &EntryHost)]) -> Result<(), Fault> {
    if hosts.iter().any(|(_, host)| host.can_hold(address)) {
        return Ok(());
    }
    let describe = |(node, host): &(&Node, &EntryHost)| {
        let subnets = BTreeSet::from_iter(host.links.iter().map(|link| link.address.trunc()));
        let subnets = if subnets.is_empty() { "none".to_owned() } else { prose::list(subnets) };
        format!("{} has {subnets}", node.name)
    };
    let subnets = Vec::from_iter(hosts.iter().map(describe)).join("; ");
    let hint = "choose a free address in one of these subnets; for a provider's floating address, \
                set entry.command in the jacod.yaml of the nodes first";
    Err(unusable_entry_address(&format!("no node has a subnet with {address}: {subnets}"))
        .with("hint", hint))
}

fn check_public_address(hosts: &[(&Node, &EntryHost)]) -> Result<(), Fault> {
    if hosts.iter().any(|(_, host)| !host.public.is_empty()) {
        return Ok(());
    }
    let message = "no node has a public address that the names could have";
    let hint = "set entry.public in the jacod.yaml of each node, or set entry.address";
    Err(EntrySettings::invalid(EntrySettings::NAMES, "conflict", message).with("hint", hint))
}

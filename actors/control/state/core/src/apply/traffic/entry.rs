//! The entry: its settings, the reports of the nodes, and the leader's changes to its record.

use crate::apply::cluster::node::unknown_node;
use crate::apply::{Tx, events};
use crate::host_of;
use jaco_model::command::{EntryChange, Reply};
use jaco_model::entity::{AddressStatus, AuditType, Entry, EntryNode, EntryRecords, EntryReport};
use jaco_model::event::Event;
use jaco_model::spec::EntrySettings;
use jaco_model::{ErrorCode, Fault, NodeId, WallMs};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Updates the entry's records after a change of its settings. `before` has the old settings.
pub(in crate::apply) fn on_settings_change(tx: &mut Tx<'_>, before: Option<&EntrySettings>) {
    let Some(settings) = tx.state.entry_settings().cloned() else {
        if before.is_some() {
            clear(tx);
        }
        return;
    };
    let before = before.cloned().unwrap_or_default();
    let mut entry = record(tx);
    let has_new_address = before.address != settings.address;
    if has_new_address || !before.is_set() {
        entry.since = tx.now;
    }
    if has_new_address || before.names != settings.names || before.dns != settings.dns {
        entry.confirmed = None;
        entry.names_problem = None;
    }
    if settings.names.is_empty() {
        entry.listed.clear();
        entry.withdrawn.clear();
    }
    tx.state.put(entry);
    if has_new_address {
        // A failure with the old address says nothing about the new one.
        for node in tx.state.entry_nodes.clone().values() {
            tx.state.put(EntryNode { failed_at: None, ..EntryNode::clone(node) });
        }
    }
}

/// Removes the settings, so that a restored copy cannot take the traffic of the original cluster.
pub(in crate::apply) fn remove_settings(tx: &mut Tx<'_>) -> Result<(), Fault> {
    let mut cluster = tx.cluster()?;
    cluster.settings.retain(|key, _| !EntrySettings::is_key(key));
    tx.state.put_cluster(cluster);
    clear(tx);
    Ok(())
}

/// Removes all but the published addresses.
fn clear(tx: &mut Tx<'_>) {
    for node in tx.state.entry_nodes.clone().keys() {
        tx.state.take::<EntryNode>(node);
    }
    if let Some(entry) = tx.state.take::<Entry>(&())
        && !entry.published.is_empty()
    {
        tx.state.put(Entry { published: entry.published.clone(), ..Entry::default() });
    }
}

/// Must precede the removal of the node's record.
pub(in crate::apply) fn remove_node(tx: &mut Tx<'_>, id: &NodeId) {
    tx.state.take::<EntryNode>(id);
    if tx.state.entry_holder().is_some_and(|holder| holder.id == *id) {
        name_holder(tx, None, "removed");
    }
}

pub(in crate::apply) fn report(
    tx: &mut Tx<'_>,
    id: &NodeId,
    report: &EntryReport,
) -> Result<Reply, Fault> {
    if !tx.state.nodes.contains_key(id) {
        return Err(unknown_node(id));
    }
    let Some(settings) = tx.state.entry_settings() else { return Ok(Reply::Done) };
    let old = tx.state.entry_nodes.get(id);
    if old.is_some_and(|old| old.report == *report) {
        return Ok(Reply::Done);
    }
    let mut serving_since = old.and_then(|old| old.serving_since);
    if report.is_serving() && old.is_some_and(|old| !old.report.is_serving()) {
        serving_since = Some(tx.now);
    }
    let old_status = settings.address.and_then(|address| old?.report.status_of(address));
    let status = settings.address.and_then(|address| report.status_of(address));
    let failed_at = match (old_status, status) {
        (_, Some(AddressStatus::Held { .. })) => None,
        (Some(AddressStatus::Failed { .. }), _) | (_, Some(AddressStatus::Failed { .. })) => {
            Some(tx.now)
        }
        _ => old.and_then(|old| old.failed_at),
    };
    tx.state.put(EntryNode { node: id.clone(), report: report.clone(), serving_since, failed_at });
    tx.events.push(Event::NodeChanged(id.clone()));
    Ok(Reply::Done)
}

pub(in crate::apply) fn change(tx: &mut Tx<'_>, change: &EntryChange) -> Result<Reply, Fault> {
    let Some(settings) = tx.state.entry_settings() else { return Err(outdated("it is not set")) };
    let mut entry = record(tx);
    match change {
        EntryChange::Move { from, to, reason } => return move_holder(tx, from, to, reason),
        _ if settings.names.is_empty() => return Err(outdated("it has no names")),
        EntryChange::Publish { addresses } => publish(&mut entry, addresses),
        EntryChange::Confirm { records, .. } if records.names != settings.names => {
            return Err(outdated("it has other names"));
        }
        EntryChange::Confirm { records, conflict } => {
            confirm(&mut entry, records, tx.now);
            entry.names_problem.clone_from(conflict);
        }
        EntryChange::Fail { fault } => entry.names_problem = Some(fault.clone()),
        EntryChange::Expire { addresses } => {
            entry.withdrawn.retain(|address, _| !addresses.contains(address));
        }
    }
    if tx.state.put(entry) {
        tx.events.push(Event::ClusterChanged);
    }
    Ok(Reply::Done)
}

fn move_holder(
    tx: &mut Tx<'_>,
    from: &Option<NodeId>,
    to: &Option<NodeId>,
    reason: &str,
) -> Result<Reply, Fault> {
    let holder = record(tx).holder;
    if holder == *to {
        return Ok(Reply::Done);
    }
    if holder != *from {
        return Err(outdated("it has another holder"));
    }
    if to.as_ref().is_some_and(|to| !tx.state.is_alive(to)) {
        return Err(outdated("its next holder is down or removed"));
    }
    name_holder(tx, to.clone(), reason);
    Ok(Reply::Done)
}

fn name_holder(tx: &mut Tx<'_>, holder: Option<NodeId>, reason: &str) {
    let entry = record(tx);
    let host =
        |id: &Option<NodeId>| id.as_ref().map(|id| host_of(tx.state, id)).unwrap_or_default();
    let facts =
        [("from", host(&entry.holder)), ("to", host(&holder)), ("reason", reason.to_owned())];
    events::entry_moved(tx, entry.holder.as_ref(), holder.as_ref(), reason);
    tx.state.put(Entry { holder, previous: entry.holder.clone(), since: tx.now, ..entry });
    tx.events.push(Event::ClusterChanged);
    tx.audit(AuditType::EntryMoved, &facts);
}

fn publish(entry: &mut Entry, addresses: &BTreeSet<IpAddr>) {
    let added = Vec::from_iter(addresses.difference(&entry.listed).copied());
    entry.published.retain(|address| !added.contains(address));
    entry.published.extend(&added);
    let n_surplus = entry.published.len().saturating_sub(Entry::PUBLISHED_KEPT);
    entry.published.drain(..n_surplus);
    entry.withdrawn.retain(|address, _| !addresses.contains(address));
    entry.listed.extend(added);
}

fn confirm(entry: &mut Entry, records: &EntryRecords, now: WallMs) {
    publish(entry, &records.addresses);
    let removed = entry.listed.difference(&records.addresses);
    entry.withdrawn.extend(removed.map(|address| (*address, now)));
    entry.listed.clone_from(&records.addresses);
    entry.confirmed = Some(records.clone());
}

fn record(tx: &Tx<'_>) -> Entry {
    tx.state.entry().cloned().unwrap_or_default()
}

fn outdated(cause: &str) -> Fault {
    let message = format!("the entry has changed meanwhile: {cause}");
    Fault::new(ErrorCode::Conflict, message).with("operation", "entry")
}

//! The links about the entry, for a domain and for a node.

use crate::chain::{BrokenLink, Link, broken};
use crate::checks::Context;
use jaco_model::entity::{Node, Uplink, UplinkState};
use jaco_model::prose::list;
use jaco_model::view::ProblemKind;
use jaco_model::{ErrorCode, Fault};
use jaco_queries::entry_obstacle;
use jaco_reports::{entry_interface, entry_problem};
use jaco_state::State;

/// Returns the link of the entry, if the cluster has one. Trouble with the records concerns `host`
/// only if JACO keeps its records.
pub(crate) fn domain_link(cx: Context<'_>, host: &str) -> Option<Link> {
    let state = cx.state;
    let settings = state.entry_settings()?;
    let is_kept = keeps_records_of(state, host);
    if !is_kept && settings.address.is_none() {
        return None;
    }
    if let Some(fault) = entry_problem(state, cx.observed.now)
        && (is_kept || !concerns_records(state, &fault))
    {
        return Some(Err(broken_by(&fault)));
    }
    let mut findings = Vec::new();
    if let Some(address) = settings.address {
        let Some((holder, interface)) = state.entry_holder().zip(entry_interface(state)) else {
            return Some(pending(format!("no node has {address} yet")));
        };
        findings.push(format!("{} has {address} on {interface}", holder.name));
    }
    if is_kept {
        let Some(records) = &state.entry()?.confirmed else {
            return Some(pending(format!("JACO has not written the records of {host} yet")));
        };
        findings.push(format!("JACO keeps its records at {}", list(&records.addresses)));
    }
    Some(Ok(findings.join("; ")))
}

/// Says whether a node that is up holds the entry, or could do so.
pub(crate) fn node_link(cx: Context<'_>, node: &Node) -> Option<Link> {
    let state = cx.state;
    let now = cx.observed.now;
    let settings = state.entry_settings()?;
    let host = &node.name;
    if let Some(link) = reach_link(state, node) {
        return Some(link);
    }
    let is_holder = state.entry_holder().is_some_and(|holder| holder.id == node.id);
    if is_holder && let Some(address) = settings.address {
        if let Some(fault) = entry_problem(state, now)
            && !concerns_records(state, &fault)
        {
            return Some(Err(broken_by(&fault)));
        }
        return Some(match entry_interface(state) {
            Some(interface) => Ok(format!("{host} has {address} on {interface}")),
            None => pending(format!("{host} is about to take {address}")),
        });
    }
    if let Some(obstacle) = entry_obstacle(state, node, now) {
        let verdict = if obstacle.excludes() { "cannot hold" } else { "is a last resort for" };
        return Some(Ok(format!("{host} {verdict} the entry: it {}", obstacle.phrase())));
    }
    if settings.address.is_some() {
        return Some(Ok(format!("{host} could take over the entry")));
    }
    let listed = &state.entry()?.listed;
    let public = Vec::from_iter(state.entry_report(&node.id)?.usable_addresses());
    let verb =
        if public.iter().any(|address| listed.contains(*address)) { "have" } else { "could have" };
    Some(Ok(format!("the entry's names {verb} its address {}", list(public))))
}

/// Returns the broken link of a node that is meant for visitors, if they may not reach it.
pub(crate) fn reach_link(state: &State, node: &Node) -> Option<Link> {
    if !state.entry_settings()?.lists(&node.name) || node.drain.is_some() {
        return None;
    }
    let reach = &state.entry_report(&node.id)?.reach;
    let host = &node.name;
    // The names leave out an address without a listener, so no visitor is sent there.
    let holds_address = state.entry_settings()?.address.is_some()
        && state.entry_holder().is_some_and(|holder| holder.id == node.id);
    let (detail, fix) = match &reach.uplink {
        Some(Uplink { interface, state: UplinkState::NoCarrier }) => (
            format!("visitors cannot reach {host}: {interface} has no carrier"),
            "check the cable and the switch",
        ),
        Some(Uplink { interface, state: UplinkState::Silent }) => (
            format!("visitors may not reach {host}: its pings through {interface} get no answer"),
            "check the switch and the gateway, and that no firewall drops pings",
        ),
        _ if !reach.unplugged.is_empty() => (
            format!("{host} has no carrier for {}", list(&reach.unplugged)),
            "check the cable and the switch",
        ),
        _ if holds_address && !reach.unserved.is_empty() => (
            format!("{host} does not listen for visitors at {}", list(&reach.unserved)),
            "list both 0.0.0.0 and [::] in ingress.http_addr and ingress.https_addr and free these \
             ports, or set entry.address without that address",
        ),
        _ => return None,
    };
    Some(broken(ProblemKind::EntryDegraded.as_str(), detail, fix))
}

/// Returns the subject of `entry_down`: the IPv4 address, or else the first name.
pub(crate) fn subject(state: &State) -> Option<String> {
    let settings = state.entry_settings()?;
    let address = settings.address.map(|address| address.ipv4.to_string());
    address.or_else(|| settings.names.first().cloned())
}

pub(crate) fn broken_by(fault: &Fault) -> BrokenLink {
    let code = match fault.code {
        ErrorCode::EntryConflict | ErrorCode::DnsProviderFailed => fault.code.as_str(),
        _ => ProblemKind::EntryDown.as_str(),
    };
    // A token for one deployment gets the provider's error without its details.
    let fix = fault.detail("hint").unwrap_or("run `jaco cluster status` with the scope read");
    BrokenLink::new(code, &fault.message, fix)
}

/// Returns true if `entry.names` has the host, or a wildcard above it. Unlike that of a
/// certificate, a wildcard in DNS covers any number of labels (RFC 4592).
pub(crate) fn keeps_records_of(state: &State, host: &str) -> bool {
    let covers = |name: &String| {
        name == host || name.strip_prefix('*').is_some_and(|suffix| host.ends_with(suffix))
    };
    state.entry_settings().is_some_and(|settings| settings.names.iter().any(covers))
}

fn concerns_records(state: &State, fault: &Fault) -> bool {
    state.entry().is_some_and(|entry| entry.names_problem.as_ref() == Some(fault))
}

fn pending(detail: String) -> Link {
    broken("pending", detail, "try again in a few seconds; `jaco cluster status` shows the entry")
}

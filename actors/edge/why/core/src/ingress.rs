//! Checks shared by route and certificate explanations: the entry, public DNS and the listeners.

use crate::chain::{Chain, Link, broken};
use crate::checks::Context;
use crate::endpoint::is_down;
use crate::entry;
use crate::facts::{FactsRequest, IngressFacts, Resolved};
use jaco_model::NodeId;
use jaco_model::entity::Node;
use jaco_model::prose::list;
use jaco_model::spec::TlsMode;
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

/// The owner of the entry's addresses. No node can have this name.
const ENTRY: &str = "the entry";

/// Queries all nodes, because every node serves every host.
pub(crate) fn requests(state: &State, host: &str) -> BTreeMap<NodeId, FactsRequest> {
    let request = FactsRequest { host: Some(host.to_owned()), ..FactsRequest::default() };
    state.nodes.keys().map(|node| (node.clone(), request.clone())).collect()
}

/// Adds the entry, and the addresses that `host` resolves to.
pub(crate) fn dns_link(cx: Context<'_>, chain: &mut Chain, host: &str) {
    if !bypasses_entry(cx, host)
        && let Some(link) = entry::domain_link(cx, host)
    {
        chain.add("entry", "state", link);
    }
    if let Some(resolved) = &cx.observed.resolved {
        chain.add("dns", "dns", dns(cx, host, resolved));
    }
}

fn dns(cx: Context<'_>, host: &str, resolved: &Resolved) -> Link {
    let all = match resolved {
        Ok(all) if !all.is_empty() => all,
        other => {
            let why = other.as_ref().err().map(|why| format!(": {why}")).unwrap_or_default();
            return broken("dns", format!("{host} does not resolve{why}"), dns_fix(cx.state, host));
        }
    };
    let owners = Vec::from_iter(all.iter().map(|address| owner_of(cx.state, *address)));
    let addresses = all.iter().zip(&owners).map(|(address, owner)| match owner {
        Some(owner) => format!("{address} ({owner})"),
        None => address.to_string(),
    });
    let addresses = list(addresses);
    Ok(match (owners.iter().flatten().count(), all.len()) {
        (0, _) => format!(
            "{host} resolves to {addresses}: not a node address, so NAT or a proxy must forward it"
        ),
        (matched, total) if matched < total => {
            format!("{host} resolves to {addresses}; not all of them are nodes of this cluster")
        }
        _ if bypasses_entry(cx, host) => {
            format!(
                "{host} resolves to {addresses}: not the entry, so it does not avoid a dead node"
            )
        }
        _ => format!("{host} resolves to {addresses}"),
    })
}

fn dns_fix(state: &State, host: &str) -> String {
    if entry::keeps_records_of(state, host) {
        return "a resolver remembers for some minutes that a name was missing; if this lasts, check \
                that the zone is delegated to the provider in `acme_dns`"
            .to_owned();
    }
    if let Some(settings) = state.entry_settings() {
        return match settings.address {
            Some(address) => format!("give {host} an A record for the entry, {}", address.ipv4),
            None => format!("add {host} to `entry.names`"),
        };
    }
    let nodes: BTreeSet<IpAddr> =
        state.nodes.values().filter_map(|node| advertised_address(node)).collect();
    let mut fix = format!("give {host} an A record that points to the nodes");
    if !nodes.is_empty() {
        fix += &format!("; they advertise {}", list(nodes));
    }
    fix
}

/// Names the entry or the node that has an address.
fn owner_of(state: &State, address: IpAddr) -> Option<&str> {
    let entry = state.entry_settings().and_then(|settings| settings.address);
    if entry.is_some_and(|entry| entry.contains(address)) {
        return Some(ENTRY);
    }
    let owner = state.nodes.values().find(|node| has_address(state, node, address))?;
    Some(owner.name.as_str())
}

fn has_address(state: &State, node: &Node, address: IpAddr) -> bool {
    advertised_address(node) == Some(address)
        || state.entry_report(&node.id).is_some_and(|report| report.host.has_address(address))
}

/// Returns true if the cluster has an entry, but the user's own records lead straight to nodes.
fn bypasses_entry(cx: Context<'_>, host: &str) -> bool {
    let Some(Ok(resolved)) = &cx.observed.resolved else { return false };
    let is_of_node =
        |address: &IpAddr| owner_of(cx.state, *address).is_some_and(|owner| owner != ENTRY);
    cx.state.entry_settings().is_some()
        && !entry::keeps_records_of(cx.state, host)
        && !resolved.is_empty()
        && resolved.iter().all(is_of_node)
}

/// Returns the address that a node advertises to its peers.
pub(crate) fn advertised_address(node: &Node) -> Option<IpAddr> {
    let advertised = node.facts.address.parse::<SocketAddr>().ok();
    advertised.or(node.facts.endpoints.first().copied()).map(|address| address.ip())
}

/// Returns true if the host resolves to `node`.
fn resolves_to(cx: Context<'_>, node: &Node) -> bool {
    let resolved = cx.observed.resolved.as_ref().and_then(|resolved| resolved.as_ref().ok());
    resolved.into_iter().flatten().any(|address| has_address(cx.state, node, *address))
}

/// Adds the listeners of each node. A node that is down is reported only if the host resolves to
/// it.
pub(crate) fn listener_links(cx: Context<'_>, chain: &mut Chain, tls: Option<&TlsMode>) {
    for (id, node) in &cx.state.nodes {
        if is_down(node) {
            if resolves_to(cx, node) {
                cx.node_link(chain, "node", id);
            }
            continue;
        }
        let Some(facts) = cx.facts(id) else {
            cx.node_link(chain, "node", id);
            continue;
        };
        if let Some(ingress) = &facts.door {
            chain.add("listener", &cx.host(id), listener_link(&cx.host(id), ingress, tls));
        }
    }
}

pub(crate) fn listener_link(host: &str, ingress: &IngressFacts, tls: Option<&TlsMode>) -> Link {
    // For a route only the HTTP proxy's sockets matter; for a node (`tls` is `None`) all do. A
    // route still works if another process holds only the IPv6 port.
    let has_ipv4 = |key: &str| {
        let port = key.split_once(" [::]:").map(|(_, port)| format!("0.0.0.0:{port}"));
        port.is_some_and(|address| {
            ingress.http.contains(&address) || ingress.https.contains(&address)
        })
    };
    let matters = |key: &&String| tls.is_none() || (key.starts_with("http") && !has_ipv4(key));
    if let Some(key) = ingress.closed.keys().find(matters) {
        let why = &ingress.closed[key];
        let port = key.rsplit(':').next().unwrap_or_default();
        let detail = format!("{host} cannot listen on {key}: {why}");
        let flags = if key.starts_with("udp") { "-lunp" } else { "-ltnp" };
        let alternative = if key.starts_with("http") {
            "set `ingress.http_addr` and `ingress.https_addr`"
        } else {
            "publish another port"
        };
        let fix = format!(
            "`sudo ss {flags} 'sport = :{port}'` on {host} shows the process; \
             stop it or {alternative}; the node retries every 5 s"
        );
        return broken("port_in_use", detail, fix);
    }
    if ingress.http.is_empty() && ingress.https.is_empty() {
        return Ok(format!("{host} runs no ingress (`ingress.enabled`); other nodes serve"));
    }
    let needs_https = tls.is_some_and(|tls| *tls != TlsMode::Off);
    if needs_https && ingress.https.is_empty() {
        let detail = format!("{host} listens only for HTTP");
        let fix = format!("set `ingress.https_addr` on {host}");
        return broken("no_https", detail, fix);
    }
    let open = ingress.http.iter().chain(&ingress.https);
    Ok(format!("{host} listens on {}", list(open)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_that_is_taken_for_ipv6_alone_breaks_no_route() {
        let closed = [("http [::]:80".to_owned(), "in use".to_owned())];
        let mut ingress = IngressFacts { closed: closed.into(), ..IngressFacts::default() };
        ingress.http.insert("0.0.0.0:80".to_owned());
        assert!(listener_link("n1", &ingress, Some(&TlsMode::Off)).is_ok());
        assert!(listener_link("n1", &ingress, None).is_err(), "all sockets count for a node");
        ingress.http.clear();
        assert!(listener_link("n1", &ingress, Some(&TlsMode::Off)).is_err());
    }
}

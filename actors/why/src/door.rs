//! Checks shared by route and certificate explanations: public DNS and the ingress listeners.

use crate::chain::{Broken, Chain, Link, list};
use crate::facts::{Door, Look, Resolved};
use crate::links::View;
use crate::seat::is_down;
use jaco_model::NodeId;
use jaco_model::entity::Node;
use jaco_model::spec::TlsMode;
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

/// Queries all nodes, because every node serves every host.
pub(crate) fn looks(state: &State, host: &str) -> BTreeMap<NodeId, Look> {
    let look = Look { host: Some(host.to_owned()), ..Look::default() };
    state.nodes.keys().map(|node| (node.clone(), look.clone())).collect()
}

/// Adds the addresses that `host` resolves to.
pub(crate) fn dns_link(view: View<'_>, chain: &mut Chain, host: &str) {
    if let Some(resolved) = &view.known.resolved {
        chain.add("dns", "dns", dns(view, host, resolved));
    }
}

fn dns(view: View<'_>, host: &str, resolved: &Resolved) -> Link {
    let all = match resolved {
        Ok(all) if !all.is_empty() => all,
        other => {
            let why = other.as_ref().err().map(|why| format!(": {why}")).unwrap_or_default();
            let nodes: BTreeSet<IpAddr> = view.state.nodes.values().filter_map(|n| at(n)).collect();
            let detail = format!("{host} does not resolve{why}");
            let fix = format!(
                "give {host} an A record that points to the nodes; they advertise {}",
                list(nodes)
            );
            return Err(Broken::new("dns", detail, fix));
        }
    };
    let told = all.iter().map(|address| {
        match view.state.nodes.values().find(|n| at(n) == Some(*address)) {
            Some(node) => format!("{address} ({})", node.name),
            None => address.to_string(),
        }
    });
    let told = list(told);
    let nodes = view.state.nodes.values().filter(|node| leads_to(view, node));
    Ok(match (nodes.count(), all.len()) {
        (0, _) => format!(
            "{host} resolves to {told}: not a node address, so NAT or a proxy must forward it"
        ),
        (known, total) if known < total => {
            format!("{host} resolves to {told}; not all of them are nodes of this cluster")
        }
        _ => format!("{host} resolves to {told}"),
    })
}

/// Returns the address that a node advertises to its peers.
fn at(node: &Node) -> Option<IpAddr> {
    let advertised = node.facts.address.parse::<SocketAddr>().ok();
    advertised.or(node.facts.endpoints.first().copied()).map(|address| address.ip())
}

/// Returns true if the host resolves to `node`.
fn leads_to(view: View<'_>, node: &Node) -> bool {
    let resolved = view.known.resolved.as_ref().and_then(|resolved| resolved.as_ref().ok());
    resolved.zip(at(node)).is_some_and(|(all, address)| all.contains(&address))
}

/// Adds the listeners of each node. A node that is down is reported only if the host resolves to
/// it.
pub(crate) fn door_links(view: View<'_>, chain: &mut Chain, tls: Option<&TlsMode>) {
    for (id, node) in &view.state.nodes {
        if is_down(node) {
            if leads_to(view, node) {
                view.node_link(chain, "node", id);
            }
            continue;
        }
        let Some(facts) = view.facts(id) else {
            view.node_link(chain, "node", id);
            continue;
        };
        if let Some(door) = &facts.door {
            chain.add("listener", &view.host(id), door_link(&view.host(id), door, tls));
        }
    }
}

pub(crate) fn door_link(host: &str, door: &Door, tls: Option<&TlsMode>) -> Link {
    // For a route only the HTTP proxy's sockets matter; for a node (`tls` is `None`) all do. A
    // route still works if another process holds only the IPv6 port.
    let has_ipv4 = |key: &str| {
        let port = key.split_once(" [::]:").map(|(_, port)| format!("0.0.0.0:{port}"));
        port.is_some_and(|address| door.http.contains(&address) || door.https.contains(&address))
    };
    let matters = |key: &&String| tls.is_none() || (key.starts_with("http") && !has_ipv4(key));
    if let Some(key) = door.closed.keys().find(matters) {
        let (why, port) = (&door.closed[key], key.rsplit(':').next().unwrap_or_default());
        let detail = format!("{host} cannot listen on {key}: {why}");
        let fix = format!(
            "`ss -ltnp 'sport = :{port}'` on {host} shows the process; stop it or set \
             `ingress.http_addr` and `ingress.https_addr`; the node retries every 5 s"
        );
        return Err(Broken::new("port_in_use", detail, fix));
    }
    if door.http.is_empty() && door.https.is_empty() {
        return Ok(format!("{host} runs no ingress (`ingress.enabled`); other nodes serve"));
    }
    let needs_https = tls.is_some_and(|tls| *tls != TlsMode::Off);
    if needs_https && door.https.is_empty() {
        let detail = format!("{host} listens only for HTTP");
        let fix = format!("set `ingress.https_addr` on {host}");
        return Err(Broken::new("no_https", detail, fix));
    }
    let open = door.http.iter().chain(&door.https);
    Ok(format!("{host} listens on {}", list(open)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_that_is_taken_for_ipv6_alone_breaks_no_route() {
        let closed = [("http [::]:80".to_owned(), "in use".to_owned())];
        let mut door = Door { closed: closed.into(), ..Door::default() };
        door.http.insert("0.0.0.0:80".to_owned());
        assert!(door_link("n1", &door, Some(&TlsMode::Off)).is_ok());
        assert!(door_link("n1", &door, None).is_err(), "all sockets count for a node");
        door.http.clear();
        assert!(door_link("n1", &door, Some(&TlsMode::Off)).is_err());
    }
}

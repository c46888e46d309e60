//! Generates a container's `/etc/resolv.conf`, which points at the gateway of its first network.

use jaco_model::NodeId;
use jaco_model::spec::{ContainerSpec, DeploymentSpec, NetworkMode, ServiceSpec};
use jaco_state::State;
use std::net::Ipv4Addr;

const PATH: &str = "/etc/resolv.conf";

/// A name is tried as it is before any search domain. For musl the timeout covers all attempts, so
/// it outlasts the two seconds that the responder waits for its first upstream.
const OPTIONS: [&str; 3] = ["ndots:0", "timeout:3", "attempts:3"];

/// Maximum length of a `network_mode: service:` chain.
const HOPS: usize = 8;

/// The gateway of a container's first network, or `None` if that network has no block. The
/// responder at this address forwards external names to the user's `dns` servers.
pub(crate) fn name_server(
    state: &State,
    node: &NodeId,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
) -> Option<Ipv4Addr> {
    let first = host_of(spec, service)?.container.networks.first()?;
    Some(state.block(&spec.scope_of(&first.network), node)?.gateway())
}

/// The text of the file; `None` if the user mounts one.
pub(crate) fn resolv_conf(
    server: Ipv4Addr,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
) -> Option<String> {
    let container = &host_of(spec, service)?.container;
    let is_mounted = service.container.mounts.iter().any(|mount| mount.target == PATH);
    if is_mounted { None } else { Some(text(&server.to_string(), container)) }
}

/// The service whose network namespace a service uses: often its own.
fn host_of<'a>(spec: &'a DeploymentSpec, service: &'a ServiceSpec) -> Option<&'a ServiceSpec> {
    let mut host = service;
    for _ in 0..HOPS {
        match &host.container.network_mode {
            NetworkMode::Networks => return Some(host),
            NetworkMode::Service(next) => host = spec.services.get(next)?,
            NetworkMode::None | NetworkMode::Host => return None,
        }
    }
    None
}

fn text(server: &str, container: &ContainerSpec) -> String {
    // Avoid duplicate options: glibc uses the last value and musl the first.
    let is_set = |own: &str| {
        container.dns_opt.iter().any(|set| set.split(':').next() == own.split(':').next())
    };
    let own = OPTIONS.into_iter().filter(|own| !is_set(own)).map(str::to_owned);
    let options: Vec<String> = own.chain(container.dns_opt.iter().cloned()).collect();
    let mut text = format!("nameserver {server}\noptions {}\n", options.join(" "));
    if !container.dns_search.is_empty() {
        text.push_str(&format!("search {}\n", container.dns_search.join(" ")));
    }
    text
}

/// Adds the search domains of the host's file to a container's that has none, as Docker does.
pub fn inherit_search(own: &str, of_host: &str) -> String {
    let domains = |text: &str| {
        let mut lines = text.lines().filter_map(|line| line.split_once([' ', '\t']));
        let (_, domains) = lines.rfind(|(key, _)| matches!(*key, "search" | "domain"))?;
        Some(domains.trim().to_owned())
    };
    match (domains(own), domains(of_host)) {
        (None, Some(domains)) if domains != "." => format!("{own}search {domains}\n"),
        _ => own.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_users_options_replace_ours() {
        let mut container = ContainerSpec::default();
        let usual = "nameserver 10.80.32.1\noptions ndots:0 timeout:3 attempts:3\n";
        assert_eq!(text("10.80.32.1", &container), usual);
        container.dns_opt = vec!["ndots:2".to_owned()];
        container.dns_search = vec!["a.test".to_owned(), "b.test".to_owned()];
        assert_eq!(
            text("10.80.32.1", &container),
            "nameserver 10.80.32.1\noptions timeout:3 attempts:3 ndots:2\n\
             search a.test b.test\n"
        );
    }

    #[test]
    fn search_domains_are_the_hosts_unless_the_service_has_some() {
        let host = "domain old.test\nsearch a.test b.test\n# search c.test\n";
        assert_eq!(inherit_search("options x\n", host), "options x\nsearch a.test b.test\n");
        assert_eq!(inherit_search("search .\n", host), "search .\n");
        assert_eq!(inherit_search("options x\n", "search .\n"), "options x\n");
    }
}

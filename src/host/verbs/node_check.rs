//! `jaco node check`: checks that this host can be a node. It leaves nothing behind, and needs
//! no installation.

use super::install::failure;
use crate::checks::{checks_with, trial};
use crate::install::{self, Target};
use futures_util::future::join_all;
use jaco_cli::exports::check::{self, Check};
use jaco_cli::exports::client::Client;
use jaco_cli::exports::output::show;
use jaco_cli::exports::provision::{HostReport, OPEN_PORTS};
use jaco_cli::exports::server::Server;
use jaco_cli::host::CheckHost;
use jaco_cli::{Failure, Globals, Outcome};
use jaco_daemon::config::{self, Config, Loaded};
use jaco_endpoints::{GetCluster, GetVersion};
use jaco_membership::{Addresses, NodeDir, connect, host_addresses, node_name, resolve_addresses};
use jaco_model::{ClusterId, ErrorCode, Fault, level};
use jaco_raft::{HostDisk, Marker};
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};

pub(crate) fn run(globals: &Globals, verb: &CheckHost) -> Outcome {
    install::require_root().map_err(failure)?;
    let configure = |settings| install::configure(&Target::system(), settings).map_err(failure);
    let (_, loaded) = configure(&verb.set)?;
    let config = &loaded.config;
    let marker = Marker::load(&HostDisk, &config.data_dir);
    let marker =
        marker.map_err(|error| Fault::new(ErrorCode::StorageCorrupt, error.to_string()))?;
    let client = Client::new(&globals.with_server(Server::Socket(config.unix_socket.clone())))?;
    let mut report = HostReport {
        node: node_name(config).to_string(),
        cluster_id: marker.map(|marker| ClusterId::from_bytes(marker.cluster_id).to_string()),
        cluster_name: client.call_once(GetCluster {}).ok().and_then(|view| view.name),
        daemon_version: client.call_once(GetVersion {}).ok().map(|view| view.version),
        feature_level: level::NEWEST,
        socket: config.unix_socket.display().to_string(),
        mesh_port: config.wg_port,
        wants_reboot: jaco_kit::reboot_reason(),
        ..HostReport::default()
    };
    let mut checks = checks_with(Ok(&loaded));
    if !verb.no_trial {
        checks.extend(client.block_on(trial::checks(config)));
    }
    checks.push(name(&report.node));
    if report.cluster_id.is_some() {
        checks.extend(changed_keys(&configure(&[])?.1, &loaded));
    }
    checks.extend(network(&client, config, &verb.peer, &report));
    report.ok = !checks.iter().any(Check::has_failed);
    report.checks = checks.into_iter().map(|check| check.on_host(&report.node)).collect();
    show(globals, &report, || check::table(&report.checks, globals.width()));
    if report.ok { Ok(()) } else { Err(Failure::Silent(1)) }
}

fn name(node: &str) -> Check {
    match config::load_text(&format!("node_name: {node:?}"), "") {
        Ok(_) => Check::ok("name", node),
        Err(_) => {
            let message = format!("{node:?} is not a name of letters, digits and dashes");
            Check::fail("name", message, "choose one with --set node_name=NAME")
        }
    }
}

/// Refuses new settings for a member, whose name and addresses the cluster relies on.
fn changed_keys(present: &Loaded, wanted: &Loaded) -> Option<Check> {
    let pairs = present.effective.iter().zip(&wanted.effective);
    let keys: Vec<_> = pairs.filter(|(a, b)| a.value != b.value).map(|(a, _)| a.key).collect();
    let message = format!("this host is already a member, with another {}", keys.join(" and "));
    (!keys.is_empty()).then(|| Check::fail("config", message, "edit /etc/jaco/jacod.yaml there"))
}

/// Checks the node's address, its ports and the way to the peers.
fn network(client: &Client, config: &Config, peers: &[String], report: &HostReport) -> Vec<Check> {
    let is_member = report.cluster_id.is_some();
    let results = client.block_on(join_all(peers.iter().map(|peer| connect(peer))));
    let mut checks = reached(peers, &results);
    // A join prefers the address that routes to the cluster, and a member keeps it.
    let source = if is_member { None } else { results.into_iter().flatten().next() };
    let node_dir = NodeDir::of(&config.data_dir);
    let kept = node_dir.kept_address().map(|kept| kept.ip);
    let preferred = source.or(kept).or_else(|| node_dir.preferred_address());
    let Config { listen_addr, cluster_addr, advertise_addr, .. } = config;
    let own = host_addresses();
    match resolve_addresses(listen_addr, cluster_addr, advertise_addr, preferred) {
        Ok(at) if [at.api, at.peer].iter().any(|address| !is_own(address.ip())) => {
            let message =
                format!("cannot listen on {listen_addr} and {cluster_addr}: no such address");
            checks.push(Check::fail("address", message, &choose(&own)));
        }
        Ok(at) => {
            let is_automatic = *cluster_addr != at.peer.to_string() && advertise_addr.is_empty();
            checks.push(if is_automatic && !is_member {
                automatic_address(at.peer.ip(), source, &own)
            } else {
                Check::ok("address", at.public_peer.clone())
            });
            if !is_member {
                checks.extend(free_ports(config, &at));
            } else if report.daemon_version.is_some() {
                checks.push(listening(&at));
            }
        }
        Err(error) => checks.push(Check::fail("address", error.to_string(), &choose(&own))),
    }
    checks
}

fn is_own(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).is_ok()
}

fn reached(peers: &[String], results: &[Result<IpAddr, String>]) -> Vec<Check> {
    let closed = peers.iter().zip(results).filter_map(|(peer, result)| {
        let message = format!("cannot connect to {peer}: {}", result.as_ref().err()?);
        Some(Check::fail("outbound", message, OPEN_PORTS))
    });
    let closed: Vec<Check> = closed.collect();
    if closed.is_empty() && !peers.is_empty() {
        vec![Check::ok("outbound", format!("connects to {}", peers.join(", ")))]
    } else {
        closed
    }
}

/// Checks an address that the daemon would select. `source` is the one that routes to the cluster.
fn automatic_address(chosen: IpAddr, source: Option<IpAddr>, own: &[IpAddr]) -> Check {
    let is_private_ipv4 = |ip: &&IpAddr| matches!(ip, IpAddr::V4(ip) if ip.is_private());
    // A host connects from a temporary IPv6 address, and listens on the lasting one beside it.
    let is_temporary = |ip: IpAddr| ip.is_ipv6() && chosen.is_ipv6() && !own.contains(&ip);
    match source {
        Some(source) if source != chosen && !is_temporary(source) => {
            let message =
                format!("would listen on {chosen}, but reaches the cluster from {source}");
            Check::fail("address", message, &choose(own))
        }
        None if own.iter().filter(is_private_ipv4).count() > 1 => {
            Check::warn("address", format!("{chosen}, one of several"), &choose(own))
        }
        _ => Check::ok("address", chosen.to_string()),
    }
}

fn choose(own: &[IpAddr]) -> String {
    if own.is_empty() {
        return "no interface has an address that other hosts could reach; configure the network"
            .to_owned();
    }
    let own: Vec<String> = own.iter().map(ToString::to_string).collect();
    format!("--address IP, or listen_addr and cluster_addr, selects one of: {}", own.join(", "))
}

/// Binds each port of a future node for a moment. A node works without its ingress ports.
fn free_ports(config: &Config, at: &Addresses) -> Vec<Check> {
    let tcp = |address: SocketAddr| TcpListener::bind(address).err();
    let mesh = SocketAddr::from((Ipv4Addr::UNSPECIFIED, config.wg_port));
    let required = [
        ("listen_addr", at.api, tcp(at.api)),
        ("cluster_addr", at.peer, tcp(at.peer)),
        ("wg_port", mesh, UdpSocket::bind(mesh).err()),
    ];
    let failed = required.into_iter().filter_map(|(key, address, error)| {
        let error = error?;
        let hint =
            format!("`sudo ss -lntup` shows the process; stop it, or change {key} with --set");
        Some(Check::fail("ports", format!("cannot listen on {address}: {error}"), &hint))
    });
    let mut checks: Vec<Check> = failed.collect();
    if checks.is_empty() {
        let api = at.api.port();
        let peer = at.peer.port();
        checks.push(Check::ok(
            "ports",
            format!("{api}/tcp, {peer}/tcp and {}/udp are free", config.wg_port),
        ));
    }
    let ingress = config.ingress.http_addr.iter().chain(&config.ingress.https_addr);
    let ingress = ingress.filter(|address| config.ingress.enabled && address.is_ipv4());
    let taken = ingress.filter(|address| is_in_use(**address));
    let hint = "this node serves no routes there until the port is free";
    checks.extend(taken.map(|address| Check::warn("ports", format!("{address} is in use"), hint)));
    checks
}

/// Checks that a member's ports are bound. A connection would depend on the host's firewall.
fn listening(at: &Addresses) -> Check {
    match [at.api, at.peer].into_iter().find(|address| !is_in_use(*address)) {
        None => Check::ok("ports", format!("listens on {} and {}", at.api, at.peer)),
        Some(closed) => {
            Check::fail("ports", format!("does not listen on {closed}"), "see `journalctl -u jaco`")
        }
    }
}

fn is_in_use(address: SocketAddr) -> bool {
    TcpListener::bind(address).is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_cli::exports::check::Grade;

    #[test]
    fn an_automatic_address_must_route_to_the_cluster() {
        let (private, public) = (Ipv4Addr::new(10, 0, 0, 2), Ipv4Addr::new(203, 0, 113, 2));
        let grade = |source: Option<Ipv4Addr>, own: &[Ipv4Addr]| {
            let own = Vec::from_iter(own.iter().copied().map(IpAddr::from));
            automatic_address(private.into(), source.map(IpAddr::from), &own).result
        };
        assert_eq!(grade(None, &[private, public]), Grade::Ok);
        assert_eq!(grade(None, &[private, Ipv4Addr::new(192, 168, 0, 2)]), Grade::Warn);
        assert_eq!(grade(Some(private), &[private, public]), Grade::Ok);
        assert_eq!(grade(Some(public), &[private, public]), Grade::Fail);
    }

    #[test]
    fn a_hostname_must_be_a_node_name() {
        assert!(!name("web-1").has_failed() && name("web_1").has_failed());
    }

    #[test]
    fn a_member_takes_only_the_settings_that_it_has() {
        let load = |text| config::load_text(text, "").unwrap();
        assert!(changed_keys(&load("wg_port: 7"), &load("wg_port: '7'")).is_none());
        let changed = changed_keys(&load("wg_port: 7"), &load("wg_port: 8")).unwrap();
        assert!(changed.message.ends_with("another wg_port"), "{changed:?}");
    }

    #[test]
    fn the_hint_lists_addresses_of_both_families_or_says_that_there_are_none() {
        assert!(choose(&["2001:db8::7".parse().unwrap()]).ends_with("one of: 2001:db8::7"));
        assert!(choose(&[]).starts_with("no interface has an address"));
    }
}

//! The final checks of a node: that it is ready, and that traffic passes to and from its peers.

use super::OPEN_PORTS;
use super::host::{self, Host, HostReport};
use crate::connect::client::Client;
use crate::output::check::Check;
use crate::wait::{self, Pace, Waiter};
use crate::{Failure, Outcome};
use jaco_endpoints::CheckPorts;
use jaco_endpoints::view::{
    ClusterView, MeshPath, NodeCondition, NodeState, NodeView, PortCheckView,
};
use jaco_model::{ErrorCode, Millis};

const PACE: Pace = Pace::every_ms(500);

/// A new node needs a few seconds, so failures are announced only after this time.
const QUIET_MS: u64 = 10_000;

/// Peers exchange probes several times in this many seconds.
const CONTACT_MAX_SECONDS: u64 = 5;

/// The steps of a [`Host`] that the checks use.
pub(crate) trait CheckedHost {
    fn name(&self) -> &str;
    fn timeout(&self) -> Millis;
    fn say(&self, text: &str);
    fn cluster(&self, report: &HostReport) -> Result<ClusterView, Failure>;
    fn report(&self, peers: &[String]) -> Result<HostReport, Failure>;
}

impl CheckedHost for Host<'_> {
    fn name(&self) -> &str {
        &self.destination().host
    }

    fn timeout(&self) -> Millis {
        self.timeout
    }

    fn say(&self, text: &str) {
        Host::say(self, text);
    }

    fn cluster(&self, report: &HostReport) -> Result<ClusterView, Failure> {
        Host::cluster(self, report)
    }

    fn report(&self, peers: &[String]) -> Result<HostReport, Failure> {
        Host::report(self, peers)
    }
}

/// Repeats the checks until they pass or time out, and leaves the last results in `checks`.
///
/// A member that `client` reaches connects to the node. The node connects to `ports`, and to the
/// peer ports of all members.
pub(crate) fn until_passed(
    host: &impl CheckedHost,
    report: &HostReport,
    client: Option<&Client>,
    ports: &[String],
    checks: &mut Vec<Check>,
) -> Outcome {
    host.say("checking the node and its connections");
    let mut waiter = Waiter::new(PACE, host.timeout());
    let mut announced = String::new();
    loop {
        *checks = match run(host, report, client, ports) {
            Err(failure) if wait::is_away(&failure) && !waiter.is_late() => {
                waiter.outlast(failure)?;
                waiter.pause_thread();
                continue;
            }
            outcome => outcome?,
        };
        waiter.end_outage();
        let failed: Vec<&Check> = checks.iter().filter(|check| check.has_failed()).collect();
        let Some(first) = failed.first() else { return Ok(()) };
        if waiter.is_late() {
            host.say(
                "the host is a member; correct the errors below, then run the same command again",
            );
            let name = host.name();
            return Err(Failure::manifest(
                failed.iter().map(|check| host::fault(name, check)).collect(),
            ));
        }
        if waiter.waited().0 >= QUIET_MS && announced != first.message {
            announced.clone_from(&first.message);
            host.say(&format!(
                "waiting: {announced} ({})",
                first.hint.as_deref().unwrap_or_default()
            ));
        }
        waiter.pause_thread();
    }
}

/// Runs the checks once, except those that would only repeat a failure.
fn run(
    host: &impl CheckedHost,
    report: &HostReport,
    client: Option<&Client>,
    ports: &[String],
) -> Result<Vec<Check>, Failure> {
    let node = &report.node;
    let inbound = client.map(|client| inbound(client, report)).transpose()?.unwrap_or_default();
    // A node has no view of the cluster until the leader has connected to it.
    let cluster = if inbound.iter().any(Check::has_failed) {
        None
    } else {
        match host.cluster(report) {
            Err(failure) if failure.is(ErrorCode::NoLeader) => None,
            result => Some(result?),
        }
    };
    let mut ports = ports.to_vec();
    ports.extend(cluster.iter().flat_map(|cluster| peer_addresses(cluster, node)));
    ports.sort();
    ports.dedup();
    let mut checks = host.report(&ports)?.checks;
    checks.extend(inbound);
    checks.extend(cluster.iter().flat_map(|cluster| peers(cluster, node, report.mesh_port)));
    if !checks.iter().any(Check::has_failed) {
        checks.push(ready(&cluster.unwrap_or_default(), node));
    }
    Ok(checks.into_iter().map(|check| check.on_host(node)).collect())
}

/// Returns the members that are up, except `node`.
fn others<'a>(cluster: &'a ClusterView, node: &'a str) -> impl Iterator<Item = &'a NodeView> {
    cluster
        .nodes
        .iter()
        .filter(move |other| other.hostname != node && other.status != NodeState::Down)
}

/// Lists the peer ports of the members that are up, except that of `node`.
pub(super) fn peer_addresses(cluster: &ClusterView, node: &str) -> Vec<String> {
    others(cluster, node)
        .map(|peer| peer.address.clone())
        .filter(|address| !address.is_empty())
        .collect()
}

/// Lets a member connect to the node's TCP ports.
fn inbound(client: &Client, report: &HostReport) -> Result<Vec<Check>, Failure> {
    let results = match client.call(CheckPorts { name: report.node.clone() }) {
        Ok(results) => results,
        Err(failure) if has_lost_access(&failure) => return Err(failure),
        // The member fails in a way that the other checks show.
        Err(failure) => {
            let reason = failure.fault().map(|fault| fault.message.as_str()).unwrap_or_default();
            let hint = "run this command again through another member";
            return Ok(vec![Check::warn("inbound", format!("not checked: {reason}"), hint)]);
        }
    };
    let hint = format!(
        "{OPEN_PORTS}, and also {}/udp; behind NAT, set advertise_addr in the host's jacod.yaml",
        report.mesh_port
    );
    let check = |PortCheckView { from, address, error }: &PortCheckView| match error {
        None => Check::ok("inbound", format!("{from} connects to {address}")),
        Some(error) => {
            Check::fail("inbound", format!("{from} cannot connect to {address}: {error}"), &hint)
        }
    };
    Ok(results.iter().map(check).collect())
}

/// Returns true if the member is away, or has ceased to accept the caller.
fn has_lost_access(failure: &Failure) -> bool {
    let codes = [ErrorCode::Unreachable, ErrorCode::TokenRevoked, ErrorCode::TokenExpired];
    codes.into_iter().any(|code| failure.is(code))
}

/// Checks the node's contact with each peer, and the probes that both send through the mesh.
fn peers(cluster: &ClusterView, node: &str, mesh_port: u16) -> Vec<Check> {
    let names = |select: &dyn Fn(&NodeView) -> bool| {
        let selected = others(cluster, node).filter(|peer| select(peer));
        selected.map(|peer| peer.hostname.as_str()).collect::<Vec<_>>().join(", ")
    };
    let all = names(&|_| true);
    if all.is_empty() {
        return vec![Check::ok(
            "peers",
            "no other node is up; `jaco node add` checks the ports between nodes",
        )];
    }
    let silent =
        names(&|peer| peer.last_contact_seconds.is_none_or(|age| age > CONTACT_MAX_SECONDS));
    let cut =
        names(&|peer| peer.wireguard.as_ref().is_none_or(|mesh| mesh.path != Some(MeshPath::Ok)));
    let port = format!("{mesh_port}/udp");
    vec![
        if silent.is_empty() {
            Check::ok("peers", format!("reaches {all}"))
        } else {
            Check::fail("peers", format!("has no contact with {silent}"), OPEN_PORTS)
        },
        if cut.is_empty() {
            Check::ok("tunnel", format!("packets pass to and from {all} on {port}"))
        } else {
            Check::fail(
                "tunnel",
                format!("packets do not pass to and from {cut} on {port}"),
                OPEN_PORTS,
            )
        },
    ]
}

fn ready(cluster: &ClusterView, node: &str) -> Check {
    let hint = format!("jaco why node {node}");
    let own = cluster.nodes.iter().find(|member| member.hostname == node);
    let (Some(own), Some(leader)) =
        (own.filter(|own| own.status == NodeState::Ready), &cluster.leader)
    else {
        return Check::fail("node", "is not ready", &hint);
    };
    if own.engine_version.is_empty() {
        let hint = "the socket of Docker Engine must belong to group docker";
        return Check::fail("engine", "the daemon cannot use Docker Engine", hint);
    }
    // A cluster has two nodes on the way to three, and needs no witness for that time.
    let conditions =
        own.conditions.iter().filter(|condition| **condition != NodeCondition::WitnessMissing);
    let conditions = conditions.map(NodeCondition::as_str).collect::<Vec<_>>().join(", ");
    if conditions.is_empty() {
        Check::ok("node", format!("is ready; the leader is {leader}"))
    } else {
        Check::warn("node", format!("is ready, but reports {conditions}"), &hint)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::MeshNodeView;

    #[test]
    fn each_peer_that_is_up_needs_contact_and_a_tunnel_in_both_directions() {
        let node = |name: &str, status: &str, last_contact_seconds, path: &str| NodeView {
            hostname: name.to_owned(),
            status: status.into(),
            last_contact_seconds,
            wireguard: Some(MeshNodeView { path: Some(path.into()), ..Default::default() }),
            ..NodeView::default()
        };
        let messages = |nodes: &[NodeView]| {
            let cluster = ClusterView { nodes: nodes.to_vec(), ..ClusterView::default() };
            let checks = peers(&cluster, "me", 9).into_iter();
            checks.map(|check| format!("{:?} {}", check.result, check.message)).collect::<Vec<_>>()
        };
        let nodes = [
            node("me", "ready", None, ""),
            node("a", "ready", Some(0), "ok"),
            node("b", "down", None, "dead"),
            node("c", "ready", Some(60), "ok"),
            node("d", "ready", Some(1), "one_way"),
        ];
        assert_eq!(
            messages(&nodes[..3]),
            ["Ok reaches a", "Ok packets pass to and from a on 9/udp"]
        );
        assert_eq!(
            messages(&nodes),
            ["Fail has no contact with c", "Fail packets do not pass to and from d on 9/udp"]
        );
    }
}

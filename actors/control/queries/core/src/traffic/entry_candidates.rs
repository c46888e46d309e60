//! The nodes that can hold the entry, and the reason why each of the others cannot.

use crate::avoided_nodes;
use jaco_model::entity::{AddressStatus, Defect, EntryNode, Node, NodeStatus, UplinkState};
use jaco_model::spec::EntrySettings;
use jaco_model::{Millis, WallMs};
use jaco_state::{State, disruption_of};
use std::net::IpAddr;

/// The time for which a node is avoided after it has failed to take the address.
pub(crate) const FAILURE_PENALTY: Millis = Millis::secs(10 * 60);

/// A reason against a node as the entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryObstacle {
    Unlisted,
    Down,
    /// It is being drained or removed.
    Drained,
    Unreported,
    Stopping,
    NoProxy,
    /// It has neither a command nor an interface with carrier in the subnet of the address.
    NoLink,
    NoPublicAddress,

    // A node with one of the following is a candidate if there is no better one.
    NoCarrier,
    /// Its uplink passes no pings, while that of another node does.
    SilentUplink,
    /// It has failed to take the address within the last ten minutes.
    Failed,
    NoHttp,
    NoFirewall,
    NoMesh,
    /// It has no interface in the subnet of the IPv6 address.
    NoIpv6Link,
    /// Its proxy does not listen in the family of one of the entry's addresses.
    NoListener,
    /// It is the end of a broken path that traffic leaves.
    BrokenPath,
    Flapping,
    /// It has just joined or returned, so its report may be outdated.
    NotReady,
}

/// The rank of a node. The candidates are the nodes of the best rank.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Sound,
    Impaired,
    Failed,
    Unreachable,
    Excluded,
}

impl EntryObstacle {
    /// Returns the word for the audit log and the API.
    pub const fn as_str(self) -> &'static str {
        self.row().1
    }

    /// Returns the rest of a sentence that begins with the node's name.
    pub const fn phrase(self) -> &'static str {
        self.row().2
    }

    /// Returns true if the node cannot hold the entry even if there is no other.
    pub const fn excludes(self) -> bool {
        matches!(self.row().0, Rank::Excluded)
    }

    const fn row(self) -> (Rank, &'static str, &'static str) {
        use Rank::{Excluded, Impaired, Unreachable};
        match self {
            EntryObstacle::Unlisted => (Excluded, "unlisted", "is not in entry.nodes"),
            EntryObstacle::Down => (Excluded, "down", "is down"),
            EntryObstacle::Drained => (Excluded, "drained", "is drained"),
            EntryObstacle::Unreported => (Excluded, "unreported", "has not reported yet"),
            EntryObstacle::Stopping => (Excluded, "stopping", "is stopping"),
            EntryObstacle::NoProxy => (Excluded, "no_proxy", "runs no proxy"),
            EntryObstacle::NoLink => {
                (Excluded, "no_link", "has no link in that subnet and no entry.command")
            }
            EntryObstacle::NoPublicAddress => {
                (Excluded, "no_public_address", "has no public address and no entry.public")
            }
            EntryObstacle::NoCarrier => (Unreachable, "no_carrier", "has no carrier on its uplink"),
            EntryObstacle::SilentUplink => {
                (Unreachable, "silent_uplink", "gets no answer through its uplink")
            }
            EntryObstacle::Failed => (Rank::Failed, "failed", "has failed to take the address"),
            EntryObstacle::NoHttp => (Impaired, "no_http", "does not serve ports 80 and 443"),
            EntryObstacle::NoFirewall => (Impaired, "no_firewall", "lacks its firewall"),
            EntryObstacle::NoMesh => {
                (Impaired, "no_mesh", "cannot reach the other nodes' services")
            }
            EntryObstacle::NoIpv6Link => {
                (Impaired, "no_ipv6_link", "has no link in the subnet of the IPv6 address")
            }
            EntryObstacle::NoListener => {
                (Impaired, "no_listener", "does not listen at each address of the entry")
            }
            EntryObstacle::BrokenPath => {
                (Impaired, "broken_path", "has a broken path to another node")
            }
            EntryObstacle::Flapping => (Impaired, "flapping", "has gone down repeatedly"),
            EntryObstacle::NotReady => (Impaired, "not_ready", "is not ready yet"),
        }
    }
}

/// Returns the nodes that may hold the entry, sorted by name. It is empty without an entry.
pub fn entry_candidates(state: &State, now: WallMs) -> Vec<&Node> {
    if state.entry_settings().is_none() {
        return Vec::new();
    }
    let rank = |node: &Node| {
        entry_obstacle(state, node, now).map_or(Rank::Sound, |obstacle| obstacle.row().0)
    };
    let all = || state.nodes.values().map(|node| &**node);
    let best = all().map(rank).filter(|rank| *rank != Rank::Excluded).min();
    let mut candidates = Vec::from_iter(all().filter(|node| Some(rank(node)) == best));
    candidates.sort_by(|left, right| left.name.cmp(&right.name));
    candidates
}

/// Returns the weightiest reason against a node. Each node that is no candidate has one, and a
/// candidate has one if all nodes do. It is `None` without an entry.
pub fn entry_obstacle(state: &State, node: &Node, now: WallMs) -> Option<EntryObstacle> {
    let settings = state.entry_settings()?;
    if !settings.lists(&node.name) {
        return Some(EntryObstacle::Unlisted);
    }
    if node.status == NodeStatus::Down {
        return Some(EntryObstacle::Down);
    }
    if disruption_of(node).is_some() {
        return Some(EntryObstacle::Drained);
    }
    let Some(record) = state.entry_nodes.get(&node.id) else {
        return Some(EntryObstacle::Unreported);
    };
    exclusion(settings, record)
        .or_else(|| uplink_obstacle(state, settings, record))
        .or_else(|| impairment(state, settings, node, record, now))
}

/// Returns the reason why visitors cannot be served at a node that is up.
pub fn exclusion(settings: &EntrySettings, record: &EntryNode) -> Option<EntryObstacle> {
    let report = &record.report;
    let lacks_link = settings.address.is_some_and(|set| !report.host.can_hold(set.ipv4.into()));
    let lacks_public = settings.address.is_none() && report.usable_addresses().next().is_none();
    first([
        (report.is_stopping, EntryObstacle::Stopping),
        (!report.has_proxy, EntryObstacle::NoProxy),
        (lacks_link, EntryObstacle::NoLink),
        (lacks_public, EntryObstacle::NoPublicAddress),
    ])
}

/// Silence counts only if a node that could take the visitors gets answers. Otherwise the gateway
/// itself may have ceased to answer.
fn uplink_obstacle(
    state: &State,
    settings: &EntrySettings,
    record: &EntryNode,
) -> Option<EntryObstacle> {
    let gets_answers = |node: &Node| {
        let Some(other) = state.entry_nodes.get(&node.id) else { return false };
        other.report.reach.uplink_state() == Some(UplinkState::Working)
            && state.is_alive(&node.id)
            && settings.lists(&node.name)
            && exclusion(settings, other).is_none()
    };
    match record.report.reach.uplink_state()? {
        UplinkState::NoCarrier => Some(EntryObstacle::NoCarrier),
        UplinkState::Silent if state.nodes.values().any(|node| gets_answers(node)) => {
            Some(EntryObstacle::SilentUplink)
        }
        _ => None,
    }
}

fn impairment(
    state: &State,
    settings: &EntrySettings,
    node: &Node,
    record: &EntryNode,
    now: WallMs,
) -> Option<EntryObstacle> {
    let report = &record.report;
    let status = settings.address.and_then(|address| report.status_of(address));
    let has_failed = matches!(status, Some(AddressStatus::Failed { .. }))
        || record.failed_at.is_some_and(|at| now < at.after(FAILURE_PENALTY));
    let lacks_mesh = node.facts.mesh.is_none() || node.has_defect(Defect::PacketsDropped);
    let ipv6 = settings.address.and_then(|address| address.ipv6);
    let lacks_ipv6 = ipv6.is_some_and(|ipv6| !report.host.can_hold(IpAddr::V6(ipv6)));
    let lacks_listener = settings.address.is_some() && !report.reach.unserved.is_empty();
    first([
        (has_failed, EntryObstacle::Failed),
        (!report.serves_http, EntryObstacle::NoHttp),
        (node.lacks_firewall(), EntryObstacle::NoFirewall),
        (lacks_mesh, EntryObstacle::NoMesh),
        (lacks_ipv6, EntryObstacle::NoIpv6Link),
        (lacks_listener, EntryObstacle::NoListener),
        (avoided_nodes(state).contains(&node.id), EntryObstacle::BrokenPath),
        (node.steadiness.damped_until(now).is_some(), EntryObstacle::Flapping),
        (node.status == NodeStatus::Joining, EntryObstacle::NotReady),
    ])
}

fn first<const N: usize>(rules: [(bool, EntryObstacle); N]) -> Option<EntryObstacle> {
    rules.into_iter().find_map(|(applies, obstacle)| applies.then_some(obstacle))
}

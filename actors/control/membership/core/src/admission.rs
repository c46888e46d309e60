//! The leader's checks of a joining node. The state machine then decides about its token and name.

use crate::messages::{AdmitRequest, LEVEL_OFFSET};
use jaco_model::entity::{JoinToken, Node, NodeFacts, NodeStatus};
use jaco_model::name::is_dns_label;
use jaco_model::{ErrorCode, Fault, NodeId, NodeName, WallMs, level};
use jaco_state::State;

/// Maximum clock skew between a joining node and the leader.
const SKEW_MAX_MS: u64 = 5 * 60 * 1_000;

/// Checks the joiner's clock, version and name. `version` is that of this daemon.
pub fn check_request(
    request: &AdmitRequest,
    state: &State,
    now: WallMs,
    version: &str,
) -> Result<(), Fault> {
    let skew = now.0.abs_diff(request.now_ms);
    if skew > SKEW_MAX_MS {
        let message = "the clocks of the new node and the cluster are too far apart";
        return Err(Fault::new(ErrorCode::ClockSkew, message)
            .with("skew_seconds", skew / 1_000)
            .with("hint", "set the clock of the new node, for instance by NTP"));
    }
    if request.level < level::FLOOR + LEVEL_OFFSET {
        return Err(level::too_old("the new node", &request.version));
    }
    if request.level < state.feature_level() + LEVEL_OFFSET {
        let message = "the new node's daemon is older than the cluster's";
        return Err(Fault::new(ErrorCode::VersionSkew, message)
            .with("have", &request.version)
            .with("need", version));
    }
    if is_dns_label(&request.name) { Ok(()) } else { Err(bad_request("name")) }
}

/// Returns the error for a malformed field of the request.
pub fn bad_request(field: &str) -> Fault {
    Fault::new(ErrorCode::ValidationFailed, format!("the join request has an invalid {field}"))
        .with("field", field)
        .with("reason", "format")
}

/// Builds the joiner's record, unless it advertises the address of another live member. The error
/// names that member, so the token must be checked first.
pub fn new_node(
    request: &AdmitRequest,
    state: &State,
    id: NodeId,
    raft_id: u64,
) -> Result<Node, Fault> {
    let AdmitRequest { name, address, api_address, version, .. } = request;
    let has_address =
        |member: &&Node| member.name.as_str() != name && member.facts.address == *address;
    if let Some(member) = members_up(state).find(has_address) {
        let message = format!("{address} is the address of the member {}", member.name);
        let hint = "set listen_addr and cluster_addr to an address that is unique to this host";
        let fault = Fault::new(ErrorCode::Conflict, message);
        return Err(fault.with("operation", "join").with("hint", hint));
    }
    let facts = NodeFacts {
        address: address.clone(),
        api_address: api_address.clone(),
        version: version.clone(),
        ..NodeFacts::default()
    };
    Ok(Node { facts, ..Node::new(id, NodeName::new(name.clone()), raft_id) })
}

/// Returns the greeting that the leader must read at the joiner's address. A token that admits no
/// new node causes no connection, and gets its reply from the state machine.
pub fn expected_greeting<'r>(
    request: &'r AdmitRequest,
    token: &JoinToken,
    cluster_time: WallMs,
) -> Option<&'r str> {
    if token.used.is_some() || token.expires_at < cluster_time {
        return None;
    }
    request.greeting.as_deref()
}

/// Returns the refusal of a joiner that `leader` has not reached at `address`.
pub fn unreachable_joiner(leader: &str, address: &str, cause: &str) -> Fault {
    let port = address.rsplit(':').next().unwrap_or_default();
    let message = format!("{leader} cannot connect to {address}, the new node's address: {cause}");
    let hint = format!(
        "open {port}/tcp in the firewall of the new host. If it is behind NAT, connect all hosts \
         by a VPN such as Tailscale or WireGuard, and use their addresses in it. Then join \
         again: the token is not used up"
    );
    Fault::new(ErrorCode::Unreachable, message)
        .with("address", address)
        .with_port(port)
        .with("hint", hint)
}

/// Adds a hint to a refusal if a live member at another address has the joiner's name, as with
/// cloned VMs.
pub fn explain_refusal(request: &AdmitRequest, state: &State, fault: Fault) -> Fault {
    let is_clone = members_up(state).any(|member| {
        member.name.as_str() == request.name && member.facts.address != request.address
    });
    if fault.code == ErrorCode::NodeAlreadyMember && is_clone {
        return fault.with("hint", "give this host its own name: node_name in jacod.yaml");
    }
    fault
}

fn members_up(state: &State) -> impl Iterator<Item = &Node> {
    state.nodes.values().map(|node| &**node).filter(|node| node.status != NodeStatus::Down)
}

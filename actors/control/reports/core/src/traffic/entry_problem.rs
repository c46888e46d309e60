//! The problems of the entry, in the words of `cluster status`, `why` and the alert.

use jaco_model::entity::{AddressStatus, Node};
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_queries::{
    awaits_entry_reports, entry_address_status, entry_candidates, entry_obstacle, entry_returns_at,
    exclusion, non_voter_of_two, wanted_entry_records,
};
use jaco_state::State;

/// Returns the reason why visitors may not reach the entry. The code is `unschedulable` if there
/// is no candidate, `entry_conflict` for a stranger or a foreign record, `hook_failed` if the
/// holder cannot take the address, or that of the provider's error.
pub fn entry_problem(state: &State, now: WallMs) -> Option<Fault> {
    state.entry_settings()?;
    lack_of_candidates(state, now)
        .or_else(|| address_problem(state))
        .or_else(|| state.entry()?.names_problem.clone())
}

/// Returns true if the entry is where the settings want it: it is not about to move, its holder
/// has the address, and its names have their records.
pub fn is_entry_settled(state: &State, now: WallMs) -> bool {
    let (Some(settings), Some(entry), Some(holder)) =
        (state.entry_settings(), state.entry(), state.entry_holder())
    else {
        return false;
    };
    let status = entry_address_status(state, &holder.id);
    let is_held = matches!(status, Some(AddressStatus::Held { .. }));
    let has_records =
        entry.confirmed.is_some() && entry.confirmed == wanted_entry_records(state, now);
    entry_candidates(state, now).iter().any(|node| node.id == holder.id)
        && (settings.address.is_none() || is_held)
        && (settings.names.is_empty() || has_records)
        && entry.names_problem.is_none()
}

/// Returns the warning that the voter of two nodes holds the entry.
pub fn entry_warning(state: &State, now: WallMs) -> Option<String> {
    let other = non_voter_of_two(state)?;
    let holder = state.entry_holder().filter(|holder| holder.voter)?;
    let is_candidate = entry_candidates(state, now).iter().any(|node| node.id == other.id);
    let outlook = match entry_obstacle(state, other, now) {
        Some(obstacle) if !is_candidate => format!("{} {}", other.name, obstacle.phrase()),
        _ => {
            let left = entry_returns_at(state)?.0.saturating_sub(now.0);
            format!("it moves to {} in {}", other.name, Millis::secs(left.div_ceil(1_000)))
        }
    };
    Some(format!(
        "the entry cannot move if {} is lost, because that node is the only voter; {outlook}",
        holder.name
    ))
}

fn lack_of_candidates(state: &State, now: WallMs) -> Option<Fault> {
    // A drained holder goes on serving until there is another candidate.
    if !entry_candidates(state, now).is_empty()
        || awaits_entry_reports(state, now)
        || state.entry_holder().is_some_and(|holder| can_serve_entry(state, holder))
    {
        return None;
    }
    let message = format!("no node can hold the entry: {}", entry_obstacles(state, now));
    let hint = "bring one of these nodes back, or change the entry with `jaco cluster set`";
    Some(Fault::new(ErrorCode::Unschedulable, message).with("hint", hint))
}

/// Lists the nodes that are no candidates for the entry, each with the reason.
pub fn entry_obstacles(state: &State, now: WallMs) -> String {
    let mut clauses = Vec::new();
    for node in state.nodes.values() {
        if let Some(obstacle) = entry_obstacle(state, node, now) {
            clauses.push(format!("{} {}", node.name, obstacle.phrase()));
        }
    }
    clauses.sort();
    clauses.join("; ")
}

fn can_serve_entry(state: &State, node: &Node) -> bool {
    let known = state.entry_settings().zip(state.entry_nodes.get(&node.id));
    state.is_alive(&node.id)
        && known.is_some_and(|(settings, record)| exclusion(settings, record).is_none())
}

fn address_problem(state: &State) -> Option<Fault> {
    let holder = state.entry_holder()?;
    let host = &holder.name;
    let fault = match entry_address_status(state, &holder.id)? {
        AddressStatus::Held { .. } => return None,
        AddressStatus::Conflict { address, mac } => {
            let (code, other, hint) = match former_holder_with_address(state) {
                // This is no stranger, and `cluster set` goes on waiting.
                Some(former) => (
                    ErrorCode::Conflict,
                    format!("{mac}, probably {},", former.name),
                    "a node whose daemon does not run keeps the address for up to 30 seconds",
                ),
                None => (
                    ErrorCode::EntryConflict,
                    mac.clone(),
                    "set an entry.address that is free and outside the range of the DHCP \
                     server, or remove it from the other host",
                ),
            };
            let message = format!("{other} answers for {address}, so {host} does not take it");
            Fault::new(code, message).with("mac", mac).with("hint", hint)
        }
        AddressStatus::Failed { cause } => {
            let message = format!("{host} cannot take the entry's address: {cause}");
            let hint = format!("see `journalctl -u jaco` on {host}");
            Fault::new(ErrorCode::HookFailed, message).with("hint", hint)
        }
    };
    Some(fault.with_host(host))
}

/// Returns the previous holder, if it has not reported that it has dropped the address.
fn former_holder_with_address(state: &State) -> Option<&Node> {
    let former = state.nodes.get(state.entry()?.previous.as_ref()?)?;
    let status = entry_address_status(state, &former.id);
    matches!(status, Some(AddressStatus::Held { .. })).then_some(former.as_ref())
}

/// Returns the interface on which the holder has the address, unless that node is down.
pub fn entry_interface(state: &State) -> Option<&str> {
    let holder = state.entry_holder().filter(|holder| state.is_alive(&holder.id))?;
    match entry_address_status(state, &holder.id)? {
        AddressStatus::Held { interface } => Some(interface),
        AddressStatus::Conflict { .. } | AddressStatus::Failed { .. } => None,
    }
}

//! Describes the entry for `cluster status` and the dashboard.
//!
//! Tested by `actors/edge/api/src/tests/traffic/entry.rs`.

use jaco_endpoints::view::{EntryState, EntryView};
use jaco_model::WallMs;
use jaco_model::spec::{EntryAddress, PortMode, PortSpec};
use jaco_reports::{entry_interface, entry_problem, entry_warning, is_entry_settled};
use jaco_state::State;

/// Returns `None` unless the entry has an address or a name. `is_stale` is true on a node that
/// follows no leader.
pub fn view(state: &State, now: WallMs, is_stale: bool) -> Option<EntryView> {
    let settings = state.entry_settings()?;
    let entry = state.entry()?;
    let error = entry_problem(state, now);
    let entry_state = if error.is_some() {
        EntryState::Down
    } else if is_entry_settled(state, now) {
        EntryState::Ready
    } else {
        EntryState::Pending
    };
    let addresses = settings.address.into_iter().flat_map(EntryAddress::all);
    let records = entry.confirmed.iter().flat_map(|records| &records.addresses);
    Some(EntryView {
        state: entry_state,
        addresses: addresses.map(|address| address.to_string()).collect(),
        host: state.entry_holder().map(|holder| holder.name.to_string()),
        interface: entry_interface(state).map(str::to_owned),
        since: entry.since.to_string(),
        names: settings.names.iter().cloned().collect(),
        records: records.map(ToString::to_string).collect(),
        error,
        warning: if is_stale { Some(last_known(state)) } else { entry_warning(state, now) },
    })
}

/// Describes the entry on a node that follows no leader, whose state lacks any later move.
pub fn last_known(state: &State) -> String {
    let caveat = "the entry may have moved, so ask a node that has a leader";
    match state.entry_holder() {
        Some(holder) => format!("{} is only the last known holder; {caveat}", holder.name),
        None => format!("no holder is known; {caveat}"),
    }
}

/// Returns true for a port that is published at every address of every node.
pub fn answers_at_entry(port: &PortSpec) -> bool {
    port.published.is_some()
        && port.mode == PortMode::Ingress
        && port.host_ip.is_none_or(|address| address.is_unspecified())
}

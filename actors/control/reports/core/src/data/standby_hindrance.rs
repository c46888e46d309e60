//! The reason why a standby is not placed, filled or refreshed, as `status`, `why` and `doctor` show it.
//!
//! Tested by `standbys.txt` of `jaco-why`.

use jaco_model::entity::{NodeStatus, PathTraffic, Standby};
use jaco_model::{Fault, NodeId};
use jaco_state::{DataGroup, State, host_of};
use std::fmt;

/// The reason why a standby makes no progress. Nodes are named by their hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StandbyHindrance {
    /// The group has no node yet.
    NotStarted,
    /// The standby's own node is down.
    NodeDown(String),
    PrimaryDown(String),
    /// The primary's node was removed, or lacks its engine or the data.
    PrimaryLost(String),
    /// The daemons of the primary and the standby do not reach each other.
    PathBroken {
        source: String,
        host: String,
    },
    Paused,
    /// The standby is the way back from a move.
    AwaitsReady,
    /// The primary's host has had an unclean boot, and the standby is being cloned.
    AwaitsClones(String),
    /// The leader finds no node, or the standby's node has reported an error.
    Failed(Fault),
}

/// Formats a clause for users.
impl fmt::Display for StandbyHindrance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StandbyHindrance::NotStarted => f.write_str("the service has not started yet"),
            StandbyHindrance::NodeDown(host) | StandbyHindrance::PrimaryDown(host) => {
                write!(f, "{host} is down")
            }
            StandbyHindrance::PrimaryLost(host) => {
                write!(f, "{host} can no longer run the service")
            }
            StandbyHindrance::PathBroken { source, host } => {
                write!(f, "the path between {source} and {host} is broken")
            }
            StandbyHindrance::Paused => f.write_str("the cluster is paused"),
            StandbyHindrance::AwaitsReady => {
                f.write_str("it is the data from before the move, until the service is ready")
            }
            StandbyHindrance::AwaitsClones(source) => write!(
                f,
                "{source} was not shut down cleanly, so the standby's data is first kept as a copy"
            ),
            StandbyHindrance::Failed(fault) => f.write_str(&fault.message),
        }
    }
}

/// Returns the reason why a group has no standby, or why its standby is not refreshed.
pub fn standby_hindrance(
    state: &State,
    group: &DataGroup,
    standby: &Standby,
) -> Option<StandbyHindrance> {
    let is_down =
        |id: &NodeId| state.nodes.get(id).is_some_and(|node| node.status == NodeStatus::Down);
    let place = standby.place.as_ref();
    if let Some(place) = place.filter(|place| is_down(&place.node)) {
        return Some(StandbyHindrance::NodeDown(host_of(state, &place.node)));
    }
    if let Some(lost) = state.lost_primary(group) {
        let host = host_of(state, &lost.node);
        if is_down(&lost.node) {
            return Some(StandbyHindrance::PrimaryDown(host));
        }
        return Some(StandbyHindrance::PrimaryLost(host));
    }
    if state.is_paused() {
        return Some(StandbyHindrance::Paused);
    }
    if let Some(place) = place
        && let Some(node) = state.nodes.get(&place.node)
        && node.paths.is_broken(&place.source, PathTraffic::Control)
    {
        let source = host_of(state, &place.source);
        return Some(StandbyHindrance::PathBroken { source, host: node.name.to_string() });
    }
    match place {
        None if group.node.is_none() => Some(StandbyHindrance::NotStarted),
        Some(place) if place.awaits_ready => Some(StandbyHindrance::AwaitsReady),
        Some(place) if place.awaits_clones() && standby.fault.is_none() => {
            Some(StandbyHindrance::AwaitsClones(host_of(state, &place.source)))
        }
        Some(_) | None => standby.fault.clone().map(StandbyHindrance::Failed),
    }
}

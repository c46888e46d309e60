//! The view of a node that is cut off from the majority, whose copy of the state no longer changes.

use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_state::{State, host_of};
use std::collections::BTreeSet;

/// Returns true if the voters outside `suspects` are a majority.
pub fn reaches_majority(state: &State, suspects: &BTreeSet<NodeId>) -> bool {
    let (reachable, voters) = count_voters(state, suspects);
    reachable > voters / 2
}

/// Builds the `quorum_lost` error of a node that cannot reach `suspects`.
pub fn quorum_lost(state: &State, suspects: &BTreeSet<NodeId>) -> Fault {
    let (reachable, voters) = count_voters(state, suspects);
    let needed = voters / 2 + 1;
    let message = format!("this node reaches {reachable} of {voters} voters; {needed} are needed");
    let hint = "bring the missing nodes back; if hosts have new addresses, enter these under \
                their hostnames in DNS or /etc/hosts; if they are lost for good, run `jaco \
                cluster recover --inspect` on a node. Running containers are not affected, \
                except singletons and services with `partition: stop` or `standby: auto`";
    // An alert cuts a long hint short, so the commands come early.
    let hint = match host_with_standbys_among(state, suspects) {
        Some(host) => format!(
            "if {host} is off, run `sudo jaco cluster recover`, and then `jaco promote --lost \
             {host}`, which starts its services from their standbys; otherwise {hint}"
        ),
        None => hint.to_owned(),
    };
    // A node that is cut off cannot tell whether the others are gone.
    let hint = format!(
        "first run `jaco cluster status` on another node: if it has a leader, only repair the \
         network. If none has: {hint}"
    );
    Fault::new(ErrorCode::QuorumLost, message)
        .with("reachable", reachable)
        .with("needed", needed)
        .with("hint", hint)
}

/// Returns an unreachable node that is the source of a whole standby on a reachable one. A
/// single voter is unreachable whenever there is no leader.
fn host_with_standbys_among(state: &State, suspects: &BTreeSet<NodeId>) -> Option<String> {
    let (_, voters) = count_voters(state, suspects);
    let is_only_voter =
        |id: &NodeId| voters == 1 && state.nodes.get(id).is_some_and(|node| node.voter);
    let is_missing = |id: &NodeId| suspects.contains(id) || is_only_voter(id);
    let mut whole = state.standbys.values().filter_map(|standby| standby.whole());
    let place = whole.find(|place| is_missing(&place.source) && !is_missing(&place.node))?;
    Some(host_of(state, &place.source))
}

/// Returns the number of voters outside `suspects`, and of all voters.
fn count_voters(state: &State, suspects: &BTreeSet<NodeId>) -> (usize, usize) {
    let voters = || state.nodes.values().filter(|node| node.voter);
    (voters().filter(|node| !suspects.contains(&node.id)).count(), voters().count())
}

//! The leader's choice of the entry's holder.
//!
//! | the holder | the next holder |
//! |---|---|
//! | is none | a candidate, once the nodes have reported |
//! | is a candidate | the same; but the voter of two yields to the other after five minutes |
//! | is no candidate | a candidate |
//! | is no candidate, and neither is another node | the same, unless it is unlisted or must leave by force |

use super::entry_candidates::{EntryObstacle, FAILURE_PENALTY, entry_candidates, entry_obstacle};
use jaco_model::command::EntryChange;
use jaco_model::entity::{Entry, Node};
use jaco_model::spec::EntrySettings;
use jaco_model::work::{Outcome, WorkKind};
use jaco_model::{Millis, WallMs};
use jaco_state::{State, disruption_of};
use std::collections::BTreeSet;

/// The longest wait for the first reports. The leader's own arrives first, and of two nodes the
/// leader is the wrong choice.
const REPORT_WAIT: Millis = Millis::secs(5);

/// The time for which the non-voter of two nodes must have served before the entry returns to it.
const RETURN_DELAY: Millis = Millis::secs(5 * 60);

/// The leader's next step for the entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EntryPlan {
    /// The change to propose now: a `Move` or an `Expire`.
    pub change: Option<EntryChange>,
    /// The next time at which the plan or the wanted records can change although the state does not.
    pub revisit: Option<WallMs>,
}

/// Returns the leader's next step at cluster time `now`.
pub fn plan_entry(state: &State, now: WallMs) -> EntryPlan {
    let (Some(_), Some(entry)) = (state.entry_settings(), state.entry()) else {
        return EntryPlan::default();
    };
    let change = entry_move(state, now).or_else(|| expiry(entry, now));
    EntryPlan { change, revisit: entry_deadlines(state, entry).filter(|at| *at > now).min() }
}

fn entry_move(state: &State, now: WallMs) -> Option<EntryChange> {
    let holder = state.entry_holder();
    let candidates = entry_candidates(state, now);
    let is_candidate = |node: &Node| candidates.iter().any(|other| other.id == node.id);
    let non_voter = non_voter_of_two(state).filter(|node| is_candidate(node));
    let best = non_voter.or(candidates.first().copied());
    let (to, reason) = match holder {
        None if awaits_entry_reports(state, now) => return None,
        None => (Some(best?), "no_holder"),
        Some(holder) if is_candidate(holder) => {
            if now < entry_returns_at(state)? {
                return None;
            }
            (Some(non_voter?), "two_nodes")
        }
        Some(holder) => {
            let obstacle = entry_obstacle(state, holder, now)?;
            if best.is_none() && !must_give_up(holder, obstacle) {
                return None;
            }
            (best, obstacle.as_str())
        }
    };
    Some(EntryChange::Move {
        from: holder.map(|node| node.id.clone()),
        to: to.map(|node| node.id.clone()),
        reason: reason.to_owned(),
    })
}

/// Returns true if the entry is new, and a node that may hold it has not reported.
pub fn awaits_entry_reports(state: &State, now: WallMs) -> bool {
    let is_silent =
        |node: &Node| entry_obstacle(state, node, now) == Some(EntryObstacle::Unreported);
    state.entry().is_some_and(|entry| now < entry.since.after(REPORT_WAIT))
        && state.nodes.values().any(|node| is_silent(node))
}

/// Returns the node that does not vote, if there are two nodes and the other one does.
pub fn non_voter_of_two(state: &State) -> Option<&Node> {
    if state.nodes.len() != 2 || !state.nodes.values().any(|node| node.voter) {
        return None;
    }
    state.nodes.values().find(|node| !node.voter).map(AsRef::as_ref)
}

/// Returns the earliest time at which the voter of two nodes yields the entry, if it holds it.
pub fn entry_returns_at(state: &State) -> Option<WallMs> {
    let other = non_voter_of_two(state)?;
    if !state.entry_holder()?.voter {
        return None;
    }
    let serving_since = state.entry_nodes.get(&other.id)?.serving_since;
    let returned_at = other.liveness_since.max(serving_since).unwrap_or_default();
    Some(returned_at.max(other.joined_at).after(RETURN_DELAY))
}

fn entry_deadlines<'a>(state: &'a State, entry: &'a Entry) -> impl Iterator<Item = WallMs> + 'a {
    let reports = entry.holder.is_none().then(|| entry.since.after(REPORT_WAIT));
    let damped = state.nodes.values().filter_map(|node| node.steadiness.damped_until(WallMs(0)));
    let failed = state.entry_nodes.values().filter_map(|record| record.failed_at);
    let cached = entry.withdrawn.values().map(|at| at.after(EntrySettings::TTL));
    let penalties = damped.chain(failed.map(|at| at.after(FAILURE_PENALTY)));
    penalties.chain(cached).chain(reports).chain(entry_returns_at(state))
}

/// Returns true if the holder loses the entry although no other node can take it.
fn must_give_up(holder: &Node, obstacle: EntryObstacle) -> bool {
    let is_forced = disruption_of(holder)
        .is_some_and(|disruption| WorkKind::Entry.outcome(disruption) != Outcome::Awaited);
    is_forced || obstacle == EntryObstacle::Unlisted
}

fn expiry(entry: &Entry, now: WallMs) -> Option<EntryChange> {
    let expired = entry.withdrawn.iter().filter(|(_, at)| at.after(EntrySettings::TTL) <= now);
    let addresses = BTreeSet::from_iter(expired.map(|(address, _)| *address));
    (!addresses.is_empty()).then_some(EntryChange::Expire { addresses })
}

//! Plans the next membership change that brings the raft member list closer to the roster.
//!
//! Planning is a pure function of a [`View`]; [`tracker`] supplies the facts that depend on time.
//! All changes are single-step, so the old and new majorities always overlap. Tested by
//! `membership/tests.rs` and `tests/cluster/membership.rs`.
//!
//! The first applicable step is taken:
//!
//! | step | condition |
//! |---|---|
//! | transfer leadership | the leader is leaving, and a remaining voter can take over |
//! | add a learner | a member of the roster is not in the list |
//! | drop an inactive leaving voter | the other voters have a live majority |
//! | demote a voter that has long been down | a promotable learner exists |
//! | promote a learner | voters are missing, and their final number is odd |
//! | drop a leaving voter | the other voters have a live majority |
//! | demote a surplus voter | there are more voters than the target |
//! | demote a voter | the number has long been even and no learner is promotable |
//! | remove a learner | it is not in the roster, or is leaving and no voter is left to drop |

mod council;
pub(crate) mod watch;

#[cfg(test)]
mod tests;

use council::Council;

use crate::input::{MemberChange, Standing};

/// The cluster as the leader sees it.
#[derive(Clone, Debug)]
pub(crate) struct View {
    /// Raft id of the leader, which is a voter.
    pub(crate) leader: u64,
    /// The union of the roster and the member list.
    pub(crate) seats: Vec<Seat>,
    /// The number of voters has been even for longer than a change takes.
    pub(crate) is_even_for_long: bool,
    /// No leadership transfer was attempted recently.
    pub(crate) may_hand_over: bool,
}

/// An actual or desired member, as the planner sees it.
#[derive(Clone, Debug)]
pub(crate) struct Seat {
    pub(crate) raft_id: u64,
    pub(crate) name: String,
    pub(crate) zone: String,
    /// `None`: not in the roster.
    pub(crate) standing: Option<Standing>,
    pub(crate) part: Part,
    /// Sent a message within the last election timeout.
    pub(crate) is_heard: bool,
    /// Active, and its log is close to the leader's.
    pub(crate) is_close: bool,
    /// Ready and caught up for long enough to become a voter.
    pub(crate) is_fit: bool,
    /// Down for long enough to be replaced as a voter.
    pub(crate) is_lost: bool,
    /// The last index that it is known to hold.
    pub(crate) matched: u64,
}

/// The role of a member in the current member list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// Not in the list.
    Outside,
    Learner,
    Voter,
}

/// The leader's next action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Plan {
    /// List and roster agree.
    Settled,
    /// List and roster differ, but no step is possible yet.
    Wait,
    Change(MemberChange),
    HandOver(u64),
}

/// Returns the next step.
pub(crate) fn plan(view: &View) -> Plan {
    let council = Council::new(view);
    // An empty roster must not dissolve the cluster.
    if council.target == 0 {
        return Plan::Settled;
    }
    let step = (council.hand_over())
        .or_else(|| council.add_learner())
        .or_else(|| council.drop_silent_leaver())
        .or_else(|| council.demote_lost())
        .or_else(|| council.promote())
        .or_else(|| council.drop_leaver())
        .or_else(|| council.demote_surplus())
        .or_else(|| council.demote_to_odd())
        .or_else(|| council.remove_learner());
    match step {
        Some(step) => step,
        None if council.is_settled() => Plan::Settled,
        None => Plan::Wait,
    }
}

/// The voter that can take over from the leader with the least delay.
pub(crate) fn successor(view: &View) -> Option<u64> {
    let can = |seat: &&Seat| {
        seat.part == Part::Voter
            && seat.raft_id != view.leader
            && seat.standing == Some(Standing::Ready)
            && seat.is_close
    };
    let fitness = |seat: &&Seat| (seat.matched, std::cmp::Reverse(seat.name.clone()));
    view.seats.iter().filter(can).max_by_key(fitness).map(|seat| seat.raft_id)
}

/// Returns the target number of voters, at most seven. It is odd, because one more voter would add
/// no fault tolerance.
pub(crate) fn voters_for(members: usize) -> usize {
    match members {
        0 => 0,
        1 | 2 => 1,
        3 | 4 => 3,
        5 | 6 => 5,
        _ => 7,
    }
}

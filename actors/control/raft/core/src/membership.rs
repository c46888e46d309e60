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

pub(crate) mod tracker;
mod voter_planner;

#[cfg(test)]
mod tests;

use voter_planner::VoterPlanner;

use crate::input::{MemberChange, MemberStatus};

/// The cluster as the leader sees it.
#[derive(Clone, Debug)]
pub(crate) struct View {
    /// Raft id of the leader, which is a voter.
    pub(crate) leader: u64,
    /// The union of the roster and the member list.
    pub(crate) members: Vec<MemberView>,
    /// The number of voters has been even for longer than a change takes.
    pub(crate) is_even_for_long: bool,
    /// No leadership transfer was attempted recently.
    pub(crate) may_transfer: bool,
}

impl View {
    /// Returns true if `change` adds a joining node as a learner. That changes no majority, so it is
    /// harmless even if the roster is out of date.
    pub(crate) fn adds_joiner(&self, change: MemberChange) -> bool {
        self.members.iter().any(|member| {
            change == MemberChange::AddLearner(member.raft_id)
                && (member.role, member.status) == (RaftRole::Absent, Some(MemberStatus::Joining))
        })
    }
}

/// An actual or desired member, as the planner sees it.
#[derive(Clone, Debug)]
pub(crate) struct MemberView {
    pub(crate) raft_id: u64,
    pub(crate) name: String,
    pub(crate) zone: String,
    /// `None`: not in the roster.
    pub(crate) status: Option<MemberStatus>,
    pub(crate) role: RaftRole,
    /// Sent a message within the last election timeout.
    pub(crate) is_active: bool,
    /// Active, and its log is close to the leader's.
    pub(crate) is_caught_up: bool,
    /// Ready and caught up for long enough to become a voter.
    pub(crate) is_promotable: bool,
    /// Down for long enough to be replaced as a voter.
    pub(crate) is_replaceable: bool,
    /// The last index that it is known to hold.
    pub(crate) matched: u64,
}

/// The role of a member in the current member list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RaftRole {
    /// Not in the list.
    Absent,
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
    TransferLeadership(u64),
}

/// Returns the next step.
pub(crate) fn plan(view: &View) -> Plan {
    let planner = VoterPlanner::new(view);
    // An empty roster must not dissolve the cluster.
    if planner.target == 0 {
        return Plan::Settled;
    }
    let step = (planner.transfer_leadership())
        .or_else(|| planner.add_learner())
        .or_else(|| planner.drop_inactive_leaver())
        .or_else(|| planner.demote_replaceable())
        .or_else(|| planner.promote())
        .or_else(|| planner.drop_leaver())
        .or_else(|| planner.demote_surplus())
        .or_else(|| planner.demote_to_odd())
        .or_else(|| planner.remove_learner());
    match step {
        Some(step) => step,
        None if planner.is_settled() => Plan::Settled,
        None => Plan::Wait,
    }
}

/// The voter that can take over from the leader with the least delay.
pub(crate) fn successor(view: &View) -> Option<u64> {
    let can = |member: &&MemberView| {
        member.role == RaftRole::Voter
            && member.raft_id != view.leader
            && member.status == Some(MemberStatus::Ready)
            && member.is_caught_up
    };
    let fitness = |member: &&MemberView| (member.matched, std::cmp::Reverse(member.name.clone()));
    view.members.iter().filter(can).max_by_key(fitness).map(|member| member.raft_id)
}

/// Returns the target number of voters, at most seven. It is odd, because one more voter would add
/// no fault tolerance.
pub(crate) fn target_voters(members: usize) -> usize {
    match members {
        0 => 0,
        1 | 2 => 1,
        3 | 4 => 3,
        5 | 6 => 5,
        _ => 7,
    }
}

//! Rules for adding, promoting, demoting and removing raft members.

use std::cmp::Reverse;

use super::{MemberView, Plan, RaftRole, View, successor, target_voters};
use crate::input::{MemberChange, MemberStatus};

/// The members of a [`View`], grouped for planning. Each step returns `None` if it does not apply.
#[derive(Debug)]
pub(super) struct VoterPlanner<'a> {
    view: &'a View,
    /// Voters that stay in the cluster.
    staying: Vec<&'a MemberView>,
    /// Voters that are leaving or not in the roster.
    leaving: Vec<&'a MemberView>,
    /// Learners that can be promoted.
    promotable: Vec<&'a MemberView>,
    /// Desired number of voters.
    pub(super) target: usize,
}

impl<'a> VoterPlanner<'a> {
    pub(super) fn new(view: &'a View) -> VoterPlanner<'a> {
        let voters = view.members.iter().filter(|member| member.role == RaftRole::Voter);
        let (leaving, staying) = voters.partition(|member| member.is_leaving());
        let may_vote = |member: &&MemberView| {
            member.role == RaftRole::Learner
                && member.status == Some(MemberStatus::Ready)
                && member.is_promotable
        };
        let promotable = view.members.iter().filter(may_vote).collect();
        let members = view.members.iter().filter(|member| !member.is_leaving()).count();
        VoterPlanner { view, staying, leaving, promotable, target: target_voters(members) }
    }

    pub(super) fn transfer_leadership(&self) -> Option<Plan> {
        let is_leaving = self.leaving.iter().any(|member| self.leads(member));
        if !is_leaving || !self.view.may_transfer {
            return None;
        }
        successor(self.view).map(Plan::TransferLeadership)
    }

    pub(super) fn add_learner(&self) -> Option<Plan> {
        let is_missing =
            |member: &&MemberView| member.role == RaftRole::Absent && !member.is_leaving();
        let first =
            self.view.members.iter().filter(is_missing).min_by_key(|member| member.key())?;
        Some(Plan::Change(MemberChange::AddLearner(first.raft_id)))
    }

    /// Inactive voters only enlarge the quorum. Dropping them first makes promotions safer.
    pub(super) fn drop_inactive_leaver(&self) -> Option<Plan> {
        self.drop_first_leaver(|member| !member.is_active)
    }

    pub(super) fn drop_leaver(&self) -> Option<Plan> {
        self.drop_first_leaver(|_| true)
    }

    /// Runs before the promotion, so that a failing new voter cannot cost the majority.
    pub(super) fn demote_replaceable(&self) -> Option<Plan> {
        if self.promotable.is_empty() {
            return None;
        }
        self.demote_one(|member| member.is_replaceable)
    }

    pub(super) fn promote(&self) -> Option<Plan> {
        if self.promotions() == 0 || !self.tolerates_new_voter() {
            return None;
        }
        // Prefer the zone with the fewest voters.
        let in_zone = |zone: &str| self.staying.iter().filter(|member| member.zone == zone).count();
        let best =
            self.promotable.iter().min_by_key(|member| (in_zone(&member.zone), member.key()))?;
        Some(Plan::Change(MemberChange::AddVoter(best.raft_id)))
    }

    pub(super) fn demote_surplus(&self) -> Option<Plan> {
        if self.staying.len() <= self.target {
            return None;
        }
        self.demote_one(|_| true)
    }

    /// An even number of voters tolerates no more failures than one voter fewer.
    pub(super) fn demote_to_odd(&self) -> Option<Plan> {
        let is_stuck = self.leaving.is_empty() && self.promotions() == 0;
        if self.voters() % 2 == 1 || !is_stuck || !self.view.is_even_for_long {
            return None;
        }
        self.demote_one(|_| true)
    }

    pub(super) fn remove_learner(&self) -> Option<Plan> {
        let voters_done = self.leaving.is_empty() && self.staying.len() <= self.target;
        let may_go = |member: &&MemberView| match member.status {
            _ if member.role != RaftRole::Learner => false,
            None => true,
            Some(status) => status == MemberStatus::Leaving && voters_done,
        };
        let first = self.view.members.iter().filter(may_go).min_by_key(|member| member.key())?;
        Some(Plan::Change(MemberChange::Remove(first.raft_id)))
    }

    /// Returns true if no step is needed, not even after a timeout.
    pub(super) fn is_settled(&self) -> bool {
        let in_place = |member: &MemberView| match member.role {
            RaftRole::Absent => member.is_leaving(),
            RaftRole::Learner => !member.is_leaving(),
            RaftRole::Voter => !member.is_leaving() && member.status != Some(MemberStatus::Down),
        };
        self.voters() == self.target && self.view.members.iter().all(in_place)
    }

    fn leads(&self, member: &MemberView) -> bool {
        member.raft_id == self.view.leader
    }

    fn voters(&self) -> usize {
        self.staying.len() + self.leaving.len()
    }

    fn live(&self) -> impl Iterator<Item = &MemberView> {
        let all = self.staying.iter().chain(&self.leaving).copied();
        all.filter(|member| {
            self.leads(member) || (member.is_active && member.status != Some(MemberStatus::Down))
        })
    }

    /// Returns true if the other voters can commit without this one.
    fn can_spare(&self, member: &MemberView) -> bool {
        let live = self.live().filter(|other| other.raft_id != member.raft_id).count();
        !self.leads(member) && live >= majority(self.voters() - 1)
    }

    /// Returns true if a majority remains even if a new voter never responds. A sole voter is
    /// exempt, or the cluster could never grow.
    fn tolerates_new_voter(&self) -> bool {
        self.voters() == 1 || self.live().count() >= majority(self.voters() + 1)
    }

    /// Returns the number of learners to promote so that the number of staying voters ends up odd.
    fn promotions(&self) -> usize {
        let missing = self.target.saturating_sub(self.staying.len());
        let possible = missing.min(self.promotable.len());
        let is_odd = (self.staying.len() + possible) % 2 == 1;
        if is_odd { possible } else { possible.saturating_sub(1) }
    }

    fn drop_first_leaver(&self, which: impl Fn(&MemberView) -> bool) -> Option<Plan> {
        let can_go = |member: &&&MemberView| which(member) && self.can_spare(member);
        let order = |member: &&&MemberView| (member.status.is_some(), Reverse(member.key()));
        let first = self.leaving.iter().filter(can_go).min_by_key(order)?;
        let id = first.raft_id;
        Some(Plan::Change(match first.status {
            None => MemberChange::Remove(id),
            Some(_) => MemberChange::AddLearner(id),
        }))
    }

    /// Prefers a dead voter, then the zone with the most voters, then the last name.
    fn demote_one(&self, which: impl Fn(&MemberView) -> bool) -> Option<Plan> {
        let can_go = |member: &&&MemberView| which(member) && self.can_spare(member);
        let in_zone = |zone: &str| self.staying.iter().filter(|member| member.zone == zone).count();
        let order = |member: &&&MemberView| {
            let is_alive = member.is_active && member.status != Some(MemberStatus::Down);
            (is_alive, Reverse(in_zone(&member.zone)), Reverse(member.key()))
        };
        let first = self.staying.iter().filter(can_go).min_by_key(order)?;
        Some(Plan::Change(MemberChange::AddLearner(first.raft_id)))
    }
}

impl MemberView {
    fn is_leaving(&self) -> bool {
        matches!(self.status, None | Some(MemberStatus::Leaving))
    }

    fn key(&self) -> (String, u64) {
        (self.name.clone(), self.raft_id)
    }
}

fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

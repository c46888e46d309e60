//! The data lease, which fences a primary before its standby replaces it (ADR 0072).
//!
//! A node that seems down may only be cut off, and still take writes. To rule out a split brain:
//!
//! 1. The node asks for a lease for each instance of the group, and confirms its number in a second
//!    report. Only that proves that the node has seen the lease, and enforces it.
//! 2. It renews the lease with linearizable reads that show it as up. It stops the containers 30 s
//!    after the start of the last renewal, and its watchdog kills them after 45 s.
//! 3. The leader switches only once it has seen the node down for 50 s.
//!
//! The last renewal began before the node was declared down, so no clocks need to agree. The node's
//! own clock must run, though, which that of a frozen virtual machine may not.
//!
//! Under a sync record the times are 10, 15 and 17 s, and the standby's confirmations renew the lease
//! too. So the leader also waits for 17 s after the last heartbeat that the standby has received
//! (`data/data_leases.rs` in `jaco-scheduler`).
//!
//! A lease also stops a healthy primary that loses the majority. This file therefore asks for one only
//! while a promotion could follow, and decides whether the leader may count on it.
//!
//! Tested together with the node's side, by `tests/runtime/data_leases.rs` of the runtime's core.

use super::data_group::DataGroup;
use crate::State;
use crate::apply::replay;
use crate::rules::deploy::lease::VOTERS_MIN;
use jaco_model::NodeId;
use jaco_model::entity::{Instance, NodeStatus, StandbyPhase};
use jaco_model::spec::{Failover, StandbySpec};

/// The reason why no automatic promotion could follow the loss of a group's node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoLease {
    /// The group has neither `auto` nor `sync`.
    Manual,
    FewVoters,
    /// The loss of one more voter would cost the majority.
    ThinMajority,
    NoWholeStandby,
    StaleStandby,
    StandbyDown,
    StandbyDrained,
    /// A container has mounted data that the standby lacks.
    IncompleteStandby,
    /// The group has left sync, and acts as `manual` until it enters again.
    NotInSync,
    /// The group needs the lease, but a container does not hold it.
    NotHeld,
}

impl NoLease {
    /// Returns the reason as a clause for users.
    pub const fn describe(self) -> &'static str {
        match self {
            NoLease::Manual => "its failover is manual",
            NoLease::FewVoters => "the cluster has fewer than three voters",
            NoLease::ThinMajority => "too few voters are up",
            NoLease::NoWholeStandby => "it has no complete standby",
            NoLease::StaleStandby => "its standby is stale",
            NoLease::StandbyDown => "the node of its standby is down",
            NoLease::StandbyDrained => "the node of its standby is drained",
            NoLease::IncompleteStandby => "its standby lacks some of its data",
            NoLease::NotInSync => "it is not in sync",
            NoLease::NotHeld => "its node has not promised to stop it when it is cut off",
        }
    }
}

impl State {
    /// Returns `Ok` if the group stops by itself once its node is cut off, as `auto` requires. A
    /// lease that was held at the loss of that node still counts while it is down.
    ///
    /// # Errors
    /// Fails with the reason if a container on the group's node does not hold the lease.
    pub fn check_data_lease(&self, group: &DataGroup) -> Result<(), NoLease> {
        let was_unleased =
            self.standbys.get(&group.key).is_some_and(|standby| standby.was_unleased);
        if !was_unleased && !self.has_unleased_instance(group) {
            return Ok(());
        }
        Err(self.why_no_auto_failover(group).unwrap_or(NoLease::NotHeld))
    }

    /// Returns true if the group's node has held a lease without a break since the entry `index`.
    ///
    /// It withdraws the lease once the standby's node is down, and stops without a majority. So the
    /// group has not gone on without the standby's node since then.
    pub fn has_held_lease_since(&self, group: &DataGroup, index: u64) -> bool {
        let has_held = |instance: &Instance| {
            Some(&instance.node) == group.node.as_ref()
                && instance.run.is_none()
                && !self.is_finished(instance)
                && instance.status.data_lease.is_some_and(|lease| lease.number <= index)
        };
        self.check_data_lease(group).is_ok()
            && self.group_instances(group).into_iter().any(has_held)
    }

    /// Returns false also for a group without an instance, as in the gap of a stop-first rollout. Its
    /// node has reported the end of each container, and starts none without a new instance.
    pub(crate) fn has_unleased_instance(&self, group: &DataGroup) -> bool {
        self.group_instances(group).into_iter().any(|instance| {
            Some(&instance.node) == group.node.as_ref() && !instance.status.holds_data_lease()
        })
    }

    /// Returns `None` if a promotion could follow the loss of the group's node, so that the group's
    /// containers need the lease.
    pub fn why_no_auto_failover(&self, group: &DataGroup) -> Option<NoLease> {
        if !group.standby.as_ref().is_some_and(StandbySpec::fails_over) {
            return Some(NoLease::Manual);
        }
        let is_stale =
            self.whole_standby(&group.key).is_some_and(|place| place.phase == StandbyPhase::Stale);
        let reason = self.why_standby_cannot_take_over(group);
        if is_stale && reason != Some(NoLease::FewVoters) {
            return Some(NoLease::StaleStandby);
        }
        if reason.is_none() && self.has_left_sync(group) {
            return Some(NoLease::NotInSync);
        }
        reason
    }

    /// A group that is entering sync has a sync record already, so it has its lease once it is in sync.
    fn has_left_sync(&self, group: &DataGroup) -> bool {
        !self.predates(replay::QUIET_SYNC)
            && self.effective_failover(group) == Failover::Manual
            && self.sync_record(&group.key).is_none()
    }

    /// Judges the voters and the standby, but not its age.
    pub(super) fn why_standby_cannot_take_over(&self, group: &DataGroup) -> Option<NoLease> {
        if self.nodes.values().filter(|node| node.voter).count() < VOTERS_MIN {
            return Some(NoLease::FewVoters);
        }
        if let Some(reason) = self.why_standby_is_unusable(group) {
            return Some(reason);
        }
        if !self.can_spare_voter(group.node.as_ref()) {
            return Some(NoLease::ThinMajority);
        }
        None
    }

    /// Returns true if the instance mounts a group that needs the lease. It may be a run, and need
    /// not be in the state yet.
    pub fn needs_data_lease(&self, instance: &Instance) -> bool {
        let Some((spec, service)) = self.specs_of(instance) else { return false };
        let node = Some(&instance.node);
        let standbys = self.standbys_of(&instance.deployment);
        standbys.filter_map(|standby| self.group(&standby.group)).any(|group| {
            group.node.as_ref() == node
                && self.uses_group(&group, spec, service, &instance.slot, node)
                && self.why_no_auto_failover(&group).is_none()
        })
    }

    /// Returns true if the reports of a node take up or withdraw leases. The reports of a node that
    /// is down do not, because a promotion may count on the leases that it had at its loss.
    pub fn may_change_data_leases(&self, node: &NodeId) -> bool {
        self.is_alive(node)
    }

    /// Judges a standby for both the lease and the promotion, so that a lease stops a primary only
    /// if its standby would be promoted.
    pub(super) fn why_standby_is_unusable(&self, group: &DataGroup) -> Option<NoLease> {
        let Some(place) = self.whole_standby(&group.key) else {
            return Some(NoLease::NoWholeStandby);
        };
        if !self.is_alive(&place.node) {
            return Some(NoLease::StandbyDown);
        }
        if self.is_being_drained(&place.node) {
            return Some(NoLease::StandbyDrained);
        }
        if !self.missing_from(group, &place.copies).is_empty() {
            return Some(NoLease::IncompleteStandby);
        }
        None
    }

    /// Returns true if the majority outlasts the loss of any one voter. The primary's node counts as
    /// up, because its loss is the one in question.
    pub fn can_spare_voter(&self, primary: Option<&NodeId>) -> bool {
        let voters = || self.nodes.values().filter(|node| node.voter);
        let up =
            voters().filter(|node| node.status != NodeStatus::Down || Some(&node.id) == primary);
        up.count() > voters().count() / 2 + 1
    }
}

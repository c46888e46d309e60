//! Automatic promotion: the conditions under which `auto` and `sync` replace a lost primary.
//!
//! A failover gives up the writes that the standby lacks, and must never leave two primaries. So:
//!
//! 1. The primary must be sure to stop. Its node is down and has held the lease (`data_lease.rs`), or
//!    is up and reports that the group has halted. Each doubt is an [`AutoObstacle`].
//! 2. After `standby.after`, the scheduler checks the room on the standby's node and proposes the
//!    promotion. The state machine checks the conditions again, because the proposal may be late.
//! 3. The standby's node ends its refreshes, and checks the exact age of its data at the loss.
//! 4. The scheduler awaits the lease. Then one Raft entry, the switch, makes the standby the primary.
//!
//! The promotion fails if the primary returns before the switch. Otherwise the old volume copy is set
//! aside, with any writes that only it has.
//!
//! Tested by the scheduler's `tests/scheduler/standbys.rs`.

use super::data_group::DataGroup;
use super::data_lease::NoLease;
use crate::State;
use crate::apply::replay;
use jaco_model::entity::{DataPhase, FlapDamping, LostPrimary, NodeStatus, Standby, SyncRecord};
use jaco_model::spec::{Failover, StandbySpec};
use jaco_model::{ErrorCode, Fault, Millis, WallMs, level};
use std::fmt;

/// The time after a promotion in which `sync` waits for at least [`StandbySpec::MIN_AFTER`], so that
/// a load which stalls each host does not move the group in circles.
const CAUTIOUS_FOR: Millis = Millis::secs(600);

/// The reason why the leader does not promote a standby by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AutoObstacle {
    /// The group has no lease, for a reason that also rules out a promotion.
    Unleased(NoLease),
    /// The group has left sync, so its standby may lack commits.
    NotInSync,
    Paused,
    Stopped,
    /// The primary's node is no member, so nothing tells whether it has stopped.
    Removed,
    /// The primary's node has not followed a rescue.
    Rescued,
    /// The primary's node is up, and has not reported that all processes have ended.
    MayStillRun,
    /// A switch was under way at the loss, so a retired volume copy may be newer than the standby.
    Switching,
    /// The standby's host has booted, and the primary may have gone on while that host was off.
    Unproven,
    /// The standby is too old, or its node cannot tell its age.
    TooOld(Fault),
    /// The scheduler has put the promotion off, as for a lack of room, and checks it again.
    Withheld(Fault),
    /// A promotion has failed since the loss, and is not repeated.
    Failed(Fault),
}

impl AutoObstacle {
    /// The code with which [`Standby::auto_fault`] stores [`AutoObstacle::Withheld`].
    pub const WITHHELD: ErrorCode = ErrorCode::Unschedulable;

    fn from_stored(fault: Fault) -> AutoObstacle {
        match fault.code {
            AutoObstacle::WITHHELD => AutoObstacle::Withheld(fault),
            _ => AutoObstacle::Failed(fault),
        }
    }
}

/// Formats a clause for users.
impl fmt::Display for AutoObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            AutoObstacle::Unleased(reason) => reason.describe(),
            AutoObstacle::NotInSync => "it is not in sync",
            AutoObstacle::Paused => "the cluster is paused",
            AutoObstacle::Stopped => "its services are stopped",
            AutoObstacle::Removed => "its node was removed",
            AutoObstacle::Rescued => "its node was lost before the cluster was rescued",
            AutoObstacle::MayStillRun => "its node is up, and its containers may still run",
            AutoObstacle::Switching => "its node was lost while it took over the data",
            AutoObstacle::Unproven => {
                "it may have taken writes while the host of its standby was off"
            }
            AutoObstacle::TooOld(fault)
            | AutoObstacle::Withheld(fault)
            | AutoObstacle::Failed(fault) => fault.message.as_str(),
        })
    }
}

impl State {
    /// Returns the reason why `auto` does not answer the loss of a group's primary, or would not if it
    /// happened now.
    pub fn auto_obstacle(&self, group: &DataGroup) -> Option<AutoObstacle> {
        if !group.standby.as_ref().is_some_and(StandbySpec::fails_over) {
            return Some(AutoObstacle::Unleased(NoLease::Manual));
        }
        let Some(standby) = self.standbys.get(&group.key) else {
            return Some(AutoObstacle::Unleased(NoLease::NoWholeStandby));
        };
        if self.is_paused() {
            return Some(AutoObstacle::Paused);
        }
        if self.is_group_stopped(group) {
            return Some(AutoObstacle::Stopped);
        }
        let Some(lost) = self.lost_primary(group) else {
            let missing = self.why_no_auto_failover(group);
            if missing == Some(NoLease::NotInSync) {
                return Some(AutoObstacle::NotInSync);
            }
            let unleased = missing.or(self.check_data_lease(group).err());
            return unleased
                .map(AutoObstacle::Unleased)
                .or_else(|| self.obstacle_of_sync(group))
                .or_else(|| self.obstacle_of_age(group, standby));
        };
        self.obstacle_after_loss(group, standby, &lost)
            .or_else(|| self.obstacle_of_age(group, standby))
            .or_else(|| standby.auto_fault.clone().map(AutoObstacle::from_stored))
    }

    fn obstacle_of_sync(&self, group: &DataGroup) -> Option<AutoObstacle> {
        (self.effective_failover(group) == Failover::Manual).then_some(AutoObstacle::NotInSync)
    }

    fn obstacle_of_age(&self, group: &DataGroup, standby: &Standby) -> Option<AutoObstacle> {
        if let Some(boot) = &standby.boot
            && !self.has_held_lease_since(group, boot.leased_at_index)
        {
            return Some(AutoObstacle::Unproven);
        }
        standby.age_fault.clone().map(AutoObstacle::TooOld)
    }

    fn obstacle_after_loss(
        &self,
        group: &DataGroup,
        standby: &Standby,
        lost: &LostPrimary,
    ) -> Option<AutoObstacle> {
        let Some(node) = self.nodes.get(&lost.node) else { return Some(AutoObstacle::Removed) };
        if self.is_absent(node) {
            return Some(AutoObstacle::Rescued);
        }
        if let Some(reason) = self.why_no_promotion(group, standby) {
            return Some(AutoObstacle::Unleased(reason));
        }
        if self.open_operation(&group.key).is_some_and(|open| open.phase == DataPhase::Switched) {
            return Some(AutoObstacle::Switching);
        }
        // The lack of a lease is only a consequence of that.
        if let Some(obstacle) = self.obstacle_of_sync(group) {
            return Some(obstacle);
        }
        if node.status == NodeStatus::Down {
            return self.check_data_lease(group).err().map(AutoObstacle::Unleased);
        }
        if standby.halted_since.is_none() { Some(AutoObstacle::MayStillRun) } else { None }
    }

    /// Judges the standby and the voters after a loss.
    fn why_no_promotion(&self, group: &DataGroup, standby: &Standby) -> Option<NoLease> {
        if self.why_no_auto_failover(group) == Some(NoLease::FewVoters) {
            return Some(NoLease::FewVoters);
        }
        if self.has_stale_standby(group) {
            return Some(NoLease::StaleStandby);
        }
        // A node without its engine only delays the promotion, so that ends no lease.
        let holder = standby.whole().and_then(|place| self.nodes.get(&place.node));
        if holder.is_some_and(|node| node.lacks_engine()) {
            return Some(NoLease::StandbyDown);
        }
        self.why_standby_is_unusable(group)
    }

    /// Returns the time from which `auto` promotes a group's standby, if its primary is lost and there
    /// is no lasting obstacle.
    pub fn auto_promotion_at(&self, group: &DataGroup) -> Option<WallMs> {
        self.promotion_at(group, self.effective_after(group)?)
    }

    /// Returns the same time, but takes the standby's files for fresh until its node has reported on
    /// them. At an earlier level, it would never report old ones.
    pub fn earliest_auto_promotion_at(&self, group: &DataGroup) -> Option<WallMs> {
        let spec = group.standby.as_ref()?;
        let standby = self.standbys.get(&group.key)?;
        match standby.sync.held() {
            Some(record)
                if spec.is_sync()
                    && !record.has_report_on_files()
                    && self.feature_level() >= level::QUIESCED_STOPS =>
            {
                let least = self.least_after_with_files(group, standby, record);
                self.promotion_at(group, spec.after.max(least))
            }
            Some(_) | None => self.auto_promotion_at(group),
        }
    }

    fn promotion_at(&self, group: &DataGroup, after: Millis) -> Option<WallMs> {
        let lost = self.lost_primary(group)?;
        if !matches!(self.auto_obstacle(group), None | Some(AutoObstacle::Withheld(_))) {
            return None;
        }
        let standby = self.standbys.get(&group.key)?;
        let Some(down_since) = self.nodes.get(&lost.node)?.down_since() else {
            return Some(standby.halted_since?.after(after));
        };
        let since = match &standby.boot {
            Some(boot) => down_since.max(boot.reported_at),
            None => down_since,
        };
        Some(since.after(standby.wait_for_node(after)))
    }

    /// Returns the `after` for the present loss of a group's primary, or for one that happened now.
    pub fn effective_after(&self, group: &DataGroup) -> Option<Millis> {
        let spec = group.standby.as_ref()?;
        if !spec.is_sync() {
            return Some(spec.after);
        }
        Some(spec.after.max(self.least_after_with_sync(group)))
    }

    fn least_after_with_sync(&self, group: &DataGroup) -> Millis {
        let Some(standby) = self.standbys.get(&group.key) else { return StandbySpec::AFTER };
        let Some(record) = standby.sync.held() else { return StandbySpec::AFTER };
        let lost = self.lost_primary(group);
        let has_files = record.has_fresh_files || record.has_last_point;
        if lost.is_some() && !has_files && self.has_other_writers(group, &record.service) {
            // The host may only be rebooting, which loses no file.
            return StandbySpec::AFTER;
        }
        self.least_after_with_files(group, standby, record)
    }

    fn least_after_with_files(
        &self,
        group: &DataGroup,
        standby: &Standby,
        record: &SyncRecord,
    ) -> Millis {
        // No load has stalled a host that was shut down in order.
        if record.has_last_point && !self.predates(replay::QUIET_SYNC) {
            return Millis(0);
        }
        let lost_at = self.lost_primary(group).map_or(self.cluster_time(), |lost| lost.since);
        if standby.sync.promoted_at.is_some_and(|last| lost_at < last.after(CAUTIOUS_FOR)) {
            return StandbySpec::MIN_AFTER;
        }
        Millis(0)
    }

    /// Returns the commands that start a group with a lost primary on its standby, each in backticks.
    pub fn promotion_advice(&self, group: &DataGroup) -> String {
        let command = group.promote_command();
        let holder = self.whole_standby(&group.key).and_then(|place| self.nodes.get(&place.node));
        match holder {
            Some(node) if node.drain.is_some() => {
                format!("`jaco node uncordon {}`, then `{command}`", node.name)
            }
            Some(_) | None => format!("`{command}`"),
        }
    }

    /// Adds the standby to the reason why a replica of a group with a lost primary waits. Returns `None`
    /// if the group has none to promote.
    pub(crate) fn with_way_to_standby(&self, group: &DataGroup, fault: &Fault) -> Option<Fault> {
        let place = self.whole_standby(&group.key)?;
        self.lost_primary(group)?;
        let host = crate::rules::deploy::instances::host_of(self, &place.node);
        let open = self.open_operation(&group.key);
        if open.is_some_and(|open| open.as_standby_promotion().is_some()) {
            let message = format!("{}; its standby on {host} is being promoted", fault.message);
            let hint = format!("`jaco why {}` shows the progress", group.key.deployment);
            return Some(Fault { message, ..fault.clone() }.with("hint", hint));
        }
        let command = self.promotion_advice(group);
        let outlook = match self.auto_obstacle(group) {
            None if self.is_held_down(group) => format!(
                "that node keeps going down, so its standby on {host} takes over at {}, unless \
                 the node answers for {} without a break",
                self.auto_promotion_at(group)?,
                FlapDamping::STEADY_AFTER
            ),
            // Only the scheduler can judge the room, and withholds the promotion without it.
            None => format!(
                "its standby on {host} takes over at {}, if that node has room",
                self.auto_promotion_at(group)?
            ),
            Some(AutoObstacle::Unleased(NoLease::Manual)) => {
                format!("{command} starts it from its standby on {host}")
            }
            Some(obstacle) => format!(
                "its standby on {host} does not take over by itself, because {obstacle}; \
                 {command} starts it there"
            ),
        };
        let hint = format!(
            "bring the node back, which has the newest data; or go on from the standby with \
             {command}"
        );
        let message = format!("{}; {outlook}", fault.message);
        Some(Fault { message, ..fault.clone() }.with("hint", hint))
    }
}

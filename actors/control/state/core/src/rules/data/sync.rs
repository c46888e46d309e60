//! The sync record: the agreement that each commit of PostgreSQL waits for the standby (ADR 0102).
//!
//! A failover loses no commit only while commits wait, yet the primary must go on if its standby
//! fails. The leader and the primary's node, the source, must never disagree on which holds:
//!
//! 1. The source asks for a numbered sync record, and then makes commits wait.
//! 2. Once the standby has all earlier WAL, it reports the record as held. The group is now in sync.
//! 3. To leave, it withdraws the record, and releases commits only after it has applied that entry.
//!
//! The Raft log orders a withdrawal and a promotion's switch. If the withdrawal is first, the
//! promotion fails. If the switch is first, it has ended the server's instance, whose commits are
//! then never released. A source that is cut off applies neither, so its commits keep waiting.
//!
//! Tested by the scheduler's `tests/scheduler/standbys/sync.rs`.

use super::data_group::DataGroup;
use super::data_lease::NoLease;
use crate::State;
use jaco_model::data::{DataUse, declared_data};
use jaco_model::entity::{DataOperation, GroupKey, Instance, SyncRecord};
use jaco_model::spec::{Failover, ServiceSpec, StandbySpec};
use jaco_model::{InstanceId, ServiceName};

/// The reason in the state why a group must not be in sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoSync {
    /// The group has no `standby: sync`.
    NotWanted,
    /// The voters or the standby rule a promotion out.
    NoPromotion(NoLease),
    Paused,
    Stopped,
    /// A move, a restore or the promotion of another volume copy is under way.
    Switching,
}

impl NoSync {
    /// Returns the reason as a clause for users.
    pub const fn describe(self) -> &'static str {
        match self {
            NoSync::NotWanted => "its failover is not `sync`",
            NoSync::NoPromotion(reason) => reason.describe(),
            NoSync::Paused => "the cluster is paused",
            NoSync::Stopped => "its services are stopped",
            NoSync::Switching => "its data is being moved or replaced",
        }
    }
}

impl DataGroup {
    /// Returns true if the group has `standby: sync`, whether it is in sync or not.
    pub fn wants_sync(&self) -> bool {
        self.standby.as_ref().is_some_and(StandbySpec::is_sync)
    }
}

impl State {
    /// Returns the sync record of a group, whether it is held or not.
    pub fn sync_record(&self, key: &GroupKey) -> Option<&SyncRecord> {
        self.standbys.get(key)?.sync.record.as_ref()
    }

    /// Returns true if the standby of a group has each acknowledged commit that has waited for it.
    pub fn is_in_sync(&self, key: &GroupKey) -> bool {
        self.sync_record(key).is_some_and(|record| record.is_held)
    }

    /// Returns `None` if the group may enter sync, or stay in it. Neither the age of its standby
    /// nor the loss of its primary is a reason.
    pub fn why_no_sync(&self, group: &DataGroup) -> Option<NoSync> {
        if !group.wants_sync() {
            return Some(NoSync::NotWanted);
        }
        if self.is_paused() {
            return Some(NoSync::Paused);
        }
        if self.is_group_stopped(group) {
            return Some(NoSync::Stopped);
        }
        if self.open_operation(&group.key).is_some_and(ends_sync) {
            return Some(NoSync::Switching);
        }
        self.why_standby_cannot_take_over(group).map(NoSync::NoPromotion)
    }

    /// Returns the failover that a group has now. Out of sync, `sync` acts as `auto` until the
    /// group has first been in sync, and as `manual` from then on.
    pub fn effective_failover(&self, group: &DataGroup) -> Failover {
        let wanted = group.standby.as_ref().map_or(Failover::Manual, |spec| spec.failover);
        if wanted != Failover::Sync || self.is_in_sync(&group.key) {
            return wanted;
        }
        let standby = self.standbys.get(&group.key);
        if standby.is_some_and(|standby| standby.sync.has_been_in_sync) {
            Failover::Manual
        } else {
            Failover::Auto
        }
    }

    /// Returns true if the commits of a server need not wait for a standby. The state must be no
    /// older than the last sync record that the server's node has seen.
    ///
    /// A switch ends the sync record too, but also the instances of the old primary.
    pub fn may_release_commits(&self, server: &InstanceId) -> bool {
        let mut records = self.standbys.values().filter_map(|standby| standby.sync.record.as_ref());
        self.instances.contains_key(server) && records.all(|record| record.server != *server)
    }

    /// Returns the sync record that must be withdrawn before a container of the instance starts, with
    /// its group. The commits of a new server would not wait.
    pub fn sync_record_barring_start(
        &self,
        instance: &Instance,
    ) -> Option<(&GroupKey, &SyncRecord)> {
        if instance.run.is_some() {
            return None;
        }
        self.sync_record_over(instance).filter(|(_, record)| record.service == instance.service)
    }

    /// Returns the sync record of the group that an instance mounts, with that group.
    pub fn sync_record_over(&self, instance: &Instance) -> Option<(&GroupKey, &SyncRecord)> {
        self.standbys_of(&instance.deployment).find_map(|standby| {
            let record = standby.sync.record.as_ref()?;
            let group = self.group(&standby.group)?;
            let (spec, service) = self.specs_of(instance)?;
            let node = Some(&instance.node);
            let mounts_group = group.node.as_ref() == node
                && self.uses_group(&group, spec, service, &instance.slot, node);
            mounts_group.then_some((&standby.group, record))
        })
    }

    /// Returns true if another service than `server` can write to the group's data.
    pub fn has_other_writers(&self, group: &DataGroup, server: &ServiceName) -> bool {
        let Some(revision) = self.current(&group.key.deployment) else { return false };
        let writes = |service: &ServiceSpec| {
            revision.with_anonymous_volumes.contains(&service.name)
                || declared_data(&revision.spec, service).iter().any(DataUse::is_writable_part)
        };
        let others = group.services.iter().filter(|name| *name != server);
        others.filter_map(|name| revision.spec.services.get(name)).any(writes)
    }
}

/// The promotion that answers a loss needs the sync record until its switch. So does an upgrade, during
/// whose long preparation the service runs, and whose failure must leave the standby able to take over.
fn ends_sync(operation: &DataOperation) -> bool {
    operation.replaces_data()
        && operation.as_upgrade().is_none()
        && operation.as_promotion().is_none_or(|work| work.lost.is_none())
}

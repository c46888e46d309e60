//! Backups, restores and moves in progress, and the slots that their switches lock.

use super::data_group::DataGroup;
use super::location::Location;
use crate::State;
use crate::rules::deploy::assessment::assess_instance;
use crate::rules::deploy::instances::host_of;
use jaco_model::entity::{
    BackupTarget, DataOperation, DataPhase, DataWork, GroupKey, GroupOwner, Instance,
    InstanceState, RestoreWork, Slot,
};
use jaco_model::spec::{Capture, DeploymentSpec, ServiceSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, ReplicaId, ServiceName};
use std::collections::BTreeMap;

/// A restore, promotion or move that keeps the users of its group's data from running. That of an undo also
/// keeps all services with other code from running.
#[derive(Clone, Debug)]
pub struct RestoreLock<'a> {
    state: &'a State,
    pub operation: &'a DataOperation,
    pub group: DataGroup,
}

impl State {
    /// Returns a backup target. The error suggests no names, because the caller may not read them.
    pub fn find_target(&self, name: &str) -> Result<&BackupTarget, Fault> {
        self.backup_targets.get(name).map(AsRef::as_ref).ok_or_else(|| {
            let message = format!("there is no backup target \"{name}\"");
            let hint = format!("an administrator adds it with `jaco volume target add {name} URL`");
            let fault = Fault::new(ErrorCode::NotFound, message).with("kind", "target");
            fault.with_name(name).with("hint", hint)
        })
    }

    /// Returns true if this lineage of the cluster may write to the target.
    pub fn owns_target(&self, target: &BackupTarget) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| target.owned_in == Some(cluster.epoch))
    }

    pub fn open_operation(&self, key: &GroupKey) -> Option<&DataOperation> {
        self.open_operations().find(|operation| operation.group == *key)
    }

    /// Returns the operations that have not ended, oldest first.
    pub fn open_operations(&self) -> impl Iterator<Item = &DataOperation> {
        self.data_operations
            .values()
            .map(AsRef::as_ref)
            .filter(|operation| !operation.phase.has_ended())
    }

    /// Returns the restore that locks a group. A first restore does so even after it has failed.
    pub fn restore_locking_group(&self, key: &GroupKey) -> Option<&DataOperation> {
        self.locking_operations().find(|operation| operation.group == *key)
    }

    fn locking_operations(&self) -> impl Iterator<Item = &DataOperation> {
        self.data_operations.values().map(AsRef::as_ref).filter(|operation| is_locking(operation))
    }

    /// Returns the locks on the groups of a deployment.
    pub fn restore_locks(&self, name: &DeploymentName) -> Vec<RestoreLock<'_>> {
        let mut locks = Vec::new();
        for operation in self.locking_operations() {
            if operation.group.deployment == *name
                && let Some(group) =
                    self.group_affected_by(operation).or_else(|| former_group(operation))
            {
                locks.push(RestoreLock { state: self, operation, group });
            }
        }
        locks
    }

    /// Returns the restore that keeps a slot stopped.
    pub fn restore_locking_slot(&self, slot: &ReplicaId) -> Option<&DataOperation> {
        self.lock_on(slot).map(|lock| lock.operation)
    }

    /// Returns the lock that keeps a slot stopped.
    pub fn lock_on(&self, slot: &ReplicaId) -> Option<RestoreLock<'_>> {
        let replica = self.replicas.get(slot)?;
        let locks = self.restore_locks(&replica.deployment);
        if locks.is_empty() {
            return None;
        }
        let spec = self.live_spec(&replica.deployment)?;
        let service = spec.services.get(&replica.service)?;
        locks.into_iter().find(|lock| lock.covers_slot(spec, service, &replica.slot))
    }

    /// Returns true if a restore waits for the end of an instance, whose service may be gone.
    pub(crate) fn is_stopped_by_restore(&self, instance: &Instance) -> bool {
        let locks = self.restore_locks(&instance.deployment);
        locks.iter().flat_map(RestoreLock::instances).any(|stopped| stopped.id == instance.id)
    }

    /// Returns the ways out of a failed restore that keeps its services stopped. Incomplete files
    /// have only one, because the state machine refuses to cancel then.
    pub fn ways_after_failure(&self, restore: &DataOperation) -> String {
        let command = self.command_for_group("restore", &restore.subject());
        let again = format!("{command} --target {}", restore.target);
        if restore.needs_overwrite() {
            return format!(
                "`{again} --overwrite` tries again; until then the files may be incomplete"
            );
        }
        format!("`{again}` tries again, and `{command} --cancel` starts without the data")
    }

    /// Returns the command that ends an open operation, unless it has replaced the data already.
    pub fn cancel_command(&self, open: &DataOperation) -> Option<String> {
        if open.phase == DataPhase::Switched {
            return None;
        }
        if open.as_move().is_some() {
            return Some(format!("{} --cancel", self.move_command(&open.group)));
        }
        let verb = if open.replaces_data() { "restore" } else { "backup" };
        Some(format!("{} --cancel", self.command_for_group(verb, &open.group)))
    }

    /// Returns the advice for a command that has to wait for an open operation.
    pub fn advice_to_wait(&self, open: &DataOperation) -> String {
        match self.cancel_command(open) {
            Some(cancel) => format!("wait for its end, or run `{cancel}`"),
            None => "wait for its end".to_owned(),
        }
    }

    /// Returns the command line of a verb of `jaco volume` for a group.
    pub fn command_for_group(&self, verb: &str, key: &GroupKey) -> String {
        command_for(verb, key, self.needs_exact_name(key))
    }

    /// Returns the command line of `jaco move` for a group.
    pub fn move_command(&self, key: &GroupKey) -> String {
        format!("jaco move {}", distinct_arguments_for(key, self.needs_exact_name(key)))
    }

    /// Returns true if the short name of a group stands for further groups too.
    fn needs_exact_name(&self, key: &GroupKey) -> bool {
        if key.is_project() {
            return self.groups_of(&key.deployment).len() > 1;
        }
        self.has_sibling_groups(key)
    }

    /// Returns true if other replicas of the group's service have data of their own.
    pub fn has_sibling_groups(&self, key: &GroupKey) -> bool {
        let is_sibling = |other: &DataGroup| other.key.service == key.service && other.key != *key;
        self.groups_of(&key.deployment).iter().any(is_sibling)
    }

    /// Fails with the reason to wait if a restore locks data that a run would mount.
    pub fn check_run_not_locked(
        &self,
        spec: &DeploymentSpec,
        service: &ServiceSpec,
        slot: &Slot,
    ) -> Result<(), Fault> {
        for lock in self.restore_locks(&spec.name) {
            if lock.operation.locks_service(&service.name)
                || self.uses_group(&lock.group, spec, service, slot, None)
            {
                return Err(lock.reason());
            }
        }
        Ok(())
    }
}

impl<'a> RestoreLock<'a> {
    /// Returns true for a fault that [`RestoreLock::reason`] has built.
    pub fn is_reason(fault: &Fault) -> bool {
        fault.locking_restore().or(fault.locking_move()).is_some()
    }

    /// Returns true if it locks some or all slots of a service.
    pub fn stops(&self, service: &ServiceName) -> bool {
        self.group.services.contains(service) || self.operation.locks_service(service)
    }

    /// Returns true if it locks a slot of the current revision, which need not exist yet.
    pub fn covers_slot(&self, spec: &DeploymentSpec, service: &ServiceSpec, slot: &Slot) -> bool {
        let home = self.state.home_of(&spec.name, &service.name, slot);
        self.operation.locks_service(&service.name)
            || self.state.uses_group(&self.group, spec, service, slot, home)
    }

    /// Returns the instances that must end before the switch. A one-shot that has done its work
    /// stays, and in a move or an undo also one that has failed, so that it does not run again.
    pub fn instances(&self) -> Vec<&'a Instance> {
        let mut instances = self.state.group_instances(&self.group);
        if self.operation.is_undo() {
            instances.retain(|instance| !self.operation.locks_service(&instance.service));
            let all = self.state.instances_in(&self.group.key.deployment).map(AsRef::as_ref);
            instances
                .extend(all.filter(|own: &&Instance| self.operation.locks_service(&own.service)));
        }
        instances.retain(|instance| !self.state.outlasts_stop(instance));
        if self.operation.as_move().is_some() || self.operation.is_undo() {
            instances.retain(|instance| !self.state.is_finished(instance));
        }
        instances
    }

    /// Returns true for an instance whose stop no node can report. The switch ends it.
    pub fn is_lost(&self, instance: &Instance) -> bool {
        if instance.node == self.operation.node {
            return false;
        }
        if !self.state.can_act(&instance.node) {
            return true;
        }
        // An undo waits for a node that has returned, because its containers may still run.
        !self.operation.is_undo() && assess_instance(self.state, instance).0 == InstanceState::Lost
    }

    /// Returns true if no process can be left on the node that a move or upgrade reads, which has
    /// reported each stop.
    pub fn has_source_stopped(&self) -> bool {
        let Some(source) = self.operation.source() else { return false };
        let is_harmless = |instance: &&Instance| instance.node != *source && self.is_lost(instance);
        self.state.can_act(source) && self.instances().iter().all(is_harmless)
    }

    /// Returns true if the lock ends without a user's action or the return of a node.
    pub fn makes_progress(&self) -> bool {
        !self.operation.phase.has_ended() && self.state.is_alive(&self.operation.node)
    }

    /// Returns the waiting reason of the locked slots.
    pub fn reason(&self) -> Fault {
        let DataOperation { id, node, fault, .. } = self.operation;
        let host = host_of(self.state, node);
        let down = if self.makes_progress() { "" } else { ", which is down" };
        let waiting =
            |work: &str| Fault::new(ErrorCode::VolumeWaiting, format!("{work} {host}{down}"));
        if self.operation.as_move().is_some() {
            let reason = waiting("its data is being moved to");
            return reason.with_host(host).with_locking_move(id);
        }
        let reason = if let Some(work) = self.operation.as_upgrade() {
            waiting(&format!("its data is being upgraded to PostgreSQL {} on", work.upgrade.to))
        } else if self.operation.takes_standby() {
            waiting("it is being started from its standby on")
        } else if self.operation.is_undo() {
            waiting("a rollback takes code and data back on")
        } else if let Some(cause) = fault {
            let message = format!("the restore of its data has failed: {}", cause.message);
            let hint = self.state.ways_after_failure(self.operation);
            Fault::new(ErrorCode::RestoreFailed, message).with("hint", hint)
        } else {
            waiting("its data is being restored on")
        };
        reason.with_host(host).with_locking_restore(id)
    }
}

/// Stands in for the group of an undo whose revision has that data under another name. Its services must
/// wait for the marks of the copies all the same.
fn former_group(operation: &DataOperation) -> Option<DataGroup> {
    operation.is_undo().then(|| DataGroup {
        key: operation.group.clone(),
        services: Vec::new(),
        location: Location::On(operation.node.clone()),
        node: Some(operation.node.clone()),
        parts: Vec::new(),
        capture: Capture::default(),
        backup: None,
        member_backups: BTreeMap::new(),
        standby: None,
    })
}

fn is_locking(operation: &DataOperation) -> bool {
    match operation.phase {
        DataPhase::Stopping | DataPhase::Finishing | DataPhase::Switched => {
            operation.replaces_data()
        }
        DataPhase::Succeeded => false,
        _ => operation.blocks_start(),
    }
}

pub(crate) fn restore_of(operation: &DataOperation) -> Option<&RestoreWork> {
    match &operation.work {
        DataWork::Restore(restore) => Some(restore),
        _ => None,
    }
}

/// Returns `backup`, `restore`, `promotion`, `move` or `upgrade`.
pub(crate) fn kind_of(operation: &DataOperation) -> &'static str {
    match operation.work {
        DataWork::Backup(_) => "backup",
        DataWork::Restore(_) => "restore",
        DataWork::Promote(_) => "promotion",
        DataWork::Move(_) => "move",
        DataWork::Upgrade(_) => "upgrade",
    }
}

/// Returns the command line of a verb of `jaco volume` for a group.
pub fn command_for(verb: &str, group: &GroupKey, has_siblings: bool) -> String {
    format!("jaco volume {verb} {}", distinct_arguments_for(group, has_siblings))
}

/// Like [`arguments_for`], and names the first replica too if the group has siblings.
fn distinct_arguments_for(group: &GroupKey, has_siblings: bool) -> String {
    let name = format!("{}/{}", group.deployment, group.service);
    match (group.owner(), &group.slot) {
        // `shop/` would restore or move the separate services too.
        (GroupOwner::Project, _) if has_siblings => group.to_string(),
        (GroupOwner::Project, _) => format!("{}/", group.deployment),
        (_, Slot::Index(0)) if !has_siblings => name,
        (_, Slot::Index(index)) => format!("{name} --replica {index}"),
        (_, Slot::Node(host)) => format!("{name} --replica {host}"),
    }
}

/// Returns the arguments that name a group on the command line.
pub fn arguments_for(group: &GroupKey) -> String {
    distinct_arguments_for(group, false)
}

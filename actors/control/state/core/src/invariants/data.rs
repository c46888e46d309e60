//! The invariants of backups, restores, moves and standbys of volumes.

use super::{INTERNAL, Violation, ensure};
use crate::State;
use jaco_model::entity::{DataOperation, DataPhase, DataWork, Desired, Role, TiedRevision};
use std::collections::BTreeSet;

const ONE_OPERATION: u8 = 240;
const ONE_PRIMARY: u8 = 241;
const LOCKED: u8 = 242;

impl State {
    pub(super) fn check_data(&self) -> Result<(), Violation> {
        let mut busy = BTreeSet::new();
        let mut filling = BTreeSet::new();
        for operation in self.open_operations() {
            let group = &operation.group;
            ensure(busy.insert(group), ONE_OPERATION, || format!("{group} has two operations"))?;
            ensure(self.nodes.contains_key(&operation.node), INTERNAL, || {
                format!("the operation of {group} has no node")
            })?;
            self.check_open_move(operation)?;
            self.check_tied_revision(operation)?;
            self.check_undo(operation)?;
            let is_promotion = matches!(operation.work, DataWork::Promote(_));
            if operation.phase != DataPhase::Switched && !is_promotion && !operation.takes_standby()
            {
                filling.extend(operation.incoming());
            }
        }
        let unfinished = self.placed_standbys().filter(|(_, place)| !place.phase.is_whole());
        filling.extend(unfinished.flat_map(|(_, place)| &place.copies));
        let boots = self.placed_standbys().filter_map(|(_, place)| place.unclean_boot.as_ref());
        filling.extend(boots.flat_map(|boot| &boot.clones));
        self.check_standbys()?;
        let mut primaries = BTreeSet::new();
        for (key, copy) in &self.volume_copies {
            let is_second = copy.role == Role::Primary && !primaries.insert((&key.name, &key.node));
            ensure(!is_second, ONE_PRIMARY, || format!("{} has two primaries", key.name))?;
            ensure((copy.role == Role::Filling) == filling.remove(key), ONE_PRIMARY, || {
                format!("copy {} of {} is {}", key.number, key.name, copy.role.as_str())
            })?;
        }
        ensure(filling.is_empty(), INTERNAL, || "an operation lacks a copy".to_owned())?;
        self.check_project_groups()?;
        self.check_switched()
    }

    /// Checks that the members of a project's group write on one node, and have one standby.
    fn check_project_groups(&self) -> Result<(), Violation> {
        for group in self.deployments.keys().filter_map(|name| self.project_group(name)) {
            let name = &group.key.deployment;
            let mut standbys = self.standbys_of(name);
            let has_second = standbys.any(|other| group.services.contains(&other.group.service));
            ensure(!has_second, INTERNAL, || format!("a member of {name} has its own standby"))?;
            let Some(record) = self.current(name) else { continue };
            let writers = self.group_instances(&group).into_iter().filter(|instance| {
                instance.desired == Desired::Run
                    && instance.status.state.has_process()
                    && record.hashes.get(&instance.service) == Some(&instance.spec_hash)
                    && self.mounts_kept_data(instance)
            });
            let nodes = BTreeSet::from_iter(writers.map(|instance| &instance.node));
            ensure(nodes.len() < 2, INTERNAL, || format!("{name} writes on several nodes"))?;
        }
        Ok(())
    }

    /// Checks that the copies with the role `standby` are exactly those of the whole standbys.
    fn check_standbys(&self) -> Result<(), Violation> {
        let mut whole = BTreeSet::new();
        for (standby, place) in self.placed_standbys() {
            let is_sound = self.nodes.contains_key(&place.node)
                && place.node != place.source
                && place.copies.iter().all(|key| key.node == place.node)
                && standby.absent_since.is_none() == place.phase.is_whole();
            ensure(is_sound, INTERNAL, || {
                format!("the standby of {} is misplaced", standby.group)
            })?;
            if place.phase.is_whole() {
                whole.extend(&place.copies);
            }
        }
        for (key, copy) in &self.volume_copies {
            ensure((copy.role == Role::Standby) == whole.remove(key), ONE_PRIMARY, || {
                format!("copy {} of {} is {}", key.number, key.name, copy.role.as_str())
            })?;
        }
        ensure(whole.is_empty(), INTERNAL, || "a standby lacks a copy".to_owned())
    }

    /// Checks that a revision which needs the data of an operation exists exactly from its switch on.
    fn check_tied_revision(&self, operation: &DataOperation) -> Result<(), Violation> {
        let Some(tied) = operation.tied_revision() else { return Ok(()) };
        let name = &operation.group.deployment;
        let Some(deployment) = self.deployments.get(name) else { return Ok(()) };
        let has_switched = operation.phase == DataPhase::Switched;
        let is_tied = (deployment.revision >= tied.number) == has_switched
            && tied.pending.is_none() == has_switched;
        ensure(is_tied, LOCKED, || {
            format!("revision {} of {name} is apart from its data", tied.number)
        })
    }

    /// Checks that the operations of an undo stop their services together and end together, and that none
    /// of those services runs until all have their data.
    fn check_undo(&self, operation: &DataOperation) -> Result<(), Violation> {
        if !operation.is_undo() {
            return Ok(());
        }
        let name = &operation.group.deployment;
        if operation.phase == DataPhase::Switched {
            let runs = self.instances_in(name).any(|instance| {
                operation.locks_service(&instance.service) && instance.status.state.has_process()
            });
            return ensure(!runs, LOCKED, || format!("{name} runs during the switch of its undo"));
        }
        let pending = operation.tied_revision().and_then(TiedRevision::pending_rollback);
        let n_groups = pending.and_then(|own| own.undo.as_ref()).map(|choice| choice.sources.len());
        let is_stopping = |own: &DataOperation| own.phase == DataPhase::Stopping;
        let all = self.unswitched_undo(name);
        let is_whole = n_groups == Some(all.len())
            && all.iter().all(|own| is_stopping(own) == is_stopping(operation));
        ensure(is_whole, LOCKED, || format!("the operations of the undo of {name} are apart"))
    }

    /// Checks that a move has what its phase needs, and that the data stays on its source.
    fn check_open_move(&self, operation: &DataOperation) -> Result<(), Violation> {
        let Some(work) = operation.as_move() else { return Ok(()) };
        let DataOperation { group, phase, .. } = operation;
        let has_stopped = *phase >= DataPhase::Stopping;
        let is_complete = work.copies.is_empty() == (*phase == DataPhase::Waiting)
            && work.stopped_at.is_some() == has_stopped
            && (work.estimate.is_some() || !has_stopped);
        ensure(is_complete, INTERNAL, || format!("the move of {group} is {}", phase.as_str()))?;
        let has_source = self.nodes.contains_key(&work.source) && work.source != operation.node;
        ensure(has_source || *phase == DataPhase::Switched, INTERNAL, || {
            format!("the move of {group} has no source")
        })
    }

    /// Checks that nothing runs on a group's data from the last pass of a move, or from a switch,
    /// until the operation ends.
    fn check_switched(&self) -> Result<(), Violation> {
        let switched =
            self.open_operations().filter(|operation| operation.phase >= DataPhase::Finishing);
        for operation in switched {
            let mut locks = self.restore_locks(&operation.group.deployment).into_iter();
            let Some(lock) = locks.find(|lock| lock.operation.id == operation.id) else { continue };
            // A revision since the switch may have added a running service to the group.
            let is_unchanged = self
                .current(&operation.group.deployment)
                .is_some_and(|record| record.applied_at < operation.changed_at);
            let mut instances = lock.instances();
            if let Some(work) = operation.as_move() {
                instances.retain(|instance| instance.node == work.source);
            }
            let runs = instances.iter().any(|instance| instance.status.state.has_process());
            ensure(!(is_unchanged && runs), LOCKED, || {
                format!("{} runs during its switch", operation.group)
            })?;
        }
        Ok(())
    }
}

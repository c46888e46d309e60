//! Moves in progress: their turns, the work that they wait for, and the replicas that they keep on
//! the old node.
//!
//! Tested by the scheduler's `84_moves.txt` to `87_drains_with_data.txt`.

use super::data_group::DataGroup;
use crate::State;
use crate::apply::replay;
use crate::rules::deploy::instances::{host_of, target_hash};
use jaco_model::entity::{
    DataOperation, DataPhase, Desired, Drain, Instance, MoveWork, Node, NodeStatus, Replica, Run,
    Slot,
};
use jaco_model::name::replica_in;
use jaco_model::spec::ServiceSpec;
use jaco_model::{Fault, NodeId, ReplicaId, RunId, ServiceName};
use std::fmt;

/// The reason why a move that has stopped nothing does not go on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MoveWait {
    /// One of its two nodes is down, or its Docker is.
    Node { host: String },
    /// An earlier move from the same node has not switched.
    Turn { source: String },
    /// A service that shares the data is being updated, or its update is paused.
    Rollout(ServiceName),
    /// A job or run mounts the data, or depends on its services.
    Run(RunId),
    /// Another replica of the service does not serve, so a database cluster might lose its quorum.
    OtherReplica(ServiceName),
}

/// Formats the object of "waits for".
impl fmt::Display for MoveWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MoveWait::Node { host } => write!(f, "{host}, which is not ready"),
            MoveWait::Turn { source } => write!(f, "an earlier move from {source}"),
            MoveWait::Rollout(service) => write!(f, "the rollout of {service}"),
            MoveWait::Run(run) => write!(f, "the run {run}"),
            MoveWait::OtherReplica(service) => write!(f, "another replica of {service} to start"),
        }
    }
}

impl State {
    /// Returns the moves that have neither switched nor ended, oldest first.
    pub fn unswitched_moves(&self) -> impl Iterator<Item = (&DataOperation, &MoveWork)> {
        let unswitched = self.open_operations().filter(|open| open.phase < DataPhase::Switched);
        unswitched.filter_map(|open| Some((open, open.as_move()?)))
    }

    /// Returns true if a move has its turn. Those from one node take turns by their ids, so that only
    /// one reads the node's disks at a time.
    pub fn may_begin_move(&self, operation: &DataOperation) -> bool {
        let Some(own) = operation.as_move() else { return false };
        let mut earlier = self.unswitched_moves().take_while(|(other, _)| other.id < operation.id);
        earlier.all(|(_, other)| other.source != own.source)
    }

    /// Returns the reason why a move does not go on. It is `None` while the move copies files, and
    /// from the stop of its services on.
    pub fn move_wait(&self, operation: &DataOperation) -> Option<MoveWait> {
        let work = operation.as_move()?;
        if operation.phase >= DataPhase::Stopping {
            return None;
        }
        let nodes = [&work.source, &operation.node];
        if let Some(absent) = nodes.into_iter().find(|node| !self.is_ready_for_move(node)) {
            return Some(MoveWait::Node { host: host_of(self, absent) });
        }
        if !self.may_begin_move(operation) {
            return Some(MoveWait::Turn { source: host_of(self, &work.source) });
        }
        work.close_at?;
        if self.is_repairing_firewall(&operation.node) {
            return Some(MoveWait::Node { host: host_of(self, &operation.node) });
        }
        let group = self.group(&operation.group)?;
        // A job holds up its rollout, and is the better explanation.
        let run = self.awaited_run(&group).map(|run| MoveWait::Run(run.id.clone()));
        run.or_else(|| self.awaited_rollout(&group).map(MoveWait::Rollout))
            .or_else(|| self.awaited_replica(&group))
    }

    /// The move itself makes Docker change nftables on its new node, which can collide with an update
    /// of the firewall. The node repairs that by itself, and a preventive switchover that failed for
    /// it would not be tried again for an hour.
    fn is_repairing_firewall(&self, node: &NodeId) -> bool {
        let node = self.nodes.get(node);
        !self.predates(replay::PATIENT_MOVES)
            && node.is_some_and(|node| node.has_condition(Node::ISOLATION_UNAVAILABLE))
    }

    fn is_ready_for_move(&self, node: &NodeId) -> bool {
        let node = self.nodes.get(node);
        node.is_some_and(|node| node.status == NodeStatus::Ready && !node.lacks_engine())
    }

    /// Returns the instances of a group that a rollout has yet to replace.
    pub fn outdated_group_instances(&self, group: &DataGroup) -> Vec<&Instance> {
        let mut instances = self.group_instances(group);
        instances.retain(|instance| {
            let wanted = target_hash(self, &instance.deployment, &instance.service);
            instance.desired == Desired::Run
                && instance.run.is_none()
                && !self.is_finished(instance)
                && wanted != Some(instance.spec_hash.as_str())
        });
        instances
    }

    /// Returns a service whose update has not ended. A move would start its current revision, on
    /// either node, and no rollout would watch that start.
    fn awaited_rollout(&self, group: &DataGroup) -> Option<ServiceName> {
        if let Some(outdated) = self.outdated_group_instances(group).first() {
            return Some(outdated.service.clone());
        }
        // Nothing starts on such a node, so its rollouts never end.
        let source = self.nodes.get(group.node.as_ref()?)?;
        if source.drain == Some(Drain::Stop) {
            return None;
        }
        self.rolling_service(group).cloned()
    }

    fn awaited_run(&self, group: &DataGroup) -> Option<&Run> {
        let users = self.group_instances(group);
        let is_awaited = |run: &&Run| {
            let Some(instance) = &run.instance else { return false };
            users.iter().any(|user| user.id == *instance) || self.depends_on_group(run, group)
        };
        self.active_runs_of(&group.key.deployment).map(AsRef::as_ref).find(is_awaited)
    }

    fn depends_on_group(&self, run: &Run, group: &DataGroup) -> bool {
        let Some(record) = self.revision(&run.deployment, run.revision) else { return false };
        let prerequisites = record.spec.prerequisites_of(&run.service);
        group.services.iter().any(|service| prerequisites.contains(service))
    }

    fn awaited_replica(&self, group: &DataGroup) -> Option<MoveWait> {
        let locks = self.restore_locks(&group.key.deployment);
        let is_other_locked = locks
            .iter()
            .any(|lock| lock.group.key.service == group.key.service && lock.makes_progress());
        if is_other_locked || self.is_other_replica_returning(group) {
            return Some(MoveWait::OtherReplica(group.key.service.clone()));
        }
        None
    }

    /// Fails with the reason to wait if a move has stopped the services that a run needs.
    pub fn check_run_not_moving(&self, run: &Run) -> Result<(), Fault> {
        for lock in self.restore_locks(&run.deployment) {
            let is_needed = lock.group.services.contains(&run.service)
                || self.depends_on_group(run, &lock.group);
            if lock.operation.as_move().is_some() && is_needed {
                return Err(lock.reason());
            }
        }
        Ok(())
    }

    /// Returns true if `jaco stop` has stopped all services of a group, so a move costs no downtime.
    pub fn is_group_stopped(&self, group: &DataGroup) -> bool {
        self.restarting_slots(group).is_empty()
    }

    /// Returns the slots that get an instance on the new node after a switch. The slots of jobs get
    /// none.
    pub fn restarting_slots(&self, group: &DataGroup) -> Vec<(&ServiceSpec, ReplicaId)> {
        let name = &group.key.deployment;
        let mut slots = Vec::new();
        for (service, slot) in self.moving_slots(group) {
            let id = replica_in(name, &service.name, &slot);
            if self.replicas.get(&id).is_some_and(|replica| self.is_meant_to_serve(replica)) {
                slots.push((service, id));
            }
        }
        slots
    }

    /// Returns true unless a slot's service is stopped or a job.
    pub fn is_meant_to_serve(&self, replica: &Replica) -> bool {
        !self.is_stopped(&replica.deployment, &replica.service)
            && self.job(&replica.deployment, &replica.service).is_none()
    }

    /// Returns the slots that a switch binds to its node.
    pub(crate) fn moving_slots(&self, group: &DataGroup) -> Vec<(&ServiceSpec, Slot)> {
        let mut slots = self.group_slots(group);
        slots.retain(|(service, slot)| {
            let home = self.home_of(&group.key.deployment, &service.name, slot);
            // Any other slot was locked only because it has no node, and may get one of its own.
            let is_bound = group.key.covers(slot) || home.is_some() && home == group.node.as_ref();
            is_bound && matches!(slot, Slot::Index(_))
        });
        slots
    }

    /// Returns the node from which a move is about to take a slot. Until the switch, the slot has its
    /// data only there.
    pub fn source_of_move(&self, id: &ReplicaId) -> Option<&NodeId> {
        let replica = self.replicas.get(id)?;
        let is_own = |(service, slot): &(&ServiceSpec, Slot)| {
            service.name == replica.service && *slot == replica.slot
        };
        for (operation, work) in self.unswitched_moves() {
            if operation.group.deployment == replica.deployment
                && let Some(group) = self.group(&operation.group)
                && self.moving_slots(&group).iter().any(is_own)
            {
                return Some(&work.source);
            }
        }
        None
    }

    /// Returns true if a slot may run on a node although that is cordoned or drained: during its move
    /// away from there, and for its first start after a move that has failed or a promotion of
    /// its standby. A forced drain starts none.
    pub fn is_kept_on(&self, id: &ReplicaId, node: &NodeId) -> bool {
        let Some(member) = self.nodes.get(node) else { return false };
        if member.leaving.is_some() {
            return false;
        }
        match member.drain {
            Some(Drain::Stop) => self.source_of_move(id) == Some(node) && self.runs_on(id, node),
            Some(Drain::Move) => self.source_of_move(id) == Some(node),
            None => self.source_of_move(id) == Some(node) || self.is_returning(id, node),
        }
    }

    fn runs_on(&self, id: &ReplicaId, node: &NodeId) -> bool {
        self.instances_of(id)
            .any(|instance| instance.node == *node && instance.desired == Desired::Run)
    }

    fn is_returning(&self, id: &ReplicaId, node: &NodeId) -> bool {
        let Some(replica) = self.replicas.get(id) else { return false };
        let has_failed = |operation: &DataOperation| {
            operation.phase == DataPhase::Failed
                && operation.group.deployment == replica.deployment
                && operation.as_move().is_some_and(|work| work.source == *node)
        };
        let has_promoted = |operation: &DataOperation| {
            operation.phase == DataPhase::Succeeded
                && operation.group.deployment == replica.deployment
                && operation.node == *node
                && operation.as_standby_promotion().is_some()
        };
        let mut operations = self.data_operations.values();
        replica.restored_on.as_ref() == Some(node)
            && operations.any(|operation| has_failed(operation) || has_promoted(operation))
    }

    /// Returns the names of the data that an operation replaces. A move has no copies until it begins.
    pub(crate) fn names_replaced_by(&self, operation: &DataOperation) -> Vec<String> {
        if operation.as_move().is_some() && operation.phase == DataPhase::Waiting {
            let parts = self.group(&operation.group).into_iter().flat_map(|group| group.parts);
            return parts.map(|(part, source)| source.copy_name(&part)).collect();
        }
        operation.replaced_names().into_iter().map(str::to_owned).collect()
    }
}

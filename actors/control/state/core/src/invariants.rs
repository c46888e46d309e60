//! Invariant checks of the state, which tests and the simulator run after each step.

mod address;
mod data;
mod entry;
mod runs;

use crate::{ServiceKey, State};
use imbl::{OrdMap, OrdSet};
use jaco_model::entity::{Desired, Instance, InstanceStatus, Replica, Slot};
use jaco_model::{InstanceId, NodeId, ReplicaId};

/// A violated invariant. It indicates a bug in `apply`, never a user error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invariant {number}: {message}")]
pub struct Violation {
    /// The number in `docs/invariants.md`, or 0 for the internal consistency of this crate.
    pub number: u8,
    pub message: String,
}

/// Number for invariants that are internal to this crate.
const INTERNAL: u8 = 0;
const STATE_HASH: u8 = 6;
const ONCE_PER_REQUEST: u8 = 11;
const ADDRESSES: u8 = 14;
const GENERATIONS: u8 = 16;
const SUPERSEDED: u8 = 17;
const AUDITED: u8 = 23;
const CLUSTER_TIME: u8 = 25;

fn ensure(holds: bool, number: u8, message: impl FnOnce() -> String) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation { number, message: message() }) }
}

impl State {
    /// Checks every invariant of the state. Cost grows with the size of the state.
    pub fn check(&self) -> Result<(), Violation> {
        self.check_indexes()?;
        self.replicas.values().try_for_each(|replica| self.check_replica(replica))?;
        self.instances.values().try_for_each(|instance| self.check_instance(instance))?;
        self.check_deployments()?;
        self.check_runs()?;
        self.check_data()?;
        self.check_addresses()?;
        self.check_entry()?;
        self.check_bounds()?;
        ensure(self.sum == self.recomputed_sum(), STATE_HASH, || {
            "the incremental hash differs from the recomputed one".to_owned()
        })
    }

    fn check_indexes(&self) -> Result<(), Violation> {
        let mut by_service: OrdMap<ServiceKey, OrdSet<ReplicaId>> = OrdMap::new();
        for replica in self.replicas.values() {
            let key = (replica.deployment.clone(), replica.service.clone());
            by_service.entry(key).or_default().insert(replica.id.clone());
        }
        let mut by_node: OrdMap<NodeId, OrdSet<InstanceId>> = OrdMap::new();
        for instance in self.instances.values() {
            by_node.entry(instance.node.clone()).or_default().insert(instance.id.clone());
        }
        let by_age: OrdSet<_> = self.requests.values().map(|r| (r.at, r.id)).collect();
        let applies: OrdSet<_> =
            self.requests.values().filter(|r| r.is_apply()).map(|r| (r.at, r.id)).collect();
        let bytes: u64 = self.audit.values().map(|line| line.size()).sum();
        for (holds, index) in [
            (by_service == self.replicas_by_service, "slots by service"),
            (by_node == self.instances_by_node, "instances by node"),
            (applies == self.applies_by_age, "applies by age"),
            (bytes == self.audit_bytes, "bytes of the audit log"),
        ] {
            ensure(holds, INTERNAL, || format!("index of {index} is wrong"))?;
        }
        ensure(by_age == self.requests_by_age, ONCE_PER_REQUEST, || {
            "index of requests by age is wrong".to_owned()
        })
    }

    fn check_replica(&self, replica: &Replica) -> Result<(), Violation> {
        let id = &replica.id;
        let wanted: Vec<_> =
            self.instances_of(id).filter(|instance| instance.desired == Desired::Run).collect();
        ensure(wanted.len() <= 2, GENERATIONS, || format!("{id} has {} instances", wanted.len()))?;
        let key = (replica.deployment.clone(), replica.service.clone());
        if let Slot::Index(index) = replica.slot {
            let next = self.index_counter(&key);
            ensure(index < next, GENERATIONS, || format!("index of {id} was not counted"))?;
        }
        let known = self.deployments.contains_key(&replica.deployment);
        ensure(known, INTERNAL, || format!("{id} belongs to no deployment"))?;
        let n_past = replica.past.len();
        ensure(n_past <= Replica::PAST_KEPT, INTERNAL, || {
            format!("{id} keeps {n_past} past instances")
        })?;
        let past_gone = replica.past.iter().all(|old| !self.instances.contains_key(&old.id));
        ensure(past_gone, SUPERSEDED, || {
            format!("{id} has an instance that is also in its history")
        })
    }

    fn check_instance(&self, instance: &Instance) -> Result<(), Violation> {
        let id = &instance.id;
        if instance.run.is_none() {
            self.check_slot_of(instance)?;
        }
        ensure(self.spec_of(instance).is_some(), INTERNAL, || {
            format!("{id} runs revision {}, which is not kept", instance.revision)
        })?;
        let is_placed =
            self.nodes.contains_key(&instance.node) || !instance.status.state.has_process();
        ensure(is_placed, INTERNAL, || format!("{id} has no node"))?;
        let n_steps = instance.status.history.len();
        ensure(n_steps <= InstanceStatus::HISTORY_KEPT, INTERNAL, || {
            format!("{id} keeps {n_steps} transitions")
        })
    }

    fn check_slot_of(&self, instance: &Instance) -> Result<(), Violation> {
        let id = &instance.id;
        let replica = self.replicas.get(&id.replica);
        let newest = replica.map(|replica| replica.generation);
        ensure(newest.is_some(), INTERNAL, || format!("{id} has no slot"))?;
        ensure(newest >= Some(id.generation), GENERATIONS, || {
            format!("{id} has a higher generation than its slot")
        })?;
        let same = replica.is_some_and(|replica| {
            replica.deployment == instance.deployment
                && replica.service == instance.service
                && replica.slot == instance.slot
        });
        ensure(same, INTERNAL, || format!("{id} and its slot belong to different services"))
    }

    fn check_deployments(&self) -> Result<(), Violation> {
        for (name, deployment) in &self.deployments {
            let current = self.current(name).is_some();
            ensure(current, INTERNAL, || format!("current revision of {name} is not kept"))?;
            let previous = deployment.previous.is_none_or(|n| self.revision(name, n).is_some());
            ensure(previous, INTERNAL, || format!("previous revision of {name} is not kept"))?;
        }
        for (name, number) in self.revisions.keys() {
            let deployment = self.deployments.get(name);
            ensure(deployment.is_some_and(|d| d.revision >= *number), INTERNAL, || {
                format!("revision {number} of {name} is beyond the current one")
            })?;
        }
        for (name, service) in self.rollouts.keys() {
            let current = self.current(name);
            let known = current.is_some_and(|r| r.spec.services.contains_key(service));
            ensure(known, INTERNAL, || format!("rollout of unknown service {name}/{service}"))?;
        }
        Ok(())
    }

    fn check_bounds(&self) -> Result<(), Violation> {
        ensure(self.requests.len() <= 65_536, ONCE_PER_REQUEST, || {
            "too many stored results".to_owned()
        })?;
        let audited = self.audit.iter().all(|(number, line)| *number == line.number);
        ensure(audited, AUDITED, || "an audit entry's number differs from its key".to_owned())?;
        let Some(cluster) = &self.cluster else { return Ok(()) };
        let newest = self.audit.values().map(|line| line.event.ts).max();
        ensure(newest.is_none_or(|ts| ts <= cluster.cluster_time), CLUSTER_TIME, || {
            "an audit entry is newer than cluster time".to_owned()
        })
    }
}

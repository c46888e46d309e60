//! Applies the scheduler's steps.
//!
//! The scheduler worked on an older state, so each step is validated again. A stale step is dropped
//! without affecting the others, and the next pass corrects it.

use super::report::end_instance;
use super::revisions::kept_revisions;
use super::{leftovers, new_code, remains, resource};
use crate::apply::data::{self, former_homes, retired_services, volume};
use crate::apply::jobs::runs;
use crate::apply::traffic::{address, slot_address};
use crate::apply::{Tx, events, next_generation, replay};
use crate::store::Entity;
use crate::{Counter, ServiceKey, State, shown_state};
use jaco_model::command::{Reply, Step};
use jaco_model::entity::{
    AuditType, Deployment, Desired, Instance, InstanceState, InstanceStatus, NodeStatus, Replica,
    RevisionRecord, RevisionStatus, Rollout, RolloutState, Slot, Transition,
};
use jaco_model::spec::ServiceMode;
use jaco_model::{
    DeploymentName, ErrorCode, Fault, Generation, InstanceId, NodeId, ReplicaId, Revision,
    ServiceName, WallMs, level, name,
};
use std::iter::Peekable;

/// Maximum number of active instances per slot: the old one and its replacement.
const RUN_INSTANCES_MAX: usize = 2;

/// The unused slot numbers of the service that is being scaled up. Finding them reads all slots of
/// the service, so consecutive steps share the result.
type FreeIndexes = Option<(ServiceKey, Peekable<Box<dyn Iterator<Item = u32>>>)>;

pub(in crate::apply) fn schedule(tx: &mut Tx<'_>, steps: &[Step]) -> Reply {
    let mut free = None;
    for step in steps {
        if !matches!(step, Step::AddReplica { .. }) {
            free = None;
        }
        if let Err(fault) = apply_step(tx, step, &mut free) {
            tx.emit_dropped(fault);
        }
    }
    Reply::Done
}

fn apply_step(tx: &mut Tx<'_>, step: &Step, free: &mut FreeIndexes) -> Result<(), Fault> {
    match step {
        Step::AddReplica { replica, deployment, service, slot } => {
            add_replica(tx, replica, deployment, service, slot, free)
        }
        Step::Place { replica, generation, node, revision } => {
            place(tx, replica, *generation, node, *revision)
        }
        Step::Retire { instance } => retire(tx, instance),
        Step::RemoveReplica { replica } => remove_replica(tx, replica),
        Step::Explain { replica, waiting } => explain(tx, replica, waiting.as_ref()),
        Step::SetRollout { rollout } => set_rollout(tx, rollout),
        Step::SettleRevision { deployment, revision, status } => {
            settle_revision(tx, deployment, *revision, *status)
        }
        Step::Purge { deployment } => purge(tx, deployment),
        Step::ReleaseBlock { scope, node } => address::release(tx, scope, node),
        Step::Run { change } => runs::step(tx, change),
        Step::Data { change } => data::step(tx, change),
    }
}

/// Builds the error for a step whose preconditions no longer hold.
pub(in crate::apply) fn stale(message: String) -> Fault {
    Fault::new(ErrorCode::Conflict, message).with("operation", "schedule")
}

pub(in crate::apply) fn not_found(kind: &str, name: impl std::fmt::Display) -> Fault {
    Fault::new(ErrorCode::NotFound, format!("there is no {kind} {name}"))
        .with("kind", kind)
        .with_name(name)
}

fn add_replica(
    tx: &mut Tx<'_>,
    id: &ReplicaId,
    deployment: &DeploymentName,
    service: &ServiceName,
    slot: &Slot,
    free: &mut FreeIndexes,
) -> Result<(), Fault> {
    tx.live_deployment(deployment)?;
    let key = (deployment.clone(), service.clone());
    let spec = tx.state.current(deployment).and_then(|record| record.spec.services.get(service));
    let mode = spec.map(|spec| spec.mode).ok_or_else(|| not_found("service", service))?;
    let generation = tx.state.generation_before(&key, slot);
    let expected_id = match (mode, slot) {
        (ServiceMode::Replicated { .. }, Slot::Index(index)) => {
            free.take_if(|(of, _)| *of != key);
            let (_, indexes) = free.get_or_insert_with(|| {
                let indexes: Box<dyn Iterator<Item = u32>> = Box::new(tx.state.next_indexes(&key));
                (key.clone(), indexes.peekable())
            });
            if indexes.peek() != Some(index) {
                return Err(stale(format!("{index} is not the next index of {service}")));
            }
            name::replica_id(deployment, service, *index)
        }
        (ServiceMode::Global, Slot::Node(host)) => {
            if !tx.state.nodes.values().any(|node| node.name == *host) {
                return Err(not_found("node", host));
            }
            name::global_replica_id(deployment, service, host)
        }
        (ServiceMode::Replicated { .. }, Slot::Node(_)) | (ServiceMode::Global, Slot::Index(_)) => {
            return Err(stale(format!("service {service} has another mode now")));
        }
    };
    if *id != expected_id || tx.state.replicas.contains_key(id) {
        return Err(stale(format!("{id} is not a free slot of {service}")));
    }
    if let Slot::Index(index) = slot {
        let next = index.checked_add(1).ok_or_else(|| stale("indexes have run out".to_owned()))?;
        let next = next.max(tx.state.index_counter(&key));
        tx.state.put(Counter::new(key, next));
        if let Some((_, indexes)) = free {
            indexes.next();
        }
    }
    // Only a restore and a retirement bind a new slot to the node of an anonymous volume.
    let retired_on = retired_services::take_home(tx.state, deployment, service, id);
    let restored_on = tx.state.anonymous_primaries(id).next().map(|copy| copy.key.node.clone());
    tx.state.put(Replica {
        id: id.clone(),
        deployment: deployment.clone(),
        service: service.clone(),
        slot: slot.clone(),
        generation,
        restart_nonce: 0,
        waiting: None,
        past: Vec::new(),
        restored_on: retired_on.or(restored_on),
        crashes: None,
    });
    tx.mark_changed(deployment);
    Ok(())
}

fn place(
    tx: &mut Tx<'_>,
    id: &ReplicaId,
    generation: Generation,
    node: &NodeId,
    revision: Revision,
) -> Result<(), Fault> {
    let replica = tx.state.replicas.get(id).cloned().ok_or_else(|| not_found("replica", id))?;
    tx.live_deployment(&replica.deployment)?;
    if tx.state.is_stopped(&replica.deployment, &replica.service)
        || tx.state.restore_locking_slot(id).is_some()
    {
        return Err(stale(format!("{id} is stopped")));
    }
    check_next_generation(&replica, generation)?;
    let member = tx.state.nodes.get(node).ok_or_else(|| not_found("node", node))?;
    let takes_slot = member.schedulable || tx.state.is_kept_on(id, node);
    if member.status != NodeStatus::Ready || !takes_slot {
        return Err(stale(format!("node {} takes no work now", member.name)));
    }
    let running = tx.state.instances_of(id).filter(|i| i.desired == Desired::Run).count();
    if running >= RUN_INSTANCES_MAX {
        return Err(stale(format!("{id} already has {running} instances")));
    }
    let record = tx.state.revision(&replica.deployment, revision);
    let record = record.ok_or_else(|| not_found("revision", revision))?;
    let service = &replica.service;
    let (Some(hash), Some(image)) = (record.hashes.get(service), record.images.get(service)) else {
        return Err(stale(format!("revision {revision} has no service {service}")));
    };
    let spec = record.spec.services.get(service);
    let scopes = spec.map(|spec| record.spec.scopes_of(spec)).unwrap_or_default();
    let hash = hash.clone();
    let image = image.for_arch(&member.facts.platform.arch);
    let blocks = match address::reserve(tx, &scopes, node) {
        Ok(blocks) => blocks,
        Err(fault) => {
            // The step is dropped, so store the reason on the slot where users can see it.
            explain(tx, id, Some(&fault))?;
            return Err(fault);
        }
    };
    address::commit_blocks(tx, blocks, &scopes, node);
    let mut instance = Instance {
        id: name::instance_id(id, generation),
        deployment: replica.deployment.clone(),
        service: service.clone(),
        slot: replica.slot.clone(),
        node: node.clone(),
        revision,
        spec_hash: hash,
        image,
        restart_nonce: replica.restart_nonce,
        in_place: 0,
        run: None,
        desired: Desired::Run,
        created_at: tx.now,
        status: InstanceStatus::placed(tx.now),
    };
    // Set from the start: the node may be lost before its first report.
    instance.status.leased = tx.state.needs_lease(&instance);
    former_homes::before_placement(tx.state, &replica, &instance);
    let mut replica = replica.as_ref().clone();
    replica.generation = generation;
    (replica.waiting, replica.restored_on) = (None, None);
    tx.mark_changed(&replica.deployment);
    tx.state.put(replica);
    volume::assign_owner(tx, &instance);

    slot_address::allocate(tx, &instance);
    tx.put_instance(instance, None);
    Ok(())
}

fn check_next_generation(replica: &Replica, generation: Generation) -> Result<(), Fault> {
    if next_generation(replica.generation) == Some(generation) {
        return Ok(());
    }
    let id = &replica.id;
    let newest = replica.generation.0;
    Err(stale(format!("{id} is at generation {newest}, {} cannot follow", generation.0)))
}

fn retire(tx: &mut Tx<'_>, id: &InstanceId) -> Result<(), Fault> {
    let instance = tx.state.instances.get(id).ok_or_else(|| not_found("instance", id))?;
    if must_finish(tx.state, instance) {
        return Err(stale(format!("{id} is a job that may have started")));
    }
    let state = instance.status.state;
    let ends = leftovers::ends_when_retired(tx, instance);
    let mut instance = Instance { desired: Desired::Stop, ..instance.as_ref().clone() };
    if ends {
        end_instance(tx, instance, state);
        return Ok(());
    }
    let node = tx.state.nodes.get(&instance.node);
    if node.is_some_and(|node| node.status == NodeStatus::Down)
        && !tx.state.predates(replay::LIVENESS_TIMES)
    {
        mark_lost(&mut instance.status, tx.now);
    }
    runs::stop_commands_in(tx, &instance);
    tx.put_instance(instance, Some(state));
    Ok(())
}

/// Returns true for a running job that the scheduler retires only if it has not seen its container
/// yet. A stop, a restore, a deletion or an expired lease ends any job, and a successor may be
/// withdrawn.
fn must_finish(state: &State, job: &Instance) -> bool {
    let precedes =
        |old: &Instance| old.desired == Desired::Run && old.id < job.id && !state.is_finished(old);
    state.is_running_job(job)
        && job.run.is_none()
        && !state.is_stopped(&job.deployment, &job.service)
        && !state.is_stopped_by_restore(job)
        && state
            .deployments
            .get(&job.deployment)
            .is_some_and(|deployment| deployment.deleting.is_none())
        && !(job.status.leased && shown_state(state, job) == InstanceState::Lost)
        && !state.instances_of(&job.id.replica).any(|other| precedes(other))
}

/// Records that an instance was lost with its node, so that it does not count as a rollout failure.
fn mark_lost(status: &mut InstanceStatus, at: WallMs) {
    let from = status.state;
    if from.may_become(InstanceState::Lost) && from != InstanceState::Lost {
        status.record_transition(Transition { ts: at, from, to: InstanceState::Lost, fault: None });
    }
}

fn remove_replica(tx: &mut Tx<'_>, id: &ReplicaId) -> Result<(), Fault> {
    if !tx.state.replicas.contains_key(id) {
        return Err(not_found("replica", id));
    }
    let containers = leftovers::unreported_containers(tx.state, id);
    leftovers::abandon(tx, id);
    if tx.state.instances_of(id).next().is_some() {
        return Err(stale(format!("{id} still has an instance")));
    }
    let Some(replica) = tx.state.replicas.get(id).cloned() else { return Ok(()) };
    leftovers::record(tx, &replica.deployment, containers);
    retired_services::record_database_home(tx, &replica);
    tx.state.take::<Replica>(id);
    former_homes::after_removal(tx.state, &replica);
    let key = (replica.deployment.clone(), replica.service.clone());
    slot_address::release_if_gone(tx, &key);
    // The replica id may be reused, but its instance ids must not be.
    if !replay::is_used_once(tx.state, &replica.slot)
        && tx.state.floors.get(&key).is_none_or(|floor| floor.value < replica.generation)
    {
        tx.state.put(Counter::new(key, replica.generation));
    }
    tx.mark_changed(&replica.deployment);
    Ok(())
}

fn explain(tx: &mut Tx<'_>, id: &ReplicaId, waiting: Option<&Fault>) -> Result<(), Fault> {
    let replica = tx.state.replicas.get(id).ok_or_else(|| not_found("replica", id))?;
    let replica = Replica { waiting: waiting.cloned(), ..replica.as_ref().clone() };
    events::waiting(tx, &replica);
    new_code::note_replica(tx, &replica);
    let deployment = replica.deployment.clone();
    if tx.state.put(replica) {
        tx.mark_changed(&deployment);
    }
    Ok(())
}

fn set_rollout(tx: &mut Tx<'_>, rollout: &Rollout) -> Result<(), Fault> {
    let name = &rollout.deployment;
    tx.live_deployment(name)?;
    if tx.state.revision(name, rollout.to).is_none() {
        return Err(not_found("revision", rollout.to));
    }
    let current = tx.state.current(name);
    if !current.is_some_and(|record| record.spec.services.contains_key(&rollout.service)) {
        return Err(not_found("service", &rollout.service));
    }
    let key = (name.clone(), rollout.service.clone());
    let was_paused = tx
        .state
        .rollouts
        .get(&key)
        .is_some_and(|old| old.state == RolloutState::Paused && old.to == rollout.to);
    events::rollout(tx, rollout);
    if !tx.state.put(rollout.clone()) {
        return Ok(());
    }
    tx.mark_changed(name);
    // Copy the failure to the revision, because the next rollout overwrites this record.
    if rollout.reason.is_some()
        && let Some(record) = tx.state.revision(name, rollout.to)
    {
        tx.state.put(RevisionRecord { failure: rollout.reason.clone(), ..record.as_ref().clone() });
    }
    if rollout.state == RolloutState::Paused && !was_paused {
        let mut facts = vec![
            ("deployment", name.to_string()),
            ("service", rollout.service.to_string()),
            ("revision", rollout.to.to_string()),
        ];
        facts.extend(rollout.reason.as_ref().map(|reason| ("code", reason.code.to_string())));
        tx.audit(AuditType::RolloutPaused, &facts);
    }
    Ok(())
}

fn settle_revision(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    number: Revision,
    status: RevisionStatus,
) -> Result<(), Fault> {
    let deployment: &Deployment =
        tx.state.deployments.get(name).ok_or_else(|| not_found("deployment", name))?;
    let is_current = deployment.revision == number;
    let fits = match status {
        RevisionStatus::Active => is_current,
        RevisionStatus::Superseded => !is_current,
        RevisionStatus::Failed | RevisionStatus::RolledBack => true,
    };
    if !fits {
        return Err(stale(format!("revision {number} cannot end as {}", status.as_str())));
    }
    let record = tx.state.revision(name, number).ok_or_else(|| not_found("revision", number))?;
    let failure = if status == RevisionStatus::Active { None } else { record.failure.clone() };
    let record = RevisionRecord { status, failure, ..record.as_ref().clone() };
    if tx.state.put(record) {
        tx.mark_changed(name);
    }
    Ok(())
}

fn purge(tx: &mut Tx<'_>, name: &DeploymentName) -> Result<(), Fault> {
    let deployment = tx.state.deployments.get(name).ok_or_else(|| not_found("deployment", name))?;
    if deployment.deleting.is_none() {
        return Err(stale(format!("deployment {name} is not being deleted")));
    }
    if !tx.state.services_with_replicas(name).is_empty() {
        return Err(stale(format!("deployment {name} still has replicas")));
    }
    let with_volumes = deployment.deleting == Some(true);
    let deployment = deployment.clone();
    runs::purge(tx, name)?;
    if !with_volumes && tx.state.feature_level() >= level::DELETED_DEPLOYMENTS {
        remains::record(tx, &deployment);
    } else {
        resource::remove_objects(tx, name, |_| true);
    }
    if with_volumes {
        tx.state.erase_logs(name);
    }
    let numbers: Vec<Revision> = kept_revisions(tx.state, name).collect();
    for number in numbers {
        tx.state.take::<RevisionRecord>(&(name.clone(), number));
    }
    take_of_deployment::<Rollout>(tx.state, name);
    tx.state.take::<Deployment>(name);
    if !leftovers::may_exist(tx) && !tx.state.predates(replay::INDEX_REUSE) {
        take_of_deployment::<Counter<u32>>(tx.state, name);
        take_of_deployment::<Counter<Generation>>(tx.state, name);
    }
    replay::forget_lost_volumes(tx.state, name);
    address::release_deployment(tx, name);
    slot_address::release(tx, name);
    resource::remove_credentials(tx, name);
    events::purged(tx, name);
    tx.mark_changed(name);
    Ok(())
}

/// Removes the entities of one type for all services of a deployment.
fn take_of_deployment<E: Entity<Key = ServiceKey>>(state: &mut State, name: &DeploymentName) {
    let first = (name.clone(), ServiceName::new(""));
    let all = E::map(state).clone();
    for (key, _) in all.range(first..).take_while(|(key, _)| key.0 == *name) {
        state.take::<E>(key);
    }
}

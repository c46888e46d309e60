//! Applies the scheduler's decisions about runs. A stale one is dropped.

use super::{START_WITHIN, schedules, stop, store};
use crate::apply::deploy::report::end_instance;
use crate::apply::deploy::schedule::{not_found, stale};
use crate::apply::deploy::spec_hash::spec_hash;
use crate::apply::traffic::address;
use crate::apply::{Tx, next_generation};
use crate::host_of;
use jaco_model::command::RunStep;
use jaco_model::entity::{
    Desired, Instance, InstanceStatus, Node, NodeStatus, Run, RunSpec, Slot, Trigger,
};
use jaco_model::spec::{DeploymentSpec, RunOptions};
use jaco_model::{
    ErrorCode, Fault, Generation, InstanceId, NodeId, ReplicaId, RunId, WallMs, name,
};
use std::sync::Arc;

pub(in crate::apply) fn step(tx: &mut Tx<'_>, step: &RunStep) -> Result<(), Fault> {
    match step {
        RunStep::Record { schedule, time, start_by } => {
            return schedules::record(tx, schedule, *time, *start_by);
        }
        RunStep::Place { run, node, slot } => place(tx, waiting(tx, run)?, node, slot)?,
        RunStep::Assign { run, instance } => assign(tx, waiting(tx, run)?, instance)?,
        RunStep::Move { run, node, slot } => move_to(tx, movable(tx, run, node)?, node, slot)?,
        RunStep::Reassign { run, instance } => {
            let replica = tx.state.instances.get(instance);
            let replica = replica.ok_or_else(|| not_found("instance", instance))?;
            let run = movable(tx, run, &replica.node)?;
            assign(tx, run, instance)?;
        }
        RunStep::Explain { run, waiting: reason } => {
            store(tx, Run { fault: Some(reason.clone()), ..waiting(tx, run)? });
        }
        RunStep::Abort { run: id, cause } => {
            let is_late =
                |run: &Run| !tx.state.may_have_started(run) && run.start_by < Some(tx.now);
            let run = tx.state.runs.get(id).filter(|run| {
                !run.state.has_ended() && (cause.code != ErrorCode::RunMissed || is_late(run))
            });
            let run = run.cloned().ok_or_else(|| stale(format!("{id} has started or ended")))?;
            stop(tx, &run, cause.clone());
        }
    }
    Ok(())
}

/// Returns a run that waits for a node.
fn waiting(tx: &Tx<'_>, id: &RunId) -> Result<Run, Fault> {
    let run = tx.state.runs.get(id).filter(|run| !run.state.has_ended() && run.instance.is_none());
    run.map(|run| Run::clone(run)).ok_or_else(|| stale(format!("{id} does not wait for a node")))
}

/// Returns a placed run that may go to `node` instead.
fn movable(tx: &Tx<'_>, id: &RunId, node: &NodeId) -> Result<Run, Fault> {
    match tx.state.runs.get(id) {
        Some(run) if tx.state.is_movable(run) && run.node.as_ref() != Some(node) => {
            Ok(Run::clone(run))
        }
        _ => Err(stale(format!("{id} stays where it is"))),
    }
}

fn place(tx: &mut Tx<'_>, run: Run, node: &NodeId, slot: &Slot) -> Result<(), Fault> {
    let member = taking_node(tx, &run, node)?;
    if run.node.as_ref().is_some_and(|chosen| chosen != node) {
        return Err(cannot_take(&member, &run));
    }
    let spec = spec_of(tx, &run)?;
    let declared = spec.runnable(run.service.as_str());
    let declared = declared.ok_or_else(|| not_found("service", &run.service))?;
    let service = declared.for_run(&run.options);
    let scopes = spec.scopes_of(&service);
    let blocks = (tx.state)
        .check_second_server(&spec, declared, &run.options, run.schedule_name() == Some(""))
        .and_then(|()| tx.state.check_run_not_moving(&run))
        .and_then(|()| tx.state.check_run_not_locked(&spec, declared, slot))
        .and_then(|()| address::reserve(tx, &scopes, node))
        .inspect_err(|fault| store(tx, Run { fault: Some(fault.clone()), ..run.clone() }))?;
    address::commit_blocks(tx, blocks, &scopes, node);
    let key = tx.state.cluster.as_ref().map_or("", |cluster| &cluster.hash_key);
    let instance = Instance {
        id: name::instance_id(&ReplicaId::new(run.id.as_str()), Generation(1)),
        deployment: run.deployment.clone(),
        service: run.service.clone(),
        slot: slot.clone(),
        node: node.clone(),
        revision: run.revision,
        spec_hash: spec_hash(key, &spec, &service, &run.image),
        image: run.image.for_arch(&member.facts.platform.arch),
        restart_nonce: 0,
        in_place: 0,
        desired: Desired::Run,
        created_at: tx.now,
        status: InstanceStatus::placed(tx.now),
        run: Some(Arc::new(RunSpec {
            id: run.id.clone(),
            service,
            attached: run.options.attached,
        })),
    };
    // The image of a one-off run may still have to be pulled.
    let extended = WallMs(tx.now.0.saturating_add(START_WITHIN.0));
    let start_by = if run.trigger == Trigger::Command { Some(extended) } else { run.start_by };
    store_placed(tx, Run { options: RunOptions::default(), start_by, ..run }, &instance);
    tx.put_instance(instance, None);
    Ok(())
}

/// Gives a run its next instance. The old one leaves the state, so the report without which its
/// node does not start it is dropped, and a container that it has is removed as an orphan.
fn move_to(tx: &mut Tx<'_>, run: Run, node: &NodeId, slot: &Slot) -> Result<(), Fault> {
    let member = taking_node(tx, &run, node)?;
    let old = run.instance.as_ref().and_then(|id| tx.state.instances.get(id)).cloned();
    let old = old.ok_or_else(|| cannot_take(&member, &run))?;
    let generation =
        next_generation(old.id.generation).ok_or_else(|| cannot_take(&member, &run))?;
    let spec = spec_of(tx, &run)?;
    let service = old.spec_in(&spec).ok_or_else(|| not_found("service", &run.service))?;
    tx.state.check_run_not_locked(&spec, service, slot)?;
    let scopes = spec.scopes_of(service);
    let blocks = address::reserve(tx, &scopes, node)?;
    address::commit_blocks(tx, blocks, &scopes, node);
    let instance = Instance {
        id: name::instance_id(&old.id.replica, generation),
        slot: slot.clone(),
        node: node.clone(),
        image: run.image.for_arch(&member.facts.platform.arch),
        created_at: tx.now,
        status: InstanceStatus::placed(tx.now),
        ..Instance::clone(&old)
    };
    store_placed(tx, run, &instance);
    tx.put_instance(instance, None);
    end_instance(
        tx,
        Instance { desired: Desired::Stop, ..Instance::clone(&old) },
        old.status.state,
    );
    Ok(())
}

/// Returns a node that can take the container of a run.
fn taking_node(tx: &Tx<'_>, run: &Run, node: &NodeId) -> Result<Arc<Node>, Fault> {
    tx.live_deployment(&run.deployment)?;
    let member = tx.state.nodes.get(node).cloned().ok_or_else(|| not_found("node", node))?;
    if member.status != NodeStatus::Ready || !member.schedulable || run.in_replica {
        return Err(cannot_take(&member, run));
    }
    Ok(member)
}

fn cannot_take(node: &Node, run: &Run) -> Fault {
    stale(format!("node {} cannot take {}", node.name, run.id))
}

fn spec_of(tx: &Tx<'_>, run: &Run) -> Result<Arc<DeploymentSpec>, Fault> {
    let record = tx.state.revision(&run.deployment, run.revision);
    Ok(record.ok_or_else(|| not_found("revision", run.revision))?.spec.clone())
}

fn assign(tx: &mut Tx<'_>, run: Run, id: &InstanceId) -> Result<(), Fault> {
    tx.state.check_run_not_moving(&run)?;
    let is_ready_replica = |instance: &Arc<Instance>| {
        (&instance.deployment, &instance.service) == (&run.deployment, &run.service)
            && instance.run.is_none()
            && instance.desired == Desired::Run
            && instance.status.state.is_ready()
    };
    let instance = match tx.state.instances.get(id) {
        Some(instance) if run.in_replica && is_ready_replica(instance) => instance.clone(),
        _ => return Err(stale(format!("{id} cannot take {}", run.id))),
    };
    store_placed(tx, Run { image: instance.image.clone(), ..run }, &instance);
    Ok(())
}

fn store_placed(tx: &mut Tx<'_>, run: Run, instance: &Instance) {
    let host = Some(host_of(tx.state, &instance.node).as_str().into());
    let node = Some(instance.node.clone());
    let instance = Some(instance.id.clone());
    store(tx, Run { node, host, instance, fault: None, ..run });
}

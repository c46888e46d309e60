//! Applies the scheduler's decisions about runs. A stale one is dropped.

use super::{START_WITHIN, schedules, stop, store};
use crate::apply::schedule::{not_found, stale};
use crate::apply::spec_hash::spec_hash;
use crate::apply::{Tx, address};
use crate::host_of;
use jaco_model::command::RunStep;
use jaco_model::entity::{
    Desired, Instance, InstanceStatus, NodeStatus, Run, RunSpec, Slot, Trigger,
};
use jaco_model::spec::RunOptions;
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

fn place(tx: &mut Tx<'_>, run: Run, node: &NodeId, slot: &Slot) -> Result<(), Fault> {
    tx.live_deployment(&run.deployment)?;
    let member = tx.state.nodes.get(node).cloned().ok_or_else(|| not_found("node", node))?;
    let is_allowed = !run.in_replica && run.node.as_ref().is_none_or(|chosen| chosen == node);
    if member.status != NodeStatus::Ready || !member.schedulable || !is_allowed {
        return Err(stale(format!("node {} cannot take {}", member.name, run.id)));
    }
    let record = tx.state.revision(&run.deployment, run.revision);
    let spec = record.ok_or_else(|| not_found("revision", run.revision))?.spec.clone();
    let declared = spec.runnable(run.service.as_str());
    let declared = declared.ok_or_else(|| not_found("service", &run.service))?;
    let service = declared.for_run(&run.options);
    let scopes = spec.scopes_of(&service);
    let blocks = (tx.state)
        .check_second_server(&spec, declared, &run.options, run.schedule_name() == Some(""))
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

fn assign(tx: &mut Tx<'_>, run: Run, id: &InstanceId) -> Result<(), Fault> {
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

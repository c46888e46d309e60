//! Status reports of instances and volumes.
//!
//! Reports are idempotent: repeating one changes nothing, and `stopped` for an instance that no
//! longer exists is ignored.

use super::new_code;
use super::revisions::prune_history;
use crate::apply::cluster::node::unknown_node;
use crate::apply::data::volume::{release_volumes, report_volume};
use crate::apply::data::{anonymous_volumes, moves, project_members};
use crate::apply::traffic::address;
use crate::apply::{Tx, replay};
use jaco_model::command::{InstanceReport, Reply, VolumeReport};
use jaco_model::entity::{Instance, InstanceState, InstanceStatus, Replica, Transition};
use jaco_model::exit::is_unclean_stop;
use jaco_model::lease::DataLease;
use jaco_model::{ErrorCode, Fault, NodeId, level};

pub(in crate::apply) fn report(
    tx: &mut Tx<'_>,
    node: &NodeId,
    instances: &[InstanceReport],
    volumes: &[VolumeReport],
) -> Reply {
    if !tx.state.nodes.contains_key(node) {
        tx.emit_dropped(unknown_node(node));
        return Reply::Done;
    }
    for report in instances {
        if let Err(fault) = report_instance(tx, node, report) {
            tx.emit_dropped(fault);
        }
    }
    for report in volumes {
        if let Err(fault) = report_volume(tx, node, report) {
            tx.emit_dropped(fault);
        }
    }
    Reply::Done
}

fn report_instance(tx: &mut Tx<'_>, node: &NodeId, report: &InstanceReport) -> Result<(), Fault> {
    let id = &report.id;
    let Some(instance) = tx.state.instances.get(id).cloned() else {
        if report.state == InstanceState::Stopped {
            return Ok(());
        }
        let fault = Fault::new(ErrorCode::NotFound, format!("there is no instance {id}"));
        return Err(fault.with("kind", "instance").with_name(id));
    };
    if instance.node != *node {
        let message = format!("{id} does not run on node {node}, which reported it");
        return Err(Fault::new(ErrorCode::Forbidden, message));
    }
    let from = instance.status.state;
    if from != report.state && !from.may_become(report.state) {
        let from = from.as_str();
        let to = report.state.as_str();
        let message = format!("{id} cannot go from {from} to {to}");
        return Err(Fault::new(ErrorCode::Internal, message).with("reason", "transition"));
    }
    let mut joined = None;
    if report.has_anonymous_volumes && instance.run.is_none() {
        joined =
            project_members::node_to_join(tx.state, &instance).map(|to| (instance.clone(), to));
        anonymous_volumes::record(tx, &instance);
        if instance.status.container_id.is_none() {
            moves::on_new_volumes(tx, &instance);
        }
    }
    // A first start waits for the report of its container, which may still be `pending`.
    let is_created = report.container_id.is_some() && instance.status.container_id.is_none();
    if is_created || from.has_process() != report.state.has_process() {
        crate::apply::data::directories::record(tx, &instance);
    }
    let mut fault = report.fault.clone();
    if !tx.state.predates(replay::UNCLEAN_STOPS)
        && let Some(cause) = fault.take_if(|fault| is_unclean_stop(fault))
    {
        crate::apply::events::unclean_stop(tx, &instance, &cause);
    }
    let old = instance;
    let mut instance =
        Instance { status: next_status(&old.status, report, fault), ..(*old).clone() };
    record_crashes(tx, &old.status, &instance);
    instance.status.memory_killed_at = report.memory_killed_at;
    instance.status.route_ports.clone_from(&report.route_ports);
    instance.status.has_anonymous_volumes = report.has_anonymous_volumes;
    if !report.mounts.is_empty() {
        instance.status.mounts.clone_from(&report.mounts);
    }
    replay::reduce_status(&mut instance.status, tx.state.feature_level());
    if tx.state.may_change_data_leases(node) {
        let stored = instance.status.data_lease;
        instance.status.data_lease = DataLease::after_report(stored, report.data_lease, tx.index);
    }
    new_code::note_instance(tx, &instance);
    let service = (instance.deployment.clone(), instance.service.clone());
    if report.state == InstanceState::Stopped {
        end_instance(tx, instance, from);
    } else {
        tx.put_instance(instance, Some(from));
    }
    anonymous_volumes::forget_if_gone(tx, &service);
    if let Some((reported, to)) = joined {
        project_members::gather(tx, &reported, &to);
    }
    Ok(())
}

fn record_crashes(tx: &mut Tx<'_>, old: &InstanceStatus, instance: &Instance) {
    if tx.state.feature_level() < level::CRASHES {
        return;
    }
    let Some(replica) = tx.state.replicas.get(&instance.id.replica) else { return };
    let crashes = tx.state.crashes_after_report(replica, old, instance, tx.now).map(Box::new);
    if crashes != replica.crashes {
        let replica = Replica { crashes, ..Replica::clone(replica) };
        tx.state.put(replica);
    }
}

fn next_status(
    old: &InstanceStatus,
    report: &InstanceReport,
    fault: Option<Fault>,
) -> InstanceStatus {
    let mut status = InstanceStatus {
        state: report.state,
        fault: fault.clone(),
        container_id: report.container_id.clone(),
        addresses: report.addresses.clone(),
        restarts: report.restarts,
        exit_code: report.exit_code,
        in_place_done: old.in_place_done.max(report.in_place_done),
        since: old.since,
        started_at: report.started_at,
        last_health_at: report.last_health_at,
        history: old.history.clone(),
        leased: report.leased,
        data_lease: old.data_lease,
        listening: report.listening.clone(),
        memory_killed_at: old.memory_killed_at,
        route_ports: None,
        has_anonymous_volumes: false,
        mounts: old.mounts.clone(),
        volatility: old.volatility.clone(),
        replaced_mounts: old.replaced_mounts.clone(),
    };
    if old.state != report.state {
        status.record_transition(Transition {
            ts: report.at,
            from: old.state,
            to: report.state,
            fault,
        });
    }
    status
}

/// Moves an instance whose container is gone into the history of its slot. If the instance was not
/// retired, the scheduler fills the empty slot with the next generation.
pub(in crate::apply) fn end_instance(tx: &mut Tx<'_>, mut instance: Instance, from: InstanceState) {
    let id = instance.id.clone();
    let deployment = instance.deployment.clone();
    let scopes = tx.state.scopes_of(&instance);
    let node = instance.node.clone();
    crate::apply::events::instance_ended(tx, &instance, from);
    instance.status.fault =
        tx.state.stop_cause(&instance).or(instance.status.fault.as_ref()).cloned();
    tx.state.take::<Instance>(&id);
    crate::apply::jobs::runs::instance_ended(tx, &instance);
    address::mark_idle(tx, &scopes, &node);
    if let Some(replica) = tx.state.replicas.get(&id.replica) {
        let mut replica = replica.as_ref().clone();
        replica.past.push(instance);
        let n_surplus = replica.past.len().saturating_sub(Replica::PAST_KEPT);
        replica.past.drain(..n_surplus);
        tx.state.put(replica);
    }
    let to = InstanceState::Stopped;
    tx.events.push(jaco_model::event::Event::InstanceChanged { id, from: Some(from), to });
    tx.mark_changed(&deployment);
    // The instance may have been the last user of its revision or of the deployment's volumes.
    prune_history(tx.state, &deployment);
    release_volumes(tx, &deployment);
}

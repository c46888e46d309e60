//! Runs that another change ends: a stop, the retirement of their replica, an undo, or a rescue.

use super::stop;
use crate::apply::{Tx, replay};
use crate::host_of;
use crate::rules::deploy::retirement::why_retired;
use jaco_model::entity::{DataOperation, Instance};
use jaco_model::work::{Disruption, WorkKind};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, ServiceName};
use std::collections::BTreeSet;

/// Cancels the runs that a stop of the `named` services ends, or without names that of all. Once all
/// are stopped, it also ends those of services that the current revision has removed.
pub(in crate::apply) fn cancel_stopped(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    named: &BTreeSet<ServiceName>,
) {
    if tx.state.predates(replay::STOPPED_RUNS) {
        return;
    }
    let before = tx.state.clone();
    let Some(services) = before.current(name).map(|record| &record.spec.services) else { return };
    let is_all_stopped = services.keys().all(|service| before.is_stopped(name, service));
    for work in before.work_of(name).filter(|work| work.outcome(Disruption::Stop).interrupts()) {
        let Some(run) = work.run().filter(|run| !run.state.has_ended()) else { continue };
        let is_meant = if services.contains_key(work.service) {
            // The scheduler stops the jobs of the revision, in the order of their dependencies.
            work.kind != WorkKind::Job && (named.is_empty() || named.contains(work.service))
        } else {
            is_all_stopped
        };
        if is_meant && before.lost_instance(run).is_none() {
            stop(tx, run, Fault::canceled_by_stop());
        }
    }
}

/// Cancels the runs that have waited for the switch of an undo, and would start the undone code. Those of a
/// schedule have got the new revision.
pub(in crate::apply) fn cancel_undone(tx: &mut Tx<'_>, operation: &DataOperation) {
    let Some(tied) = operation.tied_revision() else { return };
    let before = tx.state.clone();
    for run in before.active_runs_of(&operation.group.deployment) {
        if run.instance.is_none()
            && run.revision < tied.number
            && operation.locks_service(&run.service)
        {
            stop(tx, run, Fault::new(ErrorCode::RunCanceled, "a rollback has taken its code back"));
        }
    }
}

/// Stops the commands in a replica that is being retired, so that they get a signal of their
/// own and keep the reason. A command on a lost node stays unknown.
pub(in crate::apply) fn stop_commands_in(tx: &mut Tx<'_>, replica: &Instance) {
    if tx.state.predates(replay::CAUSES_OF_ENDS) {
        return;
    }
    let before = tx.state.clone();
    for run in before.active_runs_of(&replica.deployment) {
        let is_in_replica = run.in_replica && run.instance.as_ref() == Some(&replica.id);
        if is_in_replica && before.lost_instance(run).is_none() {
            let message = format!("its replica was stopped: {}", why_retired(&before, replica));
            stop(tx, run, Fault::new(ErrorCode::RunCanceled, message));
        }
    }
}

/// Cancels the runs that have not started according to the log of `survivor`, but are placed on
/// another node. That node may have run them to their end in the entries that the rescue loses.
pub(in crate::apply) fn cancel_unconfirmed(tx: &mut Tx<'_>, survivor: &NodeId) {
    if tx.state.predates(replay::RESCUED_RUNS) {
        return;
    }
    let before = tx.state.clone();
    for run in before.active_runs().filter(|run| before.is_unstarted(run)) {
        if let Some(node) = run.node.as_ref().filter(|node| *node != survivor) {
            let host = host_of(&before, node);
            let message = format!("the cluster was rescued, and it may already have run on {host}");
            stop(tx, run, Fault::new(ErrorCode::RunCanceled, message).with_host(host));
        }
    }
}

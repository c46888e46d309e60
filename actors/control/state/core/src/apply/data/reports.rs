//! The reports of nodes about their operations and copies.
//!
//! Reports are idempotent: one that repeats or precedes what the state has changes nothing.

use super::{
    advance, backups, copies, fail, found_copies, local_backups, moves, restores,
    standby_promotions, standbys, store, sync, takeovers, targets, upgrades,
};
use crate::apply::Tx;
use crate::apply::cluster::node::unknown_node;
use crate::apply::deploy::schedule::not_found;
use crate::apply::deploy::{new_code, retirement};
use jaco_model::command::{DataReport, Reply};
use jaco_model::entity::{DataOperation, DataPhase, Instance};
use jaco_model::{ErrorCode, Fault, InstanceId, NodeId};
use std::sync::Arc;

pub(in crate::apply) fn report(tx: &mut Tx<'_>, node: &NodeId, report: &DataReport) -> Reply {
    if let Err(fault) = record(tx, node, report) {
        tx.emit_dropped(fault);
    }
    Reply::Done
}

fn record(tx: &mut Tx<'_>, node: &NodeId, report: &DataReport) -> Result<(), Fault> {
    if !tx.state.nodes.contains_key(node) {
        return Err(unknown_node(node));
    }
    match report {
        DataReport::Marked { copy, role } => {
            check_sender(node, &copy.node)?;
            copies::marked(tx, copy, *role);
        }
        DataReport::Kept { copy } => {
            check_sender(node, &copy.node)?;
            copies::keep(tx, copy);
        }
        DataReport::Damaged { target, repository, fault } => {
            backups::record_damage(tx, target, repository, fault);
        }
        DataReport::FrequentBackup { group, target, progress } => {
            backups::record_frequent(tx, node, group, target, progress);
        }
        DataReport::LocalRepository(repository) => {
            check_sender(node, &repository.key.node)?;
            local_backups::record(tx, repository);
        }
        DataReport::LocalRepositoryGone { key, is_for_space } => {
            check_sender(node, &key.node)?;
            local_backups::forget(tx, key, *is_for_space);
        }
        DataReport::DeployBackup { deployment, request, outcome } => {
            new_code::on_report(tx, node, deployment, *request, outcome);
        }
        DataReport::Retired { key, retired_at, report } => {
            retirement::on_report(tx, node, key, *retired_at, report);
        }
        DataReport::Standby { id, step } => standbys::on_report(tx, node, *id, step)?,
        DataReport::Halted { group, is_halted } => {
            standbys::record_halt(tx, node, group, *is_halted);
        }
        DataReport::UncleanBoot { boot_id } => {
            standbys::clones::on_unclean_boot(tx, node, boot_id);
        }
        DataReport::Sync { group, step } => sync::on_report(tx, node, group, step),
        DataReport::Checked { copies, fingerprint } => {
            copies.iter().try_for_each(|key| check_sender(node, &key.node))?;
            takeovers::on_check(tx, copies, *fingerprint);
        }
        DataReport::Found { copies } => {
            copies.iter().try_for_each(|found| check_sender(node, &found.key.node))?;
            found_copies::record(tx, copies);
        }
        DataReport::Examined { instance, volatility, replaced_mounts } => {
            let mut instance = own_instance(tx, node, instance)?;
            instance.status.volatility.clone_from(volatility);
            instance.status.replaced_mounts.clone_from(replaced_mounts);
            tx.state.put(instance);
        }
        DataReport::Phase { operation, .. }
        | DataReport::Settled { operation, .. }
        | DataReport::Overwritten { operation }
        | DataReport::Upgraded { operation }
        | DataReport::Opened { operation }
        | DataReport::TargetWait { operation, .. }
        | DataReport::BackedUp { operation, .. }
        | DataReport::Filled { operation, .. }
        | DataReport::Move { operation, .. }
        | DataReport::Failed { operation, .. } => {
            let operation = own_operation(tx, node, *operation)?;
            advance_operation(tx, &operation, report);
        }
    }
    Ok(())
}

fn advance_operation(tx: &mut Tx<'_>, operation: &DataOperation, report: &DataReport) {
    use DataPhase::{Capturing, Filling, Stopping, Succeeded, Switched, Uploading, Verifying};
    let is_backup = !operation.replaces_data();
    let reached = operation.phase;
    match report {
        DataReport::Move { step, .. } => moves::on_report(tx, operation, step),
        DataReport::Settled { data_as_of, wal_as_of, fingerprint, silence, anonymous, .. }
            if reached < Stopping =>
        {
            standby_promotions::settled(
                tx,
                operation,
                *data_as_of,
                *wal_as_of,
                *fingerprint,
                *silence,
                anonymous,
            );
        }
        // These would let a move, or the promotion of a standby, skip its own steps.
        DataReport::Phase { .. } | DataReport::Filled { .. }
            if operation.as_move().is_some() || operation.takes_standby() => {}
        DataReport::Phase { phase, .. } if *phase > reached => match (is_backup, phase) {
            (true, Capturing | Uploading | Verifying) | (false, Filling) => {
                advance(tx, operation, *phase);
            }
            _ => {}
        },
        // The repository exists, whatever has become of the operation.
        DataReport::Opened { .. } if is_backup => {
            targets::record_repository(tx, &operation.target, operation.group.to_string());
        }
        DataReport::TargetWait { cause, .. } if !reached.has_ended() => {
            store(tx, DataOperation { target_wait: cause.clone(), ..operation.clone() });
        }
        DataReport::BackedUp { backup, maintenance, .. } if is_backup && reached != Succeeded => {
            backups::succeed(tx, operation, backup, maintenance);
        }
        DataReport::Filled { anonymous, .. } if !is_backup && reached < DataPhase::Filled => {
            restores::filled(tx, operation, anonymous);
        }
        DataReport::Overwritten { .. } if operation.is_overwriting() => {
            restores::overwritten(tx, operation);
        }
        DataReport::Upgraded { .. }
            if operation.as_upgrade().is_some() && reached == DataPhase::Finishing =>
        {
            upgrades::on_upgraded(tx, operation);
        }
        DataReport::Failed { fault, .. } if reached < Switched || operation.is_overwriting() => {
            fail(tx, operation, fault.clone())
        }
        _ => {}
    }
}

fn own_operation(tx: &Tx<'_>, sender: &NodeId, id: u64) -> Result<Arc<DataOperation>, Fault> {
    let operation = tx.state.data_operations.get(&id).ok_or_else(|| not_found("operation", id))?;
    check_sender(sender, &operation.node)?;
    Ok(Arc::clone(operation))
}

fn own_instance(tx: &Tx<'_>, sender: &NodeId, id: &InstanceId) -> Result<Instance, Fault> {
    let instance = tx.state.instances.get(id).ok_or_else(|| not_found("instance", id))?;
    check_sender(sender, &instance.node)?;
    Ok(Instance::clone(instance))
}

fn check_sender(sender: &NodeId, owner: &NodeId) -> Result<(), Fault> {
    if sender == owner {
        return Ok(());
    }
    let message = format!("node {sender} has reported on the data of node {owner}");
    Err(Fault::new(ErrorCode::Forbidden, message))
}

//! Restores, promotions and moves: locks their slots, and switches once nothing uses the old data.
//!
//! A *locked* slot has its instances stopped and gets no new one until the operation has ended. The
//! timeouts of all operations are in `backups.rs`, and the further steps of a move in `moves.rs`.
//!
//! As with `jaco stop`, a service stops after those that depend on it, a job at work is stopped too,
//! and a one-shot that has done its work stays. An instance whose node cannot report is not
//! retired: the switch ends it, and if the restore fails it may yet return with its node.
//!
//! The locks of an undo share their instances, and one step switches all of its operations.
//!
//! Tested by `tests/testdata/71_restores.txt` to `73_first_restores.txt`, and `tests/scheduler/data.rs`.

use crate::cluster::singleton;
use crate::data::{data_leases, moves};
use crate::pass::decisions::Decisions;
use crate::pass::revisit::Revisit;
use crate::pass::service::Service;
use crate::pass::slot_view::SlotView;
use crate::pass::timers::VisitTimers;
use jaco_model::command::{DataStep, Step};
use jaco_model::entity::{DataPhase, Desired, Instance, RevisionRecord};
use jaco_model::{ErrorCode, Fault};
use jaco_state::{RestoreLock, State};
use std::collections::BTreeSet;

/// Takes the locked slots out of the service's further decisions, and gives them their reason.
/// Returns their number.
pub(crate) fn set_locked_slots_aside(
    state: &State,
    service: &mut Service<'_>,
    decisions: &mut Decisions<'_>,
) -> usize {
    let Service { record, spec, .. } = *service;
    let mut n_locked = 0;
    for lock in state.restore_locks(&record.spec.name) {
        let is_locked = |slot: &mut SlotView<'_>| lock.covers_slot(&record.spec, spec, &slot.slot);
        for slot in service.slots.extract_if(.., is_locked) {
            let waiting = Some(lock.reason());
            if slot.stored_reason() != waiting {
                decisions.explain(&slot.id, waiting);
            }
            service.surplus.push(slot);
            n_locked += 1;
        }
    }
    n_locked
}

/// Takes the next step for each operation of a deployment that has locked its group.
pub(crate) fn reconcile(
    state: &State,
    record: &RevisionRecord,
    decisions: &mut Decisions<'_>,
    timers: &mut VisitTimers,
    revisit: &mut Revisit,
) {
    data_leases::keep_timers(state, &record.spec.name, timers);
    let mut of_undo = BTreeSet::new();
    let mut free = BTreeSet::new();
    for lock in state.restore_locks(&record.spec.name) {
        let (lost, alive): (Vec<_>, Vec<_>) =
            lock.instances().into_iter().partition(|instance| lock.is_lost(instance));
        let mut own = alive.clone();
        if lock.operation.is_undo() {
            own.retain(|instance| of_undo.insert(instance.id.clone()));
        }
        stop_in_order(record, &lock, &own, decisions, revisit);
        if let Some(source) = lock.operation.source() {
            revisit.mark_unsettled();
            if let Some(change) = moves::step_while_locked(state, &lock, source) {
                decisions.push(Step::Data { change });
            }
            continue;
        }
        if lock.operation.phase != DataPhase::Stopping {
            continue;
        }
        revisit.mark_unsettled();
        let mut is_in_use = !alive.is_empty();
        // Do not stop at the first lease: the timer of each must be started.
        for instance in lost.iter().filter(|instance| instance.status.leased) {
            is_in_use |= singleton::await_lease(state, instance, timers, revisit).is_some();
        }
        is_in_use |= data_leases::await_expiry(state, lock.operation, &lost, timers, revisit);
        is_in_use |= data_leases::await_removed_node(state, &lock.group, revisit);
        if is_in_use {
            continue;
        }
        free.insert(lock.operation.id);
        let is_undo_free =
            || state.unswitched_undo(&record.spec.name).iter().all(|own| free.contains(&own.id));
        if !lock.operation.is_undo() || is_undo_free() {
            decisions
                .push(Step::Data { change: DataStep::Switch { operation: lock.operation.id } });
        }
    }
}

fn stop_in_order(
    record: &RevisionRecord,
    lock: &RestoreLock<'_>,
    instances: &[&Instance],
    decisions: &mut Decisions<'_>,
    revisit: &mut Revisit,
) {
    for instance in instances.iter().filter(|instance| instance.desired == Desired::Run) {
        let comes_first = |other: &&Instance| {
            record.spec.prerequisites_of(&other.service).contains(&instance.service)
        };
        if let Some(run) = &instance.run {
            decisions.abort_run(&run.id, canceled_by(lock));
        } else if instances.iter().any(comes_first) {
            revisit.mark_unsettled();
        } else {
            decisions.retire(instance);
        }
    }
}

fn canceled_by(lock: &RestoreLock<'_>) -> Fault {
    let key = &lock.group.key;
    let message = if lock.operation.as_move().is_some() {
        format!("{key} moves to another node")
    } else if lock.operation.as_upgrade().is_some() {
        format!("the data of {key} is upgraded")
    } else if lock.operation.is_undo() {
        format!("a rollback takes the code and data of {} back", key.deployment)
    } else {
        format!("a restore replaces the data of {key}")
    };
    Fault::new(ErrorCode::RunCanceled, message)
}

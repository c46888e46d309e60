//! Keeps the old containers running while new code waits for its backups, and ends a wait that is too
//! long (ADR 0135).
//!
//! The nodes hold the new containers back, so the scheduler places instances as usual and their images
//! travel meanwhile. It postpones only the steps that stop an old container before its successor exists.
//!
//! Tested by `tests/scheduler/deploy_backups.rs`.

use crate::pass::decisions::Decisions;
use crate::pass::revisit::Revisit;
use crate::pass::service::Service;
use jaco_model::command::{DataStep, Step};
use jaco_model::entity::{Instance, RevisionRecord};
use jaco_model::new_code::{BACKUP_WAIT_MAX, NewCode};
use jaco_model::{ErrorCode, Fault, Millis, ServiceName};
use jaco_state::State;

/// The time after an apply at which its backups end although nothing waits for them, as with stopped
/// services. It is longer than the deadline of a pull, behind which a slow backup may hide.
const REQUEST_MAX: Millis = Millis::secs(15 * 60);

/// Returns true while the next container of the service would wait for the backups.
pub(crate) fn hold_back(service: &Service<'_>) -> bool {
    service.record.pending_code().is_some_and(|code| code.services.contains(&service.spec.name))
}

/// Returns true while the `removed` services must go on. They may be what the new code replaces, and the
/// backups need their containers.
pub(crate) fn delay_removal(
    state: &State,
    record: &RevisionRecord,
    removed: &[ServiceName],
    decisions: &mut Decisions<'_>,
) -> bool {
    let Some(code) = record.pending_code() else { return false };
    let replicas_of =
        |service: &ServiceName| state.replicas_of(&(record.spec.name.clone(), service.clone()));
    let lacks_room = code.services.iter().flat_map(&replicas_of).any(|replica| {
        replica.waiting.as_ref().is_some_and(|reason| reason.code == ErrorCode::Unschedulable)
    });
    // No instance can begin the timeout while the new code needs the room of these services.
    if lacks_room {
        for replica in removed.iter().flat_map(&replicas_of) {
            if !replica.waiting.as_ref().is_some_and(Fault::awaits_deploy_backup) {
                decisions.explain(&replica.id, Some(NewCode::waiting_reason()));
            }
        }
    }
    true
}

/// Drops the reasons that slots have kept from a wait which is over.
pub(crate) fn drop_past_reasons(service: &mut Service<'_>) {
    if hold_back(service) {
        return;
    }
    for slot in &mut service.slots {
        slot.waiting_reason.take_if(|reason| reason.awaits_deploy_backup());
    }
}

/// Returns the time that the backups may have taken from the deadlines of a run which has yet to start.
pub(crate) fn possible_delay(state: &State, instance: &Instance) -> Millis {
    let record = state.revision(&instance.deployment, instance.revision);
    let code = record.and_then(|record| record.new_code.as_ref());
    let is_delayed =
        code.is_some_and(|code| !code.is_skipped() && code.services.contains(&instance.service));
    if is_delayed { BACKUP_WAIT_MAX } else { Millis(0) }
}

/// Lets new code start without its backups once their time is over.
pub(crate) fn end_overdue_wait(
    record: &RevisionRecord,
    decisions: &mut Decisions<'_>,
    revisit: &mut Revisit,
) {
    let Some(code) = record.pending_code() else { return };
    let deadline = match code.awaited_since {
        Some(since) => since.after(BACKUP_WAIT_MAX),
        None => record.applied_at.after(REQUEST_MAX),
    };
    if !revisit.wait_until_cluster_time(deadline) {
        let deployment = record.spec.name.clone();
        let change = DataStep::EndBackupWait { deployment, request: code.request };
        decisions.push(Step::Data { change });
    }
}

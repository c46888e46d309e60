//! Waits for backups, restores and moves of volumes, and explains their results.

use crate::connect::client::Client;
use crate::output::notice;
use crate::wait::interrupt::leave;
use crate::wait::{Pace, Waiter};
use crate::{Format, Globals, Outcome};
use jaco_endpoints::GetOperation;
use jaco_endpoints::view::{OperationKind, OperationPhase, OperationView, VolumeBackupView};
use jaco_model::local_backup::LOCAL_TARGET;
use jaco_model::{ErrorCode, Fault};
use std::time::Duration;

/// The pause between two polls grows, because an operation takes from a second to hours.
const PACE: Pace = Pace::growing_ms(50, 500);

/// The longest pause while services are stopped, so that their downtime can be measured.
const PAUSE_WHILE_STOPPED: Duration = Duration::from_millis(100);

/// The line that is shown while the daemon does not answer.
pub(crate) const OUTAGE_LINE: &str = "  the connection or the leader is lost; waiting";

/// The result of one poll.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Observation<'a> {
    Operation(&'a OperationView),
    /// The daemon is away, or has no leader.
    Outage,
}

/// Updates a backup, restore or promotion until it has ended, and prints each new phase and each
/// wait for the target. Ctrl-C does not end the operation.
pub(crate) fn watch(globals: &Globals, client: &Client, operation: &mut OperationView) -> Outcome {
    let mut shown = String::new();
    let mut show = |observation: Observation<'_>| {
        let line = match observation {
            Observation::Operation(current) if current.ended => return Ok(()),
            Observation::Operation(current) => progress(current),
            Observation::Outage => OUTAGE_LINE.to_owned(),
        };
        if line != shown && globals.output == Format::Table {
            notice(globals, &line);
            shown = line;
        }
        Ok(())
    };
    show(Observation::Operation(operation))?;
    let outcome = client.until_interrupted(poll(client, operation, show));
    outcome.unwrap_or_else(|| Err(leave(&way_on(operation))))
}

/// Returns the line for an operation that Ctrl-C has left running.
pub(super) fn way_on(operation: &OperationView) -> String {
    let OperationView { kind, group, target, .. } = operation;
    if *kind == OperationKind::Backup && target == LOCAL_TARGET {
        format!("The backup continues; `jaco volume backups {group}` lists it once it is stored")
    } else {
        format!("The {kind} continues{}", cancel_clause(operation))
    }
}

/// Returns the clause with the command that ends an operation. It is empty after the switch, which is final.
pub(super) fn cancel_clause(operation: &OperationView) -> String {
    if operation.phase == OperationPhase::Switched {
        return String::new();
    }
    let verb = if operation.kind == OperationKind::Backup { "backup" } else { "restore" };
    format!("; end it with: jaco volume {verb} {} --cancel", operation.group)
}

/// Updates `operation` until it has ended, or until `observe` fails. It outlasts a restart of the
/// daemon and an election.
pub(crate) async fn poll(
    client: &Client,
    operation: &mut OperationView,
    mut observe: impl FnMut(Observation<'_>) -> Outcome,
) -> Outcome {
    let mut waiter = Waiter::without_deadline(PACE);
    while !operation.ended {
        waiter.pause().await;
        let outcome = client.request(GetOperation { id: operation.id.to_string() }).await;
        let Some(current) = waiter.answer(outcome)? else {
            observe(Observation::Outage)?;
            continue;
        };
        update(operation, current);
        if keeps_moved_services_stopped(operation) {
            waiter.hurry(PAUSE_WHILE_STOPPED);
        }
        observe(Observation::Operation(operation))?;
    }
    Ok(())
}

fn keeps_moved_services_stopped(operation: &OperationView) -> bool {
    use OperationPhase::{Finishing, Stopping, Switched};
    operation.kind == OperationKind::Move
        && matches!(operation.phase, Stopping | Finishing | Switched)
}

fn progress(OperationView { group, phase, target_wait, .. }: &OperationView) -> String {
    match target_wait {
        Some(cause) => format!("  {group} {phase}; waiting for the target: {}", cause.message),
        None => format!("  {group} {phase}"),
    }
}

/// Keeps the warnings about the start of an operation, which only the first response has.
fn update(operation: &mut OperationView, mut current: OperationView) {
    current.warnings.retain(|warning| !operation.warnings.contains(warning));
    current.warnings.splice(..0, operation.warnings.drain(..));
    *operation = current;
}

/// Describes an operation that has just started.
pub(crate) fn headline(operation: &OperationView) -> String {
    let OperationView { group, node, target, backup, moving, .. } = operation;
    if let Some(moving) = moving {
        return format!("Moving {group} from {} to {node}", moving.from);
    }
    match backup {
        _ if operation.kind == OperationKind::Promotion => {
            format!("Promoting a copy of {group} on {node}")
        }
        Some(backup) => format!("Restoring {group} on {node} from {} in {target}", name(backup)),
        None => format!("Backing up {group} from {node} to {target}"),
    }
}

/// Names a backup in a sentence, with as much of its id as restic shows.
pub(crate) fn name(VolumeBackupView { id, time, .. }: &VolumeBackupView) -> String {
    format!("backup {id:.8} of {time}")
}

/// Returns the error of an operation that has failed.
pub(crate) fn fault(operation: &OperationView) -> Option<Fault> {
    let OperationView { kind, group, error, .. } = operation;
    let mut error = error.clone()?;
    if error.detail("hint").is_none() {
        error = error.with("next", "correct the cause and run the command again");
    }
    let message = format!("the {kind} of {group} has failed: {}", error.message);
    // The exit codes of other errors mean that the command was wrong, interrupted or cut off.
    Some(match error.code.exit_code() {
        1 => Fault { message, ..error },
        _ => {
            let code = match kind {
                OperationKind::Backup => ErrorCode::BackupFailed,
                OperationKind::Move => ErrorCode::MoveFailed,
                OperationKind::Upgrade => ErrorCode::DataUpgradeFailed,
                _ => ErrorCode::RestoreFailed,
            };
            Fault { code, message, details: error.details }.with("reason", error.code)
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ctrl_c_offers_no_cancellation_after_the_switch() {
        let in_phase = |phase| OperationView {
            group: "shop/db".to_owned(),
            kind: OperationKind::Promotion,
            phase,
            ..OperationView::default()
        };
        assert_eq!(
            way_on(&in_phase(OperationPhase::Stopping)),
            "The promotion continues; end it with: jaco volume restore shop/db --cancel"
        );
        assert_eq!(way_on(&in_phase(OperationPhase::Switched)), "The promotion continues");
    }

    fn failed(code: ErrorCode) -> Fault {
        let error = Some(Fault::new(code, "why").with("hint", "what to do"));
        let group = "shop/db".to_owned();
        fault(&OperationView { kind: OperationKind::Backup, group, error, ..Default::default() })
            .unwrap()
    }

    #[test]
    fn a_failed_operation_exits_with_1_and_keeps_its_details() {
        let full = failed(ErrorCode::NoSpace);
        assert_eq!(full.to_string(), "no_space: the backup of shop/db has failed: why");
        let canceled = failed(ErrorCode::Canceled);
        assert_eq!((canceled.code.exit_code(), canceled.detail("reason")), (1, Some("canceled")));
        assert_eq!(canceled.detail("hint"), Some("what to do"));
        assert_eq!(fault(&OperationView::default()), None);
    }

    #[test]
    fn a_move_that_another_command_cancels_is_no_failed_restore() {
        let error = Some(Fault::new(ErrorCode::Canceled, "it was canceled"));
        let operation = OperationView { kind: OperationKind::Move, error, ..Default::default() };
        assert_eq!(fault(&operation).unwrap().code, ErrorCode::MoveFailed);
    }

    #[test]
    fn the_progress_names_the_cause_of_a_wait() {
        let mut operation = OperationView { group: "shop/db".to_owned(), ..Default::default() };
        let phase = progress(&operation);
        operation.target_wait = Some(Fault::new(ErrorCode::TargetUnavailable, "HTTP 503"));
        assert_eq!(progress(&operation), format!("{phase}; waiting for the target: HTTP 503"));
    }

    #[test]
    fn each_warning_is_kept_once() {
        let with = |texts: &[&str]| OperationView {
            warnings: texts.iter().map(|text| Fault::new(ErrorCode::Conflict, *text)).collect(),
            ..Default::default()
        };
        let mut operation = with(&["image", "node"]);
        update(&mut operation, with(&["node", "shrank"]));
        assert_eq!(operation, with(&["image", "node", "shrank"]));
    }
}

//! Follows the rollout of a new revision, and prints the result of an apply or a rollback.

use crate::connect::client::Client;
use crate::output::{eprint_line, notice, print, show};
use crate::output::{guards, local_backups, overrides};
use crate::wait::progress::{is_closed_port, wait_for, watch};
use crate::{Failure, Format, Globals, Outcome};
use jaco_endpoints::GetHistory;
use jaco_endpoints::view::{AppliedView, DeployBackupState, RollbackView, WaitFor};
use jaco_model::{ErrorCode, Fault, Millis};

/// Prints the result and follows the rollout, unless `limit` is `None` (`--detach`).
pub(crate) fn finish(
    globals: &Globals,
    client: &Client,
    mut applied: AppliedView,
    headline: &str,
    limit: Option<Millis>,
) -> Outcome {
    let is_table = globals.output == Format::Table;
    if is_table {
        print(&format!("{headline}\n"));
        overrides::announce(globals, &applied.deployment, &applied.started, &applied.overrides);
    }
    let mut code = 0;
    if let Some(limit) = limit {
        code = watch_rollout(globals, client, &mut applied, limit)?;
        if is_table {
            notice(globals, &format!("Status: {}", applied.status));
        }
    } else {
        print_backup_gaps(globals, &applied);
    }
    if !is_table {
        show(globals, &applied, String::new);
    }
    if code == 0 { Ok(()) } else { Err(Failure::Silent(code)) }
}

/// Adds the end of the rollout to `applied`, and returns the exit code.
fn watch_rollout(
    globals: &Globals,
    client: &Client,
    applied: &mut AppliedView,
    limit: Millis,
) -> Result<u8, Failure> {
    let wanted = wait_for(&applied.deployment, WaitFor::Active, Some(applied.revision), limit);
    let clock = jaco_kit::Clock::new();
    let ended = watch(globals, client, &wanted)?;
    let waited_ms = clock.mono().0 as f64;
    let code = ended.code();
    applied.duration_seconds = (applied.duration_seconds * 1_000.0 + waited_ms).round() / 1_000.0;
    applied.state.clone_from(&ended.status);
    applied.status = ended.status;
    applied.services = ended.services;
    for warning in ended.warnings {
        // The response to a rollback has some of them, and they are printed already, like those
        // about ports.
        if applied.warnings.contains(&warning) {
            continue;
        }
        if !is_closed_port(&warning) {
            print_warning(globals, &warning);
        }
        applied.warnings.push(warning);
    }
    update_backup(client, applied);
    print_backup_gaps(globals, applied);
    let Some(error) = ended.error else { return Ok(code) };
    if globals.output == Format::Table {
        return Err(error.into());
    }
    // With JSON or YAML, the result document is still printed to standard output.
    eprint_line(&serde_json::json!({ "error": error }).to_string());
    if error.code == ErrorCode::RolledBack
        && let Some(restored_revision) = ended.restored
    {
        applied.rollback = Some(RollbackView { restored_revision, reason: error });
    }
    Ok(code)
}

/// Fetches the outcome of a backup that was pending. The result of the rollout does not depend on it.
fn update_backup(client: &Client, applied: &mut AppliedView) {
    if applied.backup.as_ref().is_none_or(|backup| backup.state != DeployBackupState::Pending) {
        return;
    }
    let history = client.call_once(GetHistory { name: applied.deployment.clone() });
    let mut revisions = history.unwrap_or_default().into_iter();
    if let Some(own) = revisions.find(|revision| revision.revision == applied.revision) {
        applied.backup = own.backup;
    }
}

fn print_backup_gaps(globals: &Globals, applied: &AppliedView) {
    if globals.output == Format::Table {
        for line in applied.backup.iter().flat_map(local_backups::gaps) {
            notice(globals, &line);
        }
    }
}

/// Prints a warning with its hint.
pub(crate) fn print_warning(globals: &Globals, warning: &Fault) {
    let hint = warning.detail("hint").map(|hint| format!(" ({hint})")).unwrap_or_default();
    let label = if warning.is_notice() { "notice" } else { "warning" };
    guards::print_warning_line(globals, warning, &format!("{label}: {}{hint}", warning.message));
}

//! The client's side of a change by which a route loses a guard: the question and the warning.

use crate::output::prompt::{has_terminal, require_yes};
use crate::output::{eprint_line, notice};
use crate::{Failure, Globals};
use jaco_endpoints::view::{Warning, is_data_change};
use jaco_model::{ErrorCode, Fault};

/// Returns true if the daemon has refused to drop guards, and the user agrees to drop them.
pub(crate) fn confirm_loss(
    globals: &Globals,
    failure: &Failure,
    is_strict: bool,
) -> Result<bool, Failure> {
    let Some(fault) = failure.fault().filter(|fault| fault.has_lost_guard()) else {
        return Ok(false);
    };
    if is_strict {
        return Err(refused_by_strict(&fault.message));
    }
    if globals.yes || !has_terminal() {
        return Ok(globals.yes);
    }
    require_yes(&format!("{}. Continue?", fault.message)).map(|()| true)
}

/// Fails a preview under `--strict`, as the apply would fail.
pub(crate) fn check_strict(warnings: &[Warning]) -> Result<(), Failure> {
    let lost = warnings.iter().filter(|warning| warning.has_lost_guard());
    let lost: Vec<&str> = lost.map(|warning| warning.message.as_str()).collect();
    if lost.is_empty() { Ok(()) } else { Err(refused_by_strict(&lost.join("; "))) }
}

/// Prints the line for a daemon's warning. `--quiet` hides neither a lost guard nor a change to data.
pub(crate) fn print_warning_line(globals: &Globals, warning: &Warning, line: &str) {
    if warning.has_lost_guard() || is_data_change(warning) {
        eprint_line(line);
    } else {
        notice(globals, line);
    }
}

fn refused_by_strict(message: &str) -> Failure {
    Fault::new(ErrorCode::ValidationFailed, message)
        .with_lost_guard()
        .with("hint", "keep the access rule, or apply once with --yes and without --strict")
        .into()
}

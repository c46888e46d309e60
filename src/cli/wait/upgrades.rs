//! The question and the wait of `apply --upgrade-data` and `rollback --restore-data`, whose revision
//! begins with the switch of an operation.

use super::moves::display::Display;
use super::operations;
use crate::connect::client::Client;
use crate::output::prompt::{has_terminal, require_yes};
use crate::output::screen::with_resizes;
use crate::output::{notice, show};
use crate::{Failure, Format, Globals, Outcome};
use jaco_endpoints::view::{AppliedView, OperationView};
use std::cell::RefCell;

/// Returns true if the daemon asks whether a service may stop for a switch, and the user agrees.
pub(crate) fn confirm_switch(globals: &Globals, failure: &Failure) -> Result<bool, Failure> {
    let Some(question) = failure.fault().filter(|fault| fault.asks_to_accept_switch()) else {
        return Ok(false);
    };
    if globals.yes {
        notice(globals, &question.message);
    } else if has_terminal() {
        require_yes(&format!("{}. Continue?", question.message))?;
    } else {
        return Err(question.clone().with("hint", "nothing was changed; --yes agrees").into());
    }
    Ok(true)
}

/// Returns the result of a command that does not wait for its operation.
pub(crate) fn headline(operation: &OperationView) -> String {
    let OperationView { kind, group, .. } = operation;
    let revision = operation.revision.unwrap_or_default();
    format!("Revision {revision} begins after the {kind} of {group}")
}

/// Follows the operation of `applied`, if it has one, and gives `applied` the revision that it has made.
pub(crate) fn await_revision(
    globals: &Globals,
    client: &Client,
    applied: &mut AppliedView,
) -> Outcome {
    let Some(operation) = &mut applied.operation else { return Ok(()) };
    let outcome = await_switch(globals, client, operation);
    if outcome.is_err() && operation.ended && globals.output != Format::Table {
        show(globals, applied, String::new);
    }
    let revision = outcome?;
    applied.previous_revision = Some(applied.revision);
    applied.revision = revision;
    applied.applied_revision = revision;
    applied.changed = true;
    Ok(())
}

/// Follows an operation to its end, and returns the revision that it has made. Its time does not count
/// towards `--timeout`, because it grows with the data.
pub(crate) fn await_switch(
    globals: &Globals,
    client: &Client,
    operation: &mut OperationView,
) -> Result<u64, Failure> {
    let revision = operation.revision.unwrap_or_default();
    let way_on = format!(
        "The {} continues; end it with: jaco volume restore {} --cancel",
        operation.kind, operation.group
    );
    let display = RefCell::new(Display::new(globals));
    let polling = operations::poll(client, operation, |observation| {
        display.borrow_mut().show(observation);
        Ok(())
    });
    super::or_leave(client, with_resizes(polling, || display.borrow().redraw()), &way_on)?;
    drop(display);

    if let Some(mut fault) = operations::fault(operation) {
        if fault.is_during_deletion() {
            fault.details.remove("next");
            return Err(fault.into());
        }
        return Err(fault.with("now", what_runs(operation)).into());
    }
    if let Some(undo) = &operation.undo
        && globals.output == Format::Table
    {
        notice(
            globals,
            &format!("The replaced data stays as a retired copy; to return to it: {undo}"),
        );
    }
    Ok(revision)
}

/// A failed operation names a revision only if it has lost its node after its switch.
fn what_runs(operation: &OperationView) -> String {
    let OperationView { group, upgrade, .. } = operation;
    match (upgrade, operation.revision) {
        (Some(upgrade), None) => format!(
            "the revision stays, and {group} has PostgreSQL {} with all its data; if it was stopped, it \
             starts again",
            upgrade.from
        ),
        (None, None) => format!("the revision stays, and {group} has the data that it had"),
        (_, Some(next)) => {
            format!("revision {next} has begun, but the new data of {group} is on a lost host")
        }
    }
}

//! The question and the wait of `apply --upgrade-data` and `rollback --restore-data`, whose revision
//! begins with the switch of an operation.

use super::interrupt::leave;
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
    let visitors = question.visitors().unwrap_or_default().lines();
    if globals.yes {
        notice(globals, &question.message);
        visitors.for_each(|sentence| notice(globals, sentence));
    } else if has_terminal() {
        let sentences = String::from_iter(visitors.flat_map(|sentence| [" ", sentence]));
        require_yes(&format!("{}.{sentences} Continue?", question.message))?;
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

/// Follows the operations of `applied`, if it has any, and gives `applied` the revision that they have made.
pub(crate) fn await_revision(
    globals: &Globals,
    client: &Client,
    applied: &mut AppliedView,
) -> Outcome {
    let Some(first) = &mut applied.operation else { return Ok(()) };
    let outcome = if applied.undo.is_some() {
        let name = &applied.deployment;
        let command = |to: u64| format!("jaco rollback {name} --restore-data --to {to}");
        let again = applied.restored_revision.map(command);
        await_undo(globals, client, first, &mut applied.further_operations, again.as_deref())
    } else {
        await_switch(globals, client, first)
    };
    if outcome.is_err() && first.ended && globals.output != Format::Table {
        applied.undo = None;
        show(globals, applied, String::new);
    }
    let revision = outcome?;
    applied.previous_revision = Some(applied.revision);
    applied.revision = revision;
    applied.applied_revision = revision;
    applied.changed = true;
    Ok(())
}

/// Follows the operations of a rollback of code and data, which switch or fail together. `again` is the
/// command that joins them.
fn await_undo(
    globals: &Globals,
    client: &Client,
    first: &mut OperationView,
    others: &mut [OperationView],
    again: Option<&str>,
) -> Result<u64, Failure> {
    let revision = first.revision.unwrap_or_default();
    let mut way_on = "The rollback continues".to_owned();
    if let Some(again) = again {
        way_on += &format!("; wait for it with: {again}");
    }
    follow(globals, client, first, |current| {
        format!("{way_on}{}", operations::cancel_clause(current))
    })?;
    // These have switched or failed with the first, so nothing is left to cancel.
    for operation in &mut *others {
        follow(globals, client, operation, |_| way_on.clone())?;
    }
    for operation in std::iter::once(first).chain(others) {
        check_success(operation)?;
    }
    Ok(revision)
}

/// Follows an operation to its end, and returns the revision that it has made. Its time does not count
/// towards `--timeout`, because it grows with the data.
pub(crate) fn await_switch(
    globals: &Globals,
    client: &Client,
    operation: &mut OperationView,
) -> Result<u64, Failure> {
    let revision = operation.revision.unwrap_or_default();
    follow(globals, client, operation, operations::way_on)?;
    check_success(operation)?;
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

/// Shows the progress of an operation until it has ended. Ctrl-C prints `way_on` of its last state.
fn follow(
    globals: &Globals,
    client: &Client,
    operation: &mut OperationView,
    way_on: impl FnOnce(&OperationView) -> String,
) -> Outcome {
    let display = RefCell::new(Display::new(globals));
    let polling = operations::poll(client, operation, |observation| {
        display.borrow_mut().show(observation);
        Ok(())
    });
    let outcome = client.until_interrupted(with_resizes(polling, || display.borrow().redraw()));
    outcome.unwrap_or_else(|| Err(leave(&way_on(operation))))
}

fn check_success(operation: &OperationView) -> Outcome {
    let Some(mut fault) = operations::fault(operation) else { return Ok(()) };
    if fault.is_during_deletion() {
        fault.details.remove("next");
        return Err(fault.into());
    }
    Err(fault.with("now", what_runs(operation)).into())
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

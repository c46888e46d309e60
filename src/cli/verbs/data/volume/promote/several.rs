//! Promotes the standbys of several data groups whose nodes are lost, after one question.
//!
//! A promotion that fails does not hold up the others.

use super::{Promote, Promotion, loss};
use crate::connect::client::Client;
use crate::output::prompt::require_yes;
use crate::output::{eprint_line, notice, show, work};
use crate::verbs::data::volume::failures::Failures;
use crate::verbs::deploy::apply::print_warning;
use crate::wait::operations;
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::OperationView;
use jaco_model::Millis;

/// `failures` has the refusals of the groups that `promotions` lacks.
pub(super) fn promote(
    globals: &Globals,
    client: &Client,
    verb: &Promote,
    promotions: &[Promotion],
    mut failures: Failures,
    limit: Millis,
) -> Outcome {
    if promotions.is_empty() {
        return failures.into_outcome();
    }
    confirm(globals, verb, promotions, limit)?;

    let mut started = Vec::new();
    for promotion in promotions {
        match promotion.start(client) {
            Ok(operation) => started.push((promotion, operation)),
            Err(failure) => failures.add(globals, failure)?,
        }
    }
    let lines: Vec<String> = if verb.detach {
        started.iter().map(|(_, operation)| operations::headline(operation)).collect()
    } else {
        watch_switches(globals, client, &mut started, &mut failures)?
    };
    // A service may depend on those of another group, so all switches come first.
    for (promotion, operation) in &started {
        if operation.ended
            && operation.error.is_none()
            && let Err(failure) = promotion.switch(verb, limit).await_starts(globals, client)
        {
            failures.add(globals, failure)?;
        }
    }
    let shown = Vec::from_iter(started.into_iter().map(|(_, operation)| operation));
    show(globals, &shown, || lines.into_iter().map(|line| line + "\n").collect());
    failures.into_outcome()
}

/// Waits for the end of each operation, and returns a line for each that has succeeded.
fn watch_switches(
    globals: &Globals,
    client: &Client,
    started: &mut [(&Promotion, OperationView)],
    failures: &mut Failures,
) -> Result<Vec<String>, Failure> {
    let mut lines = Vec::new();
    for (promotion, operation) in started {
        notice(globals, &operations::headline(operation));
        if let Err(failure) = operations::watch(globals, client, operation) {
            failures.add(globals, failure)?;
        } else if let Some(fault) = operations::fault(operation) {
            failures.add(globals, fault.into())?;
        } else {
            lines.push(promotion.result());
        }
    }
    Ok(lines)
}

fn confirm(globals: &Globals, verb: &Promote, promotions: &[Promotion], limit: Millis) -> Outcome {
    for promotion in promotions {
        let plan = &promotion.plan;
        plan.warnings.iter().for_each(|warning| print_warning(globals, warning));
        let text = format!("{} {}", loss(plan), promotion.switch(verb, limit).consequences());
        if globals.yes {
            notice(globals, &text);
            work::announce(globals, &plan.restart.work);
        } else {
            eprint_line(&text);
            work::warn_before_question(&plan.restart.work);
        }
    }
    if globals.yes {
        return Ok(());
    }
    let question = if promotions.len() == 1 { "Promote it?" } else { "Promote them?" };
    require_yes(question).inspect_err(|_| eprint_line("Nothing was changed."))
}

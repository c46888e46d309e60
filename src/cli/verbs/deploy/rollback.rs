//! `jaco rollback`: applies an earlier revision as a new one.

use super::apply::{finish, print_warning};
use super::plan;
use crate::connect::client::Client;
use crate::output::{guards, host_copies, list, notice, show, visitors, work};
use crate::wait::progress::{notify_stopped, parse_timeout};
use crate::wait::upgrades;
use crate::{Format, Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::PlanRollback;
use jaco_endpoints::view::{
    OmissionView, PlannedUndo, ReturningData, RevisionView, RollbackRequest,
};
use jaco_model::{Fault, prose};

/// return a deployment to an earlier revision
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rollback")]
pub(crate) struct Rollback {
    /// the name of the deployment (default: this directory's project)
    #[argh(positional, arg_name = "DEPLOYMENT")]
    deployment: Option<String>,
    /// the revision to return to (default: the one before)
    #[argh(option, arg_name = "N")]
    to: Option<u64>,
    /// only show which revision would return, and what would change
    #[argh(switch)]
    dry_run: bool,
    /// return as soon as the cluster has accepted the change
    #[argh(switch, short = 'd')]
    detach: bool,
    /// stop waiting after this time; 0 waits forever (default: 10m)
    #[argh(option, arg_name = "DURATION", default = "String::from(\"10m\")")]
    timeout: String,
    /// replace mounted project files even if a container has changed them
    #[argh(switch)]
    discard_writes: bool,
    /// also return to the data from before that deploy or upgrade
    #[argh(switch)]
    restore_data: bool,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: &Rollback) -> Outcome {
    project::with_deployment(globals, client, verb.deployment.as_deref(), |name| {
        roll_back(globals, client, name, verb)
    })
}

fn roll_back(globals: &Globals, client: &Client, name: &str, verb: &Rollback) -> Outcome {
    let limit = parse_timeout(&verb.timeout)?;
    let mut body = RollbackRequest {
        to: verb.to,
        restore_data: verb.restore_data,
        discard_writes: verb.discard_writes,
        ..RollbackRequest::default()
    };
    if verb.dry_run {
        return preview(globals, client, name, body);
    }
    let mut applied = loop {
        match client.call(jaco_endpoints::Rollback { name: name.to_owned(), body: body.clone() }) {
            Err(failure)
                if !body.drop_guards && guards::confirm_loss(globals, &failure, false)? =>
            {
                body.drop_guards = true;
            }
            Err(failure) if !body.accept_switch && upgrades::confirm_switch(globals, &failure)? => {
                body.accept_switch = true;
                body.data_choice = failure.fault().and_then(Fault::data_choice).map(str::to_owned);
            }
            outcome => break outcome?,
        }
    };
    for warning in &applied.warnings {
        print_warning(globals, warning);
    }
    work::announce(globals, &applied.work);
    visitors::announce(globals, &applied.visitors);
    if let Some(operation) = &applied.operation
        && verb.detach
    {
        let headline = upgrades::headline(operation);
        return finish(globals, client, applied, &headline, None);
    }
    upgrades::await_revision(globals, client, &mut applied)?;
    let restored = applied.restored_revision.unwrap_or_default();
    let headline =
        format!("Rolled back to revision: {restored} (now revision {})", applied.revision);
    let is_stopped = applied.state.is_stopped_or_stopping();
    if is_stopped {
        notify_stopped(globals, &applied.deployment);
    }
    let limit = if verb.detach || is_stopped { None } else { Some(limit) };
    let undo = applied.undo.clone();
    let outcome = finish(globals, client, applied, &headline, limit);
    // Also after a failed rollout, which may be the reason to return.
    if let Some(undo) = undo
        && globals.output == Format::Table
    {
        notice(
            globals,
            &format!("The replaced data stays for seven days; to return to it: {undo}"),
        );
    }
    if verb.restore_data {
        host_copies::announce(globals, client, name);
    }
    outcome
}

/// Prints the revision that the daemon would restore, and the plan for it.
fn preview(globals: &Globals, client: &Client, name: &str, body: RollbackRequest) -> Outcome {
    let mut view = client.call(PlanRollback { name: name.to_owned(), query: body })?;
    if globals.yes {
        plan::drop_questions(&mut view.preview);
    }
    for warning in &view.preview.plan.warnings {
        print_warning(globals, warning);
    }
    let data = view.preview.undo.as_ref().map(undo_lines).unwrap_or_default();
    show(globals, &view, || headline(&view.restored) + &data + &plan::text(&view.preview));
    Ok(())
}

fn headline(restored: &RevisionView) -> String {
    let RevisionView { revision, applied_at, summary, earlier_versions, .. } = restored;
    let mut text =
        format!("Would roll back to revision: {revision} ({summary}, applied {applied_at})\n");
    for version in earlier_versions {
        text += &format!("Would restore {version}\n");
    }
    text
}

fn undo_lines(undo: &PlannedUndo) -> String {
    let returning = undo
        .data
        .iter()
        .map(|ReturningData { name, host, time }| format!("{name} on {host}, as of {time}"));
    let staying = undo.staying.iter().map(|OmissionView { services, reason, .. }| {
        format!("that of {}, because {reason}", prose::list(services))
    });
    list("Data that would return", returning)
        + &list("Data that would stay as it is", staying)
        + &list("Rotated secrets that may not match the data", &undo.rotated_secrets)
        + &format!("Would stop for the switch: {}\n", prose::list(&undo.stopped))
}

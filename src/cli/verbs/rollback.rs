//! `jaco rollback`: applies an earlier revision as a new one.

use crate::client::Client;
use crate::output::show;
use crate::progress::{notify_stopped, parse_timeout};
use crate::verbs::apply::{finish, print_warning};
use crate::{Failure, Globals, Outcome, guards, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::GetHistory;
use jaco_endpoints::view::{RevisionView, RollbackRequest};
use jaco_model::ErrorCode;

/// restore the previous or a given revision as a new revision
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rollback")]
pub(crate) struct Rollback {
    /// deployment (default: this directory's project)
    #[argh(positional, arg_name = "DEPLOYMENT")]
    deployment: Option<String>,
    /// revision to restore (default: the one before)
    #[argh(option)]
    to: Option<u64>,
    /// only print which revision would be restored
    #[argh(switch)]
    dry_run: bool,
    /// return once the change is committed, without waiting
    #[argh(switch, short = 'd')]
    detach: bool,
    /// time to wait; 0 waits forever (default: 10m)
    #[argh(option, default = "String::from(\"10m\")")]
    timeout: String,
    /// replace mounted files that containers have written to
    #[argh(switch)]
    discard_writes: bool,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: &Rollback) -> Outcome {
    project::with_deployment(globals, client, verb.deployment.as_deref(), |name| {
        roll_back(globals, client, name, verb)
    })
}

fn roll_back(globals: &Globals, client: &Client, name: &str, verb: &Rollback) -> Outcome {
    let limit = parse_timeout(&verb.timeout)?;
    if verb.dry_run {
        return preview(globals, client, name, verb.to);
    }
    let send = |drop_guards| {
        let body = RollbackRequest {
            to: verb.to,
            expect_revision: None,
            discard_writes: verb.discard_writes,
            drop_guards,
        };
        client.call(jaco_endpoints::Rollback { name: name.to_owned(), body })
    };
    let applied = match send(false) {
        Err(failure) if guards::confirm_loss(globals, &failure, false)? => send(true)?,
        outcome => outcome?,
    };
    let restored = applied.restored_revision.unwrap_or_default();
    let headline =
        format!("Rolled back to revision: {restored} (now revision {})", applied.revision);
    applied.warnings.iter().for_each(|warning| print_warning(globals, warning));
    let is_stopped = applied.state.is_stopped_or_stopping();
    if is_stopped {
        notify_stopped(globals, &applied.deployment);
    }
    finish(globals, client, applied, &headline, (!verb.detach && !is_stopped).then_some(limit))
}

/// Prints the revision that would be restored, using the same checks as the server.
fn preview(globals: &Globals, client: &Client, name: &str, to: Option<u64>) -> Outcome {
    let revisions = client.call(GetHistory { name: name.to_owned() })?;
    let (wanted, code) = match to {
        Some(number) => {
            (revisions.iter().find(|it| it.revision == number), ErrorCode::RevisionNotFound)
        }
        // The history is sorted newest first.
        None => (revisions.get(1), ErrorCode::NoPreviousRevision),
    };
    let Some(wanted) = wanted else {
        let message = format!("deployment \"{name}\" has no such revision");
        return Err(Failure::from(jaco_model::Fault::new(code, message)));
    };
    let RevisionView { revision, applied_at, summary, earlier_versions, .. } = wanted;
    show(globals, wanted, || {
        let earlier = earlier_versions.iter().map(|it| format!("Would restore {it}\n"));
        format!("Would roll back to revision: {revision} ({summary}, applied {applied_at})\n")
            + &earlier.collect::<String>()
    });
    Ok(())
}

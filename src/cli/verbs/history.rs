//! `jaco history`: lists the retained revisions of a deployment.

use crate::cli::client::Client;
use crate::cli::output::{Table, show, state};
use crate::cli::{Globals, Outcome, failed_revision};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::GetHistory;
use jaco_model::view::RevisionView;

/// list the retained revisions of a deployment, newest first
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "history")]
pub(crate) struct History {
    /// deployment
    #[argh(positional, arg_name = "DEPLOYMENT")]
    deployment: String,
}

pub(crate) fn run(globals: &Globals, verb: &History) -> Outcome {
    let client = Client::new(globals)?;
    let mut revisions = client.call(GetHistory { name: verb.deployment.clone() })?;
    for revision in &mut revisions {
        client.block_on(failed_revision::add_log_tail(&client, &mut revision.failure));
    }
    show(globals, &revisions, || {
        let mut table =
            Table::new(&["REVISION", "APPLIED_AT", "IDENTITY", "STATUS", "USER", "CHANGE"]);
        for revision in &revisions {
            table.row([
                revision.revision.to_string(),
                revision.applied_at.clone(),
                revision.identity.clone(),
                state(globals, &revision.status),
                revision.os_user.clone().unwrap_or_default(),
                change(revision),
            ]);
        }
        let failures = revisions.iter().map(|revision| failed_revision::text(&revision.failure));
        table.text() + &failures.collect::<String>()
    });
    Ok(0)
}

/// Summarises a revision. That of a rollback names the secrets and configs that went back.
fn change(revision: &RevisionView) -> String {
    let earlier = revision.earlier_versions.iter().filter(|_| revision.restored_from.is_some());
    earlier.fold(revision.summary.clone(), |text, it| format!("{text}; {it}"))
}

//! `jaco history`: lists the retained revisions of a deployment.

use crate::connect::client::Client;
use crate::output::{Table, local_backups, paragraphs, short_time, show, state};
use crate::wait::failed_revision;
use crate::{Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::RevisionView;
use jaco_endpoints::{GetHistory, client_user};
use jaco_model::entity::Follow;

/// list the revisions of a deployment
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "history")]
pub(crate) struct History {
    /// the name of the deployment (default: this directory's project)
    #[argh(positional, arg_name = "DEPLOYMENT")]
    deployment: Option<String>,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: &History) -> Outcome {
    project::with_deployment(globals, client, verb.deployment.as_deref(), |name| {
        list(globals, client, name)
    })
}

fn list(globals: &Globals, client: &Client, name: &str) -> Outcome {
    let mut revisions = client.call(GetHistory { name: name.to_owned() })?;
    for revision in &mut revisions {
        client.block_on(failed_revision::add_log_tail(client, &mut revision.failure));
    }
    let table = Table::of(&revisions)
        .column("REVISION", |revision| revision.revision)
        .column("APPLIED_AT", |revision| short_time(globals, &revision.applied_at))
        .column("IDENTITY", |revision| identity(globals, revision))
        .column("STATUS", |revision| state(globals, &revision.status))
        .optional("USER", |revision| revision.os_user.as_ref())
        .column("CHANGE", commit_and_change)
        .piped_only(&["USER"]);
    let failures =
        revisions.iter().map(|revision| failed_revision::text(globals, &revision.failure));
    let backups = paragraphs(globals, &local_backups::history(&revisions));
    show(globals, &revisions, || {
        table.fit(globals.width()) + &backups + &failures.collect::<String>()
    });
    Ok(())
}

/// Returns the identity. A terminal shows the person behind a caller without a token instead.
fn identity<'a>(globals: &Globals, revision: &'a RevisionView) -> &'a str {
    match &revision.os_user {
        Some(user) if globals.width().is_some() => client_user::person(user),
        _ => &revision.identity,
    }
}

fn commit_and_change(revision: &RevisionView) -> String {
    match &revision.commit {
        Some(commit) => format!("commit {}; {}", Follow::short_commit(commit), change(revision)),
        None => change(revision),
    }
}

/// Summarises a revision. That of a rollback names the secrets and configs that went back.
fn change(revision: &RevisionView) -> String {
    if !revision.changes.is_empty() {
        return revision.changes.join("; ");
    }
    let summary = revision.summary.clone();
    if revision.restored_from.is_none() {
        return summary;
    }
    revision.earlier_versions.iter().fold(summary, |text, version| format!("{text}; {version}"))
}

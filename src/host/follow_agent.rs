//! The program in a follow's agent: it unpacks one commit, and sends it as `jaco apply` would.
//!
//! It answers no question and builds nothing. The daemon decides whether the request is applied,
//! only compared, or skipped.

use jaco_cli::exports::build::WhenMissing;
use jaco_cli::exports::client::Client;
use jaco_cli::exports::commit::Commit;
use jaco_cli::exports::manifest::{Checked, load_silently};
use jaco_cli::exports::notices::Notices;
use jaco_cli::exports::server::Server;
use jaco_cli::exports::verbs::apply::{questions, send};
use jaco_cli::exports::{origin, upload};
use jaco_cli::{Failure, Format, Globals, Outcome};
use jaco_endpoints::follow_agent::{
    Ending, Finish, GetTask, PACK, ReportRisks, RouteRisks, SOCKET, Task, WORK,
};
use jaco_endpoints::view::{ApplyRequest, FollowValues};
use jaco_manifest::REDACTED;
use jaco_model::entity::{DataChoice, Origin};
use jaco_model::{ErrorCode, Fault, Millis};
use std::cmp::Reverse;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_mins(1);

/// The wait for a deletion that is in the way. After it, the daemon repeats the check.
const DELETION_WAIT: Millis = Millis::secs(10);

/// Shorter values, such as `1` or `prod`, are part of too many words to be hidden.
const HIDDEN_BYTES_MIN: usize = 6;

pub(super) fn main() -> ExitCode {
    jaco_daemon::protect_memory();
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(Format::Table),
    }
}

fn run() -> Outcome {
    let server = Server::Socket(SOCKET.into());
    let mut globals = Globals::default().with_server(server).with_min_timeout(REQUEST_TIMEOUT);
    globals.quiet = true;
    let client = Client::new(&globals)?;
    let task = client.call(GetTask {})?;
    let error = perform(&globals, &client, &task).err();
    let error = error.map(|fault| rewrite(fault, |text| hide_variables(text, &task.values)));
    client.call(Finish { body: Ending { error } })
}

fn perform(globals: &Globals, client: &Client, task: &Task) -> Result<(), Fault> {
    // The path is in the documents, so it is the same for each commit of a deployment.
    let root = Path::new(WORK).join(&task.deployment);
    let commit = unpack(&task.commit, &root)?;
    let flags = commit.into_flags(Some(&task.deployment), &task.project, &task.values);
    let checked = load_silently(globals, &flags).map_err(first_error)?;
    let directory = checked.loaded.compose_dir.strip_prefix(&root).unwrap_or(Path::new(""));
    let origin =
        Origin { repository: origin::in_repository(&task.url, directory), ..Origin::default() };
    let request = ApplyRequest { origin, ..ApplyRequest::default() };
    apply(globals, client, &checked, request).map_err(|failure| {
        rewrite(first_error(failure), |text| checked.loaded.decryption.values.hide_in_text(text))
    })
}

fn unpack(id: &str, root: &Path) -> Result<Commit, Fault> {
    std::fs::create_dir(root).map_err(|error| {
        Fault::new(ErrorCode::Internal, format!("cannot create {}: {error}", root.display()))
    })?;
    let checkout = jaco_git::unpack(Path::new(PACK), id, root, &jaco_git::Limits::default())?;
    Ok(Commit {
        id: id.to_owned(),
        root: root.to_owned(),
        submodules: checkout.submodules,
        lfs_files: checkout.lfs_files,
    })
}

fn apply(
    globals: &Globals,
    client: &Client,
    checked: &Checked,
    mut request: ApplyRequest,
) -> Outcome {
    let risks = questions::route_risks(client, checked);
    client.call(ReportRisks { body: RouteRisks { risks } })?;
    request.documents = upload::project(client, checked, None)?;
    let notices = &mut Notices::default();
    send(globals, client, checked, request, WhenMissing::Report, DELETION_WAIT, notices).map(drop)
}

/// A follow stores one error.
fn first_error(failure: Failure) -> Fault {
    let Failure::Fault(body) = failure else {
        return Fault::new(ErrorCode::Internal, "the apply has ended without a result");
    };
    let mut fault = body.error;
    if body.errors.len() > 1 {
        fault.message += &format!(" (the first of {} errors)", body.errors.len());
    }
    fault
}

/// Rewrites the parts of an error that may quote a value. The daemon sorts it by the others.
fn rewrite(mut fault: Fault, hide: impl Fn(&str) -> String) -> Fault {
    fault.message = hide(&fault.message);
    for (key, value) in &mut fault.details {
        if !matches!(key.as_str(), "reason" | "confirm" | DataChoice::DETAIL) {
            *value = hide(value);
        }
    }
    fault
}

/// Hides the values of `--env`, because every reader and every alert channel gets the error.
fn hide_variables(text: &str, values: &FollowValues) -> String {
    let mut secrets = Vec::from_iter(values.env.values().map(|value| value.reveal()));
    secrets.retain(|secret| secret.len() >= HIDDEN_BYTES_MIN);
    // One value may contain another.
    secrets.sort_by_key(|secret| Reverse(secret.len()));
    secrets.into_iter().fold(text.to_owned(), |text, secret| text.replace(secret, REDACTED))
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::spec::SecretText;

    #[test]
    fn the_stored_error_counts_the_others_and_quotes_no_variable() {
        let env = [("A", "sesame"), ("B", "sesame-street"), ("C", "port")];
        let env = env.map(|(key, value)| (key.to_owned(), SecretText::new(value))).into();
        let values = FollowValues { env, age_key: None };
        let fault = Fault::new(ErrorCode::ValidationFailed, "sesame-street is no port");
        let failure = Failure::manifest(vec![fault.with("value", "sesame"); 2]);
        let stored = rewrite(first_error(failure), |text| hide_variables(text, &values));
        assert_eq!(stored.message, format!("{REDACTED} is no port (the first of 2 errors)"));
        assert_eq!(stored.detail("value"), Some(REDACTED));
    }
}

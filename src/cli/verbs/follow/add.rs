//! `jaco follow add`: reaches the branch, deploys a new project from the checkout, stores the follow,
//! and waits until the cluster has compared the head with what runs.

mod request;

use super::checkout::Checkout;
use super::wait::{Waits, current_revision, removed, require_applied};
use crate::build::WhenMissing;
use crate::connect::client::Client;
use crate::output::addresses;
use crate::output::{notice, show};
use crate::project::commit::Commit;
use crate::project::input_flags::{InputFlags, with_input_flags};
use crate::project::manifest::{Rules, check, load_options, load_valid};
use crate::project::notices::Notices;
use crate::project::{origin, upload};
use crate::verbs::deploy::apply::{confirm_routes, questions, send};
use crate::wait::progress::parse_timeout;
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{ApplyRequest, FollowRequest, FollowState};
use jaco_endpoints::{AddFollow, PlanFollow};
use jaco_model::ErrorCode;

with_input_flags! {
    /// let a deployment follow a git branch, or change how
    #[derive(Debug, FromArgs, ArgsInfo)]
    #[argh(subcommand, name = "add")]
    pub(crate) struct Add {
        /// a project directory, a compose file or a jaco.yaml in a git checkout (default: .)
        #[argh(positional, arg_name = "PATH")]
        path: Option<String>,
        /// the address at which the nodes reach the repository (default: the checkout's remote)
        #[argh(option, arg_name = "URL")]
        url: Option<String>,
        /// the branch to follow (default: the one that the checkout tracks)
        #[argh(option, arg_name = "BRANCH")]
        branch: Option<String>,
        /// look for a new commit this often; at least 10s (default: 1m)
        #[argh(option, arg_name = "DURATION", default = "String::from(\"1m\")")]
        every: String,
        /// the user for an https:// address
        #[argh(option, arg_name = "NAME")]
        user: Option<String>,
        /// the file with that user's password or access token, or - for standard input
        #[argh(option, arg_name = "FILE")]
        password_file: Option<String>,
        /// the file with the private key for an SSH address
        #[argh(option, arg_name = "FILE")]
        identity: Option<String>,
        /// the key that the SSH server must have; without it, JACO remembers the key that it sees
        /// first
        #[argh(option, arg_name = "KEY")]
        host_key: Option<String>,
        /// with deploy, a commit may also add domains and ports, and use the data of other
        /// deployments (default: deploy:NAME)
        #[argh(option, arg_name = "SCOPE")]
        scope: Option<String>,
        /// let commits change services with access to the host; whoever can push is then root on
        /// the nodes
        #[argh(switch)]
        allow_privileged: bool,
        /// stop waiting after this time; 0 waits forever (default: 10m)
        #[argh(option, arg_name = "DURATION", default = "String::from(\"10m\")")]
        timeout: String,
    }
}

pub(super) fn run(globals: &Globals, client: &Client, verb: &Add) -> Outcome {
    let limit = parse_timeout(&verb.timeout)?;
    let given = verb.input_flags(globals, verb.path.as_ref());
    let checkout = Checkout::around(given.path.as_deref().unwrap_or("."))?;
    let mut body = request::of(globals, verb, &given, &checkout)?;
    let local = Commit { root: checkout.root.clone(), ..Commit::default() };
    let name = deployment_name(globals, client, &local, given.name.as_deref(), &body)?;
    body.deploys_all = request::deploys_all(verb.scope.as_deref(), &name)?;

    let waits = Waits::new(globals, client, limit);
    let branch = client.call(PlanFollow { name: name.clone(), body: body.clone() })?;
    if let (None, Some(key)) = (&body.host_key, branch.host_key) {
        notice(globals, &format!("Host key: {key}"));
        body.host_key = Some(key);
    }
    let commit = Commit { id: branch.head, ..local };
    let flags = commit.into_flags(Some(&name), &body.project, &body.values);
    check_key_fits(&flags)?;
    if current_revision(client, &name)?.is_none() {
        deploy(globals, client, &waits, &flags)
            .inspect_err(|failure| note_failed_apply(globals, failure))?;
    }
    note_unfollowed_directories(globals, &checkout, &flags);
    let headline = format!("{name} follows the branch {} of {}\n", body.branch, body.url);
    client.call(AddFollow { name: name.clone(), body })?;

    let follows = waits.check(&name)?;
    let follow =
        follows.iter().find(|follow| follow.git.is_some()).ok_or_else(|| removed(&name))?;
    show(globals, follow, || headline);
    if follow.state == FollowState::Held {
        notice(globals, "The branch does not have what runs. Is every file committed and pushed?");
    }
    require_applied(follow)
}

/// Returns the name as `apply` would choose it, and asks if it seems to be that of another project.
fn deployment_name(
    globals: &Globals,
    client: &Client,
    local: &Commit,
    given: Option<&str>,
    request: &FollowRequest,
) -> Result<String, Failure> {
    let flags = local.clone().into_flags(given, &request.project, &request.values);
    let project = jaco_manifest::identify(&load_options(&flags), local)
        .map_err(|problems| Failure::manifest(problems.faults()))?;
    questions::confirm_origin(globals, client, &project.name, &origin::of(&project.directory))?;
    Ok(project.name.name.to_string())
}

/// Keeps a wrong key from replacing the one that works. The checkout's other errors do not count,
/// because the head may not have them.
fn check_key_fits(flags: &InputFlags) -> Outcome {
    if !flags.age_keys.has_stored_key() {
        return Ok(());
    }
    let Err(problems) = check(flags, &Rules::default()) else { return Ok(()) };
    let mut faults = problems.faults();
    faults.retain(|fault| fault.code == ErrorCode::DecryptFailed);
    if faults.is_empty() { Ok(()) } else { Err(Failure::manifest(faults)) }
}

fn note_failed_apply(globals: &Globals, failure: &Failure) {
    notice(globals, "The follow is not added, because the first apply has not succeeded.");
    if failure.is(ErrorCode::AlreadyExists) {
        notice(globals, "To pass a flag such as --adopt-volumes, run your own `jaco apply` first.");
    }
}

/// Names the directories whose committed files never reach a container.
fn note_unfollowed_directories(globals: &Globals, checkout: &Checkout, flags: &InputFlags) {
    let Ok(checked) = check(flags, &Rules::default()) else { return };
    let Some(spec) = &checked.outcome.spec else { return };
    for directory in checkout.written_directories(spec) {
        let text = format!(
            "notice: commits to {directory} are not deployed, because a writable directory counts \
             as data; move its files to another path, and mount that with :ro"
        );
        notice(globals, &text);
    }
}

/// Applies the checkout with the caller's rights, which gives the deployment its domains and ports.
fn deploy(globals: &Globals, client: &Client, waits: &Waits<'_>, flags: &InputFlags) -> Outcome {
    let checked = load_valid(globals, flags)?;
    confirm_routes(globals, client, &checked)?;
    let request = ApplyRequest {
        origin: origin::of(&checked.loaded.compose_dir),
        documents: upload::project(client, &checked, None)?,
        expect_revision: Some(0),
        ..ApplyRequest::default()
    };
    let notices = &mut Notices::default();
    let (applied, headline) =
        send(globals, client, &checked, request, WhenMissing::Report, waits.time_left(), notices)?;
    waits.rollout(&applied.deployment, applied.revision, &headline)?;
    addresses::print(globals, client, &applied.deployment);
    Ok(())
}

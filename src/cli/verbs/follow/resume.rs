//! `jaco follow resume`: has the head applied now, and waits like `apply`.

use super::wait::{Waits, current_revision};
use crate::connect::client::Client;
use crate::output::{notice, show};
use crate::wait::progress::parse_timeout;
use crate::{Failure, Format, Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{FollowState, FollowView};
use jaco_endpoints::{ListFollows, ResumeFollow};
use jaco_model::ErrorCode;
use std::collections::BTreeSet;

/// apply the newest version now, and go on following
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "resume")]
pub(super) struct Resume {
    /// the name of the deployment (default: this directory's project)
    #[argh(positional, arg_name = "DEPLOYMENT")]
    deployment: Option<String>,
    /// resume the follows of all deployments, including those that are held
    #[argh(switch)]
    all: bool,
    /// return as soon as the cluster has accepted the command
    #[argh(switch, short = 'd')]
    detach: bool,
    /// stop waiting after this time; 0 waits forever (default: 10m)
    #[argh(option, arg_name = "DURATION", default = "String::from(\"10m\")")]
    timeout: String,
}

pub(super) fn run(globals: &Globals, client: &Client, verb: &Resume) -> Outcome {
    let waits = Waits::new(globals, client, parse_timeout(&verb.timeout)?);
    let names = deployments(globals, client, verb)?;
    // All are resumed before the first wait, so that a slow or failing one holds up no other.
    let starts = Vec::from_iter(names.iter().map(|name| start(client, name)));
    let is_any_resumed = starts.iter().any(Result::is_ok);
    let mut outcome = Ok(());
    for (name, started) in names.iter().zip(starts) {
        if let Err(earlier) = outcome {
            outcome = Err(Failure::Silent(Failure::print(earlier, globals.output)));
        }
        let ended = started.and_then(|revision_before| {
            if globals.output == Format::Table {
                notice(globals, &format!("Resumed the follow of {name}"));
            }
            if verb.detach { Ok(()) } else { finish(globals, &waits, name, revision_before) }
        });
        match ended {
            Ok(()) => {}
            Err(interrupted @ Failure::Silent(_)) => return Err(interrupted),
            Err(failure) => outcome = Err(failure),
        }
    }
    if globals.output != Format::Table && (verb.all || is_any_resumed) {
        let mut follows = client.call(ListFollows {})?;
        follows.retain(|follow| names.contains(&follow.deployment));
        show(globals, &follows, String::new);
    }
    outcome
}

fn deployments(
    globals: &Globals,
    client: &Client,
    verb: &Resume,
) -> Result<BTreeSet<String>, Failure> {
    if !verb.all {
        return Ok([project::deployment(globals, verb.deployment.as_deref())?].into());
    }
    if verb.deployment.is_some() {
        return Err(Failure::usage("name a deployment or pass --all, but not both"));
    }
    let follows = client.call(ListFollows {})?;
    if follows.is_empty() {
        notice(globals, "No deployment follows anything.");
    }
    Ok(follows.into_iter().map(|follow| follow.deployment).collect())
}

/// Resumes a follow, and returns the revision that its deployment had before.
fn start(client: &Client, name: &str) -> Result<Option<u64>, Failure> {
    let revision = current_revision(client, name)?;
    client.call(ResumeFollow { name: name.to_owned() })?;
    Ok(revision)
}

/// An image that a person has rolled back stays away as they wish, which is no failure.
fn finish(
    globals: &Globals,
    waits: &Waits<'_>,
    name: &str,
    revision_before: Option<u64>,
) -> Outcome {
    let follows = waits.check(name)?.into_iter();
    let (skipped, others): (Vec<_>, Vec<_>) = follows.partition(is_undone_image);
    if globals.output == Format::Table {
        for reason in skipped.iter().filter_map(|follow| follow.reason.as_ref()) {
            let next = reason.detail("next").unwrap_or_default();
            notice(globals, &format!("{name}: {}; {next}", reason.message));
        }
    }
    waits.update(name, &others, revision_before)
}

fn is_undone_image(follow: &FollowView) -> bool {
    follow.git.is_none()
        && follow.state == FollowState::Held
        && follow.reason.as_ref().is_some_and(|reason| reason.code == ErrorCode::RolledBack)
}

//! `jaco follow`: lets deployments follow a git branch, and lists, pauses and resumes follows.

mod add;
mod approve;
mod checkout;
mod resume;
pub(crate) mod table;
mod wait;

use crate::connect::client::Client;
use crate::output::show;
use crate::{Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::{ListFollows, PauseFollow, RemoveFollow};

/// deploy each push to a git branch
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "follow")]
pub(crate) struct Follow {
    #[argh(subcommand)]
    verb: Verb,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
#[expect(clippy::large_enum_variant, reason = "argh takes no box, and there is only one value")]
enum Verb {
    Add(add::Add),
    Approve(approve::Approve),
    Ls(Ls),
    Pause(Pause),
    Resume(resume::Resume),
    Rm(Rm),
}

/// list what the deployments follow, and how far they are
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "ls")]
struct Ls {}

/// apply nothing new to a deployment until you resume
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "pause")]
struct Pause {
    /// the name of the deployment (default: this directory's project)
    #[argh(positional, arg_name = "DEPLOYMENT")]
    deployment: Option<String>,
}

/// stop following a branch, and keep the deployment
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rm")]
struct Rm {
    /// the name of the deployment (default: this directory's project)
    #[argh(positional, arg_name = "DEPLOYMENT")]
    deployment: Option<String>,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: &Follow) -> Outcome {
    match &verb.verb {
        Verb::Add(verb) => add::run(globals, client, verb),
        Verb::Approve(verb) => approve::run(globals, client, verb),
        Verb::Ls(Ls {}) => list(globals, client),
        Verb::Pause(Pause { deployment }) => pause(globals, client, deployment.as_deref()),
        Verb::Resume(verb) => resume::run(globals, client, verb),
        Verb::Rm(Rm { deployment }) => remove(globals, client, deployment.as_deref()),
    }
}

fn list(globals: &Globals, client: &Client) -> Outcome {
    let follows = client.call(ListFollows {})?;
    show(globals, &follows, || table::list(globals, &follows));
    table::print_advice(globals, &follows);
    Ok(())
}

fn pause(globals: &Globals, client: &Client, given: Option<&str>) -> Outcome {
    project::with_deployment(globals, client, given, |name| {
        let follows = client.call(PauseFollow { name: name.to_owned() })?;
        show(globals, &follows, || format!("Paused the follow of {name}\n"));
        Ok(())
    })
}

fn remove(globals: &Globals, client: &Client, given: Option<&str>) -> Outcome {
    project::with_deployment(globals, client, given, |name| {
        let removed = client.call(RemoveFollow { name: name.to_owned() })?;
        show(globals, &removed, || format!("Removed the follow of {name}; the deployment stays\n"));
        Ok(())
    })
}

//! `jaco volume`: lists and removes named volumes.

use crate::cli::client::{Call, Client, escape};
use crate::cli::output::show;
use crate::cli::prompt::confirm_removal;
use crate::cli::verbs::get;
use crate::cli::{Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_model::view::RemovedVolumeView;

/// list named volumes and remove unused ones
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "volume")]
pub(crate) struct Volume {
    #[argh(subcommand)]
    verb: Verb,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum Verb {
    Ls(Ls),
    Rm(Rm),
}

/// list volumes and the nodes that hold them
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "ls")]
struct Ls {}

/// remove a volume and its data, or forget a volume of a removed node
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rm")]
struct Rm {
    /// name, as `volume ls` shows it
    #[argh(positional, arg_name = "VOLUME")]
    name: String,
    /// the node to remove it from, if several nodes have this volume
    #[argh(option)]
    node: Option<String>,
}

pub(crate) fn run(globals: &Globals, verb: &Volume) -> Outcome {
    match &verb.verb {
        Verb::Ls(Ls {}) => get::volumes(globals, &Client::new(globals)?),
        Verb::Rm(verb) => remove(globals, verb),
    }
}

fn remove(globals: &Globals, verb: &Rm) -> Outcome {
    confirm_removal(globals, "volume rm", &format!("the data in {}", verb.name))?;
    let client = Client::new(globals)?;
    let call = Call::delete(format!("/v1/volumes/{}", escape(&verb.name)));
    let removed: RemovedVolumeView = client.call(&call.with_some("node", verb.node.as_ref()))?;
    show(globals, &removed, || format!("Removed volume {} of {}\n", removed.name, removed.host));
    Ok(0)
}

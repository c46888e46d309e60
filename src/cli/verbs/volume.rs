//! `jaco volume`: the data that nodes hold.

use crate::cli::client::{Call, Client, escape};
use crate::cli::output::show;
use crate::cli::verbs::apply::confirm_removal;
use crate::cli::verbs::get;
use crate::cli::{Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_model::view::RemovedVolumeView;

/// look at named volumes, remove those that nothing uses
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

/// remove a volume with its data, or give up one that went with a removed node
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rm")]
struct Rm {
    /// name, as `volume ls` shows it
    #[argh(positional, arg_name = "VOLUME")]
    name: String,
    /// only that of this host, where several have one
    #[argh(option)]
    node: Option<String>,
}

/// Runs the verb.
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
    let gone: RemovedVolumeView = client.call(&call.with_some("node", verb.node.as_ref()))?;
    show(globals, &gone, || format!("Removed volume {} of {}\n", gone.name, gone.host));
    Ok(0)
}

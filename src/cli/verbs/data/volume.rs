//! `jaco volume`: lists, adopts and removes named volumes, and backs them up.

mod backup;
pub(crate) mod export;
mod failures;
mod group;
pub(crate) mod login;
pub(crate) mod move_service;
pub(crate) mod promote;
mod remove;
mod restore;
mod switch;
mod target;

use crate::connect::client::Client;
use crate::output::show;
use crate::verbs::observe::get;
use crate::{Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::AdoptVolume;
use jaco_endpoints::view::AdoptVolumeRequest;

/// list, back up, restore and remove volumes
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
    Adopt(Adopt),
    Rm(remove::Rm),
    Target(target::Target),
    Backup(backup::Backup),
    Backups(backup::Backups),
    Restore(restore::Restore),
}

/// list the volumes and the nodes that hold them
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "ls")]
struct Ls {}

/// use your own copy of a volume whose node was removed
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "adopt")]
struct Adopt {
    /// the name or host path, as `jaco volume ls` shows it
    #[argh(positional, arg_name = "VOLUME")]
    name: String,
    /// the node that has the data now
    #[argh(option, arg_name = "NODE")]
    node: String,
    /// the removed node, if several removed nodes had this volume
    #[argh(option, arg_name = "NODE")]
    from: Option<String>,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: &Volume) -> Outcome {
    match &verb.verb {
        Verb::Ls(Ls {}) => get::volumes(globals, client),
        Verb::Adopt(verb) => adopt(globals, client, verb),
        Verb::Rm(verb) => remove::run(globals, client, verb),
        Verb::Target(verb) => target::run(globals, client, verb),
        Verb::Backup(verb) => backup::run(globals, client, verb),
        Verb::Backups(verb) => backup::list(globals, client, verb),
        Verb::Restore(verb) => restore::run(globals, client, verb),
    }
}

fn adopt(globals: &Globals, client: &Client, verb: &Adopt) -> Outcome {
    let body = AdoptVolumeRequest { node: verb.node.clone(), from: verb.from.clone() };
    let view = client.call(AdoptVolume { name: verb.name.clone(), body })?;
    show(globals, &view, || format!("Adopted volume {} on {}\n", view.name, view.host));
    Ok(())
}

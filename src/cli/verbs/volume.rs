//! `jaco volume`: lists, adopts and removes named volumes, and backs them up.

mod backup;
pub(super) mod export;
mod group;
pub(crate) mod login;
pub(super) mod promote;
mod restore;
mod switch;
mod target;

use crate::client::Client;
use crate::output::show;
use crate::prompt::confirm_removal;
use crate::reconnect::or_too_old;
use crate::verbs::get;
use crate::{Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{AdoptVolumeRequest, RemovedVolumeView};
use jaco_endpoints::{AdoptVolume, RemoveVolume, VolumeQuery};

/// list, back up, restore, adopt and remove volumes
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
    Rm(Rm),
    Target(target::Target),
    Backup(backup::Backup),
    Backups(backup::Backups),
    Restore(restore::Restore),
}

/// list volumes and the nodes that hold them
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "ls")]
struct Ls {}

/// let replicas that wait for data of a removed node use a copy on another node
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "adopt")]
struct Adopt {
    /// name or host path, as `volume ls` shows it
    #[argh(positional, arg_name = "VOLUME")]
    name: String,
    /// the node that has the data now
    #[argh(option)]
    node: String,
    /// the removed node, if several had this volume
    #[argh(option)]
    from: Option<String>,
}

/// remove a volume and its data, or forget one that is adopted or on a removed node
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rm")]
struct Rm {
    /// name, as `volume ls` shows it
    #[argh(positional, arg_name = "VOLUME")]
    name: String,
    /// the node to remove it from, if several nodes have this volume
    #[argh(option)]
    node: Option<String>,
    /// remove only the retired copy with this number, which a restore has replaced
    #[argh(option, arg_name = "N")]
    copy: Option<u32>,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: &Volume) -> Outcome {
    let outcome = match &verb.verb {
        Verb::Ls(Ls {}) => get::volumes(globals, client),
        Verb::Adopt(verb) => adopt(globals, client, verb),
        Verb::Rm(verb) => remove(globals, client, verb),
        Verb::Target(verb) => target::run(globals, client, verb),
        Verb::Backup(verb) => backup::run(globals, client, verb),
        Verb::Backups(verb) => backup::list(globals, client, verb),
        Verb::Restore(verb) => restore::run(globals, client, verb),
    };
    outcome.map_err(|failure| or_too_old(client, "back up volumes", failure))
}

fn adopt(globals: &Globals, client: &Client, verb: &Adopt) -> Outcome {
    let body = AdoptVolumeRequest { node: verb.node.clone(), from: verb.from.clone() };
    let view = client.call(AdoptVolume { name: verb.name.clone(), body })?;
    show(globals, &view, || format!("Adopted volume {} on {}\n", view.name, view.host));
    Ok(())
}

fn remove(globals: &Globals, client: &Client, verb: &Rm) -> Outcome {
    let copy = verb.copy.map(|number| format!("copy {number} of ")).unwrap_or_default();
    confirm_removal(globals, "volume rm", &format!("the data in {copy}{}", verb.name))?;
    let query = VolumeQuery { node: verb.node.clone(), copy: verb.copy };
    let removed = client.call(RemoveVolume { name: verb.name.clone(), query })?;
    let RemovedVolumeView { name, host, data_kept, .. } = &removed;
    let note = if *data_kept { " from the cluster; its data stays on that host" } else { "" };
    show(globals, &removed, || format!("Removed {copy}volume {name} of {host}{note}\n"));
    Ok(())
}

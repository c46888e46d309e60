//! `jaco cp`: copies files into and out of a container, with the paths of `docker cp`.

mod archive;
mod download;
mod pack;
#[cfg(test)]
mod tests;
mod transfer;
mod unpack;
mod upload;

use super::at::{At, check_target, flag_of_past};
use crate::connect::client::Client;
use crate::{Failure, Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::SessionQuery;

/// The local path that stands for a tar archive on standard input or output.
const STREAM: &str = "-";

/// copy files into or out of a container
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "cp")]
pub(crate) struct Cp {
    /// keep the user and group ids of the files
    #[argh(switch, short = 'a')]
    archive: bool,
    /// if SRC is a symbolic link, copy what it points to
    #[argh(switch, short = 'L')]
    follow_link: bool,
    /// use the replica with this number, counted from 0
    #[argh(option, arg_name = "N")]
    index: Option<u32>,
    /// copy into every replica
    #[argh(switch)]
    all: bool,
    /// read from the retired or diverged copy with this number, as `jaco volume ls` shows it
    #[argh(option, arg_name = "N")]
    copy: Option<u32>,
    /// read from the backup with this id, or from the last one before a time such as
    /// 2026-01-31T12:00 or an age such as 3h
    #[argh(option, arg_name = "TIME_OR_ID")]
    at: Option<String>,
    /// with --at, read this backup target, or @local, instead of the service's own
    #[argh(option, arg_name = "TARGET")]
    target: Option<String>,
    /// with --copy, the node of the copy, if several nodes have that number; with --at, the node that
    /// fetches the files
    #[argh(option, arg_name = "NODE")]
    node: Option<String>,
    /// what to copy: SERVICE:PATH, a local path, or - for a tar archive; DIR/. means the contents
    /// of DIR
    #[argh(positional, arg_name = "SRC")]
    source: String,
    /// where to copy it: SERVICE:PATH, a local path, or - for a tar archive
    #[argh(positional, arg_name = "DST")]
    destination: String,
}

pub(crate) fn run(globals: &Globals, verb: &Cp) -> Outcome {
    let (target, path, is_upload) = match (remote(&verb.source), remote(&verb.destination)) {
        (None, Some((target, path))) => (target, path, true),
        (Some((target, path)), None) => (target, path, false),
        _ => {
            return Err(Failure::usage(
                "exactly one of SRC and DST must be TARGET:PATH, such as web:/etc/app.conf; \
                 start a local path that has a colon with ./",
            ));
        }
    };
    if [target, path, &verb.source, &verb.destination].contains(&"") {
        return Err(Failure::usage("a target or path is empty; write TARGET:PATH"));
    }
    if verb.all && (!is_upload || verb.source == STREAM || verb.index.is_some()) {
        return Err(Failure::usage("--all needs a local file or directory as SRC, and no --index"));
    }
    let flag_of_past = flag_of_past(verb.copy, verb.at.as_deref())?;
    check_target(verb.target.as_deref(), verb.at.as_deref())?;
    if let Some(flag) = flag_of_past
        && is_upload
    {
        return Err(Failure::usage(format!("{flag} only reads; SRC must be SERVICE:PATH")));
    }
    if flag_of_past.is_none() && verb.node.is_some() {
        return Err(Failure::usage("--node needs --copy or --at"));
    }
    let client = Client::new(globals)?;
    let at = At::resolve(&client, verb.at.as_deref())?;
    let target = project::target(globals, &client, Some(target))?;
    let query = SessionQuery {
        target,
        index: verb.index,
        copy: verb.copy,
        backup: at.id,
        at: at.time,
        backup_target: verb.target.clone(),
        cluster_time: at.is_cluster_time,
        node: verb.node.clone(),
        ready: false,
    };
    let run = if is_upload { upload::run } else { download::run };
    run(globals, &client, verb, query, path)
}

/// Splits `TARGET:PATH`. As for Docker, a path that starts with `/` or `.` is local.
fn remote(argument: &str) -> Option<(&str, &str)> {
    if argument.starts_with(['/', '.']) {
        return None;
    }
    argument.split_once(':')
}

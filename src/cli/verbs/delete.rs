//! `jaco delete`: removes deployments.

use crate::client::Client;
use crate::output::{eprint_line, show};
use crate::progress::{parse_timeout, reach, wait_for};
use crate::prompt::{has_terminal, require_yes};
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::{DeleteDeployment, DeleteQuery};
use jaco_model::view::{VolumeView, WaitFor};

/// remove deployments; their volumes are kept unless --volumes is given
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "delete")]
pub(crate) struct Delete {
    /// deployments to remove
    #[argh(positional, arg_name = "DEPLOYMENT")]
    deployments: Vec<String>,
    /// remove their volumes and data as well, except adopted volumes
    #[argh(switch)]
    volumes: bool,
    /// return once the change is committed, without waiting
    #[argh(switch, short = 'd')]
    detach: bool,
    /// time to wait; 0 waits forever (default: 5m)
    #[argh(option, default = "String::from(\"5m\")")]
    timeout: String,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: &Delete) -> Outcome {
    if verb.deployments.is_empty() {
        return Err(Failure::usage("delete needs at least one deployment"));
    }
    let limit = parse_timeout(&verb.timeout)?;
    confirm(globals, verb)?;
    for name in &verb.deployments {
        let query = DeleteQuery { volumes: verb.volumes };
        let mut response = client.call(DeleteDeployment { name: name.clone(), query })?;
        if !verb.detach {
            reach(globals, client, &wait_for(name, WaitFor::Deleted, None, limit))?;
        }
        response.deleted = !verb.detach;
        let done = if verb.detach { "Deleting" } else { "Deleted" };
        show(globals, &response, || {
            let kept = response.volumes_kept.iter().map(|VolumeView { name, host, .. }| {
                format!(
                    "Kept adopted volume {name} on {host}; `docker volume rm` there deletes it\n"
                )
            });
            format!("{done} deployment: {name}\n") + &kept.collect::<String>()
        });
    }
    Ok(())
}

fn confirm(globals: &Globals, verb: &Delete) -> Result<(), Failure> {
    if globals.yes {
        return Ok(());
    }
    let names = verb.deployments.join(", ");
    if !has_terminal() {
        // Without a terminal, only deleting data requires explicit consent.
        return match verb.volumes {
            true => Err(Failure::usage("delete --volumes needs --yes without a terminal")),
            false => Ok(()),
        };
    }
    let what = if verb.volumes { " and the data in its volumes" } else { "" };
    require_yes(&format!("Delete {names}{what}?"))
        .inspect_err(|_| eprint_line("Nothing was deleted."))
}

//! `jaco follow approve`: lets one commit or image go on, and waits like `apply`.

use super::wait::{Waits, current_revision};
use crate::connect::client::Client;
use crate::output::{notice, show};
use crate::wait::progress::parse_timeout;
use crate::{Failure, Format, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::ApproveRequest;
use jaco_endpoints::{ApproveFollow, ListFollows};
use jaco_model::entity::DataChoice;

/// deploy a commit or image that a follow has stopped at
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "approve")]
pub(super) struct Approve {
    /// the name of the deployment
    #[argh(positional, arg_name = "DEPLOYMENT")]
    deployment: String,
    /// the commit or the image's digest, as `jaco follow ls` shows it
    #[argh(positional, arg_name = "ID")]
    id: String,
    /// keep using the volumes that Docker Compose or an earlier cluster left on the nodes
    #[argh(switch)]
    adopt_volumes: bool,
    /// start with empty volumes, even if a node or a backup target has data for them
    #[argh(switch)]
    new_volumes: bool,
    /// replace mounted project files even if a container has changed them
    #[argh(switch)]
    discard_writes: bool,
    /// fill the volumes that have no data in this cluster from their backups in this backup
    /// target
    #[argh(option, arg_name = "TARGET")]
    restore_from: Option<String>,
    /// convert the data of a PostgreSQL whose image has a later major version; it stops
    /// meanwhile
    #[argh(switch)]
    upgrade_data: bool,
    /// return as soon as the cluster has accepted the command
    #[argh(switch, short = 'd')]
    detach: bool,
    /// stop waiting after this time; 0 waits forever (default: 10m)
    #[argh(option, arg_name = "DURATION", default = "String::from(\"10m\")")]
    timeout: String,
}

pub(super) fn run(globals: &Globals, client: &Client, verb: &Approve) -> Outcome {
    let Approve { deployment: name, id, .. } = verb;
    let body = ApproveRequest { id: id.clone(), choice: choice(verb)? };
    let waits = Waits::new(globals, client, parse_timeout(&verb.timeout)?);
    let revision_before = current_revision(client, name)?;
    let call = ApproveFollow { name: name.clone(), body };
    let mut approved = client.call(call)?;
    approved.retain(|follow| follow.has_head(id));
    if globals.output == Format::Table {
        notice(globals, &format!("Approved {id} for {name}"));
    }

    let mut outcome = Ok(());
    if !verb.detach {
        let mut follows = waits.check(name)?;
        follows.retain(|follow| approved.iter().any(|own| own.source == follow.source));
        if globals.output == Format::Table && !follows.iter().any(|follow| follow.has_head(id)) {
            notice(
                globals,
                "A newer version has come meanwhile, and the follow goes on with that.",
            );
        }
        outcome = waits.update(name, &follows, revision_before);
    }
    if globals.output != Format::Table {
        let mut follows = client.call(ListFollows {})?;
        follows.retain(|follow| follow.deployment == *name);
        show(globals, &follows, String::new);
    }
    outcome
}

fn choice(verb: &Approve) -> Result<Option<DataChoice>, Failure> {
    let mut choices = Vec::from_iter(verb.restore_from.clone().map(DataChoice::RestoreFrom));
    for (is_given, choice) in [
        (verb.adopt_volumes, DataChoice::AdoptVolumes),
        (verb.new_volumes, DataChoice::NewVolumes),
        (verb.discard_writes, DataChoice::DiscardWrites),
        (verb.upgrade_data, DataChoice::UpgradeData),
    ] {
        if is_given {
            choices.push(choice);
        }
    }
    if choices.len() > 1 {
        return Err(Failure::usage("pass one flag about data; `jaco follow ls` shows which"));
    }
    Ok(choices.pop())
}

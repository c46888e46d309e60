//! `jaco get`: lists and shows stored resources.

mod cert;
pub(crate) mod deployment;
pub(crate) mod replica;
mod route;

use super::ps::{row_name, state_cell};
use crate::connect::client::Client;
use crate::output::standbys;
use crate::output::{Table, data_age, key_values, short_image, short_time, show, state};
use crate::{Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{CopyRole, VolumeView};
use jaco_endpoints::{ListDeployments, ListNetworks, ListReplicas, ListVolumes, ReplicasQuery};

/// list deployments, replicas, routes, certificates and more
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "get")]
pub(crate) struct Get {
    #[argh(subcommand)]
    kind: Kind,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum Kind {
    Deployments(Deployments),
    Deployment(deployment::Deployment),
    Replicas(Replicas),
    Replica(replica::Replica),
    Jobs(Jobs),
    Volumes(Volumes),
    Networks(Networks),
    Routes(route::Routes),
    Route(route::Route),
    Certs(cert::Certs),
    Cert(cert::Cert),
}

/// list the deployments
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "deployments")]
struct Deployments {}

/// list the replicas, with filters
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "replicas")]
struct Replicas {
    /// show only the replicas of this deployment
    #[argh(option, arg_name = "NAME")]
    deployment: Option<String>,
    /// show only the replicas of this service
    #[argh(option, arg_name = "NAME")]
    service: Option<String>,
    /// show only the replicas on this node
    #[argh(option, arg_name = "NODE")]
    node: Option<String>,
    /// show only the replicas in this state
    #[argh(option, arg_name = "STATE")]
    state: Option<String>,
    /// also show stopped replicas
    #[argh(switch, short = 'a')]
    all: bool,
}

/// list the runs of jobs and one-off commands
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "jobs")]
struct Jobs {
    /// a deployment, a service, or SERVICE/NAME for one of a service's schedules (default:
    /// everything)
    #[argh(positional, arg_name = "TARGET")]
    target: Option<String>,
}

/// list the volumes
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "volumes")]
struct Volumes {}

/// list the networks that are in use on each node
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "networks")]
struct Networks {}

pub(crate) fn run(globals: &Globals, client: &Client, verb: Get) -> Outcome {
    match verb.kind {
        Kind::Deployments(Deployments {}) => deployments(globals, client),
        Kind::Deployment(verb) => deployment::run(globals, client, &verb),
        Kind::Replicas(verb) => replicas(globals, client, verb),
        Kind::Replica(verb) => replica::show_one(globals, client, &verb.id),
        Kind::Jobs(Jobs { target }) => {
            crate::verbs::jobs::job::list(globals, client, target.as_deref())
        }
        Kind::Volumes(Volumes {}) => volumes(globals, client),
        Kind::Networks(Networks {}) => networks(globals, client),
        Kind::Routes(verb) => route::list(globals, client, verb),
        Kind::Route(verb) => route::show_one(globals, client, &verb),
        Kind::Certs(cert::Certs {}) => cert::list(globals, client),
        Kind::Cert(verb) => cert::show_one(globals, client, &verb),
    }
}

fn deployments(globals: &Globals, client: &Client) -> Outcome {
    let rows = client.call(ListDeployments {})?;
    let table = Table::of(&rows)
        .column("DEPLOYMENT", |deployment| &deployment.name)
        .column("REVISION", |deployment| deployment.applied_revision)
        .optional("PREVIOUS", |deployment| deployment.previous_revision)
        .column("STATUS", |deployment| state(globals, &deployment.status))
        .column("SERVICES", |deployment| deployment.services.join(", "));
    show(globals, &rows, || table.fit(globals.width()));
    Ok(())
}

fn replicas(globals: &Globals, client: &Client, verb: Replicas) -> Outcome {
    let Replicas { deployment, service, node, state: wanted, all } = verb;
    let query = ReplicasQuery { target: None, deployment, service, node, state: wanted, all };
    let rows = client.call(ListReplicas { query })?;
    let table = Table::of(&rows)
        .column("REPLICA_ID", row_name(globals, &rows, all))
        .column("DEPLOYMENT", |replica| &replica.deployment)
        .column("SERVICE", |replica| &replica.service)
        .column("STATE", |replica| state_cell(globals, replica))
        .column("HOST", |replica| &replica.host)
        .column("RESTARTS", |replica| replica.restart_count)
        .column("IMAGE", |replica| short_image(globals, &replica.image))
        .spare(&["DEPLOYMENT", "SERVICE"]);
    show(globals, &rows, || table.fit(globals.width()));
    Ok(())
}

pub(crate) fn volumes(globals: &Globals, client: &Client) -> Outcome {
    let rows = client.call(ListVolumes {})?;
    let has_standby = rows.iter().any(|volume| volume.age_ms.is_some());
    let spare: &[&str] = if has_standby {
        &["DRIVER", "DEPLOYMENT", "IN_USE", "LAST_BACKUP"]
    } else {
        &["DRIVER", "DEPLOYMENT", "IN_USE", "DATA_AS_OF"]
    };
    let table = Table::of(&rows)
        .column("VOLUME", |volume| &volume.name)
        .column("DEPLOYMENT", |volume| &volume.deployment)
        .column("NODE", |volume| &volume.host)
        .column("DRIVER", |volume| &volume.driver)
        .column("IN_USE", |volume| volume.in_use_by.join(", "))
        .column("COPY", |volume| volume.copy)
        .column("ROLE", |volume| &volume.role)
        .optional("DATA_AS_OF", |volume| match volume.age_ms {
            // The standby's node has measured the age, so this machine's clock does not matter.
            Some(age) if globals.width().is_some() => Some(standbys::ago(age)),
            // The time of its retirement would make it look newer than the primary.
            None if volume.replaced_in_sync => None,
            // An earlier time would make it look like a copy from before a damage.
            None if let Some(until) = &volume.data_until => {
                let bound = if globals.width().is_some() { "up to " } else { "" };
                Some(format!("{bound}{}", short_time(globals, until)))
            }
            // A daemon of 0.9.0 sends only the lower bound.
            None if volume.former_standby && globals.width().is_some() => {
                Some(format!("{} or later", data_age(globals, volume.data_as_of.as_ref()?)))
            }
            Some(_) | None => Some(data_age(globals, volume.data_as_of.as_ref()?)),
        })
        .optional("LAST_BACKUP", |volume| Some(data_age(globals, volume.last_backup.as_ref()?)))
        .optional("NOTE", |volume| volume_note(globals, volume))
        .spare(spare)
        .whole("VOLUME");
    show(globals, &rows, || table.fit(globals.width()));
    Ok(())
}

fn volume_note(globals: &Globals, volume: &VolumeView) -> Option<String> {
    if let Some((source, time)) = volume.restore_from.as_ref().zip(volume.expires_at.as_ref()) {
        return Some(format!("{source}, expires {}", short_time(globals, time)));
    }
    if let Some(time) = &volume.expires_at {
        return Some(format!("anonymous, expires {}", short_time(globals, time)));
    }
    if volume.lost {
        return Some("node removed".to_owned());
    }
    if volume.left_by.is_some() {
        return Some("anonymous".to_owned());
    }
    if let Some(node) = &volume.moving_to {
        return Some(format!("moving to {node}"));
    }
    if let Some(node) = &volume.moving_from {
        return Some(format!("moving from {node}"));
    }
    if volume.adopted {
        return Some("adopted".to_owned());
    }
    if let Some(files) = &volume.unsaved {
        return Some(format!("kept for {files} files"));
    }
    if volume.replaced_in_sync {
        return Some("replaced, no commit lost".to_owned());
    }
    if volume.data_until.is_some() {
        let earliest = data_age(globals, volume.data_as_of.as_ref()?);
        return Some(format!("former standby, {earliest} or later"));
    }
    if volume.former_standby {
        return Some("former standby, may be newer".to_owned());
    }
    if volume.role != CopyRole::Primary {
        return None;
    }
    Some(format!("in Docker: {}", volume.location.as_ref()?))
}

fn networks(globals: &Globals, client: &Client) -> Outcome {
    let rows = client.call(ListNetworks {})?;
    let table = Table::of(&rows)
        .column("NETWORK", |network| &network.name)
        .column("DEPLOYMENT", |network| &network.deployment)
        .column("NODE", |network| &network.host)
        .optional("SUBNET", |network| network.subnet.as_ref())
        .column("USED", |network| network.used);
    show(globals, &rows, || table.fit(globals.width()));
    Ok(())
}

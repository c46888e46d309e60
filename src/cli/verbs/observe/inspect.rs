//! `jaco inspect`: shows a deployment, service, replica or node, whichever has the name.

use super::get::{deployment, replica};
use crate::connect::client::Client;
use crate::output::show;
use crate::verbs::cluster::node;
use crate::{Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::{GetReplica, ListReplicas, ReplicasQuery};

/// show details of a deployment, service, replica or node
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "inspect")]
pub(crate) struct Inspect {
    /// a deployment, service, replica or node (default: this directory's project)
    #[argh(positional, arg_name = "TARGET")]
    target: Option<String>,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: &Inspect) -> Outcome {
    let target = project::target(globals, client, verb.target.as_deref())?;
    let query = ReplicasQuery { target: Some(target.clone()), ..ReplicasQuery::default() };
    let mut rows = match client.call(ListReplicas { query }) {
        Err(failure) if project::is_unknown(&failure) => {
            let name = verb.target.as_deref().unwrap_or_default();
            return node::inspect::show_one(globals, client, name).map_err(|_| failure);
        }
        rows => rows?,
    };
    if !target.contains('/') {
        return if rows.iter().all(|row| row.deployment == target) {
            deployment::show_current(globals, client, &target)
        } else {
            replica::show_one(globals, client, &target)
        };
    }
    rows.dedup_by(|a, b| a.id == b.id);
    let replicas = rows.into_iter().map(|row| client.call(GetReplica { id: row.id }));
    let replicas = replicas.collect::<Result<Vec<_>, _>>()?;
    show(globals, &replicas, || {
        replicas.iter().map(|view| replica::text(globals, view)).collect::<Vec<_>>().join("\n")
    });
    Ok(())
}

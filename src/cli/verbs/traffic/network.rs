//! `jaco network`: the networks of the cluster, which deployments join with `external: true`.

use crate::connect::client::Client;
use crate::output::prompt::confirm_removal;
use crate::output::{Table, show};
use crate::verbs::deploy::secrets_configs::labels;
use crate::{Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::{CreateClusterNetwork, ListClusterNetworks, RemoveClusterNetwork};
use jaco_model::entity::ClusterNetwork;

/// manage networks that several deployments share
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "network")]
pub(crate) struct Network {
    #[argh(subcommand)]
    verb: Verb,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum Verb {
    Create(Create),
    Ls(Ls),
    Rm(Rm),
}

/// create a shared network
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "create")]
struct Create {
    /// the name by which compose files refer to it
    #[argh(positional, arg_name = "NAME")]
    name: String,
    /// block traffic that leaves the network
    #[argh(switch)]
    internal: bool,
    /// add this label; may be repeated
    #[argh(option, arg_name = "KEY=VALUE")]
    label: Vec<String>,
}

/// list the shared networks and the deployments in them
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "ls")]
struct Ls {}

/// remove a shared network that no deployment uses
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rm")]
struct Rm {
    /// the name of the network
    #[argh(positional, arg_name = "NAME")]
    name: String,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: &Network) -> Outcome {
    match &verb.verb {
        Verb::Create(Create { name, internal, label }) => {
            let body =
                ClusterNetwork { name: name.clone(), internal: *internal, labels: labels(label) };
            let created = client.call(CreateClusterNetwork { body })?;
            show(globals, &created, || format!("Created network {name}\n"));
        }
        Verb::Ls(Ls {}) => {
            let rows = client.call(ListClusterNetworks {})?;
            let table = Table::of(&rows)
                .column("NAME", |network| &network.name)
                .column("DEPLOYMENTS", |network| network.deployments.join(","))
                .column("BLOCKS", |network| network.blocks.join(","));
            show(globals, &rows, || table.fit(globals.width()));
        }
        Verb::Rm(Rm { name }) => {
            confirm_removal(globals, "network rm", &format!("network {name}"))?;
            let removed = client.call(RemoveClusterNetwork { name: name.clone() })?;
            show(globals, &removed, || format!("Removed network {name}\n"));
        }
    }
    Ok(())
}

//! `jaco node add`: flags and output. The work is done by `crate::provision`.

use crate::connect::client::Client;
use crate::output::show;
use crate::provision::{self, Options};
use crate::{Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::ListNodes;
use std::net::IpAddr;
use std::path::PathBuf;

/// add a server to the cluster over SSH
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "add")]
pub(crate) struct Add {
    /// the server, as user@host or ssh://[user@]host[:port]
    #[argh(positional, arg_name = "HOST")]
    host: String,
    /// install Docker Engine if the host has none, without asking
    #[argh(switch)]
    install_docker: bool,
    /// install this Linux build of jaco, or this signed .tar.gz file of a release
    #[argh(option, arg_name = "FILE")]
    file: Option<PathBuf>,
    /// take the release of this jaco from this mirror or directory
    #[argh(option, arg_name = "URL")]
    release_url: Option<String>,
    /// the address at which other nodes reach the host; needed if it has several private addresses
    /// or none
    #[argh(option, arg_name = "IP")]
    address: Option<IpAddr>,
    /// write this setting into the host's jacod.yaml; may be repeated
    #[argh(option, arg_name = "KEY=VALUE")]
    set: Vec<String>,
    /// stop waiting for the final checks after this time; 0 waits forever (default: 2m)
    #[argh(option, arg_name = "DURATION")]
    timeout: Option<String>,
    /// do not make the daemon start at boot
    #[argh(switch)]
    no_systemd_enable: bool,
}

pub(super) fn run(globals: &Globals, client: &Client, verb: Add) -> Outcome {
    let options = Options {
        host: verb.host,
        file: verb.file,
        release_url: verb.release_url,
        address: verb.address,
        set: verb.set,
        timeout: verb.timeout,
        no_systemd_enable: verb.no_systemd_enable,
        install_docker: verb.install_docker,
    };
    let (summary, outcome) = provision::add_node(globals, client, &options)?;
    show(globals, &summary, || {
        let next = if outcome.is_ok() { next_step(client) } else { "" };
        summary.text(globals) + next
    });
    outcome
}

fn next_step(client: &Client) -> &'static str {
    let has_two_nodes = client.call_once(ListNodes {}).is_ok_and(|view| view.nodes.len() == 2);
    if has_two_nodes {
        return "Next, add a third node, so that the cluster survives the loss of any one.\n";
    }
    "Next, run `jaco node list` to see the nodes, or `jaco apply` to deploy a project.\n"
}

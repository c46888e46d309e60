//! `jaco cluster`: initialisation, status, settings, upgrades, reboots and recovery.
//!
//! Beside its subcommands, this folder has `jaco node` and `jaco backup`.

pub(crate) mod backup;
mod init;
mod init_over_ssh;
pub(crate) mod node;
mod reboot;
mod recover;
pub(crate) mod recovery_key;
mod rekey;
mod reset_keys;
mod settings;
mod upgrade;

pub(crate) use init::Initialized;
#[cfg(test)]
pub(crate) use init::TlsAccess;

use crate::cluster_view::way_back;
use crate::connect::client::Client;
use crate::output::{show, upper};
use crate::time::now;
use crate::wait::entry;
use crate::{Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{ClusterView, NodeView, Suffrage};
use jaco_endpoints::{GetCluster, RaiseLevel, ResumeCluster};
use settings::{Get, Set};
use std::net::IpAddr;
use std::path::PathBuf;

/// create, configure and upgrade the cluster
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "cluster")]
pub(crate) struct Cluster {
    #[argh(subcommand)]
    verb: Verb,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum Verb {
    Init(Init),
    Status(Status),
    Get(Get),
    Set(Set),
    Upgrade(upgrade::Upgrade),
    Reboot(reboot::Reboot),
    Feature(Feature),
    RecoveryKey(recovery_key::RecoveryKey),
    Recover(recover::Recover),
    Resume(Resume),
    Rekey(rekey::Rekey),
    ResetKeys(reset_keys::ResetKeys),
}

/// start a cluster that was restored with --paused
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "resume")]
struct Resume {}

/// turn on new features after an upgrade
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "feature")]
struct Feature {
    #[argh(subcommand)]
    verb: FeatureVerb,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum FeatureVerb {
    Raise(Raise),
}

/// turn on the features that all nodes support
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "raise")]
struct Raise {}

/// create a cluster, on this host or over SSH
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "init")]
struct Init {
    /// the server to set up over SSH, as user@host or ssh://[user@]host[:port]; leave it out to use
    /// this host
    #[argh(positional, arg_name = "HOST")]
    host: Option<String>,
    /// the name of the cluster (default: this node's name)
    #[argh(option, arg_name = "NAME")]
    name: Option<String>,
    /// do not create the admin token `bootstrap`
    #[argh(switch)]
    no_token: bool,
    /// do not make the daemon start at boot
    #[argh(switch)]
    no_systemd_enable: bool,
    /// over SSH, install Docker Engine if the host has none, without asking
    #[argh(switch)]
    install_docker: bool,
    /// over SSH, install this Linux build of jaco, or this signed .tar.gz file of a release
    #[argh(option, arg_name = "FILE")]
    file: Option<PathBuf>,
    /// over SSH, take the release of this jaco from this mirror or directory
    #[argh(option, arg_name = "URL")]
    release_url: Option<String>,
    /// over SSH, the address at which other nodes reach the host; needed if it has several private
    /// addresses or none
    #[argh(option, arg_name = "IP")]
    address: Option<IpAddr>,
    /// over SSH, write this setting into the host's jacod.yaml; may be repeated
    #[argh(option, arg_name = "KEY=VALUE")]
    set: Vec<String>,
    /// over SSH, stop waiting for the final checks after this time; 0 waits forever (default: 2m)
    #[argh(option, arg_name = "DURATION")]
    timeout: Option<String>,
}

/// show the nodes, the leader and the health of the cluster
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "status")]
struct Status {}

pub(crate) fn run(globals: &Globals, client: &Client, verb: Cluster) -> Outcome {
    match verb.verb {
        Verb::Init(init) if init.is_over_ssh() => init_over_ssh::run(globals, init),
        Verb::Init(init) => init::run(globals, client, init),
        Verb::Status(Status {}) => status(globals, client),
        Verb::Get(get) => settings::get(globals, client, get),
        Verb::Set(set) => settings::set(globals, client, set),
        Verb::Feature(Feature { verb: FeatureVerb::Raise(Raise {}) }) => raise(globals, client),
        Verb::Upgrade(verb) => upgrade::run(globals, client, verb),
        Verb::Reboot(verb) => reboot::run(globals, client, verb),
        Verb::RecoveryKey(verb) => recovery_key::run(globals, client, verb),
        Verb::Recover(verb) => recover::run(globals, client, verb),
        Verb::Resume(Resume {}) => resume(globals, client),
        Verb::Rekey(verb) => rekey::run(globals, client, verb),
        Verb::ResetKeys(verb) => reset_keys::run(globals, client, &verb),
    }
}

fn status(globals: &Globals, client: &Client) -> Outcome {
    let view = client.call(GetCluster {})?;
    show(globals, &view, || text(&view));
    Ok(())
}

fn raise(globals: &Globals, client: &Client) -> Outcome {
    let raised = client.call(RaiseLevel {})?;
    show(globals, &raised, || format!("Feature level: {}\n", raised.level));
    Ok(())
}

fn resume(globals: &Globals, client: &Client) -> Outcome {
    let view = client.call(ResumeCluster {})?;
    let text = if view.was_paused { "Resumed.\n" } else { "The cluster was not paused.\n" };
    show(globals, &view, || text.to_owned());
    Ok(())
}

fn text(view: &ClusterView) -> String {
    if !view.initialized {
        return "Status:    uninitialized\nStart a cluster here with: jaco cluster init\n\
                Or join one with:          jaco node join --peer HOST:7000\n\
                Or restore a backup with:  jaco restore --input FILE\n"
            .to_owned();
    }
    let pool = match (&view.pool, view.block_prefix) {
        (Some(pool), Some(prefix)) => {
            let given = view.pool_use.map(|percent| format!(", {percent} % allocated"));
            format!("Addresses:  {pool} in blocks of /{prefix}{}\n", given.unwrap_or_default())
        }
        _ => String::new(),
    };
    let upgrade =
        way_back(view).map(|advice| format!("Upgrade:    {advice}\n")).unwrap_or_default();
    let backup =
        view.last_backup.as_ref().map(|at| format!("Backup:     {at}\n")).unwrap_or_default();
    let entry = view.entry.as_ref().map(|view| entry::summary(view, now()));
    let caveat = if view.warnings.is_empty() { "" } else { "last known: " };
    let entry = entry.map(|summary| format!("Entry:      {caveat}{summary}\n")).unwrap_or_default();
    let is_below_floor =
        view.features.as_ref().is_some_and(|features| features.level < jaco_model::level::FLOOR);
    // A daemon of the last release serves below the floor, and has no such warning.
    let wait = if is_below_floor { view.warnings.first() } else { None };
    let status = match (&view.leader, view.paused) {
        (None, _) => "no leader",
        _ if wait.is_some() => "waits for its upgrade",
        (Some(_), true) => "paused until jaco cluster resume",
        (Some(_), false) => "ready",
    };
    let mut text = format!(
        "Status:     {}\nLeader:     {}\nRaft index: {}\nEpoch:      {}\n{pool}{entry}{upgrade}{backup}Nodes ({}):\n",
        status,
        view.leader.as_deref().unwrap_or("-"),
        view.raft_index,
        view.epoch.unwrap_or_default(),
        view.nodes.len(),
    );
    for node in &view.nodes {
        text.push_str(&format!("- {}\n", line(node)));
    }
    for defect in view.nodes.iter().filter_map(|node| node.defects.first()) {
        text.push_str(&format!("Error: {} ({})\n", defect.message, defect.hint));
    }
    for fault in wait.into_iter().chain(&view.key_error) {
        let hint = fault.detail("hint").unwrap_or_default();
        text.push_str(&format!("Error: {} ({hint})\n", fault.message));
    }
    text.push_str(&super::observe::status::stale_text(view.rekey_warning.as_slice()));
    text.extend(view.entry.iter().map(entry::remarks));
    let voters: Vec<_> =
        view.nodes.iter().filter(|node| node.suffrage == Suffrage::Voter).collect();
    // A two-node cluster has a single voter, so it cannot survive the loss of that node.
    if let ([voter], 2) = (&voters[..], view.nodes.len()) {
        text.push_str(&format!(
            "Nothing is rescheduled if {} is lost: failover needs a third node.\n",
            voter.host
        ));
    }
    text
}

/// Formats a node, such as `node-1 @ 10.0.0.5:7001 [READY, VOTER]`.
fn line(node: &NodeView) -> String {
    let address =
        if node.address.is_empty() { String::new() } else { format!(" @ {}", node.address) };
    let mut words = vec![upper(&node.status), upper(&node.suffrage)];
    if !node.schedulable {
        words.push("CORDONED".to_owned());
    }
    words.extend(node.conditions.iter().map(upper));
    format!("{}{address} [{}]", node.hostname, words.join(", "))
}

//! `jaco node issue-join-token`, `join` and `rejoin`.

use crate::cluster_view::own_node;
use crate::connect::client::{Client, is_out_of_cluster};
use crate::connect::contexts::io_fault;
use crate::host;
use crate::output::{eprint_line, notice, show};
use crate::provision::OPEN_PORTS;
use crate::user_file::{self, find_token};
use crate::wait::progress::parse_timeout;
use crate::wait::{Pace, Waiter};
use crate::{Failure, Format, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{
    ClusterView, JoinRequest, JoinTokenRequest, JoinView, MeshPath, NodeState, NodeView, Suffrage,
};
use jaco_endpoints::{GetCluster, JoinCluster, RejoinCluster};
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_pki::JoinToken;
use jaco_text::Form;
use serde::Serialize;
use std::collections::BTreeSet;
use std::io::{BufRead, IsTerminal};
use std::path::Path;
use std::time::Duration;

/// create a token with which one host can join
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "issue-join-token")]
pub(crate) struct IssueJoinToken {
    /// the time for which the token is valid (default: 24h)
    #[argh(option, arg_name = "DURATION", default = "String::from(\"24h\")")]
    ttl: String,
    /// also print the cluster's CA certificate
    #[argh(switch)]
    show_ca: bool,
}

/// join this host to a cluster with a join token
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "join")]
pub(crate) struct Join {
    /// the address of a node of the cluster, such as a.example.com:7000
    #[argh(option, arg_name = "HOST:PORT")]
    peer: String,
    /// the join token; other users can see it, so prefer --token-file or JACO_JOIN_TOKEN
    #[argh(option, arg_name = "TOKEN")]
    token: Option<String>,
    /// the file with the join token, or - for standard input
    #[argh(option, arg_name = "FILE")]
    token_file: Option<String>,
    /// stop waiting for the node to be ready after this time; 0 waits forever (default: 2m)
    #[argh(option, arg_name = "DURATION", default = "String::from(\"2m\")")]
    timeout: String,
    /// do not make the daemon start at boot
    #[argh(switch)]
    no_systemd_enable: bool,
    /// join the restored copy of this node's cluster, even if the old cluster still has a leader
    #[argh(switch)]
    force: bool,
}

/// fetch the cluster's state again after this node lost it
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rejoin")]
pub(crate) struct Rejoin {
    /// stop waiting for the node to be ready after this time; 0 waits forever (default: 2m)
    #[argh(option, arg_name = "DURATION", default = "String::from(\"2m\")")]
    timeout: String,
}

/// Runs `issue-join-token`.
pub(super) fn issue(globals: &Globals, verb: &IssueJoinToken) -> Outcome {
    let ttl = jaco_manifest::parse_duration(&verb.ttl).ok_or_else(|| {
        Failure::usage(format!("--ttl: {} is not a duration such as 1h or 7d", verb.ttl))
    })?;
    let client = Client::new(globals)?;
    let body = JoinTokenRequest { ttl_ms: Some(ttl.0) };
    let view = client.call(jaco_endpoints::IssueJoinToken { body })?;
    show(globals, &view, || {
        let mut text = format!("Run on the new node:\n  {}\n", view.command);
        for other in &view.alternatives {
            text.push_str(&format!("  or with --peer={other}\n"));
        }
        text.push_str(&format!("Valid for one node until {}.\n", view.expires_at));
        if verb.show_ca {
            text.push_str(&view.ca_pem);
        }
        text
    });
    if !client.is_remote() {
        host::current().warn_about_firewall(globals);
    }
    Ok(())
}

/// Runs `join`.
pub(super) fn join(globals: &Globals, verb: Join) -> Outcome {
    let limit = parse_timeout(&verb.timeout)?;
    let token = token(&verb)?;
    let client = Client::new(&globals.with_min_timeout(JOIN_TIMEOUT))?;
    host::current().warn_about_firewall(globals);
    let view = client
        .call(JoinCluster { body: JoinRequest { peer: verb.peer, token, force: verb.force } })?;
    // Enable the unit first: the node is already a member, even if the wait is interrupted.
    if !verb.no_systemd_enable {
        host::current().enable(globals);
    }
    finish(globals, view, limit)
}

/// A join may have to wait for an election, and a rejoin tries each member to find the leader.
const JOIN_TIMEOUT: Duration = Duration::from_mins(1);

/// Runs `rejoin`.
pub(super) fn rejoin(globals: &Globals, verb: &Rejoin) -> Outcome {
    let limit = parse_timeout(&verb.timeout)?;
    let client = Client::new(&globals.with_min_timeout(JOIN_TIMEOUT))?;
    let view = client.call(RejoinCluster {})?;
    finish(globals, view, limit)
}

/// Waits until the node is ready and prints the result.
pub(crate) fn finish(globals: &Globals, view: JoinView, limit: Millis) -> Result<(), Failure> {
    let client = Client::new(globals)?;
    if globals.output == Format::Table {
        notice(globals, "Joined; waiting until this node is ready.");
    }
    let waiter = Waiter::new(PACE, limit);
    let ready = waiter.clone().until(&client, || {
        // Until the daemon has restarted, it shows this node in its old cluster.
        let is_current = |cluster: &ClusterView| {
            view.restarts_in.is_none()
                || (cluster.epoch == view.restarts_in && cluster.leader.is_some())
        };
        let cluster = cluster_once_served(&client)?.filter(is_current);
        let me = cluster.as_ref().and_then(|cluster| joined_node(cluster, &view.hostname));
        let me = me.filter(|me| me.status == NodeState::Ready).cloned();
        Ok(me.zip(cluster))
    })?;
    if let Some((me, cluster)) = ready {
        if globals.output == Format::Table
            && let Some(warning) = await_mesh(&client, &cluster, mesh_limit(&waiter))
        {
            notice(globals, &warning);
        }
        show_joined(globals, view.cluster_id, &me);
        return Ok(());
    }
    let message = "this node joined, but is not ready yet; see `jaco cluster status`";
    Err(Fault::new(ErrorCode::WaitTimeout, message).with("waiting_for", "ready").into())
}

/// Allows for two repetitions of a WireGuard handshake, which are 5 s apart.
const MESH_TIMEOUT: Millis = Millis(12_000);

/// A peer that is silent for longer may be off, which says nothing about the mesh.
const CONTACT_MAX_SECONDS: u64 = 5;

/// Returns the time for the mesh, within the deadline of the whole wait.
fn mesh_limit(waiter: &Waiter) -> Millis {
    match waiter.time_left() {
        Millis(0) => MESH_TIMEOUT,
        left => left.min(MESH_TIMEOUT),
    }
}

/// Waits until packets pass through the mesh, and returns a warning if they do not. An error ends
/// only this wait, because the node has joined.
fn await_mesh(client: &Client, cluster: &ClusterView, limit: Millis) -> Option<String> {
    let mut warning = mesh_warning(cluster)?;
    let passed = Waiter::new(PACE, limit).until(client, || {
        let cluster = client.call_once(GetCluster {})?;
        let Some(latest) = mesh_warning(&cluster) else { return Ok(Some(())) };
        warning = latest;
        Ok(None)
    });
    matches!(passed, Ok(None)).then_some(warning)
}

/// Names the peers that answer this node, but not through the mesh.
fn mesh_warning(cluster: &ClusterView) -> Option<String> {
    let cut_off = cluster.nodes.iter().filter(|peer| {
        let answers = peer.last_contact_seconds.is_some_and(|age| age <= CONTACT_MAX_SECONDS);
        answers && peer.wireguard.as_ref().is_some_and(|mesh| mesh.path != Some(MeshPath::Ok))
    });
    let names = Vec::from_iter(cut_off.map(|peer| peer.hostname.as_str())).join(", ");
    let ports: BTreeSet<u16> =
        cluster.nodes.iter().filter_map(|node| node.wireguard.as_ref()?.port).collect();
    if names.is_empty() || ports.is_empty() {
        return None;
    }
    let ports = Vec::from_iter(ports.iter().map(|port| format!("{port}/udp"))).join(", ");
    Some(format!(
        "warning: packets do not yet pass to and from {names} on {ports}, so containers here \
         cannot reach those there ({OPEN_PORTS})"
    ))
}

/// Returns `None` while the daemon still reports the condition that a join or a rescue ends.
pub(crate) fn cluster_once_served(client: &Client) -> Result<Option<ClusterView>, Failure> {
    match client.call_once(GetCluster {}) {
        Err(failure) if is_out_of_cluster(&failure) => Ok(None),
        // A daemon that restarts binds its socket before it gives it to the group.
        Err(failure) if failure.is(ErrorCode::PermissionDenied) => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// Returns the node that has joined. `name` is its hostname if no newer leader has told its name in
/// the cluster, which stays when the hostname changes.
fn joined_node<'a>(cluster: &'a ClusterView, name: &str) -> Option<&'a NodeView> {
    cluster.nodes.iter().find(|node| node.hostname == name).or_else(|| own_node(cluster, name))
}

/// Most joins take a few round trips.
const PACE: Pace = Pace::growing_ms(5, 100);

/// JSON output of `join` and `rejoin`. `hostname` and `status` are older names of `host` and
/// `state`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct Joined {
    host: String,
    hostname: String,
    cluster_id: String,
    suffrage: Suffrage,
    state: NodeState,
    status: NodeState,
}

fn show_joined(globals: &Globals, cluster_id: String, me: &NodeView) {
    let response = Joined {
        host: me.hostname.clone(),
        hostname: me.hostname.clone(),
        cluster_id,
        suffrage: me.suffrage.clone(),
        state: me.status.clone(),
        status: me.status.clone(),
    };
    show(globals, &response, || "Joined cluster.\n".to_owned());
}

/// Reads the token from `--token-file`, `--token`, the environment or a prompt, in that order.
fn token(verb: &Join) -> Result<String, Failure> {
    if let Some(path) = &verb.token_file {
        return from_file(path);
    }
    let given = verb.token.clone().or_else(|| std::env::var("JACO_JOIN_TOKEN").ok());
    if let Some(token) = given.filter(|token| !token.trim().is_empty()) {
        return Ok(find_token(&token)?);
    }
    if !std::io::stdin().is_terminal() {
        return Err(Failure::usage("join needs a token: --token-file, JACO_JOIN_TOKEN or --token"));
    }
    eprint_line("Join token (an empty line ends it):");
    read_wrapped(std::io::stdin().lock()).map_err(|error| Failure::internal(error.to_string()))
}

/// Reads until the token is complete or a line is empty, because a pasted token may be wrapped.
fn read_wrapped(input: impl BufRead) -> std::io::Result<String> {
    let mut token = String::new();
    for line in input.lines() {
        let line = line?;
        token.push_str(line.trim());
        if line.is_empty() || token.parse::<JoinToken>().is_ok() {
            break;
        }
    }
    Ok(token)
}

fn from_file(path: &str) -> Result<String, Failure> {
    let text = user_file::read(path, Form::Document)
        .map_err(|error| io_fault("read", Path::new(path), &error).with_path(path))?;
    Ok(find_token(&text).map_err(|fault| fault.with("source", path))?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::MeshNodeView;

    #[test]
    fn a_peer_that_answers_only_outside_the_mesh_is_named_with_the_port() {
        let node = |name: &str, last_contact_seconds, path| NodeView {
            hostname: name.to_owned(),
            last_contact_seconds,
            wireguard: Some(MeshNodeView { port: Some(9), path, ..MeshNodeView::default() }),
            ..NodeView::default()
        };
        let nodes = vec![
            node("own", None, None),
            node("fine", Some(0), Some(MeshPath::Ok)),
            node("off", Some(60), Some(MeshPath::Dead)),
        ];
        let mut cluster = ClusterView { nodes, ..ClusterView::default() };
        assert_eq!(mesh_warning(&cluster), None);
        cluster.nodes.push(node("cut", Some(0), Some(MeshPath::OneWay)));
        assert!(mesh_warning(&cluster).unwrap().contains("from cut on 9/udp"));
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_for_the_mesh_ends_with_the_timeout() {
        let waiters = [0, 5, 8, 120].map(|seconds| Waiter::new(PACE, Millis::secs(seconds)));
        tokio::time::advance(Duration::from_secs(5)).await;
        assert_eq!(waiters.map(|waiter| mesh_limit(&waiter).0), [12_000, 1, 3_000, 12_000]);
    }

    #[test]
    fn a_wrapped_token_is_read_whole() {
        assert_eq!(read_wrapped(&b"JACO1-AB\n  CD-EF\n\nmore\n"[..]).unwrap(), "JACO1-ABCD-EF");
    }

    #[test]
    fn a_node_is_found_after_its_hostname_has_changed() {
        let node = |name: &str, last_contact_seconds| NodeView {
            hostname: name.to_owned(),
            last_contact_seconds,
            ..NodeView::default()
        };
        let nodes = vec![node("other", Some(Default::default())), node("old", None)];
        let cluster = ClusterView { nodes, ..ClusterView::default() };
        assert_eq!(joined_node(&cluster, "new"), Some(&cluster.nodes[1]));
    }
}

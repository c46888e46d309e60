//! Makes a node of a host that is reached over SSH: `cluster init ssh://…` and `node add`.
//!
//! ```text
//! session   one login, in which commands run as root
//! system    what a shell can tell about the host, and the checks of that
//! supply    the choice of the binary for the host's processor
//! binary    its temporary copy on the host
//! docker    Docker Engine for a host that has none
//! host      the steps on the host: check, install, run jaco
//! verify    the final checks of the node and its connections
//! context   the cluster's context
//! members   the logins to all members, and their order
//! upgrade   `cluster upgrade`: the same steps, for each member in turn
//! reboot    `cluster reboot`: empties and reboots each member in turn
//! ```
//!
//! Nothing on the host changes until all checks have passed. Each step looks at the host and not at
//! a record of earlier runs, so a run completes an interrupted one.

mod binary;
mod context;
mod docker;
mod host;
mod members;
pub(crate) mod reboot;
mod session;
mod supply;
mod system;
pub(crate) mod upgrade;
pub(crate) mod verify;

pub use host::{HostReport, TRIAL_CHECKS};
pub(crate) use supply::Supply;

use crate::connect::client::Client;
use crate::connect::contexts::Contexts;
use crate::output::check::{self, Check};
use crate::verbs::Initialized;
use crate::{Failure, Globals, Outcome};
use host::Host;
use jaco_endpoints::view::{ClusterView, JoinTokenRequest, JoinTokenView};
use jaco_endpoints::{GetCluster, IssueJoinToken};
use jaco_model::{ErrorCode, Fault};
use serde::Serialize;
use serde::de::IgnoredAny;
use std::net::IpAddr;
use std::path::PathBuf;

/// The remedy for a closed port.
pub const OPEN_PORTS: &str =
    "allow the port between the nodes, in the firewalls of the hosts and of the provider";

/// Long enough for an installation on a slow host. A token that a failed run leaves expires soon.
const JOIN_TOKEN_TTL_MS: u64 = 15 * 60 * 1_000;

/// The flags that both commands have.
#[derive(Debug, Default)]
pub(crate) struct Options {
    pub(crate) host: String,
    pub(crate) file: Option<PathBuf>,
    pub(crate) release_url: Option<String>,
    pub(crate) address: Option<IpAddr>,
    pub(crate) set: Vec<String>,
    pub(crate) timeout: Option<String>,
    pub(crate) no_systemd_enable: bool,
    pub(crate) install_docker: bool,
}

/// The result of either command.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct Summary {
    pub(crate) cluster_id: String,
    /// The name of the cluster.
    pub(crate) name: String,
    pub(crate) node: String,
    /// False if the host was a member before.
    pub(crate) added: bool,
    /// The context that has the host; empty if it could not be saved.
    pub(crate) context: String,
    pub(crate) checks: Vec<Check>,
}

impl Summary {
    pub(crate) fn text(&self, globals: &Globals) -> String {
        let Summary { name, node, added, context, checks, .. } = self;
        let mut text = check::summary(globals, checks);
        let is = if *added { "is now" } else { "was already" };
        text += &format!("{node} {is} a member of cluster {name}.\n");
        if !context.is_empty() {
            text += &format!("It is saved in the context {context}.\n");
        }
        text
    }
}

/// Creates a cluster on the host, unless it has one. `flags` are passed to its `cluster init`.
///
/// Once the cluster exists, a failure is returned with the results, which show a token only once.
pub(crate) fn init_cluster(
    globals: &Globals,
    options: &Options,
    name: Option<&str>,
    flags: &[&str],
) -> Result<(Option<Initialized>, Summary, Outcome), Failure> {
    Contexts::load()?;
    let host = Host::connect(globals, options)?;
    let report = host.check(&[])?;
    if let (Some(wanted), Some(present)) = (name, &report.cluster_name)
        && wanted != present
    {
        return Err(in_another_cluster(&report).into());
    }
    host.install_docker(&report)?;
    host.install(&report)?;
    let mut created: Option<Initialized> = None;
    if report.cluster_id.is_none() {
        host.say("creating the cluster");
        let name = name.map(|name| format!("--name={name}"));
        let mut words = vec!["cluster", "init", "--no-systemd-enable"];
        words.extend(name.as_deref().iter().chain(flags));
        created = Some(host.jaco(&report, &words, "")?);
    }
    let mut summary = Summary { node: report.node.clone(), ..Summary::default() };
    summary.added = created.is_some();
    (summary.cluster_id, summary.name) = match &created {
        Some(Initialized { cluster, .. }) => (cluster.cluster_id.clone(), cluster.name.clone()),
        None => identity(&host.cluster(&report)?),
    };
    let outcome = context::make_current(&summary, host.destination()).and_then(|context| {
        summary.context = context;
        verify::until_passed(&host, &report, None, &[], &mut summary.checks)?;
        host.run_trial(&mut summary.checks)
    });
    Ok((created, summary, outcome))
}

/// Joins the host to the cluster of `client`, unless it is a member.
///
/// Once it is a member, a failure is returned with the results.
pub(crate) fn add_node(
    globals: &Globals,
    client: &Client,
    options: &Options,
) -> Result<(Summary, Outcome), Failure> {
    Contexts::load()?;
    let cluster = client.call(GetCluster {})?;
    if !cluster.initialized {
        let message = format!("{} is not in a cluster", client.server());
        let fault = Fault::new(ErrorCode::ClusterUninitialized, message);
        return Err(fault.with("hint", "jaco cluster init ssh://HOST").into());
    }
    let host = Host::connect(globals, options)?;
    let mut report = host.check(&[])?;
    admit(&report, &cluster)?;
    if let Some(warning) = mixed_versions(&report.node, &host.program.version, &cluster) {
        host.say(&warning);
    }
    let mut peers = Vec::new();
    let mut token = None;
    if report.cluster_id.is_none() {
        // The token comes first, because it proves the caller's right and names the join ports.
        peers = ports_to_reach(token.insert(issue_join_token(client)?), &cluster);
        report = host.check(&peers)?;
    }
    let has_new_engine = host.install_docker(&report)?;
    if has_new_engine && token.is_some() {
        // The first token may have expired during the question and the installation.
        token = Some(issue_join_token(client)?);
    }
    host.install(&report)?;
    if let Some(token) = &token {
        join(&host, &report, token)?;
    }
    let (cluster_id, name) = identity(&cluster);
    let node = report.node.clone();
    let added = token.is_some();
    let mut summary = Summary { cluster_id, name, node, added, ..Summary::default() };
    let outcome = context::extend(&summary, client, host.destination()).and_then(|context| {
        summary.context = context;
        verify::until_passed(&host, &report, Some(client), &peers, &mut summary.checks)?;
        host.run_trial(&mut summary.checks)
    });
    Ok((summary, outcome))
}

fn issue_join_token(client: &Client) -> Result<JoinTokenView, Failure> {
    client.call(IssueJoinToken { body: JoinTokenRequest { ttl_ms: Some(JOIN_TOKEN_TTL_MS) } })
}

fn identity(cluster: &ClusterView) -> (String, String) {
    (cluster.cluster_id.clone().unwrap_or_default(), cluster.name.clone().unwrap_or_default())
}

/// Checks that the cluster would accept the host, or has it already.
fn admit(report: &HostReport, cluster: &ClusterView) -> Result<(), Fault> {
    let node = &report.node;
    let has_name = cluster.nodes.iter().any(|member| member.hostname == *node);
    match &report.cluster_id {
        Some(_) if report.cluster_id != cluster.cluster_id => Err(in_another_cluster(report)),
        Some(_) if has_name => Ok(()),
        Some(_) => {
            let message = format!("{node} was removed from the cluster, but still has its data");
            let hint = "run `sudo jaco uninstall --force --purge` there first";
            Err(Fault::new(ErrorCode::NodeFenced, message).with("hint", hint))
        }
        None if has_name => {
            let hint = format!(
                "choose another name with --set node_name=NAME; if this host replaces that \
                 member, run `jaco node remove --force {node}` first"
            );
            let message = format!("the cluster already has a member named {node}");
            Err(Fault::new(ErrorCode::NodeAlreadyMember, message).with("hint", hint))
        }
        None if cluster
            .features
            .as_ref()
            .is_some_and(|features| features.level > report.feature_level) =>
        {
            let message = "the cluster needs a newer version than the one to be installed";
            Err(Fault::new(ErrorCode::VersionSkew, message).with("hint", binary::USE_NEWER))
        }
        None => Ok(()),
    }
}

/// Returns a warning if `node` gets a version that another member does not run.
fn mixed_versions(node: &str, version: &str, cluster: &ClusterView) -> Option<String> {
    let mut others = cluster.nodes.iter().filter(|member| member.hostname != node);
    let other = others.find(|member| !member.version.is_empty() && member.version != version)?;
    Some(format!(
        "warning: it gets {version}, but {} runs {}; `jaco cluster upgrade` with the newer jaco \
         brings all nodes to one version",
        other.hostname, other.version
    ))
}

fn in_another_cluster(report: &HostReport) -> Fault {
    let cluster = report.cluster_name.as_deref().or(report.cluster_id.as_deref());
    let message = format!("{} is a member of cluster {}", report.node, cluster.unwrap_or_default());
    Fault::new(ErrorCode::ClusterAlreadyInitialized, message)
        .with("hint", "to take it out of that cluster, run `sudo jaco uninstall --purge` there")
}

/// Lists the join port of the issuer, then the other ports of the members that are up.
fn ports_to_reach(token: &JoinTokenView, cluster: &ClusterView) -> Vec<String> {
    let host = |address: &str| address.rsplit_once(':').map(|(host, _)| host.to_owned());
    let peers = verify::peer_addresses(cluster, "");
    let is_up = |address: &&String| peers.iter().any(|peer| host(peer) == host(address));
    let others = token.alternatives.iter().filter(is_up);
    [&token.peer].into_iter().chain(others).chain(&peers).cloned().collect()
}

fn join(host: &Host<'_>, report: &HostReport, token: &JoinTokenView) -> Outcome {
    host.say(&format!("joining through {}", token.peer));
    let peer = format!("--peer={}", token.peer);
    // The final checks wait for the node, and can tell why it does not become ready.
    let words = ["node", "join", &peer, "--token-file=-", "--timeout=1ms", "--no-systemd-enable"];
    match host.jaco::<IgnoredAny>(report, &words, &token.token) {
        Err(failure) if !failure.is(ErrorCode::WaitTimeout) => Err(failure),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::{FeatureView, NodeView};

    fn cluster() -> ClusterView {
        let node = |name: &str, status: &str| NodeView {
            hostname: name.to_owned(),
            address: format!("{name}:7001"),
            status: status.into(),
            ..NodeView::default()
        };
        ClusterView {
            cluster_id: Some("ours".to_owned()),
            nodes: vec![node("a", "ready"), node("b", "ready"), node("c", "down")],
            features: Some(FeatureView { level: 6, ..FeatureView::default() }),
            ..ClusterView::default()
        }
    }

    #[test]
    fn a_host_is_admitted_if_it_is_new_or_already_this_member() {
        let refusal = |node: &str, cluster_id: Option<&str>, feature_level| {
            let (node, cluster_id) = (node.to_owned(), cluster_id.map(str::to_owned));
            let report = HostReport { node, cluster_id, feature_level, ..HostReport::default() };
            admit(&report, &cluster()).err().map(|fault| fault.code)
        };
        assert_eq!(refusal("d", None, 6), None);
        assert_eq!(refusal("b", Some("ours"), 6), None);
        assert_eq!(refusal("b", None, 6), Some(ErrorCode::NodeAlreadyMember));
        assert_eq!(refusal("b", Some("other"), 6), Some(ErrorCode::ClusterAlreadyInitialized));
        assert_eq!(refusal("d", Some("ours"), 6), Some(ErrorCode::NodeFenced));
        assert_eq!(refusal("d", None, 5), Some(ErrorCode::VersionSkew));
    }

    #[test]
    fn a_version_that_differs_from_another_members_is_a_warning() {
        let mut cluster = cluster();
        cluster.nodes[1].version = "v1.0.0".to_owned();
        let warning = mixed_versions("d", "v1.1.0", &cluster).unwrap();
        assert!(warning.contains("it gets v1.1.0, but b runs v1.0.0"), "{warning}");
        assert_eq!(mixed_versions("d", "v1.0.0", &cluster), None);
        assert_eq!(mixed_versions("b", "v1.1.0", &cluster), None);
    }

    #[test]
    fn a_member_that_is_down_need_not_be_reached() {
        let token = JoinTokenView {
            peer: "b:7000".to_owned(),
            alternatives: vec!["a:8000".to_owned(), "c:7000".to_owned()],
            token: String::new(),
            expires_at: String::new(),
            command: String::new(),
            ca_pem: String::new(),
        };
        assert_eq!(ports_to_reach(&token, &cluster()), ["b:7000", "a:8000", "a:7001", "b:7001"]);
    }

    #[test]
    fn only_the_warnings_of_a_set_up_are_shown_without_verbose() {
        let checks =
            vec![Check::ok("disk", "80 GB free"), Check::warn("clock", "drifts", "set it")];
        let summary = Summary {
            name: "home".into(),
            node: "a".into(),
            added: true,
            checks,
            ..Summary::default()
        };
        let mut globals = Globals::plain();
        let wanted = "warning: clock: drifts (set it)\na is now a member of cluster home.\n";
        assert_eq!(summary.text(&globals), wanted);
        globals.verbose = true;
        assert!(summary.text(&globals).contains("80 GB free"));
    }
}

//! The clusters of tests, benchmarks and the demo: a lab with one daemon per host, some or all of
//! which are members.
//!
//! Node indices start at 0; the host of node 0 is `node-1`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_lab::{
    DevBuild, Engine, EngineRelease, GitServer, Host, Lab, LabOptions, Release, probe_binary,
    until, until_true,
};
use serde_json::Value;

use crate::cluster::node::{IMAGE, Node, row_of};
use crate::deploy::container::Container;
use crate::pause::pause;
use crate::run::Run;

/// The nodes of the usual cluster of three.
pub const ALL: [usize; 3] = [0, 1, 2];

/// Timeout for members to converge. Elections and failure detection take seconds.
const CONVERGE_TIMEOUT: Duration = Duration::from_mins(1);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Port of the join API.
const API_PORT: u16 = 7000;

/// Lab hosts have no systemd unit to enable.
pub(crate) const NO_SYSTEMD_ENABLE: &str = "--no-systemd-enable";

/// Hosts of one lab, each with a daemon.
#[derive(Debug)]
pub struct Cluster {
    // Declared before `lab`, so that the daemons stop first on drop.
    nodes: Vec<Node>,
    lab: Lab,
}

/// Runs a test on a single-node cluster. See [`with_cluster`].
pub fn with_node(name: &str, test: impl FnOnce(&mut Node) -> Result<()>) -> Result<()> {
    with_cluster(name, 1, 1, |cluster| test(cluster.node_mut(0)))
}

/// Runs a test on `hosts` hosts, of which the first `members` form a cluster.
///
/// # Errors
/// Returns the test's error with the tail of each daemon's log attached. Also fails if setup or
/// teardown fails.
pub fn with_cluster(
    name: &str,
    hosts: u8,
    members: usize,
    test: impl FnOnce(&mut Cluster) -> Result<()>,
) -> Result<()> {
    with_cluster_of(&jaco_binary()?, name, hosts, members, test)
}

/// Like [`with_cluster`], with the given `jaco` binary.
pub fn with_cluster_of<T>(
    jaco: &Path,
    name: &str,
    hosts: u8,
    members: usize,
    test: impl FnOnce(&mut Cluster) -> Result<T>,
) -> Result<T> {
    with_lab(jaco, LabOptions::new(name, hosts), members, test)
}

/// Like [`with_cluster_of`], with the installed engine, which a lab gives the classic image store.
///
/// With the containerd store, releases before 0.9.0 keep no copy of an image that a node has built.
pub fn with_classic_store(
    jaco: &Path,
    name: &str,
    hosts: u8,
    members: usize,
    test: impl FnOnce(&mut Cluster) -> Result<()>,
) -> Result<()> {
    let engines = vec![EngineRelease::Installed; hosts.into()];
    with_lab(jaco, LabOptions::new(name, hosts).with_engines(&engines), members, test)
}

/// Like [`with_cluster`], on hosts whose power cuts lose what was not synced.
pub fn with_disks(
    name: &str,
    hosts: u8,
    members: usize,
    test: impl FnOnce(&mut Cluster) -> Result<()>,
) -> Result<()> {
    with_lab(&jaco_binary()?, LabOptions::new(name, hosts).with_disks(), members, test)
}

/// Like [`with_cluster`], with one member per engine release.
pub fn with_engines(
    name: &str,
    engines: &[EngineRelease],
    test: impl FnOnce(&mut Cluster) -> Result<()>,
) -> Result<()> {
    let lab = LabOptions::new(name, engines.len().try_into()?).with_engines(engines);
    with_lab(&jaco_binary()?, lab, engines.len(), test)
}

/// Like [`with_cluster_of`], in any lab.
pub fn with_lab<T>(
    jaco: &Path,
    lab: LabOptions,
    members: usize,
    test: impl FnOnce(&mut Cluster) -> Result<T>,
) -> Result<T> {
    ensure!(members <= usize::from(lab.hosts), "{members} members on {} hosts", lab.hosts);
    let name = lab.name.clone();
    let mut cluster = Cluster::start(jaco, Lab::up(lab)?, &[])?;
    let formed = cluster.form(&name, members);
    let outcome = formed.and_then(|()| test(&mut cluster)).map_err(|error| {
        let report = format!("{}\n\n{}", cause_first(&error), cluster.log_tails());
        error.context(report)
    })?;
    cluster.down()?;
    Ok(outcome)
}

/// Returns the root cause of an error, and then its contexts from the outermost. A context can be
/// long, and CI shows only the beginning of a failure.
fn cause_first(error: &anyhow::Error) -> String {
    let mut messages = Vec::from_iter(error.chain().map(ToString::to_string));
    messages.rotate_right(1);
    messages.join("\n  in: ")
}

impl Cluster {
    /// Exchanges two positions, so that steps which use the first node use the host that replaces it.
    pub fn swap_nodes(&mut self, one: usize, other: usize) {
        self.nodes.swap(one, other);
    }

    /// Imports the probe, and starts an uninitialized daemon with the variables `env` on each host.
    pub fn start(jaco: &Path, lab: Lab, env: &[(String, String)]) -> Result<Cluster> {
        lab.import_probe_everywhere(&probe_binary()?, IMAGE)?;
        let nodes = lab.hosts().iter().map(|host| Node::start(host, jaco, env));
        Ok(Cluster { nodes: nodes.collect::<Result<_>>()?, lab })
    }

    /// Starts an uninitialized daemon on some hosts of a lab that outlives the cluster.
    pub fn on_hosts(jaco: &Path, hosts: &[Host]) -> Result<Cluster> {
        let lab = Lab::of_host(hosts.first().context("no hosts")?)?;
        let nodes = hosts.iter().map(|host| Node::start(host, jaco, &[]));
        Ok(Cluster { nodes: nodes.collect::<Result<_>>()?, lab })
    }

    /// Restarts each daemon with the `jacod.yaml` that `settings` returns for its index.
    pub fn configure(&mut self, settings: impl Fn(usize) -> Value) -> Result<()> {
        let mut nodes = self.nodes.iter_mut().enumerate();
        nodes.try_for_each(|(index, node)| node.configure(&settings(index).to_string()))
    }

    /// Starts a git server, and restarts each daemon so that it trusts the server's certificate.
    pub fn start_git_server(&mut self) -> Result<GitServer> {
        let server = GitServer::start(self.lab.address())?;
        for daemon in self.nodes.iter_mut().map(Node::daemon) {
            daemon.restart_with(&[("SSL_CERT_FILE", &server.certificate().to_string_lossy())])?;
        }
        Ok(server)
    }

    /// Makes a cluster of the first `members` hosts, and waits until it is healthy.
    pub fn form(&mut self, name: &str, members: usize) -> Result<()> {
        if members == 0 {
            return Ok(());
        }
        self.init_and_join(name, members)?;
        self.healthy(&(0..members).collect::<Vec<_>>()).map(drop)
    }

    /// Like [`Cluster::form`], without the wait.
    pub fn init_and_join(&self, name: &str, members: usize) -> Result<()> {
        self.node(0).init(name)?;
        (1..members).try_for_each(|node| self.join(node, 0))
    }

    /// Raises the feature level above that of the last release, once every member has reported this
    /// version. Waits until the cluster is healthy.
    pub fn raise_level(&self) -> Result<()> {
        until_true("a higher level", CONVERGE_TIMEOUT, || {
            let raised = self.node(0).api().post("/v1/cluster/features", &Value::Null);
            let level = self.node(0).view()?["features"]["level"].as_u64();
            Ok(raised.is_ok() && level > Some(Release::LAST.level.into()))
        })?;
        self.healthy(&Vec::from_iter(0..self.nodes.len())).map(drop)
    }

    /// Stops all daemons and removes the lab.
    pub fn down(mut self) -> Result<()> {
        self.nodes.iter_mut().try_for_each(|node| node.daemon().stop())?;
        self.lab.down()
    }

    #[must_use]
    pub fn node(&self, node: usize) -> &Node {
        &self.nodes[node]
    }

    pub fn node_mut(&mut self, node: usize) -> &mut Node {
        &mut self.nodes[node]
    }

    #[must_use]
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Returns the lab, which injects network faults.
    #[must_use]
    pub fn lab(&self) -> &Lab {
        &self.lab
    }

    #[must_use]
    pub fn join_address(&self, node: usize) -> String {
        format!("{}:{API_PORT}", self.node(node).host().address())
    }

    /// Issues a join token on `member`.
    pub fn token(&self, member: usize) -> Result<String> {
        let issued = self.node(member).ok(&["node", "issue-join-token"])?;
        Ok(issued["token"].as_str().context("no token")?.to_owned())
    }

    /// Joins a node through a member and waits until it is ready.
    pub fn join(&self, node: usize, through: usize) -> Result<()> {
        let token = self.token(through)?;
        self.join_with(node, through, &token)?.exits(0).map(drop)
    }

    /// Runs `node join -o json` without checking the exit code.
    pub fn join_with(&self, node: usize, through: usize, token: &str) -> Result<Run> {
        let to = self.join_address(through);
        self.node(node).json(&["node", "join", "--peer", &to, "--token", token, NO_SYSTEMD_ENABLE])
    }

    /// Removes `node` through another member, and restarts its daemon after it exits.
    pub fn remove(&mut self, node: usize, through: usize) -> Result<()> {
        let name = self.node(node).name().to_owned();
        self.node(through).ok(&["node", "remove", &name])?;
        self.node_mut(node).restart_after_removal()
    }

    /// Cuts the power of a host.
    pub fn lose(&mut self, node: usize) -> Result<()> {
        self.node_mut(node).daemon().cut_power()
    }

    /// Cuts the power of all hosts at once.
    pub fn lose_all(&mut self) -> Result<()> {
        self.nodes.iter_mut().try_for_each(|node| node.daemon().begin_power_cut())?;
        self.nodes.iter_mut().try_for_each(|node| node.daemon().cut_power())
    }

    /// Starts the engine and the daemon of a host that was lost.
    pub fn bring_back(&mut self, node: usize) -> Result<()> {
        self.node(node).host().power_on()?;
        self.node_mut(node).daemon().start_again()
    }

    /// Waits until `observer` shows a node as down.
    pub fn await_down(&self, node: usize, observer: usize) -> Result<()> {
        self.poll("a node to be down", &[observer], |cluster| {
            let view = cluster.node(observer).view().ok()?;
            (row_of(&view, cluster.node(node).name())["status"] == "down").then_some(())
        })
    }

    /// Returns the leader if all nodes in `among` agree on it and it is one of them.
    #[must_use]
    pub fn agreed_leader(&self, among: &[usize]) -> Option<usize> {
        let views = among.iter().map(|node| self.node(*node).view().ok());
        self.leader_of(among, &views.collect::<Option<Vec<_>>>()?)
    }

    fn leader_of(&self, among: &[usize], views: &[Value]) -> Option<usize> {
        let named = views.first()?["leader"].as_str()?;
        let is_agreed = views.iter().all(|view| view["leader"] == named);
        among.iter().copied().find(|node| is_agreed && self.node(*node).name() == named)
    }

    /// Waits until the nodes in `among` have elected one of them, and returns it.
    pub fn leader(&self, among: &[usize]) -> Result<usize> {
        self.poll("a leader", among, |cluster| cluster.agreed_leader(among))
    }

    /// Waits until the nodes in `among` have the same leader and applied index, and returns the
    /// leader. A reconnected node may still be marked down at that point.
    pub fn caught_up(&self, among: &[usize]) -> Result<usize> {
        self.poll("members to catch up", among, |cluster| {
            let views = among.iter().map(|node| cluster.node(*node).view().ok());
            let views = views.collect::<Option<Vec<_>>>()?;
            let is_level = |view: &Value| view["raft_index"] == views[0]["raft_index"];
            views.iter().all(is_level).then(|| cluster.leader_of(among, &views))?
        })
    }

    /// Waits until exactly these nodes are members, all are ready, the voter count is right, and
    /// all views agree. Returns the leader.
    pub fn healthy(&self, members: &[usize]) -> Result<usize> {
        // A flapping node works normally, and labs have no gateway to act as witness.
        let is_harmless = |condition: &Value| {
            condition == "flapping" || (condition == "witness_missing" && members.len() == 2)
        };
        self.poll("a healthy cluster", members, |cluster| {
            cluster.healthy_leader(members, is_harmless)
        })
    }

    /// Like [`Cluster::healthy`] for all hosts, but accepts conditions such as a lack of memory.
    pub fn ready(&self) -> Result<usize> {
        self.poll("a ready cluster", &Vec::from_iter(0..self.nodes.len()), Cluster::ready_leader)
    }

    /// Returns the leader if the cluster is [`Cluster::ready`] now.
    #[must_use]
    pub fn ready_leader(&self) -> Option<usize> {
        self.healthy_leader(&Vec::from_iter(0..self.nodes.len()), |_| true)
    }

    fn healthy_leader(
        &self,
        members: &[usize],
        is_harmless: impl Fn(&Value) -> bool,
    ) -> Option<usize> {
        let views = members.iter().map(|node| self.node(*node).view().ok());
        let views = views.collect::<Option<Vec<_>>>()?;
        let is_healthy = |view: &Value| {
            let rows = view["nodes"].as_array().map_or(&[][..], Vec::as_slice);
            let votes = rows.iter().filter(|row| row["suffrage"] == "voter").count();
            let ready = |node: &usize| {
                let row = row_of(view, self.node(*node).name());
                let mut conditions = row["conditions"].as_array().into_iter().flatten();
                row["status"] == "ready" && conditions.all(&is_harmless)
            };
            rows.len() == members.len()
                && votes == voters_of(members.len())
                && members.iter().all(ready)
                && view["raft_index"] == views[0]["raft_index"]
        };
        views.iter().all(is_healthy).then(|| self.leader_of(members, &views))?
    }

    /// Polls until there is a value. On timeout, the error includes each node's view.
    fn poll<T>(
        &self,
        what: &str,
        among: &[usize],
        mut poll: impl FnMut(&Cluster) -> Option<T>,
    ) -> Result<T> {
        until(what, CONVERGE_TIMEOUT, || {
            let found = poll(self);
            if found.is_none() {
                pause(POLL_INTERVAL);
            }
            Ok(found)
        })
        .with_context(|| {
            let seen = |node: &usize| match self.node(*node).view() {
                Ok(view) => format!("{} sees {}", self.node(*node).name(), summarize(&view)),
                Err(error) => format!("{}: {error:#}", self.node(*node).name()),
            };
            among.iter().map(seen).collect::<Vec<_>>().join("\n")
        })
    }

    /// Returns the path of the test workload's binary.
    #[must_use]
    pub fn probe(&self) -> &Path {
        self.nodes[0].probe()
    }

    /// Returns the API socket of each daemon.
    #[must_use]
    pub fn sockets(&self) -> Vec<PathBuf> {
        self.nodes.iter().map(Node::socket).collect()
    }

    #[must_use]
    pub fn engines(&self) -> Vec<Engine> {
        self.nodes.iter().map(Node::engine).collect()
    }

    /// Returns a deployment's containers on all hosts, each with its node index.
    pub fn containers(&self, deployment: &str) -> Result<Vec<(usize, Container)>> {
        let mut all = Vec::new();
        for (index, node) in self.nodes.iter().enumerate() {
            all.extend(node.containers(deployment)?.into_iter().map(|one| (index, one)));
        }
        Ok(all)
    }

    /// Like [`Cluster::containers`], with start times, so that a comparison detects restarts.
    pub fn start_times(&self, deployment: &str) -> Result<Vec<(usize, Container, Value)>> {
        let with_start = |(node, container): (usize, Container)| {
            let inspected = self.node(node).engine().inspect(&container.id)?;
            Ok((node, container, inspected["State"]["StartedAt"].clone()))
        };
        self.containers(deployment)?.into_iter().map(with_start).collect()
    }

    /// Returns the node index of each running container of a service.
    pub fn nodes_running(&self, deployment: &str, service: &str) -> Result<Vec<usize>> {
        let all = self.containers(deployment)?.into_iter();
        let running = all.filter(|(_, one)| one.service == service && one.state == "running");
        Ok(running.map(|(node, _)| node).collect())
    }

    fn log_tails(&self) -> String {
        self.nodes.iter().map(Node::log_tail).collect()
    }
}

/// Returns the binary under test: `JACO_TEST_BIN` (set by `cargo xtask test`), or a fresh build.
pub fn jaco_binary() -> Result<PathBuf> {
    DevBuild::Plain.jaco()
}

/// Returns the expected number of voters in a cluster of this size.
#[must_use]
pub fn voters_of(members: usize) -> usize {
    match members {
        0 => 0,
        1..=2 => 1,
        3..=4 => 3,
        5..=6 => 5,
        _ => 7,
    }
}

/// Formats on one line the parts of a view that members must agree on.
fn summarize(view: &Value) -> String {
    let rows = view["nodes"].as_array().map_or(&[][..], Vec::as_slice);
    let row = |row: &Value| {
        format!("{} {} {} {}", row["hostname"], row["status"], row["suffrage"], row["conditions"])
    };
    let rows = rows.iter().map(row).collect::<Vec<_>>().join(", ");
    format!("leader {}, index {}: {rows}", view["leader"], view["raft_index"])
}

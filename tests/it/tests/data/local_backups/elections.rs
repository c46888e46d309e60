//! Three members of etcd keep their leader while the nightly local backups pause them, under writes.

use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, list, pause, probe, repeat_during, with_cluster};
use jaco_lab::{ChildGuard, Host, ImageFiles, until, until_every};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::{TIMEOUT, back_up, backups};

const IMAGE: &str = "etcd:3";
const MEMBERS: [&str; 3] = ["one", "two", "three"];

/// A node waits up to three minutes for its turn.
const NIGHT_TIMEOUT: Duration = Duration::from_mins(4);

/// A follower starts an election at most twice its election timeout after the last heartbeat.
const ELECTION_TIME: Duration = Duration::from_secs(2);

const DAY_MS: u64 = 86_400_000;

const WRITE_INTERVAL: Duration = Duration::from_millis(200);

#[test]
fn etcd_on_three_hosts_elects_no_leader_during_a_night() -> Result<()> {
    with_cluster("etcd-three", 3, 3, a_night_changes_no_term)
}

#[test]
fn etcd_on_one_host_elects_no_leader_during_a_night() -> Result<()> {
    with_cluster("etcd-one", 1, 1, a_night_changes_no_term)
}

fn a_night_changes_no_term(c: &mut Cluster) -> Result<()> {
    deploy(c)?;
    let container = c.node(0).container("store", "client")?.id;
    let host = c.node(0).host().clone();
    let client = Client { host, container };
    until("the first write", TIMEOUT, || Ok(client.write().ok()))?;
    // A first backup has a time of its own. After these, the next ones are those of the night.
    for member in &MEMBERS[..c.nodes().len()] {
        back_up(c.node(0), &format!("store/{member}"))?;
    }
    let term = until("one leader", TIMEOUT, || Ok(client.agreed_term().ok()))?;

    let watches = c.nodes().iter().map(PauseWatch::start).collect::<Result<Vec<_>>>()?;
    let write = || {
        pause(WRITE_INTERVAL);
        client.write()
    };
    repeat_during(write, || {
        // All backups are due at once, so only the turns of the nodes keep them apart.
        miss_a_night(c)?;
        await_nightly_backups(c.node(0))?;
        pause(ELECTION_TIME);
        Ok(())
    })?;

    for (position, member) in MEMBERS.iter().enumerate() {
        let node = position % c.nodes().len();
        let container = c.node(node).container("store", member)?;
        ensure!(watches[node].has_seen(&container.id)?, "no backup has paused {member}");
    }
    let after = client.agreed_term()?;
    ensure!(after == term, "the term has gone from {term} to {after}");
    Ok(())
}

/// Deals the members out to the hosts. The client is on the first, and mounts nothing.
fn deploy(c: &Cluster) -> Result<()> {
    let mut files = ImageFiles::program("etcd-server", "etcd")?;
    files.add_program("etcd-client", "etcdctl")?;
    files.add(Path::new("probe"), c.probe())?;
    c.lab().import_files_everywhere(&files.with_texts(&[]), IMAGE)?;

    let client = probe(json!({ "image": IMAGE, "deploy": { "placement": c.node(0).placement() } }));
    let mut compose = json!({ "services": { "client": client }, "volumes": {} });
    for (member, node) in MEMBERS.into_iter().zip(c.nodes().iter().cycle()) {
        compose["services"][member] = member_service(member, node);
        compose["volumes"][member] = json!({});
    }
    c.node(0).deploy("store", compose).map(drop)
}

/// The timeouts are etcd's defaults.
fn member_service(name: &str, node: &Node) -> Value {
    let peers = MEMBERS.map(|member| format!("{member}=http://{member}:2380")).join(",");
    probe(json!({
        "image": IMAGE,
        "entrypoint": ["/usr/bin/etcd"],
        "environment": {
            "ETCD_NAME": name,
            "ETCD_DATA_DIR": "/data/etcd",
            "ETCD_INITIAL_CLUSTER": peers,
            "ETCD_LISTEN_PEER_URLS": "http://0.0.0.0:2380",
            "ETCD_INITIAL_ADVERTISE_PEER_URLS": format!("http://{name}:2380"),
            "ETCD_LISTEN_CLIENT_URLS": "http://0.0.0.0:2379",
            "ETCD_ADVERTISE_CLIENT_URLS": format!("http://{name}:2379"),
            // Each timeout of a follower then raises the term.
            "ETCD_PRE_VOTE": "false",
        },
        "volumes": [format!("{name}:/data")],
        "deploy": { "placement": node.placement() },
    }))
}

/// Dates each node's last attempt two days back. A shifted clock would not do, because the daemon asks
/// the engine for the events of a pause by the time that both share.
fn miss_a_night(c: &mut Cluster) -> Result<()> {
    let nodes = Vec::from_iter(0..c.nodes().len());
    for node in nodes.iter().copied() {
        let mut file = c.node(node).daemon_dir().join("local-backups");
        c.node_mut(node).daemon().stop()?;
        // The store has one cluster, and that has one repository.
        for _ in 0..2 {
            file = fs::read_dir(&file)?.next().context("the store is empty")??.path();
        }
        file.push("record.json");
        let mut record: Value = serde_json::from_slice(&fs::read(&file)?)?;
        let began_at = record["began_at"].as_u64().context("no attempt is recorded")?;
        record["began_at"] = json!(began_at - 2 * DAY_MS);
        fs::write(&file, record.to_string())?;
    }
    nodes.iter().try_for_each(|node| c.node_mut(*node).daemon().start_again())?;
    c.healthy(&nodes).map(drop)
}

fn await_nightly_backups(node: &Node) -> Result<()> {
    let has_all = || {
        for member in MEMBERS {
            let listed = backups(node, &format!("store/{member}"))?;
            if listed.get(1).is_none_or(|second| second["cause"] != "scheduled") {
                return Ok(None);
            }
        }
        Ok(Some(()))
    };
    until_every("the nightly backups", NIGHT_TIMEOUT, Duration::from_secs(2), has_all)
        .with_context(|| format!("{:?}", node.jaco(&["status", "store"])))
}

/// Runs `etcdctl` in a container beside the members.
struct Client {
    host: Host,
    container: String,
}

impl Client {
    fn write(&self) -> Result<()> {
        self.run(&["put", "order", "tea"]).map(drop)
    }

    /// Fails unless all members have one leader in one term.
    fn agreed_term(&self) -> Result<u64> {
        let output = self.run(&["endpoint", "status", "--write-out=json"])?;
        let answers: Value = serde_json::from_str(&output)?;
        let first = &answers[0]["Status"];
        let agrees = |answer: &&Value| {
            let status = &answer["Status"];
            status["leader"] == first["leader"] && status["raftTerm"] == first["raftTerm"]
        };
        let n_agreeing = list(&answers)?.iter().filter(agrees).count();
        ensure!(n_agreeing == MEMBERS.len() && first["leader"].is_number(), "{answers:#}");
        first["raftTerm"].as_u64().context("no term")
    }

    fn run(&self, args: &[&str]) -> Result<String> {
        let endpoints = MEMBERS.map(|member| format!("http://{member}:2379")).join(",");
        let program = ["exec", &self.container, "/usr/bin/etcdctl", "--endpoints", &endpoints];
        self.host.docker_output(&[&program[..], args].concat())
    }
}

/// Follows an engine's pauses. The engine's own list of events is too short, because of the writes.
struct PauseWatch {
    containers: NamedTempFile,
    _events: ChildGuard,
}

impl PauseWatch {
    fn start(node: &Node) -> Result<PauseWatch> {
        let containers = NamedTempFile::new()?;
        let mut events = node.host().docker(["events", "--filter", "event=pause"]);
        events.args(["--format", "{{.Actor.ID}}"]).stdout(File::create(&containers)?);
        Ok(PauseWatch { containers, _events: ChildGuard(events.spawn()?) })
    }

    fn has_seen(&self, container: &str) -> Result<bool> {
        Ok(fs::read_to_string(&self.containers)?.contains(container))
    }
}

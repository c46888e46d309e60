//! Watches moves, and checks what must hold during and after each one.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Read;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_lab::{ContainerProcess, Host, ledger, until, until_every, until_true};
use serde_json::Value;

use crate::cluster::node::Node;
use crate::json_checks::list;
use crate::pause::pause;
use crate::{Cluster, repeat_during};

/// Timeout for a phase to begin, and for a small move to end.
pub const TIMEOUT: Duration = Duration::from_mins(2);

/// The name that a test gives a volume of its own, which the cluster does not list.
pub const EXTERNAL_VOLUME: &str = "books";

/// Timeout for the nodes to remove what an ended move no longer needs.
const CLEAN_UP_TIMEOUT: Duration = Duration::from_secs(40);

const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// The files in the directory of a volume that no move works on.
const VOLUME_FILES: [&str; 3] = ["_data", "opts.json", "jaco-copy.json"];

/// A link of this speed needs four seconds for a [`Ballast`].
const SLOW_MEGABITS: u32 = 16;

const BALLAST_BYTES: usize = 8_000_000;

/// More than a node receives in some seconds without a move.
const UNDER_WAY_BYTES: u64 = 2_000_000;

/// Returns the compose file with a constraint that keeps a service on a node.
#[must_use]
pub fn pinned(mut compose: Value, service: &str, node: &Node) -> Value {
    compose["services"][service]["deploy"]["placement"] = node.placement();
    compose
}

/// Returns an operation as this node has it.
pub fn operation(node: &Node, id: u64) -> Result<Value> {
    node.api().get(&format!("/v1/operations/{id}"))
}

/// Waits until an operation is in a phase. Fails if it ends instead.
pub fn await_phase(node: &Node, id: u64, phase: &str) -> Result<()> {
    until_every(phase, TIMEOUT, POLL_INTERVAL, || {
        let operation = operation(node, id)?;
        ensure!(operation["ended"] == false, "it has ended before {phase}: {operation:#}");
        Ok((operation["phase"] == phase).then_some(()))
    })
    .with_context(|| format!("{:?}", operation(node, id)))
}

/// Waits until an operation has ended, and returns it.
pub fn await_end(node: &Node, id: u64) -> Result<Value> {
    until("the end of the operation", TIMEOUT, || {
        Ok(operation(node, id).ok().filter(|operation| operation["ended"] == true))
    })
    .with_context(|| format!("{:?}", operation(node, id)))
}

/// Returns the processes of the host's volume agents.
#[must_use]
pub fn agents(host: &Host) -> Vec<ContainerProcess> {
    host.container_processes("volume-agent")
}

/// Returns true for an agent that sends or receives. The others measure data or mark copies.
#[must_use]
pub fn runs_passes(agent: &ContainerProcess) -> bool {
    agent.mounts("/jaco-work-")
}

/// Returns the process of the host's only ledger server.
pub fn server(host: &Host) -> Result<ContainerProcess> {
    let server = host.container_processes(ledger::FILES).pop();
    server.with_context(|| format!("no server runs on {}", host.name()))
}

/// Random bytes in a file of a ledger's volume. They keep a pass busy on a slow link.
#[derive(Debug)]
pub struct Ballast(Vec<u8>);

impl Ballast {
    /// Writes new bytes beside the files of the server on `old`, and slows the link to `new` down.
    pub fn load(old: &Host, new: &Host) -> Result<Ballast> {
        let mut bytes = vec![0; BALLAST_BYTES];
        File::open("/dev/urandom")?.read_exact(&mut bytes)?;
        fs::write(server(old)?.path(ledger::DATA).join("ballast"), &bytes)?;
        new.limit_bandwidth(SLOW_MEGABITS)?;
        Ok(Ballast(bytes))
    }

    /// Waits until a part of a pass has arrived on the new node.
    pub fn await_transfer(new: &Host) -> Result<()> {
        let enough = new.received_bytes()? + UNDER_WAY_BYTES;
        until_every("the transfer", TIMEOUT, POLL_INTERVAL, || {
            Ok((new.received_bytes()? >= enough).then_some(()))
        })
    }

    /// Checks that the server on this host has the bytes.
    pub fn is_on(&self, host: &Host) -> Result<()> {
        let found = fs::read(server(host)?.path(ledger::DATA).join("ballast"))?;
        ensure!(found == self.0, "the file that was written during the move differs");
        Ok(())
    }
}

/// Runs `work`, and fails if ledger servers ran on two hosts at once meanwhile.
pub fn with_one_server(
    c: &mut Cluster,
    work: impl FnOnce(&mut Cluster) -> Result<()>,
) -> Result<()> {
    let hosts = c.lab().hosts().to_vec();
    let watch = || {
        let serving = hosts.iter().filter(|host| server(host).is_ok());
        let serving = Vec::from_iter(serving.map(Host::name));
        ensure!(serving.len() < 2, "servers run on {serving:?} at once");
        pause(Duration::from_millis(200));
        Ok(())
    };
    repeat_during(watch, || work(c))
}

/// Waits until no node has an agent, a copy that is not a primary or retired, or a work file.
pub fn nothing_is_left(c: &Cluster) -> Result<()> {
    let mut left = Vec::new();
    until_true("the clean-up", CLEAN_UP_TIMEOUT, || {
        left = leftovers(c)?;
        Ok(left.is_empty())
    })
    .with_context(|| format!("these are left: {left:#?}"))
}

fn leftovers(c: &Cluster) -> Result<Vec<String>> {
    let copies = c.node(0).ok(&["volume", "ls"])?;
    let copies = list(&copies)?;
    let unfinished =
        copies.iter().filter(|copy| copy["role"] != "primary" && copy["role"] != "retired");
    let mut left = Vec::from_iter(unfinished.map(Value::to_string));
    for node in c.nodes() {
        let own = copies.iter().filter(|copy| copy["host"] == node.name());
        let recorded = own.filter_map(|copy| copy["location"].as_str().or(copy["name"].as_str()));
        let recorded = BTreeSet::from_iter(recorded);
        let found = [
            agent_containers(node)?,
            stray_volume_files(node.host(), &recorded)?,
            stray_project_files(node.host(), &recorded),
        ];
        left.extend(found.concat().iter().map(|name| format!("{}: {name}", node.name())));
    }
    Ok(left)
}

/// Returns the names of the containers of the node's volume agents.
pub fn agent_containers(node: &Node) -> Result<Vec<String>> {
    let containers = node.engine().containers()?;
    let names = containers.iter().filter_map(|container| container["Names"][0].as_str());
    Ok(names.filter(|name| name.starts_with("/jaco-agent-")).map(str::to_owned).collect())
}

/// Returns the volumes that the cluster does not list, and the work files beside those that it lists.
fn stray_volume_files(host: &Host, recorded: &BTreeSet<&str>) -> Result<Vec<String>> {
    let volumes = host.engine().get("/volumes")?;
    let mut stray = Vec::new();
    for volume in list(&volumes["Volumes"])? {
        let name = volume["Name"].as_str().context("no name")?;
        if !recorded.contains(name) && name != EXTERNAL_VOLUME {
            stray.push(format!("the volume {name}"));
        }
        let files = names_in(&host.volumes_dir().join(name));
        let work = files.iter().filter(|file| !VOLUME_FILES.contains(&file.as_str()));
        stray.extend(work.map(|file| format!("{file} in the volume {name}")));
    }
    Ok(stray)
}

/// Returns the files in the bank's project other than its compose file and the recorded copies.
fn stray_project_files(host: &Host, recorded: &BTreeSet<&str>) -> Vec<String> {
    let project = crate::data::bank::PROJECT;
    let mut names = names_in(&host.path(project));
    names.retain(|name| name != "compose.yaml" && name != "data");
    let paths = names.iter().map(|name| format!("{project}/{name}"));
    paths.filter(|path| !recorded.contains(path.as_str())).collect()
}

/// A directory that is missing has no names.
fn names_in(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

//! The deployment `bank`: a real database that can move, and a client that commits to it by name.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail, ensure};
use jaco_lab::ledger::{Commit, Database, Ledger, Writer};
use serde_json::{Value, json};

use crate::Cluster;
use crate::cluster::node::Node;
use crate::data::moves;
use crate::run::Run;

/// The data group of the database, unless the deployment has another name.
pub const GROUP: &str = "bank/db";

/// The directory of the project on the first node. The other nodes do not have it.
pub const PROJECT: &str = "/srv/bank";

/// The place of a database's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storage {
    Volume,
    /// The directory `./data` of the project.
    ProjectPath,
}

/// The running deployment. The database begins on the first node, and the client stays on the last.
#[derive(Debug)]
pub struct Bank {
    /// The compose file, which [`Bank::apply`] applies.
    pub compose: Value,
    name: &'static str,
    writer: Writer,
    /// The times whose commits a promotion may have left behind.
    losses: Vec<Range<SystemTime>>,
}

/// A move that has succeeded, as the client has seen it.
#[derive(Clone, Debug)]
pub struct Moved {
    /// The output of `jaco move`.
    pub operation: Value,
    /// The commits from shortly before the command until shortly after it.
    pub commits: Vec<Commit>,
}

impl Bank {
    /// Deploys a database of about this size, and starts the commits.
    pub fn open(c: &Cluster, database: Database, storage: Storage, megabytes: u64) -> Result<Bank> {
        database.import(c.lab())?;
        Bank::open_as(c, "bank", database, storage, megabytes)
    }

    /// Like [`Bank::open`], for one of several deployments. The hosts must have the image.
    pub fn open_as(
        c: &Cluster,
        name: &'static str,
        database: Database,
        storage: Storage,
        megabytes: u64,
    ) -> Result<Bank> {
        let first = c.node(0);
        let compose = compose(database, storage, last_node(c)?.name());
        // A constraint chooses the first node, but would forbid a move.
        if storage == Storage::Volume {
            apply(first, name, &moves::pinned(compose.clone(), "db", first))?;
        }
        apply(first, name, &compose)?;
        ledger(first, name, "db")?.fill(megabytes)?;
        Bank::connect(c, name, compose)
    }

    /// Like [`Bank::open`] with the files of a stopped PostgreSQL, which is faster than filling one.
    /// The server has the default limit for its WAL.
    pub fn open_copy(c: &Cluster, database: Database, volume: &Path) -> Result<Bank> {
        database.import(c.lab())?;
        let first = c.node(0);
        let mut compose = compose(database, Storage::Volume, last_node(c)?.name());
        compose["services"]["db"]["environment"] = json!({ "MAX_WAL_SIZE": "1GB" });
        let mut idle = compose.clone();
        idle["services"]["db"] = database.client(first.name());
        idle["services"]["db"]["volumes"] = compose["services"]["db"]["volumes"].clone();
        apply(first, "bank", &idle)?;
        copy_entries(volume, &first_volume(first))?;
        apply(first, "bank", &compose)?;
        Bank::connect(c, "bank", compose)
    }

    fn connect(c: &Cluster, name: &'static str, compose: Value) -> Result<Bank> {
        let writer = ledger(last_node(c)?, name, "client")?.write_to("db")?;
        writer.await_more()?;
        Ok(Bank { compose, name, writer, losses: Vec::new() })
    }

    /// Returns the name of the deployment.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Returns the data group of the database.
    #[must_use]
    pub fn group(&self) -> String {
        format!("{}/db", self.name)
    }

    /// Returns the running container of a service on this node.
    pub fn ledger(&self, node: &Node, service: &str) -> Result<Ledger> {
        ledger(node, self.name, service)
    }

    /// Gives the database this value of `x-jaco.standby`.
    pub fn keep_standby(&mut self, c: &Cluster, standby: &Value) -> Result<Value> {
        self.compose["services"]["db"]["x-jaco"] = json!({ "standby": standby });
        self.apply(c)
    }

    /// Lets the database lack the commits that were acknowledged in this time.
    pub fn accept_loss(&mut self, time: Range<SystemTime>) {
        self.losses.push(time);
    }

    /// Applies [`Bank::compose`] from the project's directory.
    pub fn apply(&self, c: &Cluster) -> Result<Value> {
        apply(c.node(0), self.name, &self.compose)
    }

    /// Returns the node on which the database runs. Fails unless there is exactly one.
    pub fn home(&self, c: &Cluster) -> Result<usize> {
        match c.nodes_running(self.name, "db")?[..] {
            [node] => Ok(node),
            ref nodes => bail!("the database runs on the nodes {nodes:?}"),
        }
    }

    /// Checks that the database takes commits on this node alone, has all that were ever
    /// acknowledged but for the accepted losses, and is sound.
    pub fn is_whole_on(&self, c: &Cluster, node: usize) -> Result<()> {
        let acknowledged = self.await_kept_commits()?;
        let home = self.home(c)?;
        ensure!(home == node, "the database runs on {}", c.node(home).name());
        self.ledger(c.node(node), "db")?.verify(&acknowledged)
    }

    /// Like [`Bank::is_whole_on`], but asks no other host, so one may be off.
    pub fn has_commits_on(&self, node: &Node) -> Result<()> {
        let acknowledged = self.await_kept_commits()?;
        self.ledger(node, "db")?.verify(&acknowledged)
    }

    /// Waits for further commits, and returns all that no accepted loss covers.
    fn await_kept_commits(&self) -> Result<Vec<Commit>> {
        let mut acknowledged = self.writer.await_more()?;
        for loss in &self.losses {
            acknowledged.retain(|commit| !loss.contains(&commit.acknowledged_at));
        }
        Ok(acknowledged)
    }

    /// Runs `jaco move`, and checks the database and that the move has left nothing behind.
    pub fn move_to(&self, c: &Cluster, node: usize) -> Result<Moved> {
        let before = self.writer.await_more()?.len();
        let operation =
            c.node(0).ok(&["--yes", "move", &self.group(), "--to", c.node(node).name()])?;
        ensure!(operation["phase"] == "succeeded", "{operation:#}");
        let commits = self.writer.await_more()?.split_off(before - 1);
        self.is_whole_on(c, node)?;
        moves::nothing_is_left(c)?;
        Ok(Moved { operation, commits })
    }

    /// Returns the client.
    #[must_use]
    pub fn writer(&self) -> &Writer {
        &self.writer
    }

    /// Returns all acknowledged commits so far, oldest first.
    #[must_use]
    pub fn commits(&self) -> Vec<Commit> {
        self.writer.commits()
    }
}

impl Moved {
    /// Returns the longest time for which the client could not commit.
    #[must_use]
    pub fn downtime(&self) -> Duration {
        Commit::longest_gap(&self.commits)
    }

    /// Returns the commits per second outside the downtime.
    #[must_use]
    pub fn rate(&self) -> f64 {
        let (Some(first), Some(last)) = (self.commits.first(), self.commits.last()) else {
            return 0.0;
        };
        let uptime = last.time - first.time - self.downtime();
        self.commits.len() as f64 / uptime.as_secs_f64()
    }
}

/// Returns the compose file, with the client on the node of this name.
pub(crate) fn compose(database: Database, storage: Storage, client_node: &str) -> Value {
    let mut compose = match storage {
        Storage::Volume => {
            json!({ "services": { "db": database.server("data") }, "volumes": { "data": {} } })
        }
        Storage::ProjectPath => json!({ "services": { "db": database.server("./data") } }),
    };
    compose["services"]["client"] = database.client(client_node);
    compose["services"]["client"]["x-jaco"] = json!({ "on_node_loss": { "action": "wait" } });
    compose
}

/// Returns the directory with the files of the volume, on the node on which it was first created.
#[must_use]
pub fn first_volume(node: &Node) -> PathBuf {
    node.host().volume_files("jaco_bank_data")
}

/// Copies the entries of a directory into another, with their owners and times.
pub fn copy_entries(from: &Path, to: &Path) -> Result<()> {
    let mut copy = Command::new("cp");
    Run::of(copy.args(["--archive", "--no-target-directory"]).arg(from).arg(to))?.exits(0).map(drop)
}

fn last_node(c: &Cluster) -> Result<&Node> {
    c.nodes().last().context("no nodes")
}

fn apply(node: &Node, name: &str, compose: &Value) -> Result<Value> {
    let project = format!("/srv/{name}");
    let directory = node.host().path(&project);
    fs::create_dir_all(&directory)?;
    fs::write(directory.join("compose.yaml"), format!("{compose:#}\n"))?;
    node.ok(&["apply", &project])
}

/// Returns the running container of a service of the deployment `name`.
pub fn ledger(node: &Node, name: &str, service: &str) -> Result<Ledger> {
    let containers = node.containers(name)?;
    let running = containers.iter().find(|container| {
        container.service == service && ["running", "paused"].contains(&container.state.as_str())
    });
    let running = running.with_context(|| format!("{service} does not run on {}", node.name()))?;
    Ok(Ledger::in_container(node.host(), &running.id))
}

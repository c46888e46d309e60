//! A [`Bank`] with `standby: sync` on three nodes, and the faults that it must survive.
//!
//! The suite `sync` asserts what survives. The benchmark of that name records the times.

pub mod faults;
pub mod gitea;
pub mod installed;
pub mod uploads;

use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use jaco_lab::ledger::{Commit, Database, Writer};
use jaco_lab::{ContainerProcess, LabOptions, until_every};
use serde_json::{Value, json};

use crate::cluster::builder::{Cluster, with_lab};
use crate::data::bank::{Bank, Storage};
use crate::data::sites::describe;
use crate::data::{moves, standbys};
use crate::pause::{now, pause};

/// The node on which the database begins. It is also the first leader.
pub const PRIMARY: usize = 0;

/// The node of the first standby.
pub const HOLDER: usize = 1;

/// The node of the client, which never gets a copy.
pub const THIRD: usize = 2;

pub const NODES: [usize; 3] = [PRIMARY, HOLDER, THIRD];

/// Timeout for a group to enter sync, also after it has left several times for slowness.
const ENTRY_TIMEOUT: Duration = Duration::from_mins(4);

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A client has read the last acknowledgement of a lost host after this time.
const LAST_ACKNOWLEDGEMENT: Duration = Duration::from_secs(5);

/// A way to lose the primary's host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    PowerCut,
    /// The host runs on, with a client of its own.
    Partition,
}

/// The cost of a lost host for the clients.
#[derive(Clone, Copy, Debug)]
pub struct Takeover {
    pub n_acknowledged: usize,
    /// The acknowledged commits that the new primary lacks.
    pub n_lost: usize,
    /// The time from the loss to the next commit.
    pub outage: Duration,
}

/// Runs a test on three nodes with disks of their own. An error gets the status and the last output
/// of the database.
pub fn with_three_nodes<T>(
    binary: &Path,
    name: &str,
    test: impl FnOnce(&mut Cluster) -> Result<T>,
) -> Result<T> {
    let lab = LabOptions::new(name, 3).with_disks();
    with_lab(binary, lab, NODES.len(), |c| test(c).with_context(|| describe(c, "bank")))
}

/// Deploys a small database, and waits until it is in sync.
pub fn open(c: &Cluster, database: Database) -> Result<Bank> {
    let mut bank = Bank::open(c, database, Storage::Volume, 2)?;
    request(c, &mut bank)?;
    await_entry(c)?;
    Ok(bank)
}

/// Gives the database `standby: sync`, and keeps its copies off the client's node.
pub fn request(c: &Cluster, bank: &mut Bank) -> Result<()> {
    bank.compose["services"]["db"]["deploy"]["placement"] = c.node(THIRD).placement_elsewhere();
    bank.keep_standby(c, &json!("sync")).map(drop)
}

/// Waits until the cluster's only standby is in sync, and returns it as `status` has it.
pub fn await_entry(c: &Cluster) -> Result<Value> {
    await_entry_within(c, ENTRY_TIMEOUT)
}

/// Like [`await_entry`], for a large database.
pub fn await_entry_within(c: &Cluster, timeout: Duration) -> Result<Value> {
    await_entry_by(timeout, || c.node(THIRD).api().get("/v1/status"))
}

fn await_entry_by(timeout: Duration, status: impl Fn() -> Result<Value>) -> Result<Value> {
    let mut standby = Value::Null;
    until_every("the entry into sync", timeout, POLL_INTERVAL, || {
        standby = status().unwrap_or_default()["deployments"][0]["standbys"][0].clone();
        Ok(is_in_sync(&standby).then(|| standby.clone()))
    })
    .with_context(|| format!("{standby:#}"))
}

/// Reads a standby as `status` has it.
#[must_use]
pub fn is_in_sync(standby: &Value) -> bool {
    standby["sync"]["in_sync"] == true
}

/// Freezes the daemon, the agents and the server of the primary's host for a time.
pub fn stall(c: &Cluster, primary: usize, length: Duration) -> Result<()> {
    let primary = c.node(primary);
    let mut processes = moves::agents(primary.host());
    processes.push(moves::server(primary.host())?);
    primary.process().pause()?;
    processes.iter().for_each(ContainerProcess::pause);
    pause(length);
    processes.iter().for_each(ContainerProcess::resume);
    primary.process().resume()
}

/// Runs `event`, waits for further commits, and returns the longest time between two.
pub fn longest_wait(writer: &Writer, event: impl FnOnce() -> Result<()>) -> Result<Duration> {
    let last_before = writer.await_more()?.len() - 1;
    event()?;
    Ok(Commit::longest_gap(&writer.await_more()?[last_before..]))
}

/// Waits for the first commit after the loss of a host, and returns the time until then.
pub fn await_outage(writer: &Writer, lost_at: SystemTime) -> Result<Duration> {
    let first = until_every("a commit after the loss", standbys::TIMEOUT, POLL_INTERVAL, || {
        let commits = writer.commits();
        Ok(commits.get(Commit::before(&commits, lost_at + LAST_ACKNOWLEDGEMENT).len()).copied())
    })?;
    Ok(first.acknowledged_at.duration_since(lost_at)?)
}

impl Loss {
    /// Loses [`PRIMARY`], waits until [`HOLDER`] takes commits, and lets that database check itself.
    pub fn inflict(self, c: &mut Cluster, bank: &Bank) -> Result<Takeover> {
        let mut acknowledged = Vec::new();
        let lost_at = match self {
            Loss::PowerCut => c.node_mut(PRIMARY).daemon().pull_plug()?,
            Loss::Partition => {
                let primary = c.node(PRIMARY);
                let neighbour = bank.ledger(primary, "db")?.write_to("127.0.0.1")?;
                neighbour.await_more()?;
                let lost_at = now();
                c.lab().isolate(primary.name())?;
                standbys::await_stop(primary, bank)?;
                acknowledged = neighbour.commits();
                lost_at
            }
        };
        let outage = await_outage(bank.writer(), lost_at)?;
        acknowledged.extend(bank.commits());
        let n_lost = bank.ledger(c.node(HOLDER), "db")?.audit()?.missing(&acknowledged).len();
        Ok(Takeover { n_acknowledged: acknowledged.len(), n_lost, outage })
    }

    /// Brings the lost host back, and returns the time until the group is in sync again.
    pub fn repair(self, c: &mut Cluster) -> Result<Duration> {
        let began = now();
        match self {
            Loss::PowerCut => c.node_mut(PRIMARY).daemon().plug_in()?,
            Loss::Partition => c.lab().heal()?,
        }
        let standby = await_entry(c)?;
        ensure!(standby["node"] == c.node(PRIMARY).name(), "{standby:#}");
        Ok(now().duration_since(began)?)
    }
}

impl Takeover {
    /// Fails if an acknowledged commit is lost.
    pub fn check(self) -> Result<Takeover> {
        ensure!(self.n_lost == 0, "acknowledged commits are lost: {self:.1?}");
        Ok(self)
    }
}

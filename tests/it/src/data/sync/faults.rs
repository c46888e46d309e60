//! Faults through which a database in sync keeps its server and goes on with its commits.
//!
//! The suite `sync` checks what follows each, and `bench volumes --part sync-faults` how long
//! commits wait.

use std::time::Duration;

use anyhow::Result;
use jaco_lab::{ContainerProcess, SmallDisk, until_every};
use serde_json::Value;

use super::{HOLDER, NODES, PRIMARY, THIRD, await_entry, is_in_sync};
use crate::Cluster;
use crate::data::bank::Bank;
use crate::data::{moves, standbys};

/// Room for the images and the standby.
const DISK_BYTES: u64 = 1_000_000_000;

/// Writes about 40 MB of WAL, which is more than the standby has room for in advance.
const BULK_LOAD: &str = "SELECT count(pg_logical_emit_message(true, 'load', \
    sha512(int4send(id)) || sha512(int4send(-id)))) FROM generate_series(1, 220000) id";

/// Stops a daemon as planned, starts it after some commits, and waits for the return into sync.
pub fn restart_daemon(c: &mut Cluster, bank: &Bank, node: usize) -> Result<()> {
    c.node_mut(node).daemon().stop()?;
    bank.writer().await_more()?;
    c.node_mut(node).daemon().start_again()?;
    c.healthy(&NODES)?;
    await_entry(c).map(drop)
}

/// Kills a daemon, and starts it again at once.
pub fn crash_daemon(c: &mut Cluster, node: usize) -> Result<()> {
    c.node_mut(node).daemon().kill_and_restart()?;
    c.healthy(&NODES).map(drop)
}

pub fn kill_agents(c: &Cluster, node: usize) {
    moves::agents(c.node(node).host()).iter().for_each(ContainerProcess::kill);
}

/// Kills each new agent of the primary, until 500 commits have succeeded without one.
pub fn keep_killing_agents(c: &Cluster, bank: &Bank) -> Result<()> {
    kill_agents(c, PRIMARY);
    let enough = bank.commits().len() + 500;
    until_every("commits", standbys::TIMEOUT, Duration::from_millis(2), || {
        kill_agents(c, PRIMARY);
        Ok((bank.commits().len() >= enough).then_some(()))
    })
}

/// Kills the daemon of [`THIRD`], and starts it again once the group is out of sync.
pub fn lose_voter(c: &mut Cluster, bank: &Bank) -> Result<()> {
    c.node_mut(THIRD).daemon().kill()?;
    standbys::await_view(c.node(PRIMARY), bank, "the departure", |view| !is_in_sync(view))?;
    c.node_mut(THIRD).daemon().start_again()?;
    c.healthy(&NODES).map(drop)
}

/// Gives [`HOLDER`] a disk that can hang or fill up. Call this before the database is deployed.
pub fn mount_small_disk(c: &Cluster) -> Result<SmallDisk> {
    let disk = c.node(HOLDER).host().small_engine_disk(DISK_BYTES)?;
    c.healthy(&NODES)?;
    Ok(disk)
}

/// Freezes the standby's disk until commits go on out of sync.
pub fn freeze_disk(c: &Cluster, bank: &Bank, disk: &SmallDisk) -> Result<()> {
    let _frozen = disk.freeze()?;
    await_departure(c, bank)?;
    bank.writer().await_more().map(drop)
}

/// Writes more WAL than a slow or full standby can take, and waits until the group is out of sync.
pub fn outrun_standby(c: &Cluster, bank: &Bank) -> Result<()> {
    bank.ledger(c.node(PRIMARY), "db")?.query(BULK_LOAD)?;
    await_departure(c, bank).map(drop)
}

/// Waits until the group is out of sync, and returns its standby.
pub fn await_departure(c: &Cluster, bank: &Bank) -> Result<Value> {
    standbys::await_view(c.node(THIRD), bank, "the departure", |standby| !is_in_sync(standby))
}

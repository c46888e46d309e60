//! The longest waits of commits at an upgrade, and at the faults of the suite `sync`.

use std::path::Path;

use anyhow::{Context, Result};
use jaco_it::data::bank::Bank;
use jaco_it::data::sync::installed::with_installation;
use jaco_it::data::sync::{self, HOLDER, PRIMARY, faults, longest_wait};
use jaco_it::{Cluster, with_cluster_of};
use jaco_lab::ledger::Database;

use super::{ANY_WAIT, FAILED_STANDBY_WAIT, PLANNED_WAIT, wait};
use crate::{Goal, Reporter};

pub(in crate::volumes) const UPGRADE_METHOD: &str = "`jaco cluster upgrade` replaces the daemons of \
    three hosts by another build, while a client commits 100 times a second to a small PostgreSQL. \
    The figure is the longest time between two commits until the group is in sync again. The same \
    server must then have every commit.";

pub(in crate::volumes) const FAULTS_METHOD: &str = "A client commits 100 times a second to a small \
    PostgreSQL on one of three hosts. Each fault happens once and begins in sync, and its figure is \
    the longest time between two commits. A daemon that crashes is started again at once. The slow \
    link has 8 Mbit/s. With that link and with the full disk, the server writes 40 MB of WAL.";

pub(super) fn during_upgrade(binary: &Path, reporter: &mut Reporter) -> Result<()> {
    with_installation(binary, "bench-sync-upgrade", |installation| {
        reporter.record(&wait("during an upgrade", installation.upgrade()?, PLANNED_WAIT))
    })
}

/// Uses two clusters, because a restart can make the standby's node the leader.
pub(super) fn during_faults(binary: &Path, reporter: &mut Reporter) -> Result<()> {
    with_cluster_of(binary, "bench-sync-processes", 3, 3, |c| fail_processes(c, reporter))?;
    with_cluster_of(binary, "bench-sync-standby", 3, 3, |c| fail_standby(c, reporter))
}

fn fail_processes(c: &mut Cluster, reporter: &mut Reporter) -> Result<()> {
    let bank = &sync::open(c, Database::Postgres)?;
    let mut waits = Waits { bank, goal: ANY_WAIT, reporter };
    for (node, role) in [(PRIMARY, "primary"), (HOLDER, "standby")] {
        waits.measure(c, &format!("at a restart of the {role}'s daemon"), |c| {
            faults::restart_daemon(c, bank, node)
        })?;
        waits.measure(c, &format!("at a crash of the {role}'s agents"), |c| {
            faults::kill_agents(c, node);
            Ok(())
        })?;
        waits.measure(c, &format!("at a crash of the {role}'s daemon"), |c| {
            faults::crash_daemon(c, node)
        })?;
    }
    waits.measure(c, "at the loss of the third voter", |c| faults::lose_voter(c, bank))?;
    waits.measure(c, "without a WAL receiver", |c| faults::keep_killing_agents(c, bank))?;
    bank.is_whole_on(c, PRIMARY)
}

fn fail_standby(c: &mut Cluster, reporter: &mut Reporter) -> Result<()> {
    let disk = faults::mount_small_disk(c)?;
    let bank = &sync::open(c, Database::Postgres)?;
    let mut waits = Waits { bank, goal: FAILED_STANDBY_WAIT, reporter };
    waits.measure(c, "when the standby's disk hangs", |c| faults::freeze_disk(c, bank, &disk))?;
    waits.measure(c, "when the standby's disk is full", |c| {
        disk.fill()?;
        faults::outrun_standby(c, bank)
    })?;
    disk.free()?;
    waits.measure(c, "when the link is slow", |c| {
        c.node(HOLDER).host().limit_bandwidth(8)?;
        faults::outrun_standby(c, bank)
    })?;
    c.node(HOLDER).host().restore_bandwidth()?;
    waits.measure(c, "when the link is cut", |c| {
        c.lab().cut(c.node(PRIMARY).name(), c.node(HOLDER).name())?;
        faults::await_departure(c, bank).map(drop)
    })?;
    bank.is_whole_on(c, PRIMARY)
}

/// Records the waits at faults that have the same goal.
struct Waits<'a> {
    bank: &'a Bank,
    goal: Goal,
    reporter: &'a mut Reporter,
}

impl Waits<'_> {
    fn measure(
        &mut self,
        c: &mut Cluster,
        occasion: &str,
        fault: impl FnOnce(&mut Cluster) -> Result<()>,
    ) -> Result<()> {
        sync::await_entry(c)?;
        let time =
            longest_wait(self.bank.writer(), || fault(c)).with_context(|| occasion.to_owned())?;
        self.reporter.record(&wait(occasion, time, self.goal))
    }
}

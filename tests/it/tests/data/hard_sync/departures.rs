//! The standby or a voter fails. The group leaves sync, commits go on, and it returns by itself.

use anyhow::{Result, ensure};
use jaco_it::data::standbys;
use jaco_it::data::sync::{self, HOLDER, Loss, PRIMARY, THIRD, faults, with_three_nodes};
use jaco_it::{jaco_binary, pause};
use jaco_lab::ledger::Database;
use std::time::Duration;

use crate::{await_departure, await_replica_reason, commits_through, in_sync, query, survives};

/// Longer than each lease.
const LONG_ABSENCE: Duration = Duration::from_secs(50);

/// Takes each free connection with a client that commits for ten seconds.
const CROWD: &str = "n=0; while [ $((n += 1)) -le 20 ]; do \
    echo 'SELECT lo_unlink(lo_create(0));' | \
    pgbench -U postgres --no-vacuum --rate=5 --time=10 --file=- postgres & done 2>&1; wait";

#[test]
fn a_standby_that_keeps_dying_holds_no_commit_and_is_not_promoted() -> Result<()> {
    in_sync("sync-standby", |c, bank| {
        commits_through(bank, "a lost standby", || {
            c.node_mut(HOLDER).daemon().pull_plug()?;
            await_departure(c, bank).map(drop)
        })?;
        commits_through(bank, "a standby that returns for a moment", || {
            c.node_mut(HOLDER).daemon().plug_in()?;
            standbys::await_refresh(c.node(THIRD), bank)?;
            c.node_mut(HOLDER).daemon().pull_plug()?;
            c.await_down(HOLDER, THIRD)
        })?;

        c.node_mut(PRIMARY).daemon().pull_plug()?;
        c.node_mut(HOLDER).daemon().plug_in()?;
        c.await_down(PRIMARY, THIRD)?;
        await_replica_reason(c, "jaco promote")?;
        c.node_mut(PRIMARY).daemon().plug_in()?;
        sync::await_entry(c)?;
        bank.is_whole_on(c, PRIMARY)
    })
}

#[test]
fn the_server_runs_on_when_a_host_returns_after_a_long_absence() -> Result<()> {
    in_sync("sync-absence", |c, bank| {
        let start_time = "SELECT pg_postmaster_start_time()";
        let started_at = query(c, bank, start_time)?;
        c.node_mut(HOLDER).daemon().pull_plug()?;
        pause(LONG_ABSENCE);
        await_departure(c, bank)?;
        c.node_mut(HOLDER).daemon().plug_in()?;
        sync::await_entry(c)?;
        ensure!(query(c, bank, start_time)? == started_at, "the server was restarted");
        Ok(())
    })
}

#[test]
fn commits_go_on_without_the_link_and_without_a_free_connection() -> Result<()> {
    in_sync("sync-link", |c, bank| {
        let primary = c.node(PRIMARY);
        query(c, bank, "ALTER SYSTEM SET max_connections = 12")?;
        bank.compose["services"]["db"]["environment"]["REVISION"] = "2".into();
        bank.apply(c)?;
        sync::await_entry(c)?;
        let server = primary.container(bank.name(), "db")?.id;
        commits_through(bank, "a cut link", || {
            c.lab().cut(primary.name(), c.node(HOLDER).name())?;
            let crowd = primary.host().exec_between_pauses(&server, &["sh", "-c", CROWD])?;
            ensure!(crowd.contains("too many clients"), "{crowd}");
            await_departure(c, bank).map(drop)
        })?;
        c.lab().heal()?;
        survives(c, bank, Loss::PowerCut)
    })
}

#[test]
fn a_bulk_load_outruns_the_link_and_a_voter_dies() -> Result<()> {
    in_sync("sync-bulk", |c, bank| {
        c.node(HOLDER).host().limit_bandwidth(8)?;
        commits_through(bank, "a bulk load", || faults::outrun_standby(c, bank))?;
        c.node(HOLDER).host().restore_bandwidth()?;
        sync::await_entry(c)?;

        commits_through(bank, "a lost voter", || faults::lose_voter(c, bank))?;
        survives(c, bank, Loss::PowerCut)
    })
}

#[test]
fn commits_go_on_while_the_disk_of_the_standby_hangs_or_is_full() -> Result<()> {
    with_three_nodes(&jaco_binary()?, "sync-disk", |c| {
        let disk = faults::mount_small_disk(c)?;
        let bank = sync::open(c, Database::Postgres)?;
        commits_through(&bank, "a disk that hangs", || faults::freeze_disk(c, &bank, &disk))?;
        sync::await_entry(c)?;
        commits_through(&bank, "a full disk", || {
            disk.fill()?;
            faults::outrun_standby(c, &bank)
        })?;
        disk.free()?;
        survives(c, &bank, Loss::PowerCut)
    })
}

#[test]
fn the_server_stops_when_the_standby_and_the_majority_go_at_once() -> Result<()> {
    in_sync("sync-majority", |c, bank| {
        for node in [HOLDER, THIRD] {
            c.node_mut(node).daemon().kill()?;
        }
        standbys::await_stop(c.node(PRIMARY), bank)?;
        let log = std::fs::read_to_string(c.node_mut(PRIMARY).daemon().log())?;
        ensure!(log.contains("an instance whose lease has expired"), "the log gives no cause");
        c.node_mut(THIRD).daemon().start_again()?;
        bank.is_whole_on(c, PRIMARY)
    })
}

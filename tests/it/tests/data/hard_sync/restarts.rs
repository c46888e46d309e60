//! Daemons, agents and the server stall, restart or crash. Afterwards a loss still costs no commit.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::data::moves::server;
use jaco_it::data::standbys;
use jaco_it::data::sync::{self, HOLDER, Loss, PRIMARY, THIRD, faults, is_in_sync};
use jaco_it::{pause, with_disks};
use jaco_lab::ledger::{Chore, Database};

use crate::{await_departure, commits_through, in_sync, query, survives};

/// Lists the processes that serve the client.
const SESSIONS: &str = "SELECT pid FROM pg_stat_activity WHERE client_addr <> '127.0.0.1'";

/// A lease that nothing renews has killed its server after this time.
const LEASE_END: Duration = Duration::from_secs(16);

#[test]
fn daemons_and_agents_restart_without_cutting_a_connection() -> Result<()> {
    in_sync("sync-restarts", |c, bank| {
        let sessions = query(c, bank, SESSIONS)?;
        commits_through(bank, "a stall", || sync::stall(c, PRIMARY, Duration::from_secs(4)))?;
        for (node, role) in [(PRIMARY, "primary"), (HOLDER, "standby")] {
            sync::await_entry(c)?;
            commits_through(bank, &format!("a restart of the {role}'s daemon"), || {
                faults::restart_daemon(c, bank, node)
            })?;
            commits_through(bank, &format!("a crash of the {role}'s agents"), || {
                faults::kill_agents(c, node);
                Ok(())
            })?;
            sync::await_entry(c)?;
            commits_through(bank, &format!("a crash of the {role}'s daemon"), || {
                faults::crash_daemon(c, node)
            })?;
        }
        ensure!(query(c, bank, SESSIONS)? == sessions, "the client has lost its connection");
        survives(c, bank, Loss::PowerCut)
    })
}

#[test]
fn without_a_leader_commits_wait_only_for_the_next_daemon() -> Result<()> {
    with_disks("sync-leaderless", 5, 5, |c| {
        let bank = sync::open(c, Database::Postgres)?;
        let standby = sync::await_entry(c)?;
        let holder = (0..5).find(|node| standby["node"] == c.node(*node).name());
        let pair = [PRIMARY, holder.context("the standby is on no node")?];
        let sessions = query(c, &bank, SESSIONS)?;
        for node in (0..5).filter(|node| !pair.contains(node)) {
            c.node_mut(node).daemon().kill()?;
        }
        for node in pair {
            commits_through(&bank, &format!("a restart of {}", c.node(node).name()), || {
                c.node_mut(node).daemon().restart()
            })?;
        }
        pause(LEASE_END);
        bank.writer().await_more()?;
        ensure!(query(c, &bank, SESSIONS)? == sessions, "the client has lost its connection");
        let names = query(c, &bank, "SHOW synchronous_standby_names")?;
        ensure!(names.contains("jaco"), "commits were released without a withdrawal");
        Ok(())
    })
}

#[test]
fn a_server_that_crashes_returns_into_sync() -> Result<()> {
    in_sync("sync-server", |c, bank| {
        commits_through(bank, "a killed server", || {
            server(c.node(PRIMARY).host())?.kill();
            await_departure(c, bank).map(drop)
        })?;
        sync::await_entry(c)?;
        commits_through(bank, "a killed backend", || {
            bank.ledger(c.node(PRIMARY), "db")?.perform(Chore::Crash)
        })?;
        standbys::await_refresh(c.node(THIRD), bank)?;
        survives(c, bank, Loss::PowerCut)
    })
}

#[test]
fn commits_go_on_without_a_wal_receiver() -> Result<()> {
    in_sync("sync-no-tap", |c, bank| {
        let host = c.node(PRIMARY).host();
        commits_through(bank, "WAL receivers that end at once", || {
            faults::keep_killing_agents(c, bank)
        })?;
        ensure!(
            !is_in_sync(&standbys::view(c.node(THIRD), bank)?),
            "in sync without a WAL receiver"
        );
        bank.is_whole_on(c, PRIMARY)?;
        sync::await_entry(c)?;

        // Without Docker, nothing can change the setting of the server.
        host.pause_engine()?;
        let outcome = commits_through(bank, "no WAL receiver and no Docker", || {
            faults::kill_agents(c, PRIMARY);
            standbys::await_start(c.node(HOLDER), bank)
        });
        host.resume_engine()?;
        outcome?;
        bank.has_commits_on(c.node(HOLDER))
    })
}

//! The primary's host is lost in several ways, and the standby takes over with every commit.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::FileExt;

use anyhow::{Context, Result, ensure};
use jaco_it::data::bank::first_volume;
use jaco_it::data::sync::{self, HOLDER, Loss, PRIMARY, THIRD, with_three_nodes};
use jaco_it::data::{sites, standbys};
use jaco_it::install::site::shell;
use jaco_it::{jaco_binary, now};
use jaco_lab::Host;
use jaco_lab::ledger::{Chore, Database};

use crate::{await_departure, await_replica_reason, in_sync, query, survives};

#[test]
fn postgres_13_is_cut_off_with_a_client_of_its_own() -> Result<()> {
    lose_after_chores("sync-13", Database::Postgres13, Loss::Partition)
}

#[test]
fn postgres_18_loses_its_power() -> Result<()> {
    lose_after_chores("sync-18", Database::Postgres18, Loss::PowerCut)
}

#[test]
fn postgres_19_loses_its_power() -> Result<()> {
    lose_after_chores("sync-19", Database::Postgres19, Loss::PowerCut)
}

#[test]
fn postgres_19_loses_no_commit_in_ten_takeovers() -> Result<()> {
    with_three_nodes(&jaco_binary()?, "sync-ten", |c| {
        let bank = sync::open(c, Database::Postgres19)?;
        let mut primary = PRIMARY;
        for round in 1..=10 {
            let heir = if primary == PRIMARY { HOLDER } else { PRIMARY };
            bank.writer().await_more()?;
            let lost_at = c.node_mut(primary).daemon().pull_plug()?;
            let outage = sync::await_outage(bank.writer(), lost_at)?;
            bank.has_commits_on(c.node(heir)).with_context(|| format!("takeover {round}"))?;
            println!("takeover {round}: commits again after {outage:.1?}");
            c.node_mut(primary).daemon().plug_in()?;
            sync::await_entry(c)?;
            primary = heir;
        }
        bank.is_whole_on(c, primary)
    })
}

fn lose_after_chores(name: &str, database: Database, loss: Loss) -> Result<()> {
    with_three_nodes(&jaco_binary()?, name, |c| {
        let bank = sync::open(c, database)?;
        let server = bank.ledger(c.node(PRIMARY), "db")?;
        server.perform(Chore::Tablespace)?;
        await_departure(c, &bank)?;
        sync::await_entry(c)?;
        for chore in [Chore::CreateDatabase, Chore::BulkLoad, Chore::VacuumFull] {
            server.perform(chore)?;
        }
        survives(c, &bank, loss)?;
        println!("in sync {:.1?} after the return", loss.repair(c)?);
        let diverged = standbys::copies(c.node(THIRD), &bank, "diverged")?;
        ensure!(diverged.is_empty(), "{diverged:#?}");
        bank.is_whole_on(c, HOLDER)
    })
}

#[test]
fn a_shutdown_keeps_unlogged_tables_and_slots() -> Result<()> {
    in_sync("sync-shutdown", |c, bank| {
        query(c, bank, "CREATE UNLOGGED TABLE drafts AS SELECT 'draft' AS name")?;
        query(c, bank, "SELECT pg_create_physical_replication_slot('reader', true)")?;
        let began = now();
        c.node_mut(PRIMARY).daemon().stop_for_shutdown()?;
        ensure!(!standbys::runs_on(c.node(PRIMARY), bank)?, "the server outlasts its daemon");
        bank.is_whole_on(c, HOLDER)?;
        println!("a shutdown: commits again after {:.1?}", now().duration_since(began)?);
        let kept = bank.ledger(c.node(HOLDER), "db")?.query(
            "SELECT name, slot_name FROM drafts, pg_replication_slots WHERE NOT temporary",
        )?;
        ensure!(kept.trim() == "draft|reader", "the new primary has {kept:?}");
        c.node_mut(PRIMARY).daemon().start_again()?;
        sync::await_entry(c).map(drop)
    })
}

#[test]
fn a_daemon_that_stays_away_is_a_lost_host() -> Result<()> {
    in_sync("sync-away", |c, bank| {
        c.node_mut(PRIMARY).daemon().kill()?;
        standbys::await_stop(c.node(PRIMARY), bank)?;
        bank.is_whole_on(c, HOLDER)?;

        // The standby lacks this change, so the old copy must be kept.
        let volume = first_volume(c.node(PRIMARY));
        let mut settings = File::options().append(true).open(volume.join("db/postgresql.conf"))?;
        writeln!(settings, "work_mem = 8MB")?;
        c.node_mut(PRIMARY).daemon().start_again()?;
        standbys::await_copy(c.node(PRIMARY), bank, "diverged")?;
        sync::await_entry(c).map(drop)
    })
}

#[test]
fn a_rebooted_standby_has_every_commit() -> Result<()> {
    in_sync("sync-reboot", |c, bank| {
        bank.writer().await_more()?;
        // The daemons end first, so that none sees another host go down.
        c.lose_all()?;
        c.bring_back(HOLDER)?;
        c.bring_back(THIRD)?;
        c.await_down(PRIMARY, THIRD)?;
        await_replica_reason(c, "takes over at")?;
        c.node(THIRD).ok(&["--yes", "promote", &bank.group()])?;
        standbys::await_start(c.node(HOLDER), bank)?;
        bank.ledger(c.node(HOLDER), "db")?.verify(&bank.commits())
    })
}

#[test]
fn only_a_command_promotes_damaged_wal() -> Result<()> {
    in_sync("sync-damage", |c, bank| {
        bank.writer().await_more()?;
        c.node_mut(PRIMARY).daemon().pull_plug()?;
        damage_end_of_wal(c.node(HOLDER).host())?;
        await_departure(c, bank)?;
        await_replica_reason(c, "jaco promote")?;
        let unasked = c.node(THIRD).jaco(&["promote", &bank.group()])?;
        ensure!(unasked.code != Some(0) && unasked.stderr.contains("--yes"), "{unasked:#?}");
        c.node(THIRD).ok(&["--yes", "promote", &bank.group()])?;
        bank.writer().await_more()?;
        bank.ledger(c.node(HOLDER), "db")?.audit().map(drop)
    })
}

/// Overwrites some of the last records, which only zeros follow.
fn damage_end_of_wal(host: &Host) -> Result<()> {
    let volumes = host.volumes_dir();
    let pieces =
        shell(host, &format!("find {} -path '*/stream/[0-9]*' | sort -V", volumes.display()))?;
    let piece = pieces.lines().last().context("the standby has no WAL")?;
    let end = fs::read(piece)?.iter().rposition(|byte| *byte != 0).context("no record")?;
    let garbage = [0xff; 2000];
    let start = end.saturating_sub(garbage.len()) as u64;
    Ok(File::options().write(true).open(piece)?.write_all_at(&garbage, start)?)
}

#[test]
fn gitea_keeps_every_issue() -> Result<()> {
    sites::with_three_nodes(&jaco_binary()?, "sync-gitea", |c| {
        println!("Gitea: {:.1?}", sync::gitea::lose_host(c)?.check()?);
        Ok(())
    })
}

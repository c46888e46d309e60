//! A drain before a loss, a power cut of all hosts, and a link that keeps failing.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::bank::Bank;
use jaco_it::{Cluster, now, pause, row_of, standbys, with_cluster};
use jaco_lab::ledger::{Commit, Database};
use jaco_lab::{until, until_every};
use serde_json::json;

use crate::{HOLDER, NODES, PRIMARY, THIRD, open, protect};

/// The wait of `auto` after a boot.
const AFTER_BOOT: Duration = Duration::from_secs(600);

/// Longer than the interval at which a standby's node notes its age.
const NOTE_TIME: Duration = Duration::from_secs(6);

/// The outages within ten minutes from which a node is flapping.
const N_OUTAGES: usize = 4;

#[test]
fn a_database_survives_its_new_host_after_a_drain_with_data() -> Result<()> {
    with_cluster("standby-drain", 3, 3, |c| {
        let mut bank = protected(c)?;
        bank.keep_standby(c, &json!({ "failover": "auto", "after": "1m" }))?;
        c.node(THIRD).ok(&["--yes", "node", "drain", c.node(PRIMARY).name(), "--with-data"])?;
        bank.is_whole_on(c, HOLDER)?;
        standbys::await_copy(c.node(THIRD), &bank, "standby")?;
        standbys::await_copy(c.node(PRIMARY), &bank, "retired")?;
        standbys::await_lease(c.node(THIRD), &bank)?;

        c.lose(HOLDER)?;
        c.await_down(HOLDER, THIRD)?;
        bank.accept_loss(standbys::time(c.node(THIRD), &bank)?..now());
        standbys::await_start(c.node(THIRD), &bank)?;
        bank.has_commits_on(c.node(THIRD))
    })
}

#[test]
fn the_standby_takes_over_when_two_of_three_hosts_return_from_a_power_cut() -> Result<()> {
    with_cluster("standby-power", 3, 3, |c| {
        let bank = protected(c)?;
        pause(NOTE_TIME);
        let standby_time = standbys::time(c.node(HOLDER), &bank)?;
        cut_power(c)?;
        let powered_at = now();
        return_without_primary(c)?;
        await_reason(c, "takes over at")?;

        let limit = AFTER_BOOT + standbys::TIMEOUT;
        until_every("the takeover", limit, Duration::from_secs(2), || {
            Ok(standbys::runs_on(c.node(HOLDER), &bank)?.then_some(()))
        })
        .with_context(|| format!("{:#?}", standbys::view(c.node(HOLDER), &bank)))?;
        let waited = now().duration_since(powered_at)?;
        ensure!(waited >= AFTER_BOOT, "the standby took over after only {waited:?}");
        let commits = bank.commits();
        let verify =
            || bank.ledger(c.node(HOLDER), "db")?.verify(Commit::before(&commits, standby_time));
        // The server first recovers. The last try gives the error.
        until("the commits", standbys::TIMEOUT, || Ok(verify().ok())).or_else(|_| verify())
    })
}

#[test]
fn a_standby_without_its_note_asks_for_the_command_at_once() -> Result<()> {
    with_cluster("standby-note", 3, 3, |c| {
        let bank = protected(c)?;
        pause(NOTE_TIME);
        cut_power(c)?;
        std::fs::remove_dir_all(c.node(HOLDER).daemon_dir().join("agents/standby-ages"))?;
        return_without_primary(c)?;
        await_reason(c, "by itself, because the age of the standby is not known")?;
        c.node(THIRD).ok(&["--yes", "promote", &bank.group()])?;
        standbys::await_start(c.node(HOLDER), &bank)
    })
}

#[test]
fn a_database_leaves_a_flapping_node_and_loses_nothing() -> Result<()> {
    with_cluster("standby-flap", 3, 3, |c| {
        let bank = protected(c)?;
        let flapping = c.node(PRIMARY).name();
        for _ in 0..N_OUTAGES {
            c.lab().isolate(flapping)?;
            c.await_down(PRIMARY, THIRD)?;
            c.lab().heal()?;
            until("the node's return", standbys::TIMEOUT, || {
                let view = c.node(THIRD).view()?;
                Ok((row_of(&view, flapping)["status"] == "ready").then_some(()))
            })?;
            pause(Duration::from_secs(4));
        }
        standbys::await_start(c.node(HOLDER), &bank)?;
        bank.is_whole_on(c, HOLDER)?;
        ensure!(standbys::copies(c.node(THIRD), &bank, "diverged")?.is_empty());
        Ok(())
    })
}

fn protected(c: &Cluster) -> Result<Bank> {
    Database::Postgres.import(c.lab())?;
    let mut bank = open(c, "bank", Database::Postgres)?;
    protect(c, &mut bank, "auto", HOLDER)?;
    standbys::await_lease(c.node(THIRD), &bank)?;
    Ok(bank)
}

/// The daemons end first, so that none sees another host go down.
fn cut_power(c: &mut Cluster) -> Result<()> {
    for node in NODES {
        c.node_mut(node).daemon().kill()?;
    }
    NODES.into_iter().try_for_each(|node| c.node(node).host().power_off())
}

fn return_without_primary(c: &mut Cluster) -> Result<()> {
    c.bring_back(HOLDER)?;
    c.bring_back(THIRD)?;
    c.await_down(PRIMARY, THIRD)
}

/// Waits until the database's replica gives this reason. A new leader sends its first alert later.
fn await_reason(c: &Cluster, text: &str) -> Result<()> {
    let replica = || c.node(THIRD).replica("bank-db-0");
    until(text, Duration::from_secs(20), || {
        Ok(replica()?.filter(|row| row.to_string().contains(text)).map(drop))
    })
    .with_context(|| format!("{:#?}", replica()))
}

//! A drain before a loss, a power cut of all hosts, and a link that keeps failing.

use std::fs;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use jaco_it::data::bank::Bank;
use jaco_it::data::{moves, standbys};
use jaco_it::{Cluster, now, pause, with_disks};
use jaco_lab::ledger::{Commit, Database};
use jaco_lab::{ContainerProcess, Host, until, until_every};
use serde_json::{Value, json};

use crate::{HOLDER, PRIMARY, THIRD, open, protect};

/// The wait of `auto` after a boot.
const AFTER_BOOT: Duration = Duration::from_mins(10);

/// Longer than the interval at which a standby's node notes its age.
const NOTE_TIME: Duration = Duration::from_secs(6);

/// The outages within ten minutes from which a node is flapping.
const N_OUTAGES: u32 = 4;

/// The length of each outage of a flapping link.
const DOWN_TIME: Duration = Duration::from_secs(12);

#[test]
fn a_database_survives_its_new_host_after_a_drain_with_data() -> Result<()> {
    with_disks("standby-drain", 3, 3, |c| {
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
    with_disks("standby-power", 3, 3, |c| {
        let bank = protected(c)?;
        pause(NOTE_TIME);
        let standby_time = standbys::time(c.node(HOLDER), &bank)?;
        c.lose_all()?;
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
        await_commits_before(c, &bank, standby_time)
    })
}

#[test]
fn a_standby_that_loses_its_power_while_it_applies_a_journal_is_whole() -> Result<()> {
    with_disks("standby-journal", 3, 3, |c| {
        // PostgreSQL would send only WAL, which needs no journal.
        Database::Sqlite.import(c.lab())?;
        let mut bank = open(c, "bank", Database::Sqlite)?;
        protect(c, &mut bank, "manual", HOLDER)?;
        let standby_time = standbys::time(c.node(HOLDER), &bank)?;
        freeze_agents_while_the_copy_is_torn(c.node(HOLDER).host())?;
        c.lose_all()?;
        return_without_primary(c)?;
        c.node(THIRD).ok(&["--yes", "promote", &bank.group()])?;
        standbys::await_start(c.node(HOLDER), &bank)?;
        await_commits_before(c, &bank, standby_time)
    })
}

/// From then on the copy is between two recovery points, and only the journal can complete it. A
/// journal that is lost earlier is just dropped.
fn freeze_agents_while_the_copy_is_torn(holder: &Host) -> Result<()> {
    let is_torn = || -> Result<bool> {
        let volumes = fs::read_dir(holder.volumes_dir())?.flatten();
        let mut ledgers =
            volumes.filter_map(|volume| fs::read(volume.path().join("_data/ledger.json")).ok());
        Ok(ledgers.any(|ledger| String::from_utf8_lossy(&ledger).contains(r#""is_torn":true"#)))
    };
    // Finding the agents takes longer than the copy stays torn.
    let agents = moves::agents(holder);
    until_every("a torn copy", standbys::TIMEOUT, Duration::from_micros(200), || {
        if !is_torn()? {
            return Ok(None);
        }
        agents.iter().for_each(ContainerProcess::pause);
        if is_torn()? {
            return Ok(Some(()));
        }
        agents.iter().for_each(ContainerProcess::resume);
        Ok(None)
    })
}

fn await_commits_before(c: &Cluster, bank: &Bank, time: SystemTime) -> Result<()> {
    let commits = bank.commits();
    let verify = || bank.ledger(c.node(HOLDER), "db")?.verify(Commit::before(&commits, time));
    // The server first recovers. The last try gives the error.
    until("the commits", standbys::TIMEOUT, || Ok(verify().ok())).or_else(|_| verify())
}

#[test]
fn a_standby_without_its_note_asks_for_the_command_at_once() -> Result<()> {
    with_disks("standby-note", 3, 3, |c| {
        let bank = protected(c)?;
        pause(NOTE_TIME);
        c.lose_all()?;
        fs::remove_dir_all(c.node(HOLDER).daemon_dir().join("agents/standby-ages"))?;
        return_without_primary(c)?;
        await_reason(c, "by itself, because the age of the standby is not known")?;
        c.node(THIRD).ok(&["--yes", "promote", &bank.group()])?;
        standbys::await_start(c.node(HOLDER), &bank)
    })
}

#[test]
fn a_database_leaves_a_flapping_node_and_loses_nothing() -> Result<()> {
    with_disks("standby-flap", 3, 3, |c| {
        let bank = protected(c)?;
        flap_until_takeover(c, &bank, Duration::from_secs(45))?;
        bank.is_whole_on(c, HOLDER)?;
        ensure!(standbys::copies(c.node(THIRD), &bank, "diverged")?.is_empty());
        Ok(())
    })
}

#[test]
fn the_standby_takes_over_from_a_node_that_flaps_too_fast_for_a_move() -> Result<()> {
    with_disks("standby-hold", 3, 3, |c| {
        let mut bank = protected(c)?;
        let standby_time = flap_until_takeover(c, &bank, Duration::from_secs(4))?;
        bank.accept_loss(standby_time..now());
        bank.has_commits_on(c.node(HOLDER))?;
        standbys::await_copy(c.node(PRIMARY), &bank, "diverged").map(drop)
    })
}

/// Cuts the primary's link again and again, until the database runs on the standby's node. Returns
/// the time of the standby in the outage from which the node is flapping.
fn flap_until_takeover(c: &Cluster, bank: &Bank, up_time: Duration) -> Result<SystemTime> {
    let holder = c.node(HOLDER);
    let mut standby_time = standbys::time(holder, bank)?;
    let mut n_outages = 0;
    let limit = (DOWN_TIME + up_time) * N_OUTAGES + standbys::TIMEOUT;
    until_every("the takeover", limit, up_time, || {
        c.lab().isolate(c.node(PRIMARY).name())?;
        pause(DOWN_TIME);
        n_outages += 1;
        let has_taken_over = standbys::runs_on(holder, bank)?;
        if n_outages == N_OUTAGES && !has_taken_over {
            standby_time = standbys::time(holder, bank)?;
        }
        c.lab().heal()?;
        Ok(has_taken_over.then_some(standby_time))
    })
    .with_context(|| format!("{:#?}", standbys::view(holder, bank)))
}

fn protected(c: &Cluster) -> Result<Bank> {
    Database::Postgres.import(c.lab())?;
    let mut bank = open(c, "bank", Database::Postgres)?;
    protect(c, &mut bank, "auto", HOLDER)?;
    standbys::await_lease(c.node(THIRD), &bank)?;
    Ok(bank)
}

fn return_without_primary(c: &mut Cluster) -> Result<()> {
    c.bring_back(HOLDER)?;
    c.bring_back(THIRD)?;
    c.await_down(PRIMARY, THIRD)
}

/// Waits until the database's replica gives this reason. A new leader sends its first alert later.
fn await_reason(c: &Cluster, text: &str) -> Result<()> {
    let has_text = |row: &Value| row.to_string().contains(text);
    c.node(THIRD).replica_until("bank-db-0", Duration::from_secs(20), has_text).map(drop)
}

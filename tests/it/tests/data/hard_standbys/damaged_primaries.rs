//! A host returns from a power cut with damaged files, which then reach the standbys. The data from
//! before must stay as copies, whatever the databases do.
//!
//! | deployment | it |
//! |---|---|
//! | `loading` | is a Redis that listens, and is busy with its append-only file until it gives up |
//! | `closed` | sleeps in its entrypoint, and then has a MariaDB that gives up |
//! | `sick` | was unhealthy at the power cut, and listens while it checks its SQLite database |
//! | `starting` | does the same, but had yet to pass its first healthcheck |
//! | `silent` | never notices the damage in its SQLite database |

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::Path;

use anyhow::{Context, Result};
use jaco_it::data::bank::Bank;
use jaco_it::data::standbys;
use jaco_it::{Cluster, list, now, with_disks};
use jaco_lab::ledger::Database;
use jaco_lab::{until, until_true};
use serde_json::{Value, json};

use crate::{HOLDER, PRIMARY, THIRD, open, protect, volume_of};

/// A block that the file system has allocated and the disk has never written.
const LOST_BLOCK: [u8; 4096] = [0; 4096];

/// It keeps Redis busy for as long as a file of some gigabytes does.
const SLOW_SCRIPT: &str =
    "local start = redis.call('TIME')[1] while redis.call('TIME')[1] - start < 15 do end";

/// The file `slow` delays the server, as a `chown` of many files does on a cold disk.
const SLOW_ENTRYPOINT: &str =
    "if [ -e /data/slow ]; then sleep 15; fi; exec /ledger serve /data/db";

/// The file `slow` makes it check its database beside the server, as a second thread would.
const LATE_CHECK: &str = "[ -e /data/slow ] || exec /ledger serve /data/db; \
                          /ledger serve /data/db & sleep 15; /ledger check && wait";

#[test]
fn the_data_from_before_a_power_cut_outlasts_damage_that_is_found_late_or_never() -> Result<()> {
    with_disks("standby-damaged", 3, 3, |c| {
        let mut banks = deploy(c)?;
        let [loading, closed, sick, starting, silent] =
            banks.each_ref().map(|bank| volume_of(c, bank).map(|volume| volume.join("_data")));
        c.node(THIRD).jaco(&["exec", "-u", "0", "sick/db", "sh", "-c", ": >/sick"])?.exits(0)?;
        c.node(THIRD)
            .replica_until("sick-db-0", standbys::TIMEOUT, |row| row["code"] == "unhealthy")?;
        restart_without_becoming_ready(c)?;

        c.lose(PRIMARY)?;
        c.await_down(PRIMARY, THIRD)?;
        let mut kept_until = Vec::new();
        for bank in &banks {
            kept_until.push(standbys::time(c.node(THIRD), bank)?);
        }
        damage_redis(&loading?)?;
        damage_mariadb(&closed?)?;
        damage_sqlite(&sick?)?;
        damage_sqlite(&starting?)?;
        damage_sqlite(&silent?)?;
        c.bring_back(PRIMARY)?;

        let last_words = ["Bad file format", "Aborting", "Error", "Error"];
        for (bank, last_words) in banks.iter().zip(last_words) {
            until_true("the end of the first start", standbys::TIMEOUT, || {
                let log = c.node(THIRD).jaco(&["logs", &bank.group()])?;
                Ok(log.stdout.contains(last_words) || log.stderr.contains(last_words))
            })?;
        }
        for (bank, kept_until) in banks.iter_mut().zip(kept_until) {
            return_to_copy(c, bank).context(bank.name())?;
            bank.accept_loss(kept_until..now());
            bank.is_whole_on(c, HOLDER).context(bank.name())?;
        }
        Ok(())
    })
}

fn deploy(c: &Cluster) -> Result<[Bank; 5]> {
    for database in [Database::Redis, Database::MariaDb, Database::Sqlite] {
        database.import(c.lab())?;
    }
    let loading = open(c, "loading", Database::Redis)?;
    let mut closed = open(c, "closed", Database::MariaDb)?;
    closed.compose["services"]["db"]["command"] = json!(["sh", "-c", SLOW_ENTRYPOINT]);
    let sick = open_with_late_check(c, "sick", "0s")?;
    let starting = open_with_late_check(c, "starting", "1h")?;
    let mut banks = [loading, closed, sick, starting, open(c, "silent", Database::Sqlite)?];
    for bank in &mut banks {
        protect(c, bank, "manual", HOLDER)?;
    }
    Ok(banks)
}

/// Its healthcheck fails while the container has the file `/sick`.
fn open_with_late_check(c: &Cluster, name: &'static str, start_period: &str) -> Result<Bank> {
    let mut bank = open(c, name, Database::Sqlite)?;
    let server = &mut bank.compose["services"]["db"];
    server["command"] = json!(["sh", "-c", LATE_CHECK]);
    server["stop_signal"] = json!("SIGKILL");
    server["healthcheck"] = json!({
        "test": "[ ! -e /sick ]",
        "interval": "3s",
        "retries": 1,
        "start_period": start_period,
    });
    Ok(bank)
}

fn restart_without_becoming_ready(c: &Cluster) -> Result<()> {
    let container = c.node(PRIMARY).container("starting", "db")?.id;
    c.node(THIRD).jaco(&["exec", "-u", "0", "starting/db", "sh", "-c", ": >/sick"])?.exits(0)?;
    c.node(PRIMARY).host().run_docker(&["restart", &container])?;
    let is_starting = |row: &Value| row["state"] == "starting";
    c.node(THIRD).replica_until("starting-db-0", standbys::TIMEOUT, is_starting).map(drop)
}

fn damage_redis(files: &Path) -> Result<()> {
    let directory = files.join("db/appendonlydir");
    let manifest = fs::read_to_string(directory.join("appendonly.aof.manifest"))?;
    // A line reads `file NAME seq 2 type i`, and the last one has the newest commands.
    let newest = manifest.lines().last().and_then(|line| line.split(' ').nth(1));
    let newest = directory.join(newest.context("the manifest names no file")?);
    let length = SLOW_SCRIPT.len();
    let mut file = File::options().append(true).open(newest)?;
    write!(file, "*3\r\n$4\r\nEVAL\r\n${length}\r\n{SLOW_SCRIPT}\r\n$1\r\n0\r\n")?;
    Ok(file.write_all(&LOST_BLOCK)?)
}

fn damage_mariadb(files: &Path) -> Result<()> {
    fs::write(files.join("slow"), "")?;
    let mut redo_log = File::options().write(true).open(files.join("db/ib_logfile0"))?;
    Ok(redo_log.write_all(&LOST_BLOCK)?)
}

/// Zeroes many pages of a table, because the WAL has later versions of some.
fn damage_sqlite(files: &Path) -> Result<()> {
    fs::write(files.join("slow"), "")?;
    let database = File::options().write(true).open(files.join("db/ledger.db"))?;
    Ok(database.write_all_at(&LOST_BLOCK.repeat(150), 50 * 4096)?)
}

/// Waits until the standby has the damage, and promotes the copy that the alert names.
fn return_to_copy(c: &Cluster, bank: &Bank) -> Result<()> {
    let client = c.node(THIRD);
    let holder = c.node(HOLDER);
    standbys::await_refresh(client, bank)?;
    let copy = &standbys::await_copy(holder, bank, "retired")?["copy"];
    let command = format!("promote {} --copy {copy} --node {}", bank.group(), holder.name());
    if bank.name() != "silent" {
        until("an alert with the command", standbys::TIMEOUT, || {
            let status = client.api().get("/v1/status")?;
            let mut hints = list(&status["problems"])?.iter().map(|problem| &problem["hint"]);
            Ok(hints.find(|hint| hint.to_string().contains(&format!("`jaco {command}`"))).cloned())
        })?;
    }
    client.ok(&Vec::from_iter(["--yes"].into_iter().chain(command.split(' ')))).map(drop)
}

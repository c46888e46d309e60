//! A host returns from a power cut with damaged files. Its databases have no health check, and run for a
//! while before they find the damage. Their standbys are the last good copies.
//!
//! | deployment | until it gives up, it |
//! |---|---|
//! | `loading` | is a Redis that listens, and is busy with its append-only file |
//! | `closed` | sleeps in its entrypoint, so that MariaDB has yet to listen |

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

use anyhow::{Context, Result};
use jaco_it::data::bank::Bank;
use jaco_it::data::standbys;
use jaco_it::{Cluster, now, with_disks};
use jaco_lab::ledger::Database;
use jaco_lab::until_true;
use serde_json::json;

use crate::{HOLDER, PRIMARY, THIRD, open, protect, volume_of};

/// A block that the file system has allocated and the disk has never written.
const LOST_BLOCK: [u8; 4096] = [0; 4096];

/// It keeps Redis busy for as long as a file of some gigabytes does.
const SLOW_SCRIPT: &str =
    "local start = redis.call('TIME')[1] while redis.call('TIME')[1] - start < 30 do end";

/// The file `slow` delays the server, as a `chown` of many files does on a cold disk.
const SLOW_ENTRYPOINT: &str =
    "if [ -e /data/slow ]; then sleep 30; fi; exec /ledger serve /data/db";

#[test]
fn databases_that_find_their_damage_late_leave_their_standbys_alone() -> Result<()> {
    with_disks("standby-damaged", 3, 3, |c| {
        Database::Redis.import(c.lab())?;
        Database::MariaDb.import(c.lab())?;
        let mut loading = open(c, "loading", Database::Redis)?;
        let mut closed = open(c, "closed", Database::MariaDb)?;
        closed.compose["services"]["db"]["command"] = json!(["sh", "-c", SLOW_ENTRYPOINT]);
        protect(c, &mut closed, "manual", HOLDER)?;
        protect(c, &mut loading, "manual", HOLDER)?;
        let redis_files = volume_of(c, &loading)?.join("_data");
        let mariadb_files = volume_of(c, &closed)?.join("_data");

        c.lose(PRIMARY)?;
        c.await_down(PRIMARY, THIRD)?;
        for bank in [&mut loading, &mut closed] {
            bank.accept_loss(standbys::time(c.node(THIRD), bank)?..now());
        }
        damage_redis(&redis_files)?;
        damage_mariadb(&mariadb_files)?;
        c.bring_back(PRIMARY)?;

        for (bank, last_words) in [(&loading, "Bad file format"), (&closed, "Aborting")] {
            until_true("the end of the first start", standbys::TIMEOUT, || {
                Ok(c.node(THIRD).jaco(&["logs", &bank.group()])?.stdout.contains(last_words))
            })?;
        }
        for bank in [&loading, &closed] {
            go_on_from_standby(c, bank).context(bank.name())?;
        }
        Ok(())
    })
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

fn go_on_from_standby(c: &Cluster, bank: &Bank) -> Result<()> {
    standbys::await_view(c.node(THIRD), bank, "the reason", |standby| {
        standby.to_string().contains("db has not finished starting since its host booted")
    })?;
    let holder = c.node(HOLDER);
    let copy = standbys::await_copy(holder, bank, "standby")?["copy"].to_string();
    holder.ok(&["--yes", "promote", &bank.group(), "--copy", &copy, "--node", holder.name()])?;
    bank.is_whole_on(c, HOLDER)
}

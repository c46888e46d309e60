//! PostgreSQL under load survives its host. `hard_standbys` has the faults, and `standby_databases`
//! the other databases.

use anyhow::{Context, Result, ensure};
use jaco_it::data::bank::{Bank, GROUP, Storage};
use jaco_it::data::moves::{agent_containers, with_one_server};
use jaco_it::data::standbys;
use jaco_it::{Cluster, Node, list, now, prune_volumes, with_cluster};
use jaco_lab::ledger::{Chore, Database};
use jaco_lab::until_true;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

const FIRST: usize = 0;
const SECOND: usize = 1;
const THIRD: usize = 2;

/// The other files are checked every five seconds, so only a standby without its WAL gets older.
const AGE_MAX_MS: u64 = 30_000;

#[test]
fn a_database_survives_its_host() -> Result<()> {
    with_cluster("standbys", 3, 3, |c| {
        with_one_server(c, |c| {
            let mut bank = Bank::open(c, Database::Postgres, Storage::Volume, 2)?;
            gets_a_standby(c, &mut bank).context("the first standby")?;
            refreshes_write_no_entry(c, &bank)?;
            is_promoted_after_a_loss(c, &mut bank).context("the promotion")?;
            the_old_host_returns(c, &bank).context("the return of the old host")?;
            moves_to_its_standby(c, &bank).context("a promotion without a loss")
        })
    })
}

fn gets_a_standby(c: &Cluster, bank: &mut Bank) -> Result<()> {
    let node = c.node(THIRD);
    let holder = c.node(SECOND).name();
    let server = c.node(FIRST).container(bank.name(), "db")?.id;
    bank.keep_standby(c, &json!({ "node": holder }))?;
    standbys::await_view(node, bank, "the WAL", |standby| {
        standby["state"] == "current" && standby["follows_log"] == true
    })?;
    ensure!(c.node(FIRST).container(bank.name(), "db")?.id == server, "the server was replaced");

    let status = node.jaco(&["status"])?.exits(0)?.stdout;
    let start = format!("{GROUP}: standby on {holder}, as of ");
    let line = status.lines().find(|line| line.starts_with(&start));
    ensure!(line.is_some_and(|line| line.ends_with("s ago (WAL), manual")), "{status}");
    let copies = node.ok(&["volume", "ls"])?;
    let copy =
        list(&copies)?.iter().find(|copy| copy["role"] == "standby").context("no standby")?;
    let is_young = copy["age_ms"].as_u64().is_some_and(|age_ms| age_ms < AGE_MAX_MS);
    ensure!(copy["host"] == holder && is_young, "{copies:#}");
    Ok(())
}

fn refreshes_write_no_entry(c: &Cluster, bank: &Bank) -> Result<()> {
    let node = c.node(THIRD);
    // A new standby is current before its node has marked the copy, which takes an agent. The node
    // then writes this note, and reports the mark in the last entry of the standby's creation.
    let notes = c.node(SECOND).daemon_dir().join("agents/whole-copies");
    until_true("the mark of the copy", standbys::TIMEOUT, || {
        Ok(fs::read_dir(&notes).is_ok_and(|mut files| files.next().is_some()))
    })?;
    let before = node.settled_index()?;
    standbys::await_refresh(node, bank)?;
    let written = node.raft_index()? - before;
    ensure!(written == 0, "a refresh has written {written} entries");
    Ok(())
}

fn is_promoted_after_a_loss(c: &mut Cluster, bank: &mut Bank) -> Result<()> {
    c.lose(FIRST)?;
    c.await_down(FIRST, THIRD)?;
    bank.accept_loss(standbys::time(c.node(THIRD), bank)?..now());
    // No agent has the copy in use now.
    prune_volumes(c.node(SECOND).host())?;
    let operation = c.node(THIRD).ok(&["--yes", "promote", GROUP])?;
    ensure!(operation["kind"] == "promotion" && operation["phase"] == "succeeded", "{operation:#}");
    standbys::await_start(c.node(SECOND), bank)?;
    standbys::await_copy(c.node(THIRD), bank, "standby").map(drop)
}

fn the_old_host_returns(c: &mut Cluster, bank: &Bank) -> Result<()> {
    c.bring_back(FIRST)?;
    c.healthy(&[FIRST, SECOND, THIRD])?;
    standbys::await_copy(c.node(FIRST), bank, "diverged")?;
    bank.is_whole_on(c, SECOND)
}

/// No further commit is lost, and the old data becomes the standby.
fn moves_to_its_standby(c: &Cluster, bank: &Bank) -> Result<()> {
    let operation = c.node(FIRST).ok(&["--yes", "promote", GROUP])?;
    ensure!(operation["kind"] == "move" && operation["phase"] == "succeeded", "{operation:#}");
    bank.is_whole_on(c, THIRD)?;
    let standby = standbys::await_refresh(c.node(THIRD), bank)?;
    ensure!(standby["node"] == c.node(SECOND).name(), "{standby:#}");
    let diverged = standbys::copies(c.node(THIRD), bank, "diverged")?;
    ensure!(diverged.len() == 1 && diverged[0]["host"] == c.node(FIRST).name(), "{diverged:#?}");
    Ok(())
}

#[test]
fn a_project_keeps_its_wal_and_its_copies_through_changes() -> Result<()> {
    with_cluster("project-log", 3, 3, |c| {
        let mut bank = Bank::open(c, Database::Postgres, Storage::Volume, 2)?;
        bank.compose["x-jaco"] = json!({ "standby": { "node": c.node(SECOND).name() } });
        bank.apply(c)?;
        await_wal(c, &bank)?;
        parts_join(c, &mut bank).context("new parts")?;
        applies_keep_the_stream(c, &mut bank).context("an apply of web")?;

        c.node(THIRD).ok(&["restart", "--in-place", GROUP])?;
        await_wal(c, &bank).context("a restart")?;
        bank.ledger(c.node(FIRST), "db")?.perform(Chore::BulkLoad)?;
        c.node(THIRD).jaco(&["exec", "bank/web", "sh", "-c", "echo new > /uploads/a"])?.exits(0)?;
        await_wal(c, &bank).context("a bulk load")?;

        c.lose(FIRST)?;
        c.await_down(FIRST, THIRD)?;
        bank.accept_loss(standbys::time(c.node(THIRD), &bank)?..now());
        c.node(THIRD).ok(&["--yes", "promote", "bank/"])?;
        standbys::await_start(c.node(SECOND), &bank)?;
        let upload = files_of(c.node(SECOND), &bank, "primary", "uploads")?.join("a");
        ensure!(fs::read_to_string(upload)? == "new\n", "the upload is lost");
        bank.has_commits_on(c.node(SECOND))
    })
}

fn await_wal(c: &Cluster, bank: &Bank) -> Result<()> {
    let node = c.node(THIRD);
    standbys::await_refresh(node, bank)?;
    standbys::await_view(node, bank, "the WAL", |standby| standby["follows_log"] == true).map(drop)
}

/// Two replicas bring a shared volume, and each an anonymous one. One of them then leaves.
fn parts_join(c: &Cluster, bank: &mut Bank) -> Result<()> {
    let holder = c.node(SECOND);
    let files = files_of(holder, bank, "standby", "data")?;
    let inode = fs::metadata(&files)?.ino();
    let mut web = Database::Postgres.client("");
    web["volumes"] = json!(["uploads:/uploads", "/cache"]);
    bank.compose["volumes"]["uploads"] = json!({});
    for replicas in [2, 1] {
        web["deploy"] = json!({ "replicas": replicas, "update_config": { "monitor": "500ms" } });
        bank.compose["services"]["web"] = web.clone();
        bank.apply(c)?;
        standbys::await_view(holder, bank, "a copy of each part", |_| {
            standbys::copies(holder, bank, "standby").is_ok_and(|all| all.len() == 2 + replicas)
        })?;
        await_wal(c, bank)?;
        let is_kept = files_of(holder, bank, "standby", "data")? == files
            && fs::metadata(&files)?.ino() == inode;
        ensure!(is_kept, "the database was copied anew for {replicas} replicas");
    }
    Ok(())
}

fn applies_keep_the_stream(c: &Cluster, bank: &mut Bank) -> Result<()> {
    let before = agent_containers(c.node(FIRST))?;
    bank.compose["services"]["web"]["environment"] = json!({ "VERSION": "2" });
    bank.apply(c)?;
    await_wal(c, bank)?;
    let after = agent_containers(c.node(FIRST))?;
    ensure!(before.len() == 1 && after == before, "the agents {before:?} are now {after:?}");
    Ok(())
}

/// Returns the directory of the node's copy of a named volume.
fn files_of(node: &Node, bank: &Bank, role: &str, key: &str) -> Result<PathBuf> {
    let copies = standbys::copies(node, bank, role)?;
    let is_wanted = |copy: &&Value| {
        copy["host"] == node.name() && copy["name"].as_str().is_some_and(|name| name.contains(key))
    };
    let volume = copies.iter().find(is_wanted).and_then(|copy| copy["location"].as_str());
    let volume = volume.with_context(|| format!("no {key} in {copies:#?}"))?;
    Ok(node.host().volume_files(volume))
}

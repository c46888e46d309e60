//! Reboots, settings and statements of an ordinary day cost a site with `sync` nothing.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::data::bank::Bank;
use jaco_it::data::standbys;
use jaco_it::data::sync::uploads::{UPLOAD_EVERY, has_uploads, open_site};
use jaco_it::data::sync::{self, HOLDER, Loss, PRIMARY, THIRD, with_three_nodes};
use jaco_it::{Cluster, jaco_binary, list, now, pause};
use jaco_lab::ledger::Database;
use jaco_lab::{Visitor, until, until_true};
use serde_json::json;

use crate::{await_departure, commits_through, in_sync, query, survives};

const ROUNDS: usize = 3;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// This many writes in a row use each connection of the site's pool several times.
const STEADY_WRITES: usize = 50;

/// A lease would have ended the server after 45 seconds.
const BEYOND_LEASE: Duration = Duration::from_secs(55);

#[test]
fn rolling_reboots_lose_no_write_and_leave_nothing_to_clean_up() -> Result<()> {
    with_three_nodes(&jaco_binary()?, "sync-reboots", |c| {
        let bank = open_site(c)?;
        sync::await_entry(c)?;
        let mut acknowledged = Vec::new();
        for round in 1..=ROUNDS {
            let began = now();
            let proxy = c.node(THIRD).host();
            let visitor = Visitor::writing(proxy, proxy.address().into(), REQUEST_TIMEOUT)?;
            for node in [PRIMARY, HOLDER] {
                visitor.await_steady(now(), STEADY_WRITES)?;
                reboot(c, node).with_context(|| format!("round {round}, node {node}"))?;
            }
            visitor.await_steady(now(), STEADY_WRITES)?;
            acknowledged.extend(visitor.successes_since(began));
            // The visitor runs on the third host, and goes down with it.
            drop(visitor);
            reboot(c, THIRD).with_context(|| format!("round {round}, the third node"))?;
            has_writes(c, &bank, &acknowledged)?;
            acknowledged.clear();
        }
        until_true("the end of all problems and spare copies", standbys::TIMEOUT, || {
            Ok(leftovers(c)?.is_empty())
        })
        .with_context(|| format!("{:#?}", leftovers(c)))
    })
}

/// Shuts a host down as systemd does, and boots it once the others have seen that.
fn reboot(c: &mut Cluster, node: usize) -> Result<()> {
    let observer = if node == THIRD { HOLDER } else { THIRD };
    let was_primary = c.nodes_running("bank", "db")? == [node];
    c.node_mut(node).daemon().stop_for_shutdown()?;
    c.node(node).host().sync_disk()?;
    c.node(node).host().power_off()?;
    c.await_down(node, observer)?;
    if was_primary {
        let heir = c.node(if node == PRIMARY { HOLDER } else { PRIMARY });
        until("the takeover", standbys::TIMEOUT, || Ok(heir.container("bank", "db").ok()))?;
    }
    c.bring_back(node)?;
    c.healthy(&sync::NODES)?;
    sync::await_entry(c).map(drop)
}

fn has_writes(c: &Cluster, bank: &Bank, writes: &[jaco_lab::ledger::Commit]) -> Result<()> {
    let home = c.node(bank.home(c)?);
    bank.ledger(home, "db")?.verify(writes)?;
    let mut uploads = writes.to_vec();
    uploads.retain(|write| write.number % UPLOAD_EVERY == 0);
    has_uploads(home, bank, &uploads)
}

/// Returns the problems that still have a cause, and the copies that are neither primary nor standby.
fn leftovers(c: &Cluster) -> Result<Vec<String>> {
    let node = c.node(THIRD);
    let mut problems = node.ok(&["status"])?["problems"].as_array().cloned().unwrap_or_default();
    // Each return of a problem doubles the time for which its alert goes on, up to many minutes.
    problems.retain(|problem| !problem["hint"].to_string().contains("the alert ends by itself"));
    let mut copies = list(&node.ok(&["volume", "ls"])?)?.to_vec();
    copies.retain(|copy| copy["role"] != "primary" && copy["role"] != "standby");
    Ok(problems.iter().chain(&copies).map(ToString::to_string).collect())
}

#[test]
fn a_server_out_of_sync_outlasts_its_daemon() -> Result<()> {
    in_sync("sync-unleased", |c, bank| {
        query(c, bank, "ALTER SYSTEM SET synchronous_commit = off")?;
        query(c, bank, "SELECT pg_reload_conf()")?;
        await_departure(c, bank)?;
        c.node(THIRD).settled_index()?;

        let server = c.node(PRIMARY).container(bank.name(), "db")?;
        c.node_mut(PRIMARY).daemon().kill()?;
        pause(BEYOND_LEASE);
        let state = c.node(PRIMARY).engine().inspect(&server.id)?["State"].clone();
        ensure!(state["Running"] == true, "nothing can take over, but the server is {state}");
        c.node_mut(PRIMARY).daemon().start_again()
    })
}

#[test]
fn with_live_restore_the_server_outlasts_a_restart_of_docker() -> Result<()> {
    with_three_nodes(&jaco_binary()?, "sync-live-restore", |c| {
        let host = c.node(PRIMARY).host();
        host.configure_engine(&json!({ "live-restore": true }))?;
        c.healthy(&sync::NODES)?;
        let bank = sync::open(c, Database::Postgres)?;
        let start_time = "SELECT pg_postmaster_start_time()";
        let started_at = query(c, &bank, start_time)?;
        commits_through(&bank, "a restart of Docker", || {
            host.stop_engine()?;
            bank.writer().await_more()?;
            host.start_engine()?;
            c.healthy(&sync::NODES)?;
            sync::await_entry(c).map(drop)
        })?;
        ensure!(query(c, &bank, start_time)? == started_at, "the server was restarted");
        survives(c, &bank, Loss::PowerCut)
    })
}

#[test]
fn the_verdict_names_what_a_takeover_would_lose() -> Result<()> {
    in_sync("sync-fsync", |c, bank| {
        // The client is tied to its node, which the deployment would not survive.
        bank.compose["services"]["client"]["deploy"] = json!({ "replicas": 0 });
        bank.apply(c)?;
        query(c, bank, "ALTER SYSTEM SET fsync = off")?;
        query(c, bank, "SELECT pg_reload_conf()")?;
        let status = || Ok::<_, anyhow::Error>(c.node(THIRD).jaco(&["status"])?.stdout);
        let said = until("the verdict", standbys::TIMEOUT, || {
            Ok(Some(status()?).filter(|said| said.contains("remove `fsync=off` from db")))
        })
        .with_context(|| format!("{:?}", status()))?;
        ensure!(!said.contains("loses no commit"), "{said}");
        Ok(())
    })
}

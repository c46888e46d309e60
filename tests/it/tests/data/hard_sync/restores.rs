//! The volume or the cluster is restored from a backup that was taken in sync.

use std::fs;

use anyhow::{Result, ensure};
use jaco_it::data::standbys;
use jaco_it::data::sync::{self, HOLDER, NODES, PRIMARY, THIRD, is_in_sync};
use jaco_it::{Runbook, now};
use serde_json::json;

use crate::{in_sync, query};

#[test]
fn a_restored_volume_takes_commits_and_returns_into_sync() -> Result<()> {
    in_sync("sync-restore", |c, bank| {
        let node = c.node(THIRD);
        node.add_target_in("local", node, &node.host().data_dir().join("target"))?;
        bank.compose["services"]["db"]["x-jaco"]["backup"] = json!({ "to": "local" });
        let began = now();
        bank.apply(c)?;
        node.ok(&["volume", "backup", &bank.group()])?;
        query(c, bank, "CREATE TABLE mistake ()")?;

        sync::await_entry(c)?;
        node.ok(&["--yes", "volume", "restore", &bank.group()])?;
        bank.accept_loss(began..now());
        // The switch would end the record too, but with another reason.
        let events = node.jaco(&["events"])?.exits(0)?.stdout;
        ensure!(events.contains("in sync: its data is being moved or replaced"), "{events}");
        bank.is_whole_on(c, PRIMARY)?;

        sync::await_entry(c)?;
        c.node_mut(PRIMARY).daemon().pull_plug()?;
        standbys::await_start(c.node(HOLDER), bank)?;
        bank.has_commits_on(c.node(HOLDER))?;
        let table = bank.ledger(c.node(HOLDER), "db")?.query("SELECT to_regclass('mistake')")?;
        ensure!(table.trim().is_empty(), "the standby had the data from before the restore");
        Ok(())
    })
}

/// Only a restore can pause a cluster.
#[test]
fn a_restored_cluster_is_out_of_sync_and_waits_for_the_primary() -> Result<()> {
    in_sync("sync-restored", |c, bank| {
        let manual = Runbook::new()?;
        manual.shell(c, HOLDER, "jaco backup --plaintext --images none --output old")?.exits(0)?;
        bank.writer().await_more()?;
        NODES.into_iter().try_for_each(|node| c.node_mut(node).daemon().kill())?;
        for name in ["node", "raft"] {
            fs::remove_dir_all(c.node(HOLDER).daemon_dir().join(name))?;
        }
        manual.shell(c, HOLDER, "jaco restore --paused --input old")?.exits(0)?;
        c.node_mut(HOLDER).daemon().start_again()?;
        c.healthy(&[HOLDER])?;
        let paused = standbys::view(c.node(HOLDER), bank)?;
        ensure!(paused["sync"]["reason"] == "the cluster is paused", "{paused:#}");

        c.node(HOLDER).ok(&["cluster", "resume"])?;
        let resumed = standbys::view(c.node(HOLDER), bank)?;
        ensure!(!is_in_sync(&resumed) && resumed["sync"]["acts_as"] == "manual", "{resumed:#}");
        for node in [THIRD, PRIMARY] {
            c.node_mut(node).daemon().start_again()?;
            let peer = c.join_address(HOLDER);
            let join = format!("jaco node join --peer {peer} --token {}", c.token(HOLDER)?);
            manual.shell(c, node, &join)?.exits(0)?;
        }
        sync::await_entry(c)?;
        let server = bank.ledger(c.node(PRIMARY), "db")?;
        server.verify(&bank.commits())?;
        server.write_to("127.0.0.1")?.await_more().map(drop)
    })
}

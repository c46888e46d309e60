//! A target fills up beside frequent backups, and somebody makes room in it.

use std::fs;

use anyhow::{Context, Result, ensure};
use jaco_it::{Node, probe, with_cluster};
use jaco_lab::until_true;
use jaco_model::{Millis, WallMs};
use serde_json::json;

use super::{TIMEOUT, backup_fails, backups};

const GROUP: &str = "shop/app";

#[test]
fn the_problem_of_a_full_target_ends_once_it_has_room() -> Result<()> {
    with_cluster("full-target", 1, 1, |c| {
        let node = c.node(0);
        node.host().run_script("mkdir /srv/backups; mount -t tmpfs -o size=8m t /srv/backups")?;
        node.add_target("offsite", node)?;
        let keys = json!({ "backup": { "to": "offsite", "every": "1m" } });
        let app = probe(json!({ "volumes": ["data:/data"], "x-jaco": keys }));
        node.deploy("shop", json!({ "services": { "app": app }, "volumes": { "data": {} } }))?;
        let orders = node.volume_directory("jaco_shop_data")?.join("orders");
        node.ok(&["volume", "backup", GROUP])?;

        node.host().run_script("cat /dev/zero >/srv/backups/filler || true")?;
        fs::write(&orders, "tea")?;
        backup_fails(node, GROUP, "no_space")?;
        let regular_retry = next_attempt(node)?;

        node.host().run_script("rm /srv/backups/filler")?;
        until_true("the end of the problem", TIMEOUT * 3, || {
            Ok(node.problems("backup_failed")?.is_empty())
        })?;
        let all = backups(node, GROUP)?;
        let made_up = all.last().and_then(|last| WallMs::parse_rfc3339(last["time"].as_str()?));
        let made_up = made_up.context("no backup")?;
        ensure!(all.len() == 2, "the failed backup was not made up for: {all:#?}");
        ensure!(made_up.after(Millis::secs(1)) < regular_retry, "it has waited for its delay");
        ensure!(!node.jaco(&["status"])?.stdout.contains("No space"));
        Ok(())
    })
}

/// Returns the time that the problem names.
fn next_attempt(node: &Node) -> Result<WallMs> {
    let problems = node.problems("backup_failed")?;
    let hint = problems.first().and_then(|problem| problem["hint"].as_str());
    let time =
        hint.and_then(|hint| hint.split("the next attempt is at ").nth(1)?.split(',').next());
    time.and_then(WallMs::parse_rfc3339).with_context(|| format!("no time in {problems:#?}"))
}

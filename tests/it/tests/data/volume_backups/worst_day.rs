//! The backups are there after damage, a deletion, a move of their target and a rescue.

use std::fs;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, Run, Runbook};
use jaco_lab::{until, until_true};
use serde_json::json;

use super::bad_days::{GROUP, Shop, has_problem};
use super::{TIMEOUT, backups};

pub(crate) fn run(c: &mut Cluster, shop: &Shop) -> Result<()> {
    damage_is_reported_and_stored_again(c, shop).context("damage")?;
    a_stopped_service_is_backed_up_without_its_dump(c.node(0), shop)
        .context("a stopped service")?;
    a_shrinking_outlasts_the_deployment(c.node(0), shop).context("a deletion")?;
    let url = the_target_moves_and_stays_append_only(c, shop).context("a moved target")?;
    a_rescue_says_that_backups_have_stopped(c, &url).context("a rescue")
}

/// Runs a script on the node of the target, with its directory as `$1`.
fn on_store(c: &Cluster, shop: &Shop, script: &str) -> Result<()> {
    let mut shell = c.node(1).host().command("sh");
    Run::of(shell.args(["-ec", script, "sh", &shop.target]))?.exits(0).map(drop)
}

fn damage_is_reported_and_stored_again(c: &Cluster, shop: &Shop) -> Result<()> {
    let node = c.node(0);
    // They do not compress, so their pack is the largest file.
    let numbers = (0..50_000_u64).map(|n| n.wrapping_mul(n).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    fs::write(shop.data.join("orders"), Vec::from_iter(numbers.flat_map(u64::to_le_bytes)))?;
    node.ok(&["volume", "backup", GROUP])?;
    let overwrite = r#"printf XXXX | dd of="$(ls -S "$1"/shop/web/data/*/* | head -1)" \
                       bs=1 seek=100 conv=notrunc"#;
    on_store(c, shop, overwrite)?;
    let error = node.json(&["--yes", "volume", "restore", GROUP])?.exits(1)?.error()?;
    ensure!(error["code"] == "backup_invalid", "{error:#}");
    ensure!(has_problem(node, "backup_maintenance_failed")?);
    ensure!(backups(node, GROUP)?.last().context("no backup")?["verified"] == false);
    node.json(&["volume", "backups", GROUP, "--check"])?.exits(1)?;
    node.ok(&["volume", "backup", GROUP])?;
    until_true("the end of the alert", TIMEOUT, || {
        Ok(!has_problem(node, "backup_maintenance_failed")?)
    })?;
    node.ok(&["volume", "backups", GROUP, "--check"]).map(drop)
}

fn a_stopped_service_is_backed_up_without_its_dump(node: &Node, shop: &Shop) -> Result<()> {
    shop.apply(node, json!({ "backup": { "to": "offsite", "dump": { "command": ["/absent"] } } }))?;
    node.ok(&["stop", GROUP])?;
    let made = node.ok(&["volume", "backup", GROUP])?;
    ensure!(made["warnings"].to_string().contains("no dump"), "{made:#}");
    node.ok(&["start", GROUP]).map(drop)
}

fn a_shrinking_outlasts_the_deployment(node: &Node, shop: &Shop) -> Result<()> {
    shop.apply(node, json!({ "backup": { "to": "offsite", "keep": { "last": 1 } } }))?;
    for file in fs::read_dir(&shop.data)? {
        fs::write(file?.path(), "")?;
    }
    node.ok(&["volume", "backup", GROUP])?;
    node.ok(&["--yes", "delete", "shop", "--volumes"])?;
    until("the removal of the volume", TIMEOUT, || {
        Ok(node.engine().get("/volumes/jaco_shop_data").err().map(drop))
    })?;
    let applied = node.ok(&["apply", &shop.stack.path(), "--restore-from", "offsite"])?;
    ensure!(applied["warnings"].to_string().contains("has shrunk"), "{applied:#}");
    node.ok(&["volume", "backup", GROUP])?;
    ensure!(has_problem(node, "backup_shrank")?);
    Ok(())
}

/// Returns the new URL.
fn the_target_moves_and_stays_append_only(c: &Cluster, shop: &Shop) -> Result<String> {
    let node = c.node(0);
    let old = format!("dir://{}{}", c.node(1).name(), shop.target);
    let new = format!("{old}.moved");
    let before = backups(node, GROUP)?.len();
    node.ok(&["volume", "target", "add", "offsite", &old, "--no-prune"])?;
    on_store(c, shop, r#"mkdir "$1.moved""#)?;
    let error = node.fails(1, &["volume", "target", "add", "offsite", &new])?;
    ensure!(error["code"] == "already_exists", "{error:#}");
    on_store(c, shop, r#"cp -a "$1/." "$1.moved"; rm -r "$1/shop"; test -f "$1/jaco-no-prune""#)?;
    ensure!(node.ok(&["volume", "target", "add", "offsite", &new])?["prune"] == false);
    ensure!(backups(node, GROUP)?.len() == before);
    ensure!(node.ok(&["volume", "target", "add", "offsite", &new, "--prune"])?["prune"] == true);
    on_store(c, shop, r#"test ! -e "$1.moved/jaco-no-prune""#)?;
    Ok(new)
}

fn a_rescue_says_that_backups_have_stopped(c: &mut Cluster, url: &str) -> Result<()> {
    let name = c.node(1).ok(&["cluster", "status"])?["name"].take();
    let name = name.as_str().context("no name")?;
    c.node_mut(0).daemon().kill()?;
    until("the loss of the leader", TIMEOUT, || {
        Ok(c.node(1).ok(&["cluster", "recover", "--inspect"]).ok())
    })?;
    let rescue = format!("jaco --yes cluster recover --confirm {name}");
    let output = Runbook::new()?.shell(c, 1, &rescue)?.exits(0)?.stdout;
    let command = format!("jaco volume target add offsite '{url}' --take-over");
    ensure!(output.contains(&command), "{output}");
    let survivor = c.node(1);
    for verb in ["status", "doctor"] {
        let output = survivor.json(&[verb])?.stdout;
        ensure!(output.contains("--take-over"), "{output}");
    }
    ensure!(has_problem(survivor, "backup_failed")?);
    survivor.ok(&["volume", "target", "add", "offsite", url, "--take-over"])?;
    until_true("the end of the alert", TIMEOUT, || Ok(!has_problem(survivor, "backup_failed")?))
}

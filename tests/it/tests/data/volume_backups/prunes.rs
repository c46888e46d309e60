//! No prune takes a volume that JACO keeps, and a new cluster on the host finds the restored ones.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result, ensure};
use jaco_it::{Node, Stack, keeper_on, list, probe, prune_everything, with_node};
use jaco_lab::{until, until_true};
use serde_json::json;

use super::TIMEOUT;

#[test]
fn kept_volumes_outlive_prunes_and_their_cluster() -> Result<()> {
    with_node("prunes", |node| {
        let stack = stopped_and_deleted_data(node)?;
        a_prune_takes_only_foreign_volumes(node).context("a prune")?;
        kept_volumes_can_be_removed(node).context("removals")?;
        a_new_cluster_finds_the_copy(node, &stack).context("a new cluster")
    })
}

/// Leaves volumes that no replica mounts: new, anonymous, adopted, external, retired and restored.
fn stopped_and_deleted_data(node: &Node) -> Result<Stack> {
    for name in ["old", "books", "blog_posts"] {
        node.host().run_docker(&["volume", "create", name])?;
    }
    node.add_target_in("offsite", node, &node.host().data_dir().join("target"))?;
    let db = probe(json!({
        "volumes": ["data:/data", "old:/old"],
        "x-jaco": { "backup": { "to": "offsite" } },
    }));
    let web = probe(json!({ "volumes": ["books:/books", "/anonymous"] }));
    let volumes = json!({ "data": {}, "old": { "name": "old" }, "books": { "external": true } });
    let shop = json!({ "services": { "db": db, "web": web }, "volumes": volumes });
    let shop = node.deploy("shop", shop)?;
    fs::write(node.volume_directory("jaco_shop_data")?.join("orders"), "one")?;
    keeper_has(node, &["books", "old"])?;
    node.ok(&["volume", "backup", "shop/db"])?;
    node.ok(&["--yes", "volume", "restore", "shop/db"])?;
    node.ok(&["stop", "shop"])?;

    let web = probe(json!({ "volumes": ["posts:/posts", "cache:/cache"] }));
    let blog = json!({ "services": { "web": web }, "volumes": { "posts": {}, "cache": {} } });
    node.ok(&["apply", &Stack::new("blog", blog)?.path(), "--adopt-volumes"])?;
    node.ok(&["delete", "blog"])?;
    keeper_has(node, &["blog_posts", "books", "old"])?;
    Ok(shop)
}

fn a_prune_takes_only_foreign_volumes(node: &mut Node) -> Result<()> {
    let kept = volumes(node)?;
    ensure!(kept.len() == 8, "{kept:?}");
    node.daemon().kill()?;
    node.host().power_off()?;
    node.host().power_on()?;
    node.host().run_docker(&["volume", "create", "foreign"])?;
    prune_everything(node.host())?;
    ensure!(volumes(node)? == kept, "{:?} is left of {kept:?}", volumes(node)?);
    node.host().import_probe(node.probe(), probe(json!({}))["image"].as_str().context("image")?)?;
    node.daemon().start_again()?;
    node.wait_until_ready()
}

fn kept_volumes_can_be_removed(node: &Node) -> Result<()> {
    node.host().run_docker(&["volume", "rm", "jaco_blog_cache"])?;
    ensure!(node.host().run_docker(&["volume", "rm", "blog_posts"]).is_err());
    node.ok(&["--yes", "volume", "rm", "blog_posts"])?;
    keeper_has(node, &["books", "old"])?;
    node.host().run_docker(&["volume", "rm", "blog_posts"])?;

    node.ok(&["--yes", "volume", "rm", "old", "--copy", "0"])?;
    ensure!(!volumes(node)?.contains("old"), "the command has returned before the removal");
    keeper_has(node, &["books"])?;
    for container in node.engine().containers()? {
        node.engine().remove(container["Id"].as_str().context("no id")?)?;
    }
    keeper_has(node, &["books"])
}

fn a_new_cluster_finds_the_copy(node: &mut Node, stack: &Stack) -> Result<()> {
    node.daemon().kill()?;
    for entry in fs::read_dir(node.daemon_dir())? {
        let path = entry?.path();
        if path.is_dir() { fs::remove_dir_all(path)? } else { fs::remove_file(path)? }
    }
    node.daemon().start_again()?;
    node.init("second")?;
    node.wait_until_ready()?;
    let db = probe(json!({ "volumes": ["data:/data"] }));
    stack.write(json!({ "services": { "db": db }, "volumes": { "data": {} } }))?;
    let error = node.fails(1, &["apply", &stack.path()])?;
    ensure!(error.to_string().contains("in jaco_shop_data.c1 on node-1"), "{error}");
    node.ok(&["apply", &stack.path(), "--adopt-volumes"])?;
    let mounts = node.engine().inspect(&node.container("shop", "db")?.id)?["Mounts"].to_string();
    ensure!(mounts.contains("jaco_shop_data.c1"), "{mounts}");
    ensure!(fs::read(node.volume_directory("jaco_shop_data.c1")?.join("orders"))? == b"one");
    until_true("the end of the keeper", TIMEOUT, || Ok(node.engine().containers()?.len() == 1))
}

fn keeper_has(node: &Node, expected: &[&str]) -> Result<()> {
    until(&format!("a keeper with {expected:?}"), TIMEOUT, || {
        Ok(keeper_on(node.host())?.filter(|volumes| volumes.iter().eq(expected)).map(drop))
    })
}

fn volumes(node: &Node) -> Result<BTreeSet<String>> {
    let listed = node.engine().get("/volumes")?;
    let names = list(&listed["Volumes"])?.iter().filter_map(|volume| volume["Name"].as_str());
    Ok(names.map(str::to_owned).collect())
}

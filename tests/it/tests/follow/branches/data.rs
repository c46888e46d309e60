//! Commits and images that would take the data from a service whose image has a `VOLUME`.

use super::project::{Git, Project};
use anyhow::{Context, Result, ensure};
use jaco_it::deploy::image_builds::push;
use jaco_it::{IMAGE, Node, probe, with_cluster};
use jaco_lab::Server;
use serde_json::{Value, json};
use std::fs;

const REPOSITORY: &str = "127.0.0.1:5000/notes";
const NOTE: &str = "/file?path=/data/note";

#[test]
fn no_commit_or_image_takes_data_unasked() -> Result<()> {
    with_cluster("follow-data", 1, 0, |cluster| {
        let git = Git::start(cluster, 1)?;
        let node = cluster.node(0);
        let _registry = Server::registry(node.host())?;
        let shop = git.project(node, "shop");
        deploy(&shop)?;
        a_rollback_undoes_an_approved_rename(&shop).context("a rename")?;
        a_new_tag_is_compared_and_backed_up(&shop).context("a new tag")?;
        a_moved_tag_is_compared(&shop).context("a moved tag")
    })
}

fn deploy(shop: &Project<'_>) -> Result<()> {
    let node = shop.node;
    node.add_target("local", node)?;
    publish(node, "1", "/data")?;
    shop.push(&compose("db", "1", json!({})))?;
    shop.add("--scope deploy")?.exits(0)?;
    let note = tempfile::NamedTempFile::new()?;
    fs::write(&note, "kept")?;
    shop.ok(&format!("cp {} shop/db:/data/note", note.path().display())).map(drop)
}

fn a_rollback_undoes_an_approved_rename(shop: &Project<'_>) -> Result<()> {
    let head = shop.push(&compose("store", "1", json!({})))?;
    shop.is_refused("blocked", "in_use", "deleted after 7 days")?;
    ensure!(shop.is_stuck()?);
    shop.approve(&head)?;
    shop.settles_on(&["store"])?;
    shop.ok("rollback")?;
    shop.serves("db", NOTE, "kept")
}

fn a_new_tag_is_compared_and_backed_up(shop: &Project<'_>) -> Result<()> {
    let with_tag =
        |tag| compose("db", tag, json!({ "backup": { "to": "local" }, "follow_image": true }));
    shop.push(&with_tag("1"))?;
    shop.resume()?.exits(0)?;
    let before = shop.history()?.remove(0)["revision"].take();

    publish(shop.node, "2", "/srv")?;
    shop.push(&with_tag("2"))?;
    shop.is_refused("blocked", "in_use", "db starts without the data of /data")?;

    publish(shop.node, "3", "/data")?;
    let head = shop.push(&with_tag("3"))?;
    shop.ok("follow resume --detach")?;
    shop.reaches("current", &head)?;
    let listing = shop.node.ok(&["volume", "backups", "shop/db"])?;
    let mut backups = listing["backups"].as_array().context("no backups")?.iter();
    let is_from_before =
        |backup: &Value| backup["revision"] == before && backup["kept"][0] == "requested";
    ensure!(backups.any(is_from_before), "{listing:#}");
    shop.serves("db", NOTE, "kept")
}

fn a_moved_tag_is_compared(shop: &Project<'_>) -> Result<()> {
    publish(shop.node, "3", "/srv")?;
    let refusal = shop.resume()?.exits(1)?.stderr;
    ensure!(
        refusal.contains("db starts without the data of /data") && shop.is_stuck()?,
        "{refusal}"
    );
    let advice =
        refusal.lines().find_map(|line| line.split_once(": jaco ")).context("no command")?;
    ensure!(shop.ok(advice.1)?.contains("Applied revision"));
    shop.ok("rollback")?;
    ensure!(shop.resume()?.exits(0)?.stdout.contains("No changes"));
    shop.serves("db", NOTE, "kept")
}

fn compose(service: &str, tag: &str, options: Value) -> Value {
    let mut keys = probe(json!({ "image": format!("{REPOSITORY}:{tag}"), "pull_policy": null }));
    // A backup needs a mount.
    keys["volumes"] = json!(["/cache"]);
    keys["x-jaco"] = options;
    json!({ "services": { service: keys } })
}

fn publish(node: &Node, tag: &str, volume: &str) -> Result<()> {
    let image = format!("{REPOSITORY}:{tag}");
    let context = tempfile::tempdir()?;
    fs::write(
        context.path().join("Dockerfile"),
        format!("FROM {IMAGE}\nLABEL tag={tag}\nVOLUME {volume}\n"),
    )?;
    node.host().run_docker(&["build", "--tag", &image, &context.path().display().to_string()])?;
    push(node, &image)
}

//! Two deletions of one name with their volumes: each is taken back after a prune, until a purge.

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, files_below, prune_everything, with_cluster};
use jaco_lab::until_true;
use serde_json::{Value, json};

use super::shop::{DB, PASSWORD, PICTURE, ROWS, ServiceFile, Shop, backup_has_rows, import_image};
use super::{TIMEOUT, arguments_of, back_up, backups, engine_volumes, retired_volumes};

/// It is in an anonymous volume.
const THUMBNAIL: ServiceFile = ServiceFile { service: "files", path: "thumbnails/picture" };

const DATA: [ServiceFile; 3] = [ROWS, PICTURE, THUMBNAIL];

#[test]
fn deletions_with_volumes_are_taken_back_until_a_purge() -> Result<()> {
    with_cluster("local-down", 1, 1, |c| {
        let node = c.node(0);
        let mut shop = Shop::new(c)?;
        shop.add_password();
        shop.compose["services"]["files"]["volumes"] = json!(["uploads:/uploads", "/thumbnails"]);

        let first_apply = start_empty(c, &shop, "first")?;
        let backup = back_up(node, DB)?;
        delete(node)?;
        let retired = retired_volumes(node)?;
        ensure!(retired.len() == DATA.len(), "{retired:#?}");
        let first = retired[0]["restore_from"].as_str().context("no source")?;

        let second_apply = start_empty(c, &shop, "second").context("after the deletion")?;
        ensure!(second_apply["warnings"] == first_apply["warnings"], "{second_apply:#}");
        let deleted = delete(node)?;

        prune_everything(node.host())?;
        import_image(c, "1")?;
        let directory = shop.save()?;
        node.ok(&[arguments_of(&deleted["restore_command"])?, vec![directory.as_str()]].concat())?;
        is_back(c, "second")?;

        delete(node)?;
        node.ok(&["apply", &directory, "--restore-from", first])?;
        is_back(c, "first")?;
        backup_has_rows(node, &backup, "first")?;
        a_purge_leaves_nothing(node, &directory)
    })
}

/// Applies a deployment that must inherit nothing, and gives its secret and its volumes one text.
fn start_empty(c: &Cluster, shop: &Shop, text: &str) -> Result<Value> {
    let node = c.node(0);
    let secrets = node.ok(&["secret", "ls"])?;
    ensure!(secrets == json!([]), "{secrets:#}");
    shop.store_password(node, text)?;
    let applied = shop.apply(node)?;
    let inherited = backups(node, DB)?;
    ensure!(inherited.is_empty(), "{inherited:#?}");
    for file in DATA {
        file.is_missing(c)?;
        file.write(c, text)?;
    }
    Ok(applied)
}

fn delete(node: &Node) -> Result<Value> {
    node.ok(&["--yes", "down", "shop", "--volumes"])
}

fn is_back(c: &Cluster, text: &str) -> Result<()> {
    DATA.into_iter().chain([PASSWORD]).try_for_each(|file| file.has(c, text))
}

/// The name has a live deployment with a local backup, and a retired one.
fn a_purge_leaves_nothing(node: &Node, directory: &str) -> Result<()> {
    let store = node.daemon_dir().join("local-backups");
    ensure!(!files_below(&store)?.is_empty() && !retired_volumes(node)?.is_empty());
    node.ok(&["--yes", "down", "shop", "--purge"])?;
    until_true("the erasure", TIMEOUT, || {
        let has_volumes = engine_volumes(node)?.iter().any(|name| name.contains("jaco_shop"));
        // The listing fails if it meets a directory that is being removed.
        Ok(!has_volumes && files_below(&store).is_ok_and(|files| files.is_empty()))
    })?;
    ensure!(retired_volumes(node)?.is_empty() && node.ok(&["secret", "ls"])? == json!([]));
    let error = node.fails(1, &["apply", directory, "--restore-from", "@local"])?;
    ensure!(error["code"] == "not_found", "{error:#}");
    Ok(())
}

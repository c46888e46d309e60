//! A service binds the mount point of a disk, and that disk is covered by another or goes missing.

use std::fs;

use anyhow::Result;
use jaco_it::{Node, Run, with_cluster};
use jaco_lab::until_true;
use serde_json::json;

use super::TIMEOUT;

const ATTACH: &str = "mount -t tmpfs disk /srv/disk; echo order >/srv/disk/orders";

#[test]
fn a_service_neither_writes_unnoticed_to_a_covered_disk_nor_starts_without_it() -> Result<()> {
    with_cluster("second-disk", 1, 1, |c| {
        let files = [("probe".to_owned(), fs::read(c.probe())?)];
        c.lab().import_files_everywhere(&files, "shop:1")?;
        let node = c.node(0);
        as_root(
            node,
            "mkdir /srv/disk; echo 'LABEL=disk /srv/disk ext4 nofail 0 2' >/srv/fstab
             mount --bind /srv/fstab /etc/fstab",
        )?;
        as_root(node, ATTACH)?;
        node.add_target("offsite", node)?;
        let app = json!({ "image": "shop:1", "volumes": ["/srv/disk:/data"] });
        let keys = json!({ "backup": { "to": "offsite" } });
        node.deploy("shop", json!({ "x-jaco": keys, "services": { "app": app } }))?;
        node.ok(&["volume", "backup", "shop/app"])?;

        // The container keeps the first disk, but a backup would read the other one.
        as_root(node, "mount -t tmpfs other /srv/disk")?;
        await_text(node, "doctor", "/data of app, because it has been replaced")?;

        as_root(node, "umount /srv/disk; umount --lazy /srv/disk")?;
        node.host().run_docker(&["kill", &node.container("shop", "app")?.id])?;
        await_text(node, "status", "/srv/disk is not mounted on this node")?;
        as_root(node, ATTACH)?;
        await_text(node, "status", "RUNNING")
    })
}

fn as_root(node: &Node, script: &str) -> Result<()> {
    Run::of(node.host().command("sh").args(["-ec", script]))?.exits(0).map(drop)
}

fn await_text(node: &Node, verb: &str, text: &str) -> Result<()> {
    until_true(text, TIMEOUT, || Ok(node.jaco(&[verb])?.stdout.contains(text)))
}

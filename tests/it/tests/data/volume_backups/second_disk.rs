//! A service binds the mount point of a disk, and that disk is covered by another or goes missing.

use std::fs;

use anyhow::Result;
use jaco_it::{Node, with_cluster};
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
        node.host().run_script(
            "mkdir /srv/disk; echo 'LABEL=disk /srv/disk ext4 nofail 0 2' >/srv/fstab
             mount --bind /srv/fstab /etc/fstab",
        )?;
        node.host().run_script(ATTACH)?;
        node.add_target("offsite", node)?;
        let app = json!({ "image": "shop:1", "volumes": ["/srv/disk:/data"] });
        let keys = json!({ "backup": { "to": "offsite" } });
        node.deploy("shop", json!({ "x-jaco": keys, "services": { "app": app } }))?;
        node.ok(&["volume", "backup", "shop/app"])?;

        // The container keeps the first disk, but a backup would read the other one.
        node.host().run_script("mount -t tmpfs other /srv/disk")?;
        await_text(node, "doctor", "/data of app, because it has been replaced")?;

        node.host().run_script("umount /srv/disk; umount --lazy /srv/disk")?;
        node.host().run_docker(&["kill", &node.container("shop", "app")?.id])?;
        await_text(node, "status", "/srv/disk is not mounted on this node")?;
        node.host().run_script(ATTACH)?;
        await_text(node, "status", "RUNNING")
    })
}

fn await_text(node: &Node, verb: &str, text: &str) -> Result<()> {
    until_true(text, TIMEOUT, || Ok(node.jaco(&[verb])?.stdout.contains(text)))
}

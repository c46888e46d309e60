//! The healthy site of the README's picture. `actors/edge/dashboard/tools/browser/picture.js` looks
//! at the page.

use anyhow::Result;
use jaco_it::traffic::entry;
use jaco_it::{Node, with_cluster};
use jaco_lab::{Browser, Ui};
use serde_json::json;

use super::{LAPTOP, stacks};

#[test]
fn the_picture_shows_a_healthy_site_that_would_survive() -> Result<()> {
    with_cluster("production", 4, 3, |c| {
        let node = c.node(0);
        node.ok(&["cluster", "set", &format!("entry.address={}", entry::address(c.lab()))])?;
        let deployments = stacks::survivors();
        for (name, services) in &deployments {
            stacks::apply(c, name, services, &[])?;
        }
        back_up_the_cluster(node)?;

        let mut ui = Ui::start(c.node(LAPTOP).command(&[]).env("JACO_SOCKET", node.socket()))?;
        let mut browser = Browser::start(c.node(LAPTOP).host(), "picture.js")?;
        browser.call("showsAHealthySite", json!([ui.address()?, deployments.len()])).map(drop)
    })
}

fn back_up_the_cluster(node: &Node) -> Result<()> {
    node.add_target("nas", node)?;
    let key_file = node.host().data_dir().join("recovery.key");
    node.ok(&["cluster", "recovery-key", "create", "--key-file", &key_file.to_string_lossy()])?;
    node.ok(&["cluster", "set", "backup.schedule=@daily", "backup.to=nas"])?;
    node.ok(&["backup", "--to", "nas"]).map(drop)
}

//! A failed rollout, a nearly full disk, a lost node and a deploy to undo, on a desktop and on a phone.
//! `actors/edge/dashboard/tools/browser/bad-day.js` looks at the page.

use std::fs;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Stack, probe, with_cluster};
use jaco_lab::{Browser, SmallDisk, Ui};
use serde_json::{Value, json};

use super::stacks::apply;

/// The host of the browser and of `jaco ui`. It is no member.
const LAPTOP: usize = 3;

#[test]
fn the_page_explains_a_failed_rollout_a_full_disk_and_a_lost_node() -> Result<()> {
    with_cluster("bad-day", 4, 3, |c| {
        let disk = c.node(1).host().small_engine_disk(300 << 20)?;
        c.node_mut(1).configure("node_status_interval: 5s")?;
        c.healthy(&[0, 1, 2])?;
        apply(c, "shop", &shop("shop/web:1"), &[])?;
        let mut ui = Ui::start(c.node(LAPTOP).command(&[]).env("JACO_SOCKET", c.node(0).socket()))?;
        let browser = &mut Browser::start(c.node(LAPTOP).host(), "bad-day.js")?;
        browser.call("open", json!([[ui.address()?, ui.address()?]]))?;

        fail_a_rollout(c, browser).context("a failed rollout")?;
        fill_a_disk(c, browser, &disk).context("a full disk")?;
        lose_a_node(c, browser).context("a lost node")?;
        deploy_new_code(c, browser).context("a deploy to undo")
    })
}

fn shop(image: &str) -> Value {
    let on = |node: &str| json!({ "placement": { "constraints": [format!("node.hostname == {node}")] } });
    json!({
        "web": probe(json!({ "image": image, "deploy": on("node-1") })),
        "db": probe(json!({ "image": "postgres:17", "volumes": ["/data"], "deploy": on("node-3") })),
    })
}

fn fail_a_rollout(c: &Cluster, browser: &mut Browser) -> Result<()> {
    let mut broken = shop("shop/web:2");
    broken["web"]["entrypoint"] = json!(["/missing"]);
    apply(c, "shop", &broken, &["--detach"])?;
    browser.call("explainsAFailedRollout", json!([])).map(drop)
}

fn fill_a_disk(c: &Cluster, browser: &mut Browser, disk: &SmallDisk) -> Result<()> {
    disk.fill_but(8 << 20)?;
    let size = browser.call("explainsAFullDisk", json!(["node-2"]))?;
    let text = c.node(0).jaco(&["why", "disk", "node-2"])?.exits(0)?.stdout;
    let size = size.as_str().context("the page has no size")?;
    ensure!(text.contains(&format!(" of {size} free")), "the page has {size}:\n{text}");
    disk.free()?;
    browser.call("showsNoProblem", json!(["disk_full"])).map(drop)
}

fn lose_a_node(c: &mut Cluster, browser: &mut Browser) -> Result<()> {
    c.node_mut(2).daemon().kill()?;
    browser.call("explainsALostNode", json!(["node-3"]))?;
    c.node_mut(2).daemon().start_again()?;
    browser.call("showsNoProblem", json!(["node_lost"])).map(drop)
}

/// Only an image with another id is new code, so each version has a file of its own.
fn deploy_new_code(c: &Cluster, browser: &mut Browser) -> Result<()> {
    for version in ["1", "2"] {
        let image = format!("blog:{version}");
        let files =
            [("probe".to_owned(), fs::read(c.probe())?), ("version".to_owned(), version.into())];
        c.lab().import_files_everywhere(&files, &image)?;
        let deploy = json!({ "placement": c.node(0).placement() });
        let app = probe(json!({ "image": image, "volumes": ["data:/data"], "deploy": deploy }));
        let compose = json!({ "services": { "app": app }, "volumes": { "data": {} } });
        let stack = Stack::new("blog", compose)?;
        c.node(0).ok(&["apply", &stack.path()])?;
    }
    browser.call("offersTheUndo", json!([])).map(drop)
}

//! The past of a node whose disk fills up and whose daemon is killed, in the terminal and in
//! Chromium. `actors/edge/dashboard/tools/browser/past.js` looks at the page.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_it::{Cluster, IMAGE, Node, Run, list, with_cluster};
use jaco_lab::{Browser, Ui, until};
use serde_json::{Value, json};

use super::print_in;

const TIMEOUT: Duration = Duration::from_secs(90);
const PORT: u16 = 18_080;
const LEAK_BYTES: usize = 60 << 20;
const LAST_LINE: &str = "the cache has grown";

#[test]
fn a_peak_outlasts_a_full_disk_a_restart_and_a_deploy() -> Result<()> {
    with_cluster("night", 2, 0, |c| {
        let disk = c.node_mut(0).restart_on_small_disk(400 << 20)?;
        c.node(0).init("night")?;
        let stack = c.node(0).deploy("shop", shop("1"))?;
        await_memory(c.node(0), 0.0)?;

        disk.fill()?;
        leak(c)?;
        await_memory(c.node(0), LEAK_BYTES as f64)?;
        c.node_mut(0).daemon().kill()?;
        disk.free()?;
        c.node_mut(0).daemon().start_again()?;
        c.healthy(&[0])?;
        c.node(0).redeploy(&stack, shop("2"))?;
        for since in ["1h", "14d"] {
            ensure!(highest_memory(c.node(0), since)? > Some(LEAK_BYTES as f64), "none in {since}");
        }
        ensure!(
            c.node(0).fails(1, &["stats", "shop/wbe", "--since=1h"])?["code"] == "unknown_service"
        );
        c.join(1, 0)?;
        look_at_the_page(c.node(0))?;
        remove_second_node(c)?;

        c.node(0).ok(&["delete", "shop", "--yes"])?;
        c.node(0).apply(&stack)?;
        let inherited = highest_memory(c.node(0), "14d")?;
        ensure!(inherited < Some(LEAK_BYTES as f64), "a new deployment has the old one's samples");
        Ok(())
    })
}

fn remove_second_node(c: &mut Cluster) -> Result<()> {
    let files = c.node(1).daemon_dir().join("usage");
    until("the files of samples", TIMEOUT, || Ok(files.try_exists()?.then_some(())))?;
    c.remove(1, 0)?;
    ensure!(!files.try_exists()?, "a removed node has kept its samples");
    Ok(())
}

fn shop(version: &str) -> Value {
    let web = json!({
        "image": IMAGE,
        "environment": { "PROBE_VERSION": version },
        "mem_limit": "128m",
        "ports": [format!("{PORT}:8080")],
    });
    json!({ "services": { "web": web } })
}

/// Makes the container write a file into its shared memory, which counts as its own.
fn leak(c: &Cluster) -> Result<()> {
    let web = c.node(0).container("shop", "web")?;
    print_in(c, 0, &web.id, LAST_LINE)?;
    let file = c.node(0).host().data_dir().join("leak");
    fs::write(&file, vec![1; LEAK_BYTES])?;
    let url = format!("http://{}:{PORT}/file?path=/dev/shm/leak", c.node(0).host().address());
    let mut curl = c.node(0).host().command("curl");
    curl.args(["-fsS", "--noproxy", "*", "--data-binary", &format!("@{}", file.display()), &url]);
    Run::of(&mut curl)?.exits(0).map(drop)
}

fn await_memory(node: &Node, above: f64) -> Result<()> {
    until("a sample of the memory", TIMEOUT, || {
        Ok((highest_memory(node, "1h")? > Some(above)).then_some(()))
    })
}

fn highest_memory(node: &Node, since: &str) -> Result<Option<f64>> {
    let rows = node.ok(&["stats", "shop/web", "--since", since])?;
    let memory = list(&rows)?.iter().find(|row| row["figure"] == "memory");
    Ok(memory.and_then(|row| row["highest"].as_f64()))
}

fn look_at_the_page(node: &Node) -> Result<()> {
    let mut ui = Ui::start(&mut node.command(&[]))?;
    let mut browser = Browser::start(node.host(), "past.js")?;
    browser.call("open", json!([ui.address()?]))?;
    browser.call("findsTheCauseOfAPeak", json!([LAST_LINE]))?;
    browser.call("drawsAFortnight", json!([])).map(drop)
}

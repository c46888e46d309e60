//! One host loses its power right after it has acknowledged something. It has no peer that could
//! give back what it had not synced. `CUTS=N` sets the number of cuts.

use std::env;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, Run, Stack, probe, row_of, with_disks};
use jaco_lab::until;
use serde_json::json;

const TIMEOUT: Duration = Duration::from_secs(90);
const DEFAULT_CUTS: usize = 6;

/// Has the node acknowledge a number, cuts its power, and looks for that number.
type Round = fn(&mut Cluster, &Stack, &str) -> Result<()>;

#[test]
fn a_power_cut_loses_nothing_that_was_acknowledged() -> Result<()> {
    let cuts = env::var("CUTS").map_or(Ok(DEFAULT_CUTS), |text| text.parse()).context("CUTS")?;
    with_disks("power-cuts", 1, 1, |c| {
        c.node(0).add_target("disk", c.node(0))?;
        let stack = c.node(0).deploy("shop", compose("0"))?;
        let rounds: [Round; 3] = [raft_log, config, backup];
        for (number, round) in (1..=cuts).zip(rounds.iter().cycle()) {
            round(c, &stack, &number.to_string()).with_context(|| format!("cut {number}"))?;
        }
        Ok(())
    })
}

fn compose(config: &str) -> serde_json::Value {
    let web = probe(json!({
        "ports": ["8081:8080"],
        "volumes": ["data:/data"],
        "configs": ["settings"],
        "x-jaco": { "backup": { "to": "disk" } },
    }));
    let configs = json!({ "settings": { "content": config } });
    json!({ "services": { "web": web }, "volumes": { "data": {} }, "configs": configs })
}

fn power_cycle(c: &mut Cluster) -> Result<()> {
    c.lose(0)?;
    c.bring_back(0)?;
    c.healthy(&[0]).map(drop)
}

fn raft_log(c: &mut Cluster, _: &Stack, number: &str) -> Result<()> {
    c.node(0).ok(&["node", "label", "node-1", &format!("cut={number}")])?;
    power_cycle(c)?;
    let view = c.node(0).view()?;
    ensure!(row_of(&view, "node-1")["labels"]["cut"] == number, "the label is lost: {view:#}");
    Ok(())
}

/// The bytes of a config are not in the Raft log, but in the store of content.
fn config(c: &mut Cluster, stack: &Stack, number: &str) -> Result<()> {
    stack.write(compose(number))?;
    c.node(0).ok(&["apply", "--detach", &stack.path()])?;
    power_cycle(c)?;
    await_file(c.node(0), "/settings", number)
}

fn backup(c: &mut Cluster, _: &Stack, number: &str) -> Result<()> {
    write_order(c.node(0), number)?;
    c.node(0).ok(&["volume", "backup", "shop/web"])?;
    power_cycle(c)?;
    write_order(c.node(0), "spoilt")?;
    c.node(0).ok(&["--yes", "volume", "restore", "shop/web"])?;
    power_cycle(c)?;
    await_file(c.node(0), "/data/order", number)
}

fn write_order(node: &Node, content: &str) -> Result<()> {
    node.ok(&["wait", "shop"])?;
    let url = "http://127.0.0.1:8081/file?path=/data/order";
    let script = format!("curl -fsS --noproxy '*' --data {content} '{url}'");
    until("a write", TIMEOUT, || Ok(Run::of(&mut node.bash(&script)?)?.exits(0).ok())).map(drop)
}

fn await_file(node: &Node, path: &str, content: &str) -> Result<()> {
    let read = || node.get(&format!("http://127.0.0.1:8081/file?path={path}"));
    let has_content = || Ok(read().ok().filter(|found| found.trim() == content));
    let found = until(&format!("{content} in {path}"), TIMEOUT, has_content);
    found.map(drop).with_context(|| format!("{:?}\n{:?}", read(), node.jaco(&["status"])))
}

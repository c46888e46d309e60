//! The entry and the load balancer's check leave a node that cannot serve, and only such a node.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::traffic::entry;
use jaco_it::{Node, Run, probe, with_cluster};
use jaco_lab::until_true;
use serde_json::json;

const TIMEOUT: Duration = Duration::from_secs(90);

#[test]
fn the_address_leaves_a_dead_uplink_but_not_a_silent_gateway() -> Result<()> {
    with_cluster("uplink", 3, 3, |c| {
        let router = c.lab().add_outsider()?;
        let route = format!("route add default via {}", router.address());
        c.lab().hosts().iter().try_for_each(|host| host.ip(&route))?;
        let address = entry::address(c.lab());
        entry::serve_at(c.node(0), address)?;
        let first = entry::await_holder(c.lab(), address, |_| true)?;
        let visitor = entry::visit(&router, address)?;

        let blackhole = format!("blackhole {}", c.node(first).host().address());
        router.ip(&format!("route add {blackhole}"))?;
        let second = entry::await_holder(c.lab(), address, |holder| holder != first)?;
        entry::await_answers(&visitor)?;
        await_degraded(c.node(0), 1)?;

        router.link_down()?;
        await_degraded(c.node(0), 3)?;
        router.ip(&format!("route del {blackhole}"))?;
        router.link_up()?;
        await_degraded(c.node(0), 0)?;
        ensure!(entry::holders(c.lab(), address)? == [second], "a shared fault has moved it");
        Ok(())
    })
}

#[test]
fn a_node_that_is_cut_off_fails_the_check_until_it_is_back() -> Result<()> {
    with_cluster("cut-off", 3, 3, |c| {
        let route = json!({ "domain": "shop.test", "port": 8080, "tls": "off" });
        let web = probe(json!({ "x-jaco": { "routes": [route] } }));
        c.node(0).deploy("shop", json!({ "services": { "web": web } }))?;
        c.caught_up(&[0, 1, 2])?;
        let home = c.nodes_running("shop", "web")?[0];
        let third = (home + 2) % 3;
        let cut = (home + 1) % 3;

        c.lab().isolate(c.node(cut).name())?;
        await_health(c.node(cut), "cut off 503")?;
        await_health(c.node(home), "ready 200")?;

        // The node misses its peers throughout, so each change shows with its next dial.
        for node in [home, third] {
            c.node_mut(node).daemon().kill()?;
        }
        c.lab().heal()?;
        await_health(c.node(cut), "ready 200").context("a lost majority")?;
        let peers = [home, third].map(|node| c.node(node).host().address().to_string()).join(", ");
        for verdict in ["reject", "reject with icmpx admin-prohibited"] {
            let rule =
                format!("type filter hook output priority 0; ip daddr {{ {peers} }} {verdict};");
            nft(c.node(cut), &format!("table inet cut {{ chain own {{ {rule} }}; }}"))?;
            await_health(c.node(cut), "cut off 503").context(verdict)?;
            nft(c.node(cut), "delete table inet cut")?;
            await_health(c.node(cut), "ready 200")?;
        }
        c.node(cut).host().link_down()?;
        await_health(c.node(cut), "cut off 503").context("a link without carrier")?;

        c.lab().heal()?;
        for node in [home, third] {
            c.node_mut(node).daemon().start_again()?;
        }
        c.healthy(&[0, 1, 2])?;
        await_health(c.node(cut), "ready 200")
    })
}

fn nft(node: &Node, command: &str) -> Result<()> {
    Run::of(node.host().command("nft").arg(command))?.exits(0).map(drop)
}

fn await_degraded(node: &Node, count: usize) -> Result<()> {
    until_true(&format!("{count} degraded nodes"), TIMEOUT, || {
        Ok(node.problems("entry_degraded")?.len() == count)
    })
}

fn await_health(node: &Node, wanted: &str) -> Result<()> {
    until_true(wanted, TIMEOUT, || {
        let mut curl = node.host().command("curl");
        curl.args(["--silent", "--max-time", "10", "--write-out", " %{http_code}"]);
        let answer = Run::of(curl.arg("http://127.0.0.1/.well-known/jaco/health"))?.stdout;
        Ok(answer == wanted)
    })
}

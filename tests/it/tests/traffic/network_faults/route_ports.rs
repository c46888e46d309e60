//! Applies whose program passes its healthcheck, but is out of the proxy's reach.

use anyhow::{Context, Result, ensure};
use jaco_it::{Container, Node, Run, Stack, probe, with_node};
use jaco_lab::until_true;
use serde_json::{Value, json};
use std::time::Duration;

#[test]
fn a_rollout_is_judged_by_the_port_of_its_route() -> Result<()> {
    with_node("route-ports", |node| {
        let stack = Stack::new("site", site("127.0.0.1", 8080))?;
        let progress = apply_fails(node, &stack, 1, "127.0.0.1:8080")?;
        ensure!(progress.contains("waiting: the proxy cannot connect"), "{progress}");
        let why = node.jaco(&["why", "site"])?.stdout;
        ensure!(why.contains("127.0.0.1:8080"), "{why}");

        node.redeploy(&stack, site("0.0.0.0", 8080))?;
        let containers = node.containers("site")?.into_iter();
        let old = containers.max_by_key(|one| one.generation).context("no container")?;
        for (address, port) in [("127.0.0.1", 8080), ("0.0.0.0", 8081)] {
            stack.write(site(address, port))?;
            apply_fails(node, &stack, 4, &format!("{address}:8080"))?;
            let is_old = |one: &Container| one.id == old.id && one.state == "running";
            ensure!(node.containers("site")?.iter().any(is_old), "the old container was replaced");
            is_served(node)?;
        }

        node.redeploy(&stack, with_volume(site("0.0.0.0", 8080)))?;
        stack.write(with_volume(site("127.0.0.1", 8080)))?;
        apply_fails(node, &stack, 4, "127.0.0.1:8080")?;
        is_served(node)
    })
}

fn site(address: &str, route_port: u16) -> Value {
    let check = ["CMD", "/probe", "check", "http://127.0.0.1:8080/"];
    let route = json!({ "domain": "site.test", "port": route_port, "tls": "off" });
    let web = probe(json!({
        "environment": { "PROBE_HTTP_ADDRESS": address },
        "healthcheck": { "test": check, "interval": "1s" },
        "x-jaco": { "routes": [route], "start_limit": "10s" },
    }));
    json!({ "services": { "web": web } })
}

fn with_volume(mut compose: Value) -> Value {
    compose["volumes"] = json!({ "data": {} });
    compose["services"]["web"]["volumes"] = json!(["data:/data"]);
    compose
}

fn apply_fails(node: &Node, stack: &Stack, code: i32, listener: &str) -> Result<String> {
    let text = node.jaco(&["apply", &stack.path()])?.exits(code)?.stderr;
    ensure!(text.contains(&format!("listens on {listener}")), "{text}");
    Ok(text)
}

fn is_served(node: &Node) -> Result<()> {
    until_true("an answer of the site", Duration::from_secs(10), || {
        let mut curl = node.host().command("curl");
        curl.args(["-si", "--noproxy", "*", "-H", "Host: site.test", "http://127.0.0.1/"]);
        Ok(Run::of(&mut curl)?.stdout.starts_with("HTTP/1.1 200"))
    })
}
